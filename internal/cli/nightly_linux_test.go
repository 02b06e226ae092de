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
	// archive CLUSTER KEY writes a backup with at most one key.
	const archive = `archive() { (cd $(mktemp -d); mkdir _estorajed; echo "$1,\"time\":$$" >_estorajed/begin; touch _estorajed/end $2; tar -cf - _estorajed/begin $2 _estorajed/end); }; `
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
		bin, folder := t.TempDir(), t.TempDir()
		// The shell writes the stand-ins, because a file that this process has just written may still be busy.
		setup := exec.Command("sh", "-c", archive+`for f; do archive c k | gzip >$f; done
			printf '#!/bin/sh\n%s\n' "$STAND_IN" >$BIN/estorajed; printf '#!/bin/sh\necho 1000000000 500000000\n' >$BIN/df; chmod +x $BIN/*`, "sh", a, b, future, "other")
		env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), "BACKUP_FOLDER=" + folder, "BACKUP_KEEP=1", cmp.Or(tc.setting, "A=")}
		setup.Dir, setup.Env = folder, append(env, "BIN="+bin, "STAND_IN="+archive+"if [ $1 = export ]; then "+tc.export+"; else "+tc.verify+"; fi")
		if out, err := setup.CombinedOutput(); err != nil {
			t.Fatal(err, string(out))
		}
		cmd := exec.Command(packagedPath + "backup")
		cmd.Env = env
		out, err := cmd.CombinedOutput()
		var got []string
		paths, _ := filepath.Glob(folder + "/[^.]*")
		for _, path := range paths {
			if got = append(got, filepath.Base(path)); strings.Contains(string(out), path) {
				got[len(got)-1] = "new"
			}
		}
		if (err == nil) != tc.ok || !slices.Equal(got, tc.want) {
			t.Errorf("%+v: %v, left %q\n%s", tc, err, got, out)
		}
	}
}
