//go:build system

package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	module  = "github.com/estorajed/estorajed"
	host    = "127.0.32.1"
	timeout = time.Minute // for stopping the daemon
)

func TestInstalledProgramServesKeys(t *testing.T) {
	origin := clone(t)
	revision := run(t, "git", "-C", origin, "rev-parse", "HEAD")
	bin := t.TempDir()
	if out, err := install(origin, revision, bin); err != nil {
		t.Fatalf("go install: %v\n%s", err, out)
	}
	binary := filepath.Join(bin, "estorajed")
	short := revision[:12] // a Go pseudo-version contains this much of the commit hash
	if out := run(t, binary, "-version"); !strings.HasPrefix(out, "estorajed 0.6+"+short[:7]+" (revision "+short+",") {
		t.Errorf("-version says %q, want version and revision of commit %s", out, short)
	}

	d := rig.NewNode(t, binary, t.TempDir(), "-drain-delay", "0s")
	ports, err := harness.FreePorts(host)
	if err != nil {
		t.Fatal(err)
	}
	d.Host, d.Ports = host, ports
	rig.Start(t, d)
	run(t, "curl", "-sSf", "-d", "hello", d.URL("kept"))
	run(t, "curl", "-sSf", "-d", "hello", d.URL("deleted"))
	run(t, "curl", "-sSf", "-X", "DELETE", d.URL("deleted"))
	checkKeys := func() {
		t.Helper()
		if got := run(t, "curl", "-sSf", d.URL("kept")); got != "hello" {
			t.Errorf("the key reads %q, want hello", got)
		}
		if got := run(t, "curl", "-s", "-o", os.DevNull, "-w", "%{http_code}", d.URL("deleted")); got != "404" {
			t.Errorf("the deleted key gives %s, want 404", got)
		}
	}
	checkKeys()
	rig.Within(t, timeout, d.Stop)
	rig.Start(t, d)
	checkKeys()
	rig.Within(t, timeout, d.Stop)
}

// 'go install' rejects a go.mod with directives that apply only to the main module, such as replace and exclude. 'go
// build' accepts them, so it would not reveal the problem.
func TestUninstallableModuleIsDetected(t *testing.T) {
	for _, directive := range []string{"replace golang.org/x/sys => ../sys", "exclude golang.org/x/sys v0.1.0"} {
		origin := clone(t)
		mod, err := os.OpenFile(filepath.Join(origin, "go.mod"), os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := mod.WriteString("\n" + directive + "\n"); err != nil {
			t.Fatal(err)
		}
		mod.Close()
		run(t, "git", "-C", origin, "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false", "commit", "-qam", directive)
		out, err := install(origin, run(t, "git", "-C", origin, "rev-parse", "HEAD"), t.TempDir())
		if err == nil || !strings.Contains(out, "must not contain directives") {
			t.Errorf("with %s in go.mod, go install returned %v; want it to reject the directive\n%s", directive, err, out)
		}
	}
}

// clone clones this repository without its tags, because the test expects a pseudo-version. Go would use a commit's tag
// as its version.
func clone(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	run(t, "git", "clone", "-q", "--no-tags", run(t, "git", "rev-parse", "--show-toplevel"), dir)
	run(t, "git", "-C", dir, "checkout", "-q", "-B", "installed") // Go finds an untagged commit only if it is on a branch
	return dir
}

// install runs 'go install' with origin as the module's repository. All other modules come from their usual places.
func install(origin, revision, bin string) (string, error) {
	install := exec.Command("go", "install", module+"/cmd/estorajed@"+revision)
	install.Dir = bin // outside any module
	install.Env = append(
		os.Environ(), "GOBIN="+bin, "GOPRIVATE="+module,
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+origin+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
	)
	out, err := install.CombinedOutput()
	return string(out), err
}

// run runs a program that must succeed, and returns its trimmed standard output.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, stderr.String())
	}
	return strings.TrimSpace(string(out))
}
