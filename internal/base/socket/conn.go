package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// Wrap returns a connection to use in place of c. It returns c itself if c is not a *net.TCPConn.
// Without it, three nodes take 25 % more processor time for a read, and 2 % for a write.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	wrapped := &conn{Conn: tcp, raw: raw}
	wrapped.in.try, wrapped.out.try = wrapped.in.tryRead, wrapped.out.tryWrite
	return wrapped
}

// A conn is a TCP connection with its own Read and Write.
type conn struct {
	net.Conn // a *net.TCPConn
	raw      syscall.RawConn
	in, out  transfer
}

// A transfer holds the state of one Read or Write. Each conn reuses its two transfers, so that no call allocates.
type transfer struct {
	// try is tryRead or tryWrite. Until try returns true, the poller waits for the socket and calls try again.
	try func(fd uintptr) (finished bool)

	mu  sync.Mutex // held during the whole Read or Write; guards the fields below
	buf []byte
	n   int   // bytes transferred so far
	err error // the error of the last system call
}

func (t *transfer) tryRead(fd uintptr) (finished bool) {
	for {
		t.n, t.err = read(fd, t.buf)
		if t.err != syscall.EINTR {
			return t.err != syscall.EAGAIN
		}
	}
}

func (t *transfer) tryWrite(fd uintptr) (finished bool) {
	for t.n < len(t.buf) {
		var n int
		n, t.err = write(fd, t.buf[t.n:])
		t.n += n
		if t.err != nil && t.err != syscall.EINTR {
			return t.err != syscall.EAGAIN
		}
	}
	return true
}

func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return c.Conn.Read(p)
	}
	n, err := c.run("read", &c.in, c.raw.Read, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) { return c.run("write", &c.out, c.raw.Write, p) }

// run carries out one Read or Write. Its errors have the same types and texts as those of a *net.TCPConn.
func (c *conn) run(op string, t *transfer, poll func(func(uintptr) bool) error, p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.n, t.err = p, 0, nil
	err := poll(t.try)
	t.buf = nil // p belongs to the caller again
	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		opErr.Op = op // the poller reports "raw-read", but net/http treats only "read" errors as a disconnect
	} else if err == nil && t.err != nil {
		err = &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, t.err)}
	}
	return t.n, err
}

// CloseWrite shuts down the sending side of the connection.
func (c *conn) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *conn) NetConn() net.Conn { return c.Conn }
