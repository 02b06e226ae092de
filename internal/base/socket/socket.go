// Package socket provides the TCP connections of nodes and commands. They outlast a failure of DNS (names.go), and use
// less CPU time than those of package net.
//
// Package net tells the Go runtime about each read and write, in case the system call blocks. If the runtime's monitor
// thread (sysmon) is asleep, the call wakes it. The monitor then polls every 20 µs, and may move other goroutines to
// another thread. None of that is needed for a non-blocking socket. So this package makes the same system calls without
// telling the runtime. It still uses the runtime's network poller for waiting, deadlines and Close.
//
// The price is later preemption, which is also the monitor's job. Requests that arrive at an idle node do not wake the
// monitor; only the next timer, garbage collection or disk access does. The ticker that checks for silent peers limits
// that delay to 50 ms. On a node without peers, the store's housekeeping limits it to one second.
package socket

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// smallSegmentBytes fits the least MTU of IPv6, and those of common tunnels. RFC 4821 also falls back to it.
const smallSegmentBytes = 1024

type smallSegmentsKey struct{}

// WithSmallSegments makes Dial limit the size of the connection's packets, in both directions. They then pass a path
// that loses large ones.
func WithSmallSegments(ctx context.Context) context.Context {
	return context.WithValue(ctx, smallSegmentsKey{}, true)
}

// Dial opens a TCP connection. While DNS is slow or dead, it uses a name's last addresses.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	var dialer net.Dialer
	if host, _, _ := net.SplitHostPort(address); IsName(host) {
		addresses, err := names.lookUp(ctx, host)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
		// Package net then shares the time among the addresses, and tries IPv4 beside IPv6.
		dialer.Resolver = resolverOf(func(context.Context, string) ([]netip.Addr, error) { return addresses, nil })
	}
	if ctx.Value(smallSegmentsKey{}) != nil {
		dialer.Control = func(_, _ string, raw syscall.RawConn) error { // without the limit, the connection still works
			return raw.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, smallSegmentBytes)
			})
		}
	}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return Wrap(c), nil
}

// DialHTTP is Dial for an http.Transport.
func DialHTTP(ctx context.Context, _, address string) (net.Conn, error) { return Dial(ctx, address) }

// Knock returns nil if an address accepts connections. The time limit begins after the lookup.
func Knock(ctx context.Context, address string, timeout time.Duration) error {
	host, _, _ := net.SplitHostPort(address) // Dial reports a bad address
	AwaitName(ctx, host)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := Dial(ctx, address)
	if err == nil {
		c.Close()
	}
	return err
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

// A SendState tells how far the kernel has come with the data that was written to a connection.
type SendState struct {
	Unsent  bool   // some data has not been sent yet
	Closing bool   // the sending side is shut down, and the peer has not acknowledged all data
	Acked   uint64 // bytes that the peer has acknowledged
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
