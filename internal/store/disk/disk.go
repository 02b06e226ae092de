// Package disk implements vfs.FS on the real file system, rooted at a data directory.
//
// Files are raw descriptors that bypass the Go runtime's poller, because regular files do not benefit from polling.
// Bypassing the poller saves two system calls for each key file that is opened and closed.
//
// An FS holds a descriptor of the data directory, opened before the first write. All names are resolved relative to
// that descriptor, so the FS keeps using the same directory even if another one is moved or mounted over its path.
// SyncAll uses this descriptor, too. The kernel reports a failed writeback to every descriptor that was open at the
// time of the failure, so SyncAll sees every such failure.
//
// Only Linux has syncfs, fdatasync and fallocate. Other systems use disk_portable.go, and the store then syncs each file
// and folder. The build tag 'portable' selects that code on Linux, for tests.
package disk

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/store/vfs"
)

// Modes of new files and folders: only the service itself may read the keys.
const (
	fileMode   = 0o600
	folderMode = 0o700
)

// FS is a file system rooted at one directory. Create an FS with Open.
type FS struct {
	root     string
	fd       int // descriptor of root
	kind     string
	syncEach bool
}

// Open returns an FS for the directory named by root, which must exist.
func Open(root string) (*FS, error) {
	fd, err := unix.Open(root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: root, Err: err}
	}
	var st unix.Statfs_t
	if err := unix.Fstatfs(fd, &st); err != nil {
		unix.Close(fd)
		return nil, &os.PathError{Op: "statfs", Path: root, Err: err}
	}
	kind, ok, err := describe(&st)
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return &FS{root: root, fd: fd, kind: kind, syncEach: !ok}, nil
}

// Kind returns the type of the file system, plus the kernel release if the kernel is too old for a reliable syncfs.
// SyncEach reports whether files must be synced individually, because syncfs is not trusted.
func (d *FS) Kind() string   { return d.kind }
func (d *FS) SyncEach() bool { return d.syncEach }

// Close closes the root's descriptor.
func (d *FS) Close() error { return unix.Close(d.fd) }

// wrapErr adds the operation and the file's path to the error of a system call.
func (d *FS) wrapErr(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &os.PathError{Op: op, Path: d.root + "/" + name, Err: err}
}

// retryOnEINTR retries a system call for as long as it fails with EINTR.
func retryOnEINTR(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}

func (d *FS) open(name string, flags int) (fd int, err error) {
	err = retryOnEINTR(func() error {
		fd, err = unix.Openat(d.fd, name, flags|unix.O_CLOEXEC, fileMode)
		return err
	})
	return fd, d.wrapErr("open", name, err)
}

// Create creates a new file.
func (d *FS) Create(name string) (vfs.File, error) {
	return d.openFile(name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL)
}

// Open opens a file for reading.
func (d *FS) Open(name string) (vfs.File, error) { return d.openFile(name, unix.O_RDONLY) }

// OpenReadWrite opens a file for reading and writing.
func (d *FS) OpenReadWrite(name string) (vfs.File, error) { return d.openFile(name, unix.O_RDWR) }

func (d *FS) openFile(name string, flags int) (vfs.File, error) {
	fd, err := d.open(name, flags)
	if err != nil {
		return nil, err
	}
	return &file{fd: fd, name: name}, nil
}

// Rename atomically gives a file a new name, and replaces any file of that name.
func (d *FS) Rename(from, to string) error {
	return d.wrapErr("rename", from, retryOnEINTR(func() error { return unix.Renameat(d.fd, from, d.fd, to) }))
}

// Remove removes a file or an empty folder.
func (d *FS) Remove(name string) error {
	err := retryOnEINTR(func() error { return unix.Unlinkat(d.fd, name, 0) })
	if err == unix.EISDIR || err == unix.EPERM {
		err = retryOnEINTR(func() error { return unix.Unlinkat(d.fd, name, unix.AT_REMOVEDIR) })
	}
	return d.wrapErr("remove", name, err)
}

// Mkdir creates one folder.
func (d *FS) Mkdir(name string) error {
	return d.wrapErr("mkdir", name, retryOnEINTR(func() error { return unix.Mkdirat(d.fd, name, folderMode) }))
}

// List returns the names in a folder.
func (d *FS) List(dir string) ([]string, error) {
	fd, err := d.open(dir, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), d.root+"/"+dir)
	defer f.Close()
	return f.Readdirnames(-1)
}

// walkBatchSize is the number of directory entries that Walk reads at a time.
const walkBatchSize = 1024

// Walk yields the names in a folder one by one.
func (d *FS) Walk(dir string, yield func(name string) error) error {
	fd, err := d.open(dir, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), d.root+"/"+dir)
	defer f.Close()
	for {
		names, err := f.Readdirnames(walkBatchSize)
		for _, name := range names {
			if err := yield(name); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// SyncDir makes the entries of a folder durable.
func (d *FS) SyncDir(dir string) error {
	fd, err := d.open(dir, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	return errors.Join(d.wrapErr("fsync", dir, retryOnEINTR(func() error { return syncFolder(fd) })), d.wrapErr("close", dir, unix.Close(fd)))
}

// Usage returns how full the file system is. Only space that is available to this process counts as free.
func (d *FS) Usage() (vfs.Usage, error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(d.fd, &st); err != nil {
		return vfs.Usage{}, &os.PathError{Op: "statfs", Path: d.root, Err: err}
	}
	return vfs.Usage{
		Size: int64(st.Blocks) * blockBytes(&st), Free: int64(st.Bavail) * blockBytes(&st),
		Inodes: int64(st.Files), FreeInodes: int64(st.Ffree),
	}, nil
}
