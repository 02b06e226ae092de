//go:build !linux || portable

package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// Info returns nil, because TCP_INFO belongs to Linux. Callers then judge a connection's progress by its completed
// writes, and leave unsent data to the kernel when they close it.
func Info(net.Conn) *SendState { return nil }

// HungUp reports whether the other side has closed or reset the connection. Unread data hides a close.
func HungUp(c net.Conn) (closed bool) {
	control(c, func(fd int) {
		n, _, err := unix.Recvfrom(fd, make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		closed = n == 0 && err == nil || err == unix.ECONNRESET
	})
	return closed
}
