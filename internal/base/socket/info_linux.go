//go:build !portable

package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// TCP states of a closing connection with unacknowledged data (include/net/tcp_states.h).
const (
	tcpFinWait1 = 4
	tcpLastAck  = 9
	tcpClosing  = 11
)

// Info returns the kernel's state of the connection, or nil if there is none.
func Info(c net.Conn) (state *SendState) {
	control(c, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			closing := info.State == tcpFinWait1 || info.State == tcpLastAck || info.State == tcpClosing
			state = &SendState{Unsent: info.Notsent_bytes > 0, Closing: closing, Acked: info.Bytes_acked}
		}
	})
	return state
}

// HungUp reports whether the other side has closed or reset the connection, even if unread data precedes that.
func HungUp(c net.Conn) (closed bool) {
	control(c, func(fd int) {
		fds := [...]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(fds[:], 0)
		for err == unix.EINTR {
			n, err = unix.Poll(fds[:], 0)
		}
		closed = n > 0
	})
	return closed
}
