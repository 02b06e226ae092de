package acceptance

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	recipesPage   = "../../../packaging/docs/use/recipes.md"
	recipeTimeout = 50 * time.Second // less than a long poll, so that a missed change fails the test
)

var recipeRE = regexp.MustCompile(`(?m)^    #!/bin/sh\n    # (\S+).*\n(?:    .*\n)+`)

// A kitchen runs the manual's scripts in a folder of its own, against the balancer.
type kitchen struct {
	t       *testing.T
	scripts map[string]string
	dir     string
	server  harness.Server
}

func TestRecipesRunAsPrinted(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(recipesPage)
	if err != nil {
		t.Fatal(err)
	}
	scripts := map[string]string{}
	for _, match := range recipeRE.FindAllStringSubmatch(string(page), -1) {
		scripts[match[1]] = strings.ReplaceAll("\n"+match[0], "\n    ", "\n")[1:]
	}
	tests := map[string]func(kitchen){"watch-config": testConfigWatcher, "increment": testCounter, "cached": testCache}
	if len(scripts) != len(tests) {
		t.Fatalf("the page has %d scripts, but %d have a test", len(scripts), len(tests))
	}
	balancer := rig.StartBalancer(t, startTestCluster(t, 3).Addresses())
	var wg sync.WaitGroup
	for name, test := range tests {
		wg.Go(func() { t.Run(name, func(t *testing.T) { test(kitchen{t, scripts, t.TempDir(), balancer}) }) })
	}
	wg.Wait()
}

// command prepares a script. When ctx ends, the script and all that it has started are killed.
func (k kitchen) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", k.scripts[name], name}, args...)...)
	cmd.Dir, cmd.Stderr = k.dir, k.t.Output()
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + k.dir, "url=http://" + k.server.Address()}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// start runs a script in the background, and returns a function that kills it.
func (k kitchen) start(env, name string, args ...string) (kill func()) {
	ctx, cancel := context.WithCancel(k.t.Context())
	cmd := k.command(ctx, name, args...)
	cmd.Env = append(cmd.Env, env)
	if err := cmd.Start(); err != nil {
		k.t.Fatal(err)
	}
	kill = sync.OnceFunc(func() { cancel(); _ = cmd.Wait() })
	k.t.Cleanup(kill)
	return kill
}

// run returns a script's output. The script must end with the code.
func (k kitchen) run(env string, code int, name string, args ...string) string {
	ctx, cancel := context.WithTimeout(k.t.Context(), recipeTimeout)
	defer cancel()
	cmd := k.command(ctx, name, args...)
	cmd.Env = append(cmd.Env, env)
	out, err := cmd.Output()
	if cmd.ProcessState.ExitCode() != code {
		k.t.Errorf("%s %q: %v, want exit code %d", name, args, err, code)
	}
	return strings.TrimSpace(string(out))
}

func (k kitchen) read(name string) string {
	content, _ := os.ReadFile(filepath.Join(k.dir, name)) // a missing file counts as empty
	return string(content)
}

func testConfigWatcher(k kitchen) {
	t, c := k.t, harness.NewClient(k.server, 1)
	file := filepath.Join(k.dir, "local.conf")
	if err := os.WriteFile(file, nil, 0o400); err != nil {
		t.Fatal(err)
	}
	k.start("LANG=C", "watch-config", "app.conf", "local.conf", "sh", "-c", "cat local.conf >> applied")
	var want strings.Builder
	for i, value := range []string{"one\n", "two\n", "three\n"} {
		status := http.StatusCreated
		if i == 1 {
			status = http.StatusOK
		} else if i == 2 {
			requireStatus(t, http.StatusNoContent)(c.Delete(t.Context(), "app.conf"))
		}
		requireStatus(t, status)(c.Put(t.Context(), "app.conf", value))
		want.WriteString(value)
		poll.UntilTrue(k.t, recipeTimeout, "the watcher has applied "+value, func() bool { return k.read("applied") == want.String() })
		// A new version of the same value is no change. The watcher shows that it has read it by its temporary file.
		copies, _ := filepath.Glob(filepath.Join(k.dir, "tmp.*"))
		if len(copies) != 1 || os.Truncate(copies[0], 0) != nil {
			t.Fatalf("the temporary files are %q, want one", copies)
		}
		requireStatus(t, http.StatusOK)(c.Put(t.Context(), "app.conf", value))
		poll.UntilTrue(k.t, recipeTimeout, "the watcher has read it again", func() bool { return k.read(filepath.Base(copies[0])) == value })
	}
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o400 {
		t.Errorf("the file has lost its mode: %v %v", info, err)
	}
}

func testCounter(k kitchen) {
	for i, value := range []string{"", "many", "010"} { // a value that is no count is not replaced
		name := fmt.Sprint("other", i)
		requireStatus(k.t, http.StatusCreated)(harness.NewClient(k.server, 1).Put(k.t.Context(), "counters/"+name, value))
		k.run("LANG=C", 1, "increment", name)
	}
	const callers, each = 4, 3
	numbers := make([]int, callers*each)
	var wg sync.WaitGroup
	for caller := range slices.Chunk(numbers, each) {
		wg.Go(func() {
			for i := range caller {
				caller[i], _ = strconv.Atoi(k.run("LANG=C", 0, "increment", "orders"))
			}
		})
	}
	wg.Wait()
	slices.Sort(numbers)
	for i, n := range numbers {
		if n != i+1 {
			k.t.Fatalf("the callers got %v, want each number from 1 on once", numbers)
		}
	}
}

func testCache(k kitchen) {
	const count = "echo run >> runs; grep -c run runs"
	if out := k.run("TTL=", 3, "cached", "report", "sh", "-c", "echo half; exit 3"); out != "half" {
		k.t.Errorf("got %q, want the output of the command that failed", out)
	}
	k.run("TTL=", 2, "cached", "report?year=2030", "true")
	hung := newFakeNode(k.t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			<-r.Context().Done()
		}
		w.WriteHeader(http.StatusForbidden)
	})
	if out := k.run("url=http://"+hung.address, 0, "cached", "report", "echo", "fresh"); out != "fresh" {
		k.t.Errorf("got %q from a cache that hangs and refuses, want the command's output", out)
	}
	for range 2 {
		if out := k.run("TTL=", 0, "cached", "report", "sh", "-c", count); out != "1" {
			k.t.Errorf("got %q, want the output of the first run that succeeded", out)
		}
	}
	first := k.run("TTL=1s", 0, "cached", "brief", "sh", "-c", count)
	poll.UntilTrue(k.t, recipeTimeout, "the entry has expired", func() bool { return k.run("TTL=1s", 0, "cached", "brief", "sh", "-c", count) != first })
}
