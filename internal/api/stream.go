package api

import (
	"io"
	"net/http"
	"time"
)

// HTTP/2 carries many requests over one connection. One request can stall while the connection as a whole still makes
// progress. Each read and write of an HTTP/2 request is therefore timed separately, using the limits described in
// stall.go.

// framesBytes is the maximum size of one write to an HTTP/2 response. The stall timeout restarts with each write.
const framesBytes = 16 << 10

// http2 returns the limits for each HTTP/2 connection.
func http2() *http.HTTP2Config {
	return &http.HTTP2Config{MaxConcurrentStreams: 100, MaxReceiveBufferPerConnection: 256 << 10, MaxReceiveBufferPerStream: 256 << 10}
}

func isMultiplexed(r *http.Request) bool { return r.ProtoMajor == 2 }

// await runs one read or write that waits for the client. If the client stalls for too long, await interrupts the read
// or write by setting a deadline in the past.
func (x *exchange) await(setDeadline func(time.Time) error, step func() (int, error)) (int, error) {
	done, cut := make(chan struct{}), make(chan *stallError, 1)
	watch := time.AfterFunc(min(stalledAfter, x.server.limits.StallTimeout), func() {
		if err := x.stall(done); err != nil {
			cut <- err
			_ = setDeadline(time.Now().Add(-time.Second))
		}
	})
	n, err := step()
	close(done)
	watch.Stop()
	if err != nil {
		select {
		case stalled := <-cut:
			return n, stalled
		default:
		}
	}
	return n, err
}

// stall is called when a read or write has stopped making progress. It holds a slot in Server.stalled until the done
// channel is closed. It returns an error if no slot is free, or if the stall timeout expires.
func (x *exchange) stall(done <-chan struct{}) *stallError {
	select {
	case x.server.stalled <- struct{}{}:
		defer func() { <-x.server.stalled }()
	default:
		return &stallError{idleFor: stalledAfter, tooManyStalled: true}
	}
	if x.held.CompareAndSwap(&x.server.requests, nil) {
		<-x.server.requests // free the slot, so that the stalled request blocks no others
	}
	timeout := x.server.limits.StallTimeout
	rest := time.NewTimer(timeout - min(stalledAfter, timeout))
	defer rest.Stop()
	select {
	case <-done:
		return nil
	case <-rest.C:
		return &stallError{idleFor: timeout}
	}
}

// readFrames reads from the request's body.
func (x *exchange) readFrames(source io.Reader, p []byte) (int, error) {
	return x.await(http.NewResponseController(x.ResponseWriter).SetReadDeadline, func() (int, error) { return source.Read(p) })
}

// writeFrames writes to the response's body.
func (x *exchange) writeFrames(p []byte) (written int, err error) {
	control := http.NewResponseController(x.ResponseWriter)
	for err == nil && written < len(p) {
		part := p[written:min(written+framesBytes, len(p))]
		var n int
		n, err = x.await(control.SetWriteDeadline, func() (int, error) { return x.ResponseWriter.Write(part) })
		written += n
	}
	return written, err
}
