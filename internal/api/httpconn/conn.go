package httpconn

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/socket"
)

const (
	maxUnsentBytes = 256 << 10              // limit on unsent response bytes in the kernel's socket buffer
	lingerTimeout  = 500 * time.Millisecond // delay before closing, so that a refused client can read the error
	lingerBytes    = 256 << 10              // maximum input to read and discard during that delay
)

// A listener limits the number of open connections and wraps each in a conn. netutil.LimitListener is not used, because
// its connections lack CloseWrite. net/http needs CloseWrite to deliver an error response while the client is still
// sending.
type listener struct {
	net.Listener
	server *Server
	closed chan struct{} // closed by Close
	once   sync.Once
}

func (s *Server) listen(l net.Listener) *listener {
	return &listener{Listener: l, server: s, closed: make(chan struct{})}
}

func (l *listener) Accept() (net.Conn, error) {
	c, spare, err := l.accept()
	if err != nil {
		return nil, err
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		// TCP keep-alive notices a vanished peer within a minute. If keep-alive cannot be set, the client is served
		// anyway.
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 10 * time.Second, Count: 4})
	}
	socket.LimitUnsent(c, maxUnsentBytes)
	accepted := &conn{Conn: socket.Wrap(c), server: l.server, awaitingFirstRequest: true, spare: spare, limiter: l.server.connLimiter}
	if spare {
		accepted.limiter = l.server.spareLimiter
	}
	accepted.release = sync.OnceFunc(accepted.freeSlot)
	accepted.authenticated.Store(!l.server.needsToken() && l.server.config.TLS == nil)
	accepted.markIdle()
	return accepted, nil
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// A conn is one client's connection. It times out uploads and downloads that stop making progress (stall.go). It also
// reports net/http's built-in responses to malformed requests. net/http writes those responses without
// calling a handler, so a conn assumes that any write outside a handler is such a response.
//
// A conn deliberately does not implement io.ReaderFrom, which would enable sendfile. Values must pass through this
// process, because their checksums are verified while they are sent.
type conn struct {
	net.Conn      // the underlying TCP connection
	server        *Server
	tls           *tls.Conn   // wraps Conn; nil for plain text
	fixedDeadline atomic.Bool // set during a TLS handshake or close: writes use a fixed deadline, not the stall timeout
	release       func()      // frees the connection's slot in limiter; idempotent
	limiter       *security.ConnLimiter
	spare         bool        // the connection is beyond the limit; see spare.go
	admitted      atomic.Bool // a spare connection counts in server.spareAdmitted, or has freed its slot
	serving       atomic.Bool // true from the start of a handler until net/http has flushed its output
	readingBody   atomic.Bool // a handler is waiting for more of the request's body
	refused       atomic.Bool // a request was refused, and the client may still be sending it
	aborted       atomic.Bool // the server is dropping the client, so Close does not wait for unsent data
	closed        atomic.Bool
	authenticated atomic.Bool // the client is authenticated, or needs no authentication

	// The fields below are used only by the connection's serving goroutine and its helper goroutines.
	awaitingFirstRequest bool                   // no byte of the first request has arrived yet
	used                 bool                   // net/http has begun to read
	firstByte            [1]byte                // the connection's first byte; read ahead to recognise TLS
	header               atomic.Int32           // the state of the next request's header; see header.go
	peeked               bool                   // the next read must return firstByte
	multiplexed          bool                   // true for HTTP/2, where net/http uses c.tls directly and c.request stays nil
	socketReads          uint64                 // number of reads from Conn that returned data
	request              atomic.Pointer[Stream] // the latest request
	stalled              atomic.Bool            // the client has stalled and holds a slot in server.stalled
	acked                uint64                 // bytes acknowledged by the client's TCP stack, as of the last progress check
}

// markIdle is called when a connection starts waiting for a request. If the connection is spare, or the client has not
// authenticated, the connection is marked as evictable: it may be closed to make room for a new client.
func (c *conn) markIdle() {
	if c.spare || !c.authenticated.Load() {
		c.limiter.MarkEvictable(c)
	}
}

// evict closes a connection to free its slot for a new client.
func evict(c net.Conn) {
	victim := c.(*conn)
	victim.aborted.Store(true)
	victim.Conn.Close() // the serving goroutine's read fails, and that goroutine frees the slot
}

type connKey struct{}

