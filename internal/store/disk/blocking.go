package disk

import (
	"syscall"
	_ "unsafe" // for go:linkname
)

// blockingCall makes a system call that is known to wait for the disk, such as a sync. The call's only argument is fd.
//
// The Go runtime assumes that a system call returns soon. It therefore keeps the calling goroutine's processor
// reserved, until its monitor thread notices the wait. That can take up to 20 ms, and a small machine has only two
// processors. blockingCall gives the processor to other goroutines at once.
//
// Between entersyscallblock and exitsyscall, the stack must not grow and no instrumentation may run. The directives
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

// The runtime does not export these two functions. Its source marks both for use through go:linkname, and forbids
// changing their signatures.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
