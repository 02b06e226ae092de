// Package mutation injects deliberate bugs, to check that a test would catch them.
//
// A mutant is a test binary built from the product's code with one or a few small changes. The go command takes the
// changed files from an overlay (its -overlay flag), so the bug never appears in the product's source. If the source no
// longer contains the text to replace, Select and Build fail the calling test.
package mutation

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/rotation"
)

// A Change replaces the text Old with the text New in a file. The old text must occur exactly once.
type Change struct {
	File     string // path relative to internal/
	Old, New string
}

var part rotation.Part // selects the mutants that this run tests

func init() {
	flag.Var(&part, "part", "test only a subset of the mutants; 3/7 means every seventh mutant, starting with the third")
}

// Select checks that the changes of every mutant still apply to the source. It returns the mutants to test in this run:
// all of them, or those that the flag -part selects. It builds nothing.
func Select[M any](t *testing.T, mutants []M, changes func(M) []Change) []M {
	t.Helper()
	internal := internalDir(t)
	for _, m := range mutants {
		if _, err := apply(internal, changes(m)); err != nil {
			t.Error(err)
		}
	}
	selected := rotation.Select(part, mutants)
	t.Logf("%d of %d mutants", len(selected), len(mutants))
	return selected
}

// apply applies the changes in memory. It returns the new content of each changed file, keyed by path.
func apply(internal string, changes []Change) (map[string]string, error) {
	files := make(map[string]string)
	for _, c := range changes {
		path := filepath.Join(internal, c.File)
		source, changed := files[path]
		if !changed {
			b, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			source = string(b)
		}
		if n := strings.Count(source, c.Old); n != 1 {
			return nil, fmt.Errorf("%s contains the text to replace %d times, want once: update the mutant to match the code", c.File, n)
		}
		files[path] = strings.Replace(source, c.Old, c.New, 1)
	}
	return files, nil
}

// Build builds the test binary of a package with the changes in place and returns its path.
func Build(t *testing.T, pkg string, changes ...Change) string {
	t.Helper()
	internal, folder := internalDir(t), t.TempDir()
	sources, err := apply(internal, changes)
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string) // the overlay: maps each original path to the changed file
	for path, source := range sources {
		files[path] = filepath.Join(folder, strconv.Itoa(len(files))+".go")
		if err := os.WriteFile(files[path], []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": files})
	if err != nil {
		t.Fatal(err)
	}
	overlayPath, binary := filepath.Join(folder, "overlay.json"), filepath.Join(folder, "mutant.test")
	if err := os.WriteFile(overlayPath, overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "test", "-vet=off", "-ldflags=-s -w", "-overlay", overlayPath, "-c", "-o", binary, ".")
	build.Dir = filepath.Join(internal, pkg)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the mutant does not compile: %v\n%s", err, out)
	}
	return binary
}

// Run runs the named tests in a binary returned by Build. They run in the package's folder, with the given timeout. Run
// returns the output and whether the binary failed.
func Run(t *testing.T, pkg, binary, tests string, timeout time.Duration, args ...string) (out string, failed bool) {
	t.Helper()
	const grace = 15 * time.Second // extra time for the binary to report its own timeout
	ctx, cancel := context.WithTimeout(t.Context(), timeout+grace)
	defer cancel()
	args = append([]string{"-test.run", tests, "-test.count=1", "-test.v", "-test.timeout", timeout.String()}, args...)
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = filepath.Join(internalDir(t), pkg)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir()) // so that the binary's temporary files are cleaned up
	b, err := cmd.CombinedOutput()
	return string(b), err != nil
}

// internalDir returns the path of the module's internal/ folder.
func internalDir(t *testing.T) string {
	t.Helper()
	folder, err := findInternalDir()
	if err != nil {
		t.Fatal(err)
	}
	return folder
}

var findInternalDir = sync.OnceValues(func() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	return filepath.Join(strings.TrimSpace(string(out)), "internal"), err
})
