//go:build !race && !portable

package socket

import (
	"syscall"
	"unsafe"
)

func read(fd uintptr, p []byte) (int, error)  { return rawSyscall(syscall.SYS_READ, fd, p) }
func write(fd uintptr, p []byte) (int, error) { return rawSyscall(syscall.SYS_WRITE, fd, p) }

// rawSyscall reads or writes without telling the Go runtime. The descriptor must be non-blocking.
func rawSyscall(trap, fd uintptr, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
