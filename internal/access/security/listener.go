package security

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// NewHandshakeListener returns a listener that calls handshakeFunc on each connection before Accept returns it. Up to
// maxConcurrent handshakes run at once, so a slow client does not delay others. To reject a connection, handshakeFunc
// closes it and returns nil. handshakeFunc must return promptly when its context ends or its connection is closed.
func NewHandshakeListener(l net.Listener, maxConcurrent int, handshakeFunc func(context.Context, net.Conn) net.Conn) net.Listener {
	h := &handshakeListener{
		Listener: l, handshake: handshakeFunc, ready: make(chan net.Conn), acceptErrs: make(chan error),
		limiter: NewConnLimiter(maxConcurrent, func(c net.Conn) { c.Close() }),
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.wg.Go(h.run)
	return h
}

type handshakeListener struct {
	net.Listener
	handshake  func(context.Context, net.Conn) net.Conn
	ready      chan net.Conn
	acceptErrs chan error   // errors from the underlying Accept
	limiter    *ConnLimiter // limits how many connections are in a handshake or waiting for Accept
	ctx        context.Context
	cancel     context.CancelFunc
	wg         sync.WaitGroup
}

// run accepts connections from the underlying listener. After an error, run pauses until h.Accept has picked up that
// error.
func (h *handshakeListener) run() {
	for h.ctx.Err() == nil && h.limiter.Acquire(h.ctx.Done()) {
		c, err := h.Listener.Accept()
		if err == nil {
			h.wg.Go(func() {
				defer h.limiter.Release()
				h.handleConn(c)
			})
			continue
		}
		h.limiter.Release()
		select {
		case h.acceptErrs <- err:
		case <-h.ctx.Done():
		}
	}
}

func (h *handshakeListener) handleConn(c net.Conn) {
	h.limiter.MarkEvictable(c)
	secured := h.handshake(h.ctx, c)
	h.limiter.UnmarkEvictable(c)
	if secured == nil {
		return
	}
	select {
	case h.ready <- secured:
	case <-h.ctx.Done():
		c.Close()
	}
}

func (h *handshakeListener) Accept() (net.Conn, error) {
	select {
	case c := <-h.ready:
		return c, nil
	case err := <-h.acceptErrs:
		return nil, err
	case <-h.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close closes the listener and aborts the handshakes in progress.
func (h *handshakeListener) Close() error {
	h.cancel()
	err := h.Listener.Close()
	h.wg.Wait()
	return err
}

// IsTLS reports whether a connection's first byte starts a TLS handshake (RFC 8446, section 5.1).
func IsTLS(first byte) bool { return first == 0x16 }

// IsProbeError reports whether a handshake failed because the client hung up or sent nothing. Health checks and similar
// probes do that to see whether a port is open.
func IsProbeError(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, syscall.ECONNRESET)
}

// isPlainTextServer reports whether a handshake failed because the server does not speak TLS.
func isPlainTextServer(err error) bool {
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	return notTLS || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}
