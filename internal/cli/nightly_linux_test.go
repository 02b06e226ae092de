package cli

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The script runs with a stand-in for estorajed, whose export and verify do what a case says.
func TestNightlyBackupRemovesOldOnesOnlyAfterASuccess(t *testing.T) {
	const a, b, future = "estorajed-20010101T000000Z.tar.gz", "estorajed-20020101T000000Z.tar.gz", "estorajed-29990101T000000Z.tar.gz"
	for _, tc := range []struct {
		setting, export, verify string
		ok                      bool
		want                    []string
	}{
		{"BACKUP_KEEP=3", "archive c k", ":", true, []string{b, "new", future, "other"}},
		{"", "archive c k", ":", true, []string{"new", "other"}},
		{"", "archive c", ":", true, []string{a, b, "new", future, "other"}},
		{"", "archive another k", ":", true, []string{a, b, "new", future, "other"}},
		{"BACKUP_KEEP=0", "archive c k", ":", false, []string{a, b, future, "other"}},
		{"BACKUP_FREE_PERCENT=99", "archive c k", ":", false, []string{a, b, future, "other"}},
		{"", "echo part; false", ":", false, []string{a, b, future, "other"}},
		{"", "archive c k", "false", false, []string{a, b, future, "other"}},
		{"", "archive c k; false", ":", false, []string{a, b, future, "new", "other"}},
	} {
		got, out, err := runNightly(t, tc.setting, "case $1 in export) "+tc.export+";; status) echo {};; *) "+tc.verify+";; esac", a, b, future, "other")
		if (err == nil) != tc.ok || !slices.Equal(got, tc.want) {
			t.Errorf("%+v: %v, left %q\n%s", tc, err, got, out)
		}
	}
}

func TestNightlyBackupSavesThePolicyBesideTheArchive(t *testing.T) {
	const archive, policy = "estorajed-20010101T000000Z.tar.gz", "estorajed-20010101T000000Z.policy.yaml"
	const held, onlyNodeToken = `echo '{"policy": 7}'; false`, `test -z "$ESTORAJED_TOKEN" && echo tokens:`
	for _, tc := range []struct {
		name, setting, status, policy string
		ok                            bool
		want                          []string
	}{
		{"the node's own token gets it", "ESTORAJED_TOKEN=reader", held, onlyNodeToken, true, []string{"new policy", "new"}},
		{"a refusal removes no whole backup", "ESTORAJED_URL=there", held, "echo part; false", false, []string{policy, archive, "new"}},
		{"a balancer may hand it out", "ESTORAJED_URL=there", "false", "echo tokens:", true, []string{"new policy", "new"}},
		{"a balancer may hide it", "ESTORAJED_URL=there", "false", "false", true, []string{"new"}},
	} {
		got, out, err := runNightly(t, tc.setting, "case $1 in export) archive c k;; status) "+tc.status+";; policy) "+tc.policy+";; esac", archive, policy)
		if (err == nil) != tc.ok || !slices.Equal(got, tc.want) {
			t.Errorf("%s: %v, left %q\n%s", tc.name, err, got, out)
		}
	}
}

// runNightly runs the script in a folder with older files, and returns what is left there. In the stand-in for
// estorajed, 'archive CLUSTER KEY' writes a backup with at most one key.
func runNightly(t *testing.T, setting, standIn string, older ...string) (left []string, out []byte, err error) {
	t.Helper()
	const archive = `archive() { (cd $(mktemp -d); mkdir _estorajed; echo "$1,\"time\":$$" >_estorajed/begin; touch _estorajed/end $2; tar -cf - _estorajed/begin $2 _estorajed/end); }; `
	bin, folder := t.TempDir(), t.TempDir()
	// The shell writes the stand-ins, because a file that this process has just written may still be busy.
	setup := exec.Command("sh", append([]string{"-c", archive + `for f; do archive c k | gzip >$f; done
		printf '#!/bin/sh\n%s\n' "$STAND_IN" >$BIN/estorajed; printf '#!/bin/sh\necho 1000000000 500000000\n' >$BIN/df; chmod +x $BIN/*`, "sh"}, older...)...)
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), "BACKUP_FOLDER=" + folder, "BACKUP_KEEP=1", cmp.Or(setting, "A=")}
	setup.Dir, setup.Env = folder, append(env, "BIN="+bin, "STAND_IN="+archive+standIn)
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	cmd := exec.Command(packagedPath + "backup")
	cmd.Env = env
	out, err = cmd.CombinedOutput()
	paths, _ := filepath.Glob(folder + "/[^.]*")
	for _, path := range paths {
		name := filepath.Base(path)
		if strings.Contains(string(out), path) {
			name = "new"
		} else if strings.Contains(string(out), strings.TrimSuffix(path, ".policy.yaml")+".tar.gz") {
			name = "new policy"
		}
		left = append(left, name)
	}
	return left, out, err
}
