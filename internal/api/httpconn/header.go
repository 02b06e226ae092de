package httpconn

import (
	"bytes"
	"errors"
	"os"
	"time"
)

// If a header does not arrive in time, net/http closes the connection silently, or calls the fragment malformed. It has
// no hook for that. So a conn follows the reads between two requests, and sends the 408 itself.

// The values of conn.header.
const (
	headerAwaited = iota // no byte was read since the last response
	headerBegun
	headerLate     // a read has timed out
	headerRefused  // the 408 was sent
	headerAnswered // net/http has refused the request by itself
)

// readRequest treats an unused connection as idle, whereas net/http would close it after HeaderTimeout. A balancer may
// pool it for longer, and lose the write that it sends at that moment.
func (c *conn) readRequest(p []byte) (int, error) {
	if c.used || c.spare {
		return c.readPlaintext(p)
	}
	c.used = true
	_ = c.SetReadDeadline(time.Now().Add(c.server.limits.IdleTimeout))
	n, err := c.readPlaintext(p)
	if n > 0 {
		_ = c.SetReadDeadline(time.Now().Add(c.server.limits.HeaderTimeout))
	}
	return n, err
}

// watchHeader follows the result of a read outside a handler. A connection that times out while idle gets no response:
// the client could take it for the answer to a request that it sends at that moment.
func (c *conn) watchHeader(read []byte, err error) {
	if len(bytes.TrimLeft(read, "\r\n")) > 0 {
		c.header.CompareAndSwap(headerAwaited, headerBegun)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	if c.header.CompareAndSwap(headerBegun, headerLate) {
		c.refuseSlowHeader()
	}
	c.header.CompareAndSwap(headerAwaited, headerLate) // a fragment may have come with the previous request
}

// refuseSlowHeader sends the 408 if the header is late. It reports whether that response replaces net/http's own.
func (c *conn) refuseSlowHeader() bool {
	if c.header.CompareAndSwap(headerLate, headerRefused) {
		c.server.config.RefuseSlowHeader(plaintextWriter{c}, c.RemoteAddr())
		c.linger()
	}
	return c.header.Load() == headerRefused
}

type plaintextWriter struct{ conn *conn }

func (w plaintextWriter) Write(p []byte) (int, error) { return w.conn.writePlaintext(p) }
