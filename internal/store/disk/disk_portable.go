//go:build !linux || portable

package disk

import (
	"errors"
	"io/fs"
	"math"
	"runtime"

	"golang.org/x/sys/unix"
)

// describe names the system. Without syncfs, the store must sync each file and folder.
func describe(*unix.Statfs_t) (kind string, trustSyncfs bool, err error) {
	return "portable build for " + runtime.GOOS, false, nil
}

// blockBytes returns the unit of statfs's block counts.
func blockBytes(st *unix.Statfs_t) int64 { return int64(st.Bsize) }

func syncFolder(fd int) error { return flush(fd) }

// SyncAll syncs every file and folder below the root. sync(2) cannot replace that: it reports no errors, and may
// return before the data is durable.
func (d *FS) SyncAll() error { return d.syncTree(".") }

// syncTree syncs a file, or a folder with all that it holds. It skips names that are removed meanwhile.
func (d *FS) syncTree(name string) error {
	var st unix.Stat_t
	err := d.wrapErr("stat", name, retryOnEINTR(func() error { return unix.Fstatat(d.fd, name, &st, unix.AT_SYMLINK_NOFOLLOW) }))
	switch {
	case err != nil:
	case st.Mode&unix.S_IFMT == unix.S_IFDIR:
		if err = d.Walk(name, func(entry string) error { return d.syncTree(name + "/" + entry) }); err == nil {
			err = d.SyncDir(name)
		}
	case st.Mode&unix.S_IFMT == unix.S_IFREG:
		err = d.syncFile(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (d *FS) syncFile(name string) error {
	f, err := d.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Allocate reserves space by writing zeros.
func (f *file) Allocate(size int64) error { return f.writeZeros(size) }

// Sync makes the file's bytes and size durable. A failed sync is not retried, because the kernel may have dropped what
// it could not write.
func (f *file) Sync() error {
	if err := retryOnEINTR(func() error { return flush(f.fd) }); err != nil {
		return f.wrapErr("fsync", err)
	}
	return nil
}

// DropCache asks the kernel to drop the file's cached pages. macOS lacks fadvise, but drops the pages of a mapping that
// is invalidated.
func (f *file) DropCache() {
	size, err := f.Size()
	if err != nil || size == 0 {
		return
	}
	pages, err := unix.Mmap(f.fd, 0, int(min(size, math.MaxInt)), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return
	}
	_ = unix.Msync(pages, unix.MS_INVALIDATE)
	_ = unix.Munmap(pages)
}
