package internal_test

import (
	"errors"
	"io/fs"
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

// A checkout is a repository with a copy of .ci, at the start of turn 7. Its make is fake, and it installs nothing.
type checkout struct {
	t        *testing.T
	top, dir string
}

func newCheckout(t *testing.T) checkout {
	t.Helper()
	top := t.TempDir()
	c := checkout{t, top, top + "/checkout"}
	run := strings.Replace(readPage(t, root+".ci/run"), "\npackages() {\n", "\npackages() {\nreturn\n", 1)
	if err := errors.Join(
		os.CopyFS(c.dir+"/.ci", os.DirFS(root+".ci")),
		os.WriteFile(c.dir+"/.ci/run", []byte(run), 0o700),
		os.WriteFile(top+"/make", []byte(fakeMake), 0o700),
		os.WriteFile(top+"/chrt", []byte("#!/bin/sh\nshift 2; exec \"$@\"\n"), 0o700),
		os.WriteFile(top+"/apt-get", []byte("#!/bin/sh\n[ $1 = install ]\n"), 0o700), // a real step "packages" would end at its update
	); err != nil {
		t.Fatal(err)
	}
	c.must(`chmod +x .ci/turn; echo bin >.gitignore; git init -q; git commit -q --allow-empty -m base
		printf 'turn 7\nbase %s\nfaults 2 0 0\n' $(git rev-parse HEAD) >.ci/turn.txt; change`)
	return c
}

// run runs a script in the checkout. There, 'change FILE...' edits the files, and commits everything.
func (c checkout) run(script string) (out, calls string, code int) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "bash", "-ec", `: >"$CALLS"
		change() { for f; do mkdir -p $(dirname $f); echo more >>$f; done; git add .; git -c gc.auto=0 commit -qm change; }
		`+script)
	cmd.Dir = c.dir
	cmd.Env = []string{
		"PATH=" + c.top + string(filepath.ListSeparator) + os.Getenv("PATH"), "HOME=" + c.top, "TMPDIR=" + c.top, "CALLS=" + c.top + "/calls",
		"EMAIL=a@example.org", "GIT_AUTHOR_NAME=a", "GIT_COMMITTER_NAME=a",
	}
	text, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		c.t.Fatal(err)
	}
	return strings.TrimSpace(string(text)), readPage(c.t, c.top+"/calls"), cmd.ProcessState.ExitCode()
}

func (c checkout) must(script string) string {
	c.t.Helper()
	out, _, code := c.run(script)
	if code != 0 {
		c.t.Fatalf("%s: exit code %d:\n%s", script, code, out)
	}
	return out
}

func TestCIReportsEveryFailedStep(t *testing.T) {
	for _, tc := range []struct {
		name, steps, broken string
		calls, code         int
		failed              []string // each step with its command
	}{
		{"only the named steps run", "race lint", "test", 2, 0, nil},
		{"it goes on after a failure", "lint test race mutants", "test mutants", 4, 1, []string{"test: make test", "mutants: make mutants PART=3/5"}},
		{"a step in the background counts", "test-rules test-compose test-page", "test-rules", 3, 1, []string{"test-rules: make test-rules"}},
		{"a failed step of a group runs once", "system", "test-system", 4, 1, []string{"test-system: make test-system"}},
		{"nothing follows a failed build", "build test", "build", 1, 1, []string{"build: env GOGC=400 GOMEMLIMIT=4GiB make build"}},
		{"a step that cannot run here fails", "released", "", 0, 1, []string{"released: "}},
		{"a failure that cannot be recorded counts", "race", "race", 1, 1, nil},
		{"an unknown step runs nothing", "test tset", "", 0, 2, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			out, calls, code := newCheckout(t).run("BROKEN='" + tc.broken + "' .ci/run " + tc.steps)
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

func TestCIRunsTheCoreAndNamesTheGroupsLeftOut(t *testing.T) {
	const core = "build caddy lint test test-upgrade mutants-apply simulate race test-disks "
	c := newCheckout(t)
	c.must("change packaging/nginx.conf")
	for _, tc := range []struct{ command, targets, leftOut string }{
		{".ci/run", core + "test-system test-ways-out ", "faults formats package observe platforms clients"},
		{".ci/run system race", "build caddy race test-system test-ways-out ", "core faults formats package observe platforms clients"},
		{"BROKEN=build .ci/run all", "build ", "core faults system formats package observe platforms clients"},
	} {
		out, calls, _ := c.run(tc.command)
		targets := regexp.MustCompile(`(?:-k )?(\S+).*\n`).ReplaceAllString(calls, "$1 ")
		if targets != tc.targets || !strings.Contains(out, "== groups left out: "+tc.leftOut+"\n") {
			t.Errorf("%s makes %q, want %q without %q:\n%s", tc.command, targets, tc.targets, tc.leftOut, out)
		}
	}
}

// noChecks are the Makefile's targets that CI need not call: they build, serve or search, or other targets include them.
const noChecks = `help run tofu image deb dist start stop clear cluster-status add-samples acceptance cluster check
	screenshot simulate-store simulate-virtual stress profile rewrite proto clean`

func TestCIHasEveryStepInAGroup(t *testing.T) {
	c := newCheckout(t)
	c.must("mkdir -p ../shared/vulndb ../shared/released; cp ../make ../shared/released/check")
	isOnePart := func(word string) bool { return strings.HasPrefix(word, "PART=") && word != "PART=1/1" }
	out, calls, code := c.run(".ci/run all")
	if code != 0 || !strings.Contains(out, "== groups left out: none\n") || slices.ContainsFunc(strings.Fields(calls), isOnePart) {
		t.Fatalf("exit code %d:\n%s", code, out)
	}
	for _, step := range regexp.MustCompile(`(?m)^[^#'\n]*\b(?:step|released_data) (\w\S*)`).FindAllStringSubmatch(readPage(t, root+".ci/run"), -1) {
		if n := strings.Count(out, "== "+step[1]+": "); n != 1 {
			t.Errorf("'.ci/run all' runs the step %s %d times; it must be in one group, and that group in .ci/groups.txt", step[1], n)
		}
	}
	for _, target := range regexp.MustCompile(`(?m)^([a-z0-9-]+):.*## `).FindAllStringSubmatch(readPage(t, root+"Makefile"), -1) {
		if !slices.Contains(strings.Fields(calls+noChecks), target[1]) {
			t.Errorf("'make %s' is in no group of .ci/run", target[1])
		}
	}
}

// A path that was moved would leave its group without a trigger.
func TestCIGroupsNameFilesThatExist(t *testing.T) {
	var files strings.Builder
	for _, top := range topLevel() {
		if top == "bin" {
			break // the rest is not checked in
		}
		err := fs.WalkDir(os.DirFS(root), top, func(file string, _ fs.DirEntry, err error) error {
			files.WriteString(file + "\n")
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range regexp.MustCompile(`(?m)^[a-z]+ +(.*)`).FindAllStringSubmatch(readPage(t, root+".ci/groups.txt"), -1) {
		for path := range strings.SplitSeq(line[1], " ") {
			if ok, err := regexp.MatchString("(?m)^"+path, files.String()); !ok || path == "" {
				t.Errorf("%q in .ci/groups.txt matches no file (%v)", path, err)
			}
		}
	}
}
