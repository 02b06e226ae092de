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

// A static Go program cannot be given another wall clock from outside. So the daemon under test is built with an
// overlay. The go command takes time.Now from a changed copy of Go's own file, and adds a file to the daemon's main
// package. The added code reads the clock's offset from a file. The product's code does not change, and its binaries
// have no such switch.

// clockEnv is the environment variable that names the file with the clock's error.
const clockEnv = "CHAOS_CLOCK"

const (
	soundNow  = "\tsec, nsec, mono := runtimeNow()\n"
	skewedNow = soundNow + "\tsec += Skew.Load()\n"

	soundImports  = "\t\"math/bits\"\n"
	skewedImports = soundImports + "\t\"sync/atomic\"\n"

	skewVariable = "\n// Skew is by how many seconds the wall clock is wrong.\nvar Skew atomic.Int64\n"
)

// follower is the file that is added to the daemon.
//
//go:embed testdata/follow.go
var follower []byte

// buildSkewable compiles the daemon, with a clock that can be skewed, into dir and returns the path of the binary. It
// must be called from within the module.
func buildSkewable(ctx context.Context, dir string) (string, error) {
	goroot, err := ask(ctx, "go", "env", "GOROOT")
	if err != nil {
		return "", err
	}
	room, err := ask(ctx, "go", "list", "-f", "{{.Dir}}", "github.com/estorajed/estorajed/cmd/estorajed")
	if err != nil {
		return "", err
	}
	original := filepath.Join(goroot, "src", "time", "time.go")
	source, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	text := string(source)
	for _, c := range []struct{ sound, skewed string }{{soundNow, skewedNow}, {soundImports, skewedImports}} {
		if n := strings.Count(text, c.sound); n != 1 {
			return "", fmt.Errorf("%s holds %q %d times, not once: this Go needs another change for a wrong clock", original, c.sound, n)
		}
		text = strings.Replace(text, c.sound, c.skewed, 1)
	}
	changed, added := filepath.Join(dir, "time.go"), filepath.Join(dir, "follow.go")
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed, filepath.Join(room, "follow.go"): added}})
	if err != nil {
		return "", err
	}
	list, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "estorajed")
	for name, content := range map[string][]byte{changed: []byte(text + skewVariable), added: follower, list: overlay} {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			return "", err
		}
	}
	build := exec.CommandContext(ctx, "go", "build", "-overlay", list, "-o", binary, "github.com/estorajed/estorajed/cmd/estorajed")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the daemon with a clock that can be put wrong: %w\n%s", err, out)
	}
	return binary, nil
}

// ask returns the one line that a command prints.
func ask(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}
