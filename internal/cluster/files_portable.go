//go:build !linux || portable

package cluster

import (
	"os"

	"golang.org/x/sys/unix"
)

// preallocate does nothing: no portable call reserves space without changing the file's size, which bbolt controls. On
// a full disk, etcd may therefore stop sooner. It restarts when checkSpace finds room.
func preallocate(string) {}

func freeBytes(stat *unix.Statfs_t) int64 { return int64(stat.Bavail) * int64(stat.Bsize) }

// openSocketFolder returns a short path for unix sockets, valid until release is called. It creates a folder that only
// this user can enter. $TMPDIR may be too long, so the folder is in /tmp.
func openSocketFolder(string) (path string, release func(), err error) {
	path, err = os.MkdirTemp("/tmp", "estorajed-etcd-")
	if err != nil {
		return "", nil, err
	}
	return path, func() { os.RemoveAll(path) }, nil
}
