//go:build !linux || portable

package disk

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestStoreIsToldToSyncEachFile(t *testing.T) {
	if !openTempFS(t).SyncEach() {
		t.Error("SyncEach = false, but there is no syncfs")
	}
}

// A sync that fails silently would acknowledge writes that are not durable.
func TestFailedSyncsAreReported(t *testing.T) {
	for name, err := range map[string]error{"Sync": (&file{fd: -1}).Sync(), "syncFolder": syncFolder(-1), "SyncAll": (&FS{fd: -1}).SyncAll()} {
		if !errors.Is(err, syscall.EBADF) {
			t.Errorf("%s = %v, want EBADF", name, err)
		}
	}
}

// Opening a named pipe would hang, and following a link could loop.
func TestSyncAllSkipsSpecialFiles(t *testing.T) {
	d := openTempFS(t)
	folder := filepath.Join(d.root, "folder")
	err := errors.Join(
		d.Mkdir("folder"), os.WriteFile(filepath.Join(folder, "file"), []byte("x"), fileMode),
		syscall.Mkfifo(filepath.Join(folder, "pipe"), fileMode), os.Symlink("..", filepath.Join(folder, "link")),
	)
	if err = errors.Join(err, d.SyncAll()); err != nil {
		t.Error(err)
	}
}
