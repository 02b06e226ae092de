package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestVersionShowsRevision(t *testing.T) {
	for version, want := range map[string]string{
		"v1.2.3":                               "v1.2.3",
		"v1.2.3-rc1":                           "v1.2.3-rc1",
		"v0.0.0-20260102030405-0123456789ab":   "0123456789ab",
		"v1.2.4-0.20260102030405-0123456789ab": "0123456789ab",
		"(devel)":                              "",
		"":                                     "",
	} {
		if got := revisionOf(version); got != want {
			t.Errorf("version %q names revision %q, want %q", version, got, want)
		}
	}
}

func TestStartErrorHasErrorPriorityInTheJournal(t *testing.T) {
	stream, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	info, err := stream.Stat()
	if err != nil {
		t.Fatal(err)
	}
	sys := info.Sys().(*syscall.Stat_t)
	t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", sys.Dev, sys.Ino))
	code := Run(t.Context(), Build{}, strings.Fields("-port 0"), nil, nil, stream)
	out, err := os.ReadFile(stream.Name())
	if want := "<3>estorajed: -port 0: a port is a number from 1 to 65535\n"; code != exitUsage || err != nil || string(out) != want {
		t.Errorf("exit code %d, %v, %q; want %q", code, err, out, want)
	}
}
