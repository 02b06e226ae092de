package quota

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
)

func versionOf(k key.Key) key.Key { return k.Version(strings.Repeat("0", key.VersionIDLength)) }

func TestRefusalNamesOneRemedyThatWorks(t *testing.T) {
	const larger = "ask for a larger -quota; under -keep, a delete alone frees no space"
	const destroy = "earlier versions take 3 MiB; an admin removes them for good with 'estorajed destroy "
	for _, tc := range []struct {
		name, quota, keep       string
		present, versions, size int64 // MiB of f/kept/a, of its versions, and of the write to f/new
		want                    string
	}{
		{"without -keep, a delete helps", "f/=10MiB", "", 9, 0, 2, "delete keys there"},
		{"nothing makes room for a huge value", "f/=10MiB", "f/=1d", 6, 3, 11, "the value alone is too large; ask for a larger -quota"},
		{"the versions take enough", "f/=10MiB", "f/=1d", 6, 3, 4, destroy + "-prefix f/'"},
		{"the versions take too little", "f/=10MiB", "f/=1d", 6, 3, 5, larger},
		{"there are no versions", "f/=10MiB", "f/=1d", 9, 0, 2, larger},
		{"versions outlast their rule", "f/=10MiB", "", 6, 3, 4, destroy + "-prefix f/'"},
		{"the empty prefix needs -all", "=10MiB", "f/=1d", 6, 3, 4, destroy + "-all'"},
		{"only the other keys are kept", "f/=10MiB", "f/kept/=1d", 9, 0, 2, larger},
		{"nothing can be evicted", "f/=10MiB,evict", "", 9, 0, 2, "delete keys there; those with a ttl of their own or without a deadline are never evicted"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runRig(t, "", tc.quota, true, func(r *rig) {
				table := *r.table.Load()
				table.Keep, _ = rules.ParseKeep(tc.keep)
				r.table.Store(&table)
				r.Reload()
				r.elsewhere("f/kept/a", tc.present*mib-blockBytes)
				if tc.versions > 0 {
					r.elsewhere(versionOf("f/kept/a"), tc.versions*mib-blockBytes)
				}
				r.pass(idleRestMin)
				err := r.put("f/new", tc.size*mib-blockBytes)
				if refusal, ok := errors.AsType[*ExceededError](err); !ok || refusal.Remedy != tc.want {
					r.t.Errorf("got %v, want the remedy %q", err, tc.want)
				}
			})
		})
	}
}

func TestPrefixOfARemedySurvivesTheShell(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Fatal(err)
	}
	for _, prefix := range []string{"my files/", "it's/", `"$HOME"/*\`, "~a;b#!", "größe\u00a0/", "a\nb\xff", "-all"} {
		flag := (&account{prefix: prefix}).destroyFlag()
		out, err := exec.CommandContext(t.Context(), "bash", "-c", "printf %s= "+flag).Output()
		if string(out) != "-prefix="+prefix+"=" {
			t.Errorf("%q is written as %s, which gives %q, %v", prefix, flag, out, err)
		}
	}
}
