package httpconn

import (
	"io"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/base/socket"
)

// A Request is the handler's side of a Stream.
type Request interface {
	// Stalled is called when the client has made no progress for StalledAfter. The request should then free what other
	// requests wait for. The call may come from any goroutine, and more than once.
	Stalled()
}

// A Stream is one request's use of its connection. Its reads and writes fail with a *StallError if the client makes no
// progress. With HTTP/1.1 the connection measures that; with HTTP/2, where requests share a connection, the Stream does.
type Stream struct {
	server    *Server
	writer    http.ResponseWriter
	request   Request
	http2     bool
	conn      *conn // nil if the request did not come through Serve, as in tests that bring their own ResponseWriter
	exclusive *conn // conn, if the request has it to itself; nil for HTTP/2
}

// Open sets up st for the request r. The caller provides st, so that it needs no allocation of its own.
func (s *Server) Open(st *Stream, w http.ResponseWriter, r *http.Request, request Request) {
	*st = Stream{server: s, writer: w, request: request, http2: r.ProtoMajor == 2, conn: underlyingConn(r)}
	if c := st.conn; c != nil && !c.multiplexed {
		st.exclusive = c
		c.request.Store(st)
	}
}

// underlyingConn returns the connection on which r arrived, even for HTTP/2. It returns nil in tests that bring their
// own ResponseWriter.
func underlyingConn(r *http.Request) *conn {
	c, _ := r.Context().Value(connKey{}).(*conn)
	return c
}

// Authenticated records that the client has a valid token, so that its connection is not evicted for a new one.
func (st *Stream) Authenticated() {
	if st.conn != nil {
		st.conn.authenticated.Store(true)
	}
}

// ReadBody reads from the request's body. The timeout for a client that sends nothing applies only during this call.
// After the body's last byte, net/http starts its own read to detect a disconnect. That read must not time out.
func (st *Stream) ReadBody(body io.Reader, p []byte) (int, error) {
	if st.http2 {
		return st.readHTTP2(body, p)
	}
	if c := st.exclusive; c != nil {
		c.readingBody.Store(true)
		defer c.readingBody.Store(false)
	}
	return body.Read(p)
}

// HungUp reports whether the client has closed its connection. net/http would notice that only a moment later.
func (st *Stream) HungUp() bool { return st.conn != nil && socket.HungUp(st.conn.Conn) }

// Write writes to the response's body.
func (st *Stream) Write(p []byte) (int, error) {
	if st.http2 {
		return st.writeHTTP2(p)
	}
	return st.writer.Write(p)
}

// Flush sends the headers and what was written so far.
func (st *Stream) Flush() error {
	rc := http.NewResponseController(st.writer)
	if !st.http2 {
		return rc.Flush()
	}
	_, err := st.withStallTimeout(rc.SetWriteDeadline, func() (int, error) { return 0, rc.Flush() })
	return err
}

// LimitDrain bounds the time that net/http spends discarding the rest of the body before it sends the response.
func (st *Stream) LimitDrain(timeout time.Duration) {
	if c := st.exclusive; c != nil {
		_ = c.SetReadDeadline(time.Now().Add(timeout))
	}
}

// LingerOnClose says that the request is refused while the client may still be sending. The connection then closes
// with a delay, so that the client can read the refusal.
func (st *Stream) LingerOnClose() {
	if c := st.exclusive; c != nil {
		c.refused.Store(true)
	}
}

// Finish sets a deadline for net/http's final write, which follows when the handler has returned.
func (st *Stream) Finish() {
	if st.http2 {
		_ = http.NewResponseController(st.writer).SetWriteDeadline(time.Now().Add(st.server.limits.StallTimeout))
	}
}
