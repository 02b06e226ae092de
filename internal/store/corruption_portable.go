//go:build !linux || portable

package store

import (
	"errors"
	"syscall"
)

// isCorruption reports whether err indicates corruption: the disk or the file system cannot return the file's contents.
func isCorruption(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG)
}
