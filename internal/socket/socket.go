// Package socket provides the TCP connections of the API and of the traffic between nodes. They behave like a
// *net.TCPConn, but use less CPU time.
//
// Package net tells the Go scheduler about each read and write, in case the system call blocks. That wakes the
// runtime's monitor thread, which then polls every 20 µs and may move other goroutines to another thread. The sockets
// are non-blocking, so this work is wasted. The connections of this package make the same system calls without telling
// the scheduler. They still use the runtime's network poller for waiting, deadlines and Close.
package socket

import (
	"context"
	"net"

	"golang.org/x/sys/unix"
)

// Dial opens a TCP connection.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return Wrap(c), nil
}

// A Listener applies Wrap to each connection that it accepts.
type Listener struct{ net.Listener }

// Accept waits for the next connection.
func (l Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Wrap(c), nil
}

// LimitUnsent limits how many unsent bytes wait in the kernel. The kernel's default is megabytes. If the limit cannot
// be set, the connection works without it.
func LimitUnsent(c net.Conn, bytes int) {
	control(c, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
}

// Info returns the kernel's state of the connection, or nil if there is none.
func Info(c net.Conn) (info *unix.TCPInfo) {
	control(c, func(fd int) {
		if got, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = got
		}
	})
	return info
}

// control calls f with the descriptor of the TCP connection below c. It looks through wrappers that have a NetConn
// method, such as *tls.Conn. It does nothing if there is no open TCP connection.
func control(c net.Conn, f func(fd int)) {
	switch c := c.(type) {
	case interface{ NetConn() net.Conn }:
		control(c.NetConn(), f)
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}
