//go:build !linux || portable || race

package socket

import "syscall"

// With the race detector, read and write use the ordinary system calls. Those tell the detector that a write happens
// before the read that receives its bytes. Without that ordering, the detector would report races that do not exist.
// Other systems than Linux use the ordinary calls too. macOS allows system calls only through its C library.

func read(fd uintptr, p []byte) (int, error) {
	n, err := syscall.Read(int(fd), p)
	return max(n, 0), err
}

func write(fd uintptr, p []byte) (int, error) {
	n, err := syscall.Write(int(fd), p)
	return max(n, 0), err
}
