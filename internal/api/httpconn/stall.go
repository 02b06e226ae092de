package httpconn

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/estorajed/estorajed/internal/base/socket"
)

// Clients may be slow, and may pause. Examples are a paused media player, a client on a slow link, and a database dump
// that waits for a lock. The server limits only two things: a connection's time without any progress, and the number of
// stalled clients. A client counts as stalled once it has made no progress for StalledAfter. It then holds a slot in
// the Server.stalled semaphore until its request ends. In exchange, Request.Stalled lets the request give up its slot
// in the limit on concurrent requests. So a stalled client blocks no other client.

// StalledAfter is the time without progress after which a client counts towards Limits.Stalled.
const StalledAfter = 10 * time.Second

// A StallError says that a client was cut off because its connection made no progress.
type StallError struct {
	IdleFor        time.Duration
	TooManyStalled bool // cut off before the timeout, because too many others were stalled as well
}

func (e *StallError) Error() string {
	if e.TooManyStalled {
		return fmt.Sprintf("no data was transferred for %v, and too many other clients are stalled as well", e.IdleFor)
	}
	return fmt.Sprintf("no data was transferred for %v (-stall-timeout)", e.IdleFor)
}

func (e *StallError) Unwrap() error { return os.ErrDeadlineExceeded }

// readBody reads more of a request's body.
func (c *conn) readBody(p []byte) (int, error) {
	for idle := time.Duration(0); ; {
		wait := c.nextWait(idle)
		if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
			return 0, err
		}
		before := c.socketReads
		n, err := c.readPlaintext(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if c.socketReads != before { // part of a TLS record arrived
			idle = 0
			continue
		}
		idle += wait
		if err := c.handleStall(idle); err != nil {
			return 0, err
		}
	}
}

func (c *conn) writePlaintext(p []byte) (int, error) {
	if c.tls != nil {
		return c.tls.Write(p) // crypto/tls writes the encrypted records through c.writeSocket
	}
	return c.writeSocket(p)
}

// writeSocket writes p to the socket. Bytes that the client acknowledges count as progress, even while the kernel's
// send buffer accepts no new data.
func (c *conn) writeSocket(p []byte) (sent int, err error) {
	for idle := time.Duration(0); ; {
		wait := c.nextWait(idle)
		if err := c.SetWriteDeadline(time.Now().Add(wait)); err != nil {
			return sent, err
		}
		n, err := c.Conn.Write(p[sent:])
		sent += n
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return sent, err
		}
		if n > 0 || c.ackAdvanced() {
			idle = 0
			continue
		}
		idle += wait
		if err := c.handleStall(idle); err != nil {
			return sent, err
		}
	}
}

// nextWait returns how long to wait before checking again on a connection that has been idle for the given time.
func (c *conn) nextWait(idle time.Duration) time.Duration {
	return min(StalledAfter, c.server.limits.StallTimeout-idle)
}

// handleStall handles a connection that has made no progress for the given time. It either marks the connection as
// stalled, or returns a *StallError if the connection must be closed.
func (c *conn) handleStall(idle time.Duration) error {
	if idle >= c.server.limits.StallTimeout {
		c.aborted.Store(true)
		return &StallError{IdleFor: idle}
	}
	if c.stalled.Load() {
		return nil
	}
	select {
	case c.server.stalled <- struct{}{}:
		c.stalled.Store(true)
	default:
		c.aborted.Store(true)
		return &StallError{IdleFor: idle, TooManyStalled: true}
	}
	if st := c.request.Load(); st != nil {
		st.request.Stalled()
	}
	return nil
}

// endStall frees the connection's slot in Server.stalled.
func (c *conn) endStall() {
	if c.stalled.Swap(false) {
		<-c.server.stalled
	}
}

// closeLater closes the connection in the background, once the client has received all data in the kernel's send
// buffer. The kernel discards a closed socket's unsent data within two minutes. If the server closed the socket at
// once, a client that pauses its download could lose the end of the value.
//
// closeLater returns false if there is no unsent data, if the server is aborting its requests, or if Server.stalled has
// no free slot. The caller must then close the connection itself.
func (c *conn) closeLater() bool {
	if info := socket.Info(c.Conn); info == nil || !info.Unsent || c.server.aborting.Load() {
		return false
	}
	select {
	case c.server.stalled <- struct{}{}:
	default:
		return false
	}
	go func() {
		defer func() { <-c.server.stalled }()
		defer c.release()
		defer c.Conn.Close()
		_ = c.CloseWrite()
		interval, lastProgress := minCloseCheckInterval, time.Now()
		for c.stillSending() && time.Since(lastProgress) < c.server.limits.StallTimeout {
			time.Sleep(interval)
			interval = min(2*interval, maxCloseCheckInterval)
			if c.ackAdvanced() {
				lastProgress = time.Now()
			}
		}
	}()
	return true
}

// The initial and the maximum interval between checks of a closing connection.
const (
	minCloseCheckInterval = 10 * time.Millisecond
	maxCloseCheckInterval = time.Second
)

func (c *conn) stillSending() bool {
	info := socket.Info(c.Conn)
	return info != nil && info.Closing
}

// ackAdvanced reports whether the client has acknowledged any bytes since the last call. Acknowledgements reveal
// progress much sooner than a completed Write does. A blocked Write continues only after much of the kernel's send
// buffer has drained, which can take minutes.
func (c *conn) ackAdvanced() bool {
	info := socket.Info(c.Conn)
	if info == nil {
		return false
	}
	before := c.acked
	c.acked = info.Acked
	return c.acked != before
}
