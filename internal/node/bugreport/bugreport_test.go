package bugreport

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/model/key"
)

// checkHidesKey plants a key in each place where the daemon's errors and log lines can have one.
func checkHidesKey(t *testing.T, name string) {
	const planted = "PLANTED"
	k := key.Key(name + planted)
	var log Log
	for _, err := range []error{
		&fs.PathError{Op: "open", Path: "/data/keys/0001/" + key.FileName(k), Err: syscall.EIO},
		fmt.Errorf("rename to quarantine/0001-7-%s: %w", key.FileName(k), syscall.EIO),
		fmt.Errorf("the key %q: %w", k, syscall.EIO),
		errors.New(syscall.EIO.Error() + strings.TrimSuffix(fmt.Sprintf(" at %q", k), `"`)), // as if cut short
	} {
		log.Accept("", hclog.Warn, "failed", "error", err, "file", string(k), "changes", []string{string(k)}, "bytes", 7)
		if text := JSON(map[string]any{"list": []string{err.Error()}}); strings.Contains(text, planted) || !strings.Contains(text, syscall.EIO.Error()) {
			t.Error(text)
		}
	}
	if text := log.String(); strings.Contains(text, planted) || strings.Count(text, syscall.EIO.Error()) != 4 || strings.Count(text, "bytes=7") != 4 {
		t.Error(text)
	}
}

func FuzzKeysAreRedacted(f *testing.F) {
	for _, name := range []string{"", "a/b", `a" b`, `a\`, "a`b", "a: b, c)", "\xff\n", strings.Repeat("x", 300)} {
		f.Add(name)
	}
	f.Fuzz(checkHidesKey)
}

func TestFloodOfOneMessageHidesNoOther(t *testing.T) {
	var log Log
	log.Accept("", hclog.Info, "rare")
	for i := range 2 * linesMax {
		log.Accept("", hclog.Warn, "flood", "number", i)
	}
	if text := log.String(); !strings.Contains(text, "rare") || !strings.Contains(text, fmt.Sprint("number=", 2*linesMax-1)) || len(log.lines) != 1+linesPerMessageMax {
		t.Errorf("%d lines: %.200s", len(log.lines), text)
	}
	for i := range 2 * linesMax {
		log.Accept("", hclog.Warn, fmt.Sprint("message ", i))
	}
	if len(log.lines) != linesMax {
		t.Errorf("%d lines are kept, want %d", len(log.lines), linesMax)
	}
}

func TestLogHasNoAddressAndNoPrefix(t *testing.T) {
	var log Log
	log.Accept("", hclog.Warn, "handshake", "address", "10.0.0.7:1", "error", errors.New("read tcp 10.0.0.1:8000->[fd00::7]:2: reset"), "peer", "db-k-2")
	log.Accept("", hclog.Warn, "note", "setting", "-public", "why", "planted is given twice")
	log.Accept("", hclog.Warn, "reload", "error", errors.New("-expire planted/=30 has no unit"))
	text := log.String()
	for part, want := range map[string]bool{"10.0.0": false, "fd00": false, "planted": false, "reset": true, "db-k-2": true, "has no unit": true} {
		if strings.Contains(text, part) != want {
			t.Errorf("want %q to be %v in:\n%s", part, want, text)
		}
	}
}
