//go:build !portable

package archive

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncFileSystem makes all files on f's file system durable. That is much faster than a sync of each file.
func syncFileSystem(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }
