package httpconn

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
)

// The type conn wraps a client connection. With HTTP/1.1 over TLS, it does two jobs. It times out a TCP connection that
// makes no progress (stall.go). It also reports net/http's own error responses. To see those responses in plain text, the
// conn sits between net/http and the *tls.Conn. With HTTP/2, net/http needs the *tls.Conn itself, so the conn sits
// below TLS and only enforces the timeout. http2.go enforces the timeouts for each HTTP/2 request.

// A recordConn is the transport below TLS: it reads and writes TLS records on a conn's socket.
type recordConn struct{ *conn }

func (r recordConn) Read(p []byte) (int, error) { return r.readSocket(p) }

func (r recordConn) Write(p []byte) (int, error) {
	if r.fixedDeadline.Load() {
		return r.Conn.Write(p)
	}
	return r.writeSocket(p)
}

// SetWriteDeadline is called only by crypto/tls, before it sends its closing alert. Each write normally sets a new
// deadline, to detect a stalled client. Setting fixedDeadline stops that, so the deadline t stays in force.
func (r recordConn) SetWriteDeadline(t time.Time) error {
	r.fixedDeadline.Store(true)
	return r.Conn.SetWriteDeadline(t)
}

// A secureConn is an HTTP/1.1 connection over TLS. Its ConnectionState method makes net/http fill in Request.TLS.
type secureConn struct{ *conn }

func (c secureConn) ConnectionState() tls.ConnectionState { return c.tls.ConnectionState() }

// connOf returns the *conn that underlies c, or nil if there is none.
func connOf(c net.Conn) *conn {
	switch c := c.(type) {
	case *conn:
		return c
	case secureConn:
		return c.conn
	case *tls.Conn:
		return c.NetConn().(recordConn).conn
	}
	return nil
}

// handshakeOrClose performs the TLS handshake on an accepted connection. On failure it closes the connection and
// returns nil.
func (s *Server) handshakeOrClose(ctx context.Context, accepted net.Conn) net.Conn {
	c := accepted.(*conn)
	secured, err := s.handshake(ctx, c)
	if err == nil {
		return secured
	}
	if ctx.Err() == nil && !security.IsProbeError(err) && s.config.HandshakeFailed != nil {
		s.config.HandshakeFailed(c.RemoteAddr(), err)
	}
	c.aborted.Store(true)
	c.Close()
	return nil
}

// handshake performs the TLS handshake. It returns c unchanged if the client speaks plain HTTP and Config.PlainText
// allows that.
func (s *Server) handshake(ctx context.Context, c *conn) (net.Conn, error) {
	defer context.AfterFunc(ctx, func() { c.Conn.Close() })()
	_ = c.SetDeadline(time.Now().Add(s.limits.HeaderTimeout))
	defer func() { _ = c.SetDeadline(time.Time{}) }()
	if _, err := io.ReadFull(c.Conn, c.firstByte[:]); err != nil {
		return nil, err
	}
	c.peeked = true
	if !security.IsTLS(c.firstByte[0]) {
		if !s.config.PlainText {
			s.config.RefusePlainText(c.Conn)
			c.linger()
			return nil, io.EOF
		}
		s.markAuthenticated(c)
		return c, nil
	}
	c.fixedDeadline.Store(true)
	c.tls = tls.Server(recordConn{c}, s.config.TLS)
	if err := c.tls.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	c.fixedDeadline.Store(false)
	s.markAuthenticated(c)
	if c.tls.ConnectionState().NegotiatedProtocol == "h2" {
		c.multiplexed, c.awaitingFirstRequest = true, false
		return c.tls, nil
	}
	return secureConn{c}, nil
}

// markAuthenticated marks a client as authenticated after its handshake, so that its connection cannot be evicted at
// the connection limit. If tokens are required, markAuthenticated does nothing. In that case Stream.Authenticated marks
// the client when a valid token arrives.
func (s *Server) markAuthenticated(c *conn) {
	if !s.needsToken() {
		c.authenticated.Store(true)
		if !c.spare {
			c.limiter.UnmarkEvictable(c)
		}
	}
}

func (s *Server) needsToken() bool { return s.config.NeedsToken != nil && s.config.NeedsToken() }
