//go:build !linux || portable

package archive

import (
	"os"
	"syscall"
)

// syncFileSystem hands all files to the disks, and then flushes the cache of f's disk.
func syncFileSystem(f *os.File) error {
	syscall.Sync()
	return f.Sync()
}
