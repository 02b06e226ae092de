// Package datadir opens a node's data directory, and keeps the node's own small files there.
//
// The identity file records which node and cluster own the directory (identity.go). A second file holds the last known
// cluster state. A third records how far each peer's data had advanced when this node last heard from the peer
// (smallfile.go). With that file, the node can detect a peer that restarts from an old backup. The store and etcd have
// their own files in the same directory.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/estorajed/estorajed/internal/base/exclusive"
)

const (
	EtcdFolder    = "etcd"           // etcd's folder in the data directory
	CertsFolder   = "certs"          // holds the CA and the certificate of a node that signs its own
	HistoryFolder = "history"        // holds events and traffic; see package timeline
	SettingsFile  = "estorajed.yaml" // written by init and join, on a machine without the package
	lockName      = "lock"
)

// An Error says why a data directory cannot be used, and what to do.
type Error struct {
	Path    string
	Problem string
}

func (e *Error) Error() string { return fmt.Sprintf("-dataPath %s %s", e.Path, e.Problem) }

// A Dir is a data directory that this process has locked.
type Dir struct {
	Path     string
	Identity *Identity // nil: the directory is new
	Repaired []string  // small files that were damaged and restored from their backup copies
	lock     *os.File
}

// Errorf returns an *Error about the directory. It strips the path from any *fs.PathError in args, because the message
// names the directory already.
func (d *Dir) Errorf(format string, args ...any) error {
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			if p, ok := errors.AsType[*fs.PathError](err); ok {
				args[i] = p.Err
			}
		}
	}
	return &Error{d.Path, fmt.Sprintf(format, args...)}
}

// Open creates the data directory if necessary, locks it and reads its identity. Errors: *Error.
func Open(path string) (*Dir, error) {
	d := &Dir{Path: path}
	if err := makeFolders(filepath.Clean(path)); err != nil {
		return nil, d.Errorf("cannot be created: %v: give a directory that is writable by the user running estorajed", err)
	}
	lock, err := os.OpenFile(filepath.Join(path, lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, d.Errorf("cannot be used: %v: give a directory that is readable and writable by the user running estorajed; chown -R hands one over", err)
	}
	if err := exclusive.Lock(lock); err != nil {
		lock.Close()
		var held *exclusive.HeldError
		if errors.As(err, &held) {
			holder := "another estorajed"
			if held.Holder != "" {
				holder = "another process, " + held.Holder
			}
			return nil, d.Errorf("is held by %s: stop that process, or give another directory", holder)
		}
		return nil, d.Errorf("cannot be locked: %v: give a directory on a local file system", err)
	}
	d.lock = lock
	if d.Identity, err = d.readIdentity(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// Close releases the lock on the directory.
func (d *Dir) Close() { d.lock.Close() }

// checkEmpty returns an error unless the directory is empty. It is called when the identity file is missing, to check
// that the directory really is new.
func (d *Dir) checkEmpty() error {
	if err := d.findForeignFile(); err != nil {
		return err
	}
	d.removeStaleCopy(identityName)
	return nil
}

// removeStaleCopy removes the leftover backup copy of a missing file. A later file of the same name must never be
// restored from that copy.
func (d *Dir) removeStaleCopy(name string) { _ = os.Remove(filepath.Join(d.Path, name+copySuffix)) }

// missingFileError returns the error for a missing required file.
func (d *Dir) missingFileError(name string) error {
	if d.hasCopy(name) {
		return d.Errorf("has lost its file %[1]s, but a backup copy exists: in that directory, copy %[1]s%[2]s to %[1]s", name, copySuffix)
	}
	return d.Errorf("has lost its file %s: restore the whole directory from a single backup, or give an empty directory", name)
}

func (d *Dir) hasCopy(name string) bool {
	text, err := os.ReadFile(filepath.Join(d.Path, name+copySuffix))
	valid, _ := verifyChecksum(text)
	return err == nil && valid
}

// makeFolders creates a folder and its parents durably.
func makeFolders(path string) error {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil
	}
	if parent := filepath.Dir(path); parent != path {
		if err := makeFolders(parent); err != nil {
			return err
		}
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncFolder(filepath.Dir(path))
}

func syncFolder(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
