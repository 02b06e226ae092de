package disk

import "golang.org/x/sys/unix"

// flush makes a file or folder durable. On macOS, fsync leaves the data in the drive's cache, where a power cut loses
// it. F_FULLFSYNC also empties that cache.
func flush(fd int) error {
	_, err := unix.FcntlInt(uintptr(fd), unix.F_FULLFSYNC, 0)
	if err == unix.ENOTSUP { // network file systems offer only fsync; any other error may mean lost data
		return unix.Fsync(fd)
	}
	return err
}
