package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/base/exclusive"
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

func everyAddress(string) bool { return true }

func TestNodesShareTheOnlyLoopbackAddress(t *testing.T) {
	dir := t.TempDir()
	onlyOne := func(host string) bool { return host == "127.0.0.1" }
	for _, isLocal := range []func(string) bool{onlyOne, everyAddress} { // addresses that appear later change nothing
		got, err := nodeAddresses(dir, "127.0.0.11", isLocal)
		if want := []string{"127.0.0.1", "127.0.0.1", "127.0.0.1"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
}

func TestNodesKeepTheirAddresses(t *testing.T) {
	dir := t.TempDir()
	if _, err := nodeAddresses(dir, "127.0.0", everyAddress); err == nil { // an invalid address must not be saved
		t.Error("an invalid address was accepted")
	}
	for _, first := range []string{"127.0.0.11", "127.0.0.21"} { // the second call must reuse the saved addresses
		got, err := nodeAddresses(dir, first, everyAddress)
		if want := []string{"127.0.0.11", "127.0.0.12", "127.0.0.13"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
	legacyDir := t.TempDir()
	writeEmpty(t, filepath.Join(legacyDir, "node_1", "identity"))
	if got, err := nodeAddresses(legacyDir, "127.0.0.11", everyAddress); err != nil || got[0] != "127.0.0.1" {
		t.Errorf("a cluster without saved addresses: got %v, %v; want 127.0.0.1 first", got, err)
	}
	if _, err := nodeAddresses(t.TempDir(), "here", everyAddress); err == nil || !strings.Contains(err.Error(), "-first") {
		t.Errorf("an invalid address: got %v, want an error that names -first", err)
	}
}

func TestClusterDataIsMovedFromItsFormerFolder(t *testing.T) {
	dir := t.TempDir()
	from, to := filepath.Join(dir, "data", "cluster"), filepath.Join(dir, "data-cluster")
	writeEmpty(t, from)
	if err := moveDataDir(from, to); err != nil {
		t.Errorf("with a regular file at the old path: got %v, want no error", err)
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
	if err := moveDataDir(from, to); err == nil || !strings.Contains(err.Error(), "stop the cluster first") {
		t.Errorf("moving a running cluster: got %v, want the advice to stop it first", err)
	}
	f.Close()
	if err := moveDataDir(from, to); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(to, "node_1", "lock")); err != nil {
		t.Errorf("the data was not moved: %v", err)
	}
	writeEmpty(t, lock)
	if err := moveDataDir(from, to); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("with data at both paths: got %v, want an error saying that nothing was changed", err)
	}
}
