//go:build !portable

package disk

import (
	"syscall"
	_ "unsafe" // for go:linkname
)

// blockingCall runs a system call that waits for the disk, such as fsync, on the descriptor fd.
//
// The Go runtime assumes that a system call returns soon. So the calling goroutine keeps its scheduler slot (its P)
// until the runtime notices the wait, which can take 20 ms. On a small machine there are only two such slots.
// blockingCall releases the slot at once, so that other goroutines can use it.
//
// Between entersyscallblock and exitsyscall, the stack must not grow and the race detector must not run. The directives
// below ensure both. Do not add code between those two calls.
//
//go:nosplit
//go:noinline
//go:norace
func blockingCall(trap uintptr, fd int) error {
	entersyscallblock()
	_, _, errno := syscall.RawSyscall6(trap, uintptr(fd), 0, 0, 0, 0, 0)
	exitsyscall()
	if errno != 0 {
		return errno
	}
	return nil
}

// These two functions are internal to the runtime. Other widely used programs link to them, so the runtime's source
// promises to keep them and their signatures.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
