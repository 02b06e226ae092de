//go:build !darwin && (!linux || portable)

package disk

import "golang.org/x/sys/unix"

// flush makes a file or folder durable.
func flush(fd int) error { return unix.Fsync(fd) }
