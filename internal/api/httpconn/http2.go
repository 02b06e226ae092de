package httpconn

import (
	"io"
	"net/http"
	"time"
)

// HTTP/2 carries many requests over one connection. One request can stall while the connection as a whole still makes
// progress. Each read and write of an HTTP/2 request is therefore timed separately. Two limits apply to the time
// without progress. At StalledAfter, the request counts as stalled. At Limits.StallTimeout, the request is cut off.

// maxHTTP2WriteBytes is the maximum size of one write to an HTTP/2 response. The stall timeout restarts with each
// write.
const maxHTTP2WriteBytes = 16 << 10

// http2Config returns the limits for each HTTP/2 connection.
func http2Config() *http.HTTP2Config {
	return &http.HTTP2Config{MaxConcurrentStreams: 100, MaxReceiveBufferPerConnection: 256 << 10, MaxReceiveBufferPerStream: 256 << 10}
}

// withStallTimeout runs one read or write that waits for the client. If the client stalls for too long,
// withStallTimeout interrupts the read or write by setting a deadline in the past.
func (st *Stream) withStallTimeout(setDeadline func(time.Time) error, fn func() (int, error)) (int, error) {
	done, stallErrs := make(chan struct{}), make(chan *StallError, 1)
	timer := time.AfterFunc(min(StalledAfter, st.server.limits.StallTimeout), func() {
		if err := st.waitStalled(done); err != nil {
			stallErrs <- err
			_ = setDeadline(time.Now().Add(-time.Second))
		}
	})
	n, err := fn()
	close(done)
	timer.Stop()
	if err != nil {
		select {
		case stallErr := <-stallErrs:
			return n, stallErr
		default:
		}
	}
	return n, err
}

// waitStalled is called when a read or write has stopped making progress. It takes a slot in Server.stalled, which
// limits the number of stalled clients, and waits until the done channel is closed. It returns an error if no slot is
// free, or if the stall timeout expires.
func (st *Stream) waitStalled(done <-chan struct{}) *StallError {
	select {
	case st.server.stalled <- struct{}{}:
		defer func() { <-st.server.stalled }()
	default:
		return &StallError{IdleFor: StalledAfter, TooManyStalled: true}
	}
	st.request.Stalled()
	timeout := st.server.limits.StallTimeout
	timer := time.NewTimer(timeout - min(StalledAfter, timeout))
	defer timer.Stop()
	select {
	case <-done:
		return nil
	case <-timer.C:
		return &StallError{IdleFor: timeout}
	}
}

// readHTTP2 reads from the request's body.
func (st *Stream) readHTTP2(source io.Reader, p []byte) (int, error) {
	return st.withStallTimeout(http.NewResponseController(st.writer).SetReadDeadline, func() (int, error) { return source.Read(p) })
}

// writeHTTP2 writes to the response's body.
func (st *Stream) writeHTTP2(p []byte) (written int, err error) {
	rc := http.NewResponseController(st.writer)
	for err == nil && written < len(p) {
		part := p[written:min(written+maxHTTP2WriteBytes, len(p))]
		var n int
		n, err = st.withStallTimeout(rc.SetWriteDeadline, func() (int, error) { return st.writer.Write(part) })
		written += n
	}
	return written, err
}
