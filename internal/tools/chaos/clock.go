package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The wall clock of a statically linked Go program cannot be faked from outside. So the daemon under test is built with
// 'go build -overlay'. The overlay patches time.Now in the standard library to add an offset. It also adds code to the
// daemon's main package that reads this offset from a file. The product's source does not change, and regular binaries
// have no way to skew their clock.

// clockEnv is the environment variable that names the file containing the clock's offset.
const clockEnv = "CHAOS_CLOCK"

const (
	originalNow = "\tsec, nsec, mono := runtimeNow()\n"
	skewedNow   = originalNow + "\tsec += Skew.Load()\n"

	originalImports = "\t\"math/bits\"\n"
	skewedImports   = originalImports + "\t\"sync/atomic\"\n"

	skewVariable = "\n// Skew is the offset of the wall clock, in seconds.\nvar Skew atomic.Int64\n"
)

// skewPollerSource is the source file that the overlay adds to the daemon. Its code keeps the clock's offset up to
// date.
//
//go:embed testdata/follow.go
var skewPollerSource []byte

// buildSkewable builds a daemon whose clock can be skewed. It writes the binary to dir and returns its path. It must be
// called from within the module.
func buildSkewable(ctx context.Context, dir string) (string, error) {
	goroot, err := commandOutput(ctx, "go", "env", "GOROOT")
	if err != nil {
		return "", err
	}
	mainDir, err := commandOutput(ctx, "go", "list", "-f", "{{.Dir}}", "github.com/estorajed/estorajed/cmd/estorajed")
	if err != nil {
		return "", err
	}
	originalPath := filepath.Join(goroot, "src", "time", "time.go")
	source, err := os.ReadFile(originalPath)
	if err != nil {
		return "", err
	}
	text := string(source)
	for _, patch := range []struct{ unpatched, patched string }{{originalNow, skewedNow}, {originalImports, skewedImports}} {
		if n := strings.Count(text, patch.unpatched); n != 1 {
			return "", fmt.Errorf("%s contains %q %d times, want once: adapt the clock patch to this Go version", originalPath, patch.unpatched, n)
		}
		text = strings.Replace(text, patch.unpatched, patch.patched, 1)
	}
	patchedPath, pollerPath := filepath.Join(dir, "time.go"), filepath.Join(dir, "follow.go")
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {originalPath: patchedPath, filepath.Join(mainDir, "follow.go"): pollerPath}})
	if err != nil {
		return "", err
	}
	overlayPath, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "estorajed")
	for name, content := range map[string][]byte{patchedPath: []byte(text + skewVariable), pollerPath: skewPollerSource, overlayPath: overlay} {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			return "", err
		}
	}
	build := exec.CommandContext(ctx, "go", "build", "-gcflags=all=-dwarf=false -c=1", "-overlay", overlayPath, "-o", binary, "github.com/estorajed/estorajed/cmd/estorajed")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the daemon with a clock that can be skewed: %w\n%s", err, out)
	}
	return binary, nil
}

// commandOutput runs a command and returns its output, without surrounding white space.
func commandOutput(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}
