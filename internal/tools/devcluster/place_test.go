package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/exclusive"
)

// writeEmpty writes empty files, and creates their folders.
func writeEmpty(t *testing.T, files ...string) {
	t.Helper()
	for _, name := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNodesKeepTheirAddresses(t *testing.T) {
	dir := t.TempDir()
	if _, err := hosts(dir, "127.0.0"); err == nil { // a typo must not be remembered
		t.Error("an invalid address was accepted")
	}
	for _, first := range []string{"127.0.0.11", "127.0.0.21"} { // the second time, the first node's address is remembered
		got, err := hosts(dir, first)
		if want := []string{"127.0.0.11", "127.0.0.12", "127.0.0.13"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
	older := t.TempDir()
	writeEmpty(t, filepath.Join(older, "node_1", "identity"))
	if got, err := hosts(older, "127.0.0.11"); err != nil || got[0] != "127.0.0.1" {
		t.Errorf("an older cluster: %v, %v", got, err)
	}
	if _, err := hosts(t.TempDir(), "here"); err == nil || !strings.Contains(err.Error(), "-first") {
		t.Errorf("no address: %v", err)
	}
}

func TestClusterDataIsMovedFromItsFormerFolder(t *testing.T) {
	dir := t.TempDir()
	from, to := filepath.Join(dir, "data", "cluster"), filepath.Join(dir, "data-cluster")
	writeEmpty(t, from)
	if err := move(from, to); err != nil {
		t.Errorf("a node's own file: %v", err)
	}
	if err := os.Remove(from); err != nil {
		t.Fatal(err)
	}
	lock := filepath.Join(from, "node_1", "lock")
	writeEmpty(t, lock)
	f, err := os.Open(lock)
	if err != nil {
		t.Fatal(err)
	}
	if err := exclusive.Lock(f); err != nil {
		t.Fatal(err)
	}
	if err := move(from, to); err == nil || !strings.Contains(err.Error(), "stop the cluster first") {
		t.Errorf("while it runs: %v", err)
	}
	f.Close()
	if err := move(from, to); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(to, "node_1", "lock")); err != nil {
		t.Errorf("it was not moved: %v", err)
	}
	writeEmpty(t, lock)
	if err := move(from, to); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("with two of them: %v", err)
	}
}
