// Package atomicfile replaces small files, such as certificates and settings, atomically and durably. What root writes
// stays readable for the service.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Write replaces a file by renaming a temporary one, so readers see either the old or the new contents.
func Write(path string, contents []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(contents)
	if err = errors.Join(err, setAccess(f, path, mode), f.Sync(), f.Close()); err == nil {
		err = renameDurably(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// renameDurably renames a file and syncs its folder. Without the sync, a power cut could undo the rename.
func renameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncFolder(filepath.Dir(to))
}

// SyncFolder makes the names in a folder durable.
func SyncFolder(path string) error {
	folder, err := os.Open(path)
	if err != nil {
		return err
	}
	defer folder.Close()
	if err := folder.Sync(); !errors.Is(err, syscall.EINVAL) { // some shared file systems cannot sync folders
		return err
	}
	return nil
}
