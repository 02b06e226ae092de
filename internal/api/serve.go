package api

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/security"
	"github.com/estorajed/estorajed/internal/stack"
)

// Serve answers requests from l and enforces the configured Limits. When ctx ends, Serve closes l, lets the requests in
// progress finish, and returns nil. A request that is still running after StopTimeout is cut off, so that slow clients
// cannot block shutdown. Such a request is reported through Events. Serve returns an error only if the listener fails.
// Serve closes l in any case. All handlers have ended when Serve returns. Call Serve only once.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:           s,
		ReadHeaderTimeout: s.limits.HeaderTimeout,
		IdleTimeout:       s.limits.IdleTimeout,
		MaxHeaderBytes:    s.limits.HeaderBytes,
		ConnState:         connState,
		ConnContext:       withConn,
		HTTP2:             http2Config(),
		// Cancelling ctx stops the server, but must not cancel the requests in progress.
		BaseContext:                  func(net.Listener) context.Context { return context.WithoutCancel(ctx) },
		ErrorLog:                     log.New(errorLog{s}, "", 0),
		DisableGeneralOptionsHandler: true,
	}
	stopped := make(chan error, 1)
	disarm := context.AfterFunc(ctx, func() { stopped <- s.stop(server) })
	defer s.waitForHandlers()
	l = s.listen(l)
	if s.config.TLS != nil {
		l = security.NewHandshakeListener(l, s.limits.Connections, s.handshakeOrClose)
	}
	err := server.Serve(l)
	if disarm() {
		return errors.Join(fmt.Errorf("serve the API: %w", err), s.stop(server))
	}
	return <-stopped
}

// withConn stores the conn in the context, where request handlers can find it.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, connOf(c))
}

// beginRequest adds a new request to the s.handlers wait group. It returns false once Serve has ended.
func (s *Server) beginRequest() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	s.handlers.Add(1)
	return true
}

// waitForHandlers makes the server reject new requests, and waits for all handlers to return. A handler may still be
// running after its connection was closed.
func (s *Server) waitForHandlers() {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.handlers.Wait()
}

func (s *Server) stop(server *http.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), s.limits.StopTimeout)
	defer cancel()
	err := server.Shutdown(ctx)
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	s.aborting.Store(true)
	_ = server.Close() // Shutdown has closed the listener already; only connections are left
	return nil
}

// errorLog turns net/http's log messages into Failed events. For example, net/http logs when Accept runs out of file
// descriptors.
type errorLog struct{ server *Server }

func (l errorLog) Write(line []byte) (int, error) {
	l.server.config.Events.failed(context.Background(), errors.New(strings.TrimSpace(string(line))))
	return len(line), nil
}

// ServeHTTP answers one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	stack.Grow() // a new connection's goroutine starts with a small stack
	if !s.beginRequest() {
		panic(http.ErrAbortHandler) // the server has stopped and has already closed the connection
	}
	defer s.handlers.Done()
	if c := underlyingConn(r); c != nil {
		if !c.authenticated.Load() {
			s.connLimiter.UnmarkEvictable(c)
		}
		c.serving.Store(!c.multiplexed)
	}
	s.dispatch(w, r)
}
