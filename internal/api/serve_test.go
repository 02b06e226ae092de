package api

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pipeListener is an in-memory listener. Its connections have no buffers, and their deadlines follow the clock of a
// synctest bubble.
type pipeListener struct {
	conns   chan net.Conn
	closed  chan struct{}
	clients sync.WaitGroup // client goroutines; inBubble waits for them before it stops the server
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Close() error { close(p.closed); return nil }

func (p *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipes", Net: "unix"} }

func (p *pipeListener) dial() net.Conn {
	clientConn, serverConn := net.Pipe()
	p.conns <- serverConn
	return clientConn
}

// inBubble runs f in a synctest bubble (virtual time), against a server with configuration c.
func inBubble(t *testing.T, c Config, f func(t *testing.T, p *pipeListener)) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipeListener()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error)
		go func() { served <- newTestServer(t, c).Serve(ctx, p) }()
		f(t, p)
		p.clients.Wait()
		cancel()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
}

func TestShutdownLetsRequestsFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entered, release := make(chan bool), make(chan bool)
		c := testConfig(&memKeys{beforeRead: func(ctx context.Context) error {
			close(entered)
			<-release
			return ctx.Err()
		}}, nil)
		p := newPipeListener()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- newTestServer(t, c).Serve(ctx, p) }()
		client := p.dial()
		fmt.Fprint(client, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
		<-entered
		cancel()
		<-time.After(stopTimeout / 2)
		close(release)
		if r := readResponse(t, bufio.NewReader(client), "GET"); r.StatusCode != 404 {
			t.Errorf("the request in progress during shutdown = %d, want 404", r.StatusCode)
		}
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
}

func TestRequestsCutOffByShutdownAreReportedAsSuch(t *testing.T) {
	keys, events := &memKeys{}, new(eventRecorder)
	callHandler(newTestServer(t, testConfig(keys, nil)), "PUT", "/k", nil, strings.NewReader(strings.Repeat("x", 10*chunkBytes)))
	synctest.Test(t, func(t *testing.T) {
		p := newPipeListener()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- newTestServer(t, testConfig(keys, events)).Serve(ctx, p) }()
		reader, sender := p.dial(), p.dial()
		fmt.Fprint(reader, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
		fmt.Fprint(sender, "PUT /new HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf")
		synctest.Wait()
		cancel()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
		for i := range 2 {
			if s := events.waitFinished(t, i+1); s.Status != 503 || events.rejected[i] != ReasonDraining || len(events.failed) != 2 || !strings.Contains(events.failed[i].Error(), "the node stopped before") {
				t.Errorf("request summary %+v, rejection reasons %v, failures %v; want 503, ReasonDraining and two failures", s, events.rejected, events.failed)
			}
		}
		reader.Close()
		sender.Close()
	})
}

func TestShutdownIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entered, ended := make(chan bool), false
		c := testConfig(&memKeys{beforeRead: func(ctx context.Context) error {
			close(entered)
			<-ctx.Done()
			<-time.After(time.Second / 2) // the lower layers take a while to react to the cancellation
			ended = true
			return ctx.Err()
		}}, nil)
		p := newPipeListener()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- newTestServer(t, c).Serve(ctx, p) }()
		client := p.dial()
		fmt.Fprint(client, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
		<-entered
		cancel()
		began := time.Now()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
		if !ended {
			t.Error("Serve returned while a request was still in progress")
		}
		if d := time.Since(began); d < stopTimeout || d > stopTimeout+time.Second {
			t.Errorf("shutdown took %v, want %v", d, stopTimeout)
		}
		client.Close()
	})
}

func TestServeReturnsListenerError(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	if err := newTestServer(t, testConfig(&memKeys{}, nil)).Serve(t.Context(), l); err == nil {
		t.Error("Serve on a closed listener returned nil, want an error")
	}
}
