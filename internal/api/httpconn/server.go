// Package httpconn runs an HTTP handler on a listener, and guards its connections. It knows nothing of keys or routes.
//
// It limits the number of connections (spare.go), and speaks TLS with HTTP/1.1 and HTTP/2 (tls.go). Clients may be slow,
// but those that make no progress are cut off (stall.go, http2.go). For that, a handler reads and writes through a
// Stream. A header that comes too slowly gets 408 (header.go).
//
// Most of its tests are in package api, where they run with real uploads and downloads.
package httpconn

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/stack"
)

// Config is what a Server is built from. All its functions are required, and may run concurrently.
type Config struct {
	Handler http.Handler
	Limits  Limits

	TLS       *tls.Config // must offer h2 and http/1.1; nil means plain HTTP
	PlainText bool        // also accept plain HTTP on the TLS port
	// NeedsToken says that a client counts as authenticated only after Stream.Authenticated. Otherwise, completing any
	// required TLS handshake is enough.
	NeedsToken func() bool

	// RefusePlainText writes the response to a client that speaks plain HTTP on the TLS port.
	RefusePlainText func(c net.Conn)
	// RefuseSlowHeader writes the response to a request whose header has not arrived within Limits.HeaderTimeout.
	RefuseSlowHeader func(w io.Writer, client net.Addr)
	// Unreadable reports a request that net/http could not read, and answers by itself.
	Unreadable      func(client net.Addr, status, bodyBytes int)
	HandshakeFailed func(client net.Addr, err error) // may be nil
	Failed          func(err error)                  // reports net/http's own log messages
}

// Limits bound the time and memory that connections can use. All must be positive.
type Limits struct {
	HeaderTimeout time.Duration // from a request's first byte to the end of its headers
	IdleTimeout   time.Duration // before each request of a connection
	StallTimeout  time.Duration // how long an upload or download may make no progress at all
	StopTimeout   time.Duration // grace period for requests in progress when the server stops
	HeaderBytes   int           // size limit of request line and headers; net/http adds 4 KiB of slack
	Connections   int           // maximum connections that stay open; a few more are closed after one request
	Stalled       int           // maximum clients that are making no progress; further ones are disconnected
}

// A Server accepts connections and passes their requests to Config.Handler.
type Server struct {
	config      Config                // constant after New
	limits      Limits                // constant after New
	stalled     chan struct{}         // has one element for each client without progress
	connLimiter *security.ConnLimiter // at the limit of connections, it evicts unauthenticated clients
	aborting    atomic.Bool           // the server is stopping and cuts off unfinished requests

	regular       atomic.Int64          // connections that have a slot in connLimiter
	spareLimiter  *security.ConnLimiter // for connections beyond the limit; see spare.go
	spareAdmitted chan struct{}         // has one element for each of them that Stream.Admit has admitted

	mu       sync.Mutex     // guards ended
	ended    bool           // no new request may begin
	handlers sync.WaitGroup // requests in progress
}

// New builds a server; it starts nothing.
func New(c Config) *Server {
	return &Server{
		config: c, limits: c.Limits, stalled: make(chan struct{}, c.Limits.Stalled),
		connLimiter:  security.NewConnLimiter(c.Limits.Connections, evict),
		spareLimiter: security.NewConnLimiter(c.Limits.spare(), evict), spareAdmitted: make(chan struct{}, c.Limits.spare()/2),
	}
}

// Aborting reports whether the server is stopping, and has begun to cut off unfinished requests.
func (s *Server) Aborting() bool { return s.aborting.Load() }

// Serve answers requests from l and enforces the configured Limits. When ctx ends, Serve closes l, lets the requests in
// progress finish, and returns nil. A request that is still running after StopTimeout is cut off, so that slow clients
// cannot block shutdown. Serve returns an error only if the listener fails.
// Serve closes l in any case. All handlers have ended when Serve returns. Call Serve only once.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:           http.HandlerFunc(s.serveHTTP),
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
		l = security.NewHandshakeListener(l, s.limits.Connections+s.limits.spare(), s.handshakeOrClose)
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

// errorLog turns net/http's log messages into calls of Config.Failed. For example, net/http logs when Accept runs out of file
// descriptors.
type errorLog struct{ server *Server }

func (l errorLog) Write(line []byte) (int, error) {
	l.server.config.Failed(errors.New(strings.TrimSpace(string(line))))
	return len(line), nil
}

// serveHTTP answers one request.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	stack.Grow() // a new connection's goroutine starts with a small stack
	if !s.beginRequest() {
		panic(http.ErrAbortHandler) // the server has stopped and has already closed the connection
	}
	defer s.handlers.Done()
	if c := underlyingConn(r); c != nil {
		if c.spare || !c.authenticated.Load() {
			c.limiter.UnmarkEvictable(c)
		}
		if c.spare {
			w.Header().Set("Connection", "close") // over HTTP/2, net/http sends GOAWAY instead
		}
		c.serving.Store(!c.multiplexed)
	}
	s.config.Handler.ServeHTTP(w, r)
}
