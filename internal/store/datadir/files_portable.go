//go:build !linux || portable

package datadir

import (
	"errors"
	"os"
	"syscall"
)

// exchange replaces one file with another. A rename is as atomic as Linux's swap, but it keeps no old file. So the next
// write needs a free block.
func exchange(from, to string) error { return os.Rename(from, to) }

// isCorruption reports whether err means that the disk or the file system has lost or corrupted a file's contents.
func isCorruption(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG)
}
