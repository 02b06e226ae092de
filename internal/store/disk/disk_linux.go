//go:build !portable

package disk

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// describe names the file system, and reports whether one syncfs can replace the syncs of single files.
func describe(st *unix.Statfs_t) (kind string, trustSyncfs bool, err error) {
	var uname unix.Utsname
	if err := unix.Uname(&uname); err != nil {
		return "", false, os.NewSyscallError("uname", err)
	}
	release := unix.ByteSliceToString(uname.Release[:])
	kind, ok := hasReliableSyncfs(uint32(st.Type)) // the field is signed, and has 32 bits on some machines
	if !syncfsReportsErrors(release) {
		return kind + " on Linux " + release, false, nil
	}
	return kind, ok, nil
}

// hasReliableSyncfs reports whether a file system's syncfs writes everything and reports errors. The magic argument is
// the file system's type number from statfs.
func hasReliableSyncfs(magic uint32) (kind string, ok bool) {
	switch magic {
	case unix.EXT4_SUPER_MAGIC:
		return "ext4", true
	case unix.XFS_SUPER_MAGIC:
		return "xfs", true
	case unix.BTRFS_SUPER_MAGIC:
		return "btrfs", true
	case unix.TMPFS_MAGIC:
		return "tmpfs", true
	}
	return fmt.Sprintf("%#x", magic), false
}

// syncfsReportsErrors returns true if syncfs reports all errors in the given kernel release. Since Linux 5.8, syncfs
// reports writeback errors. Since 5.17, it also reports errors of the file system's journal. If the release string
// cannot be parsed, syncfsReportsErrors returns false.
func syncfsReportsErrors(release string) bool {
	var major, minor int
	if n, _ := fmt.Sscanf(release, "%d.%d", &major, &minor); n < 2 {
		return false
	}
	return major > 5 || major == 5 && minor >= 17
}

// blockBytes returns the unit of statfs's block counts. Bsize is only the preferred I/O size, and may be larger (NFS,
// FUSE).
func blockBytes(st *unix.Statfs_t) int64 { return int64(st.Frsize) }

func syncFolder(fd int) error { return unix.Fsync(fd) }

// SyncAll ensures that everything written to the file system is durable.
func (d *FS) SyncAll() error {
	if err := unix.Syncfs(d.fd); err != nil {
		return &os.PathError{Op: "syncfs", Path: d.root, Err: err}
	}
	return nil
}

// Allocate reserves space. If the file system does not support fallocate, Allocate writes zeros.
func (f *file) Allocate(size int64) error {
	for {
		err := unix.Fallocate(f.fd, 0, 0, size)
		switch err {
		case nil:
			return nil
		case unix.EINTR:
			continue
		case unix.EOPNOTSUPP, unix.ENOSYS:
			return f.writeZeros(size)
		}
		return f.wrapErr("fallocate", err)
	}
}

// Sync makes the file's bytes and size durable. A failed sync is not retried, because the kernel may have dropped what
// it could not write. A retry would then succeed although data was lost.
func (f *file) Sync() error {
	for {
		err := unix.Fdatasync(f.fd)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return f.wrapErr("fdatasync", err)
		}
		return nil
	}
}

// DropCache asks the kernel to drop the file's clean pages.
func (f *file) DropCache() { _ = unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED) }
