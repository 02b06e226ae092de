//go:build !portable

package disk

import (
	"errors"
	"syscall"
	"testing"
)

// A sync that fails silently would acknowledge writes that are not durable.
func TestFailedSyncsAreReported(t *testing.T) {
	if err := (&file{fd: -1}).Sync(); !errors.Is(err, syscall.EBADF) {
		t.Errorf("Sync = %v, want EBADF", err)
	}
	if err := (&FS{fd: -1}).SyncAll(); !errors.Is(err, syscall.EBADF) {
		t.Errorf("SyncAll = %v, want EBADF", err)
	}
	proc, err := Open("/proc") // its folders cannot be synced
	if err != nil {
		t.Fatal(err)
	}
	defer proc.Close()
	if err := proc.SyncDir("."); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("SyncDir = %v, want EINVAL", err)
	}
}
