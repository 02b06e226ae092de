//go:build !portable

package disk

import (
	"errors"
	"runtime"
	"sync"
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

// blockingCall relies on the runtime's internals. If a new Go release breaks it, the runtime crashes when it scans or
// prints the stack of a goroutine in a sync.
func TestRuntimeCanInspectGoroutinesDuringSyncs(t *testing.T) {
	f, err := openTempFS(t).Create("a")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var syncers sync.WaitGroup
	defer syncers.Wait()
	done := make(chan struct{})
	defer close(done)
	for range 4 {
		syncers.Go(func() {
			for {
				if _, err := f.WriteAt([]byte("x"), 0); errors.Join(err, f.Sync()) != nil {
					t.Error("a write or its sync failed")
					return
				}
				select {
				case <-done:
					return
				default:
				}
			}
		})
	}
	stacks := make([]byte, 1<<20)
	for range 50 {
		runtime.GC()
		runtime.Stack(stacks, true)
	}
}
