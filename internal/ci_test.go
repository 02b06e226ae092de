package internal_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// fakeMake notes its arguments, and fails for the targets in $BROKEN. A broken race also removes CI's own records.
const fakeMake = `#!/bin/sh
echo "$*" >>"$CALLS"
case "$* $BROKEN" in "race race") rm -r "${TMPDIR:?}"/ci.*; esac
for target in $BROKEN; do
	case " $* " in *" $target "*) echo "--- FAIL: a test of $target"; exit 2; esac
done
`

// runCI runs a copy of .ci/run with a fake make. The arguments must leave out the steps that install packages.
func runCI(t *testing.T, broken string, args ...string) (out, calls string, code int) {
	t.Helper()
	dir := t.TempDir()
	err := errors.Join(os.CopyFS(dir+"/clone/.ci", os.DirFS(root+".ci")), os.WriteFile(dir+"/make", []byte(fakeMake), 0o700), os.WriteFile(dir+"/calls", nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{dir + "/clone/.ci/run"}, args...)...)
	cmd.Env = append(os.Environ(), "TURN=7", "TMPDIR="+dir, "BROKEN="+broken, "CALLS="+dir+"/calls", "PATH="+dir+string(filepath.ListSeparator)+os.Getenv("PATH"))
	text, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(text), readPage(t, dir+"/calls"), cmd.ProcessState.ExitCode()
}

func TestCIReportsEveryFailedStep(t *testing.T) {
	for _, tc := range []struct {
		name, steps, broken string
		calls, code         int
		failed              []string // each step with its command
	}{
		{"only the named steps run", "race lint", "test", 2, 0, nil},
		{"it goes on after a failure", "lint test race mutants", "test mutants", 4, 1, []string{"test: make test", "mutants: make mutants PART=3/5"}},
		{"a step in the background counts", "test-package test-install test-page", "test-package", 3, 1, []string{"test-package: nice make test-package"}},
		{"nothing follows a failed build", "build test", "build", 1, 1, []string{"build: env GOGC=400 GOMEMLIMIT=4GiB make build"}},
		{"a step that cannot run here fails", "released", "", 0, 1, []string{"released: "}},
		{"a failure that cannot be recorded counts", "race", "race", 1, 1, nil},
		{"an unknown step runs nothing", "test tset", "", 0, 2, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			out, calls, code := runCI(t, tc.broken, strings.Fields(tc.steps)...)
			var failed []string
			for _, m := range regexp.MustCompile(`== FAILED: (\S+)\n +command: (.*)\n +again: +TURN=7 \.ci/run `).FindAllStringSubmatch(out, -1) {
				failed = append(failed, m[1]+": "+m[2])
			}
			if code != tc.code || strings.Count(calls, "\n") != tc.calls || !slices.EqualFunc(failed, tc.failed, strings.HasPrefix) {
				t.Errorf("exit code %d and the failures %q, want %d and %q after %d calls of make:\n%s\n%s", code, failed, tc.code, tc.failed, tc.calls, calls, out)
			}
		})
	}
}

func TestCILintsRightAfterTheBuild(t *testing.T) {
	out, calls, code := runCI(t, "", "-list")
	if code != 0 || calls != "" || !regexp.MustCompile(`(?m)^build .*\nlint `).MatchString(out) {
		t.Errorf("exit code %d after the calls %q:\n%s", code, calls, out)
	}
}
