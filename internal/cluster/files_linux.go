package cluster

import (
	"os"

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