// connState is net/http's ConnState hook.
func connState(c net.Conn, state http.ConnState) {
	if c := connOf(c); c != nil && (state == http.StateIdle || state == http.StateClosed) {
		c.serving.Store(false)
		c.request.Store(nil)
		c.endStall()
		if state == http.StateIdle {
			c.header.Store(headerAwaited)
			c.markIdle()
		}
	}
}

// Read skips empty lines before the first request, as RFC 9112 asks (section 2.2). Before later requests, net/http
// itself skips empty lines, but only if the previous request was a POST. No client is known to send empty lines after
// other methods.
func (c *conn) Read(p []byte) (int, error) {
	// After a body's last byte, net/http starts a one-byte read to detect a disconnect. That read must not time out
	// like a stalled upload. c.readingBody may still be set at that point, so len(p) tells the two kinds of read apart.
	if c.readingBody.Load() && len(p) > 1 {
		return c.readBody(p)
	}
	for {
		n, err := c.readRequest(p)
		if !c.serving.Load() {
			c.watchHeader(p[:n], err)
		}
		if !c.awaitingFirstRequest || n == 0 {
			return n, err
		}
		if rest := bytes.TrimLeft(p[:n], "\r\n"); len(rest) > 0 || err != nil {
			c.awaitingFirstRequest = false
			return copy(p, rest), err
		}
	}
}

// readPlaintext reads from the client. Unlike readSocket, it decrypts the bytes if the connection uses TLS.
func (c *conn) readPlaintext(p []byte) (int, error) {
	if c.tls != nil {
		return c.tls.Read(p)
	}
	return c.readSocket(p)
}

func (c *conn) readSocket(p []byte) (int, error) {
	if c.peeked && len(p) > 0 {
		c.peeked = false
		return copy(p, c.firstByte[:]), nil
	}
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.socketReads++
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	if c.serving.Load() {
		return c.writePlaintext(p)
	}
	if c.refuseSlowHeader() {
		return 0, os.ErrDeadlineExceeded
	}
	c.header.Store(headerAnswered)
	response := withCauses(p)
	c.reportUnreadable(response)
	n, err := c.writePlaintext(response)
	if err == nil {
		c.linger()
	}
	return min(n, len(p)), err
}

// withCauses adds the usual causes to a 400 for which net/http gives none. That body ends with the connection, so no
// header changes.
func withCauses(response []byte) []byte {
	if !bytes.HasSuffix(response, []byte("\r\n\r\n400 Bad Request")) {
		return response
	}
	return append(bytes.Clone(response), ": a header or the path is malformed. A header must have no control character, such as "+
		"the carriage return that a file from Windows leaves after the token in Authorization. In a path, write %25 for a percent sign.\n"...)
}

// reportUnreadable reports net/http's response to a request that it could not read. net/http has no hook for that.
func (c *conn) reportUnreadable(response []byte) {
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(response)), nil)
	if err != nil {
		return
	}
	bodyBytes, _ := io.Copy(io.Discard, resp.Body) // the body ends with the bytes at hand
	c.server.config.Unreadable(c.RemoteAddr(), resp.StatusCode, int(bodyBytes))
}

// linger gives a refused client time to stop sending and to read the refusal. Without this delay, bytes that arrive at
// the closed socket make the kernel reset the connection, and the refusal is lost. Nothing is read from the connection
// after linger.
func (c *conn) linger() {
	_ = c.CloseWrite()
	_ = c.SetReadDeadline(time.Now().Add(lingerTimeout))
	_, _ = io.CopyN(io.Discard, c.Conn, lingerBytes)
	_ = c.SetReadDeadline(time.Now())
}

// CloseWrite shuts down the server's sending side of the connection. The client may still be sending.
func (c *conn) CloseWrite() error {
	if c.tls != nil && !c.multiplexed && !c.aborted.Load() && !c.server.aborting.Load() {
		_ = c.tls.CloseWrite() // without close_notify, the client must assume a truncation attack
	}
	if cw, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return nil
}

func (c *conn) Close() error {
	if c.closed.Swap(true) {
		return net.ErrClosed
	}
	c.limiter.UnmarkEvictable(c)
	if c.refused.Load() {
		c.linger()
	}
	if !c.aborted.Load() && c.closeLater() {
		return nil
	}
	defer c.release()
	if c.tls != nil {
		_ = c.CloseWrite()
	}
	return c.Conn.Close()
}
