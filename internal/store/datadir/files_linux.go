//go:build !portable

package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// exchange swaps two files. It falls back to a rename if the target is missing or the file system cannot swap.
func exchange(from, to string) error {
	if unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_EXCHANGE) == nil {
		return nil
	}
	return os.Rename(from, to)
}

// isCorruption reports whether err means that the disk or the file system has lost or corrupted a file's contents.
func isCorruption(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.EUCLEAN) || errors.Is(err, unix.EBADMSG)
}
