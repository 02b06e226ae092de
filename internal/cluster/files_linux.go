//go:build !portable

package cluster

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// preallocate reserves disk space for the database before the disk fills up. It ignores errors, because etcd may not
// need the space.
func preallocate(dir string) {
	name := databaseFile(dir)
	if missingBytes(databaseReserveBytes, name) == 0 {
		return
	}
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer file.Close()
	_ = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, databaseReserveBytes)
}

func freeBytes(stat *unix.Statfs_t) int64 { return int64(stat.Bavail) * int64(stat.Frsize) }

// openSocketFolder returns a short path for unix sockets, valid until release is called. It keeps dir open, and reaches
// it through /proc.
func openSocketFolder(dir string) (path string, release func(), err error) {
	folder, err := os.Open(dir)
	if err != nil {
		return "", nil, err
	}
	return "/proc/self/fd/" + strconv.Itoa(int(folder.Fd())), func() { folder.Close() }, nil
}
