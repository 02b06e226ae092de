package api

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is an in-memory listener. Its connections have no buffers, and their deadlines follow the clock of a synctest
// bubble.
type pipes struct {
	waiting chan net.Conn
	closed  chan struct{}
	clients sync.WaitGroup // client goroutines; inBubble waits for them before it stops the server
}

func newPipes() *pipes { return &pipes{waiting: make(chan net.Conn), closed: make(chan struct{})} }

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.waiting:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error { close(p.closed); return nil }

func (p *pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipes", Net: "unix"} }

func (p *pipes) dial() net.Conn {
	ours, theirs := net.Pipe()
	p.waiting <- theirs
	return ours
}

// inBubble runs f in a synctest bubble (virtual time), against a server with configuration c.
func inBubble(t *testing.T, c Config, f func(t *testing.T, p *pipes)) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error)
		go func() { served <- handler(t, c).Serve(ctx, p) }()
		f(t, p)
		p.clients.Wait()
		cancel()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
}

func TestConnectionsOverTheLimitWait(t *testing.T) {
	c := testConfig(&memory{}, nil)
	c.Limits.Connections = 2
	addr := start(t, c)
	ask := func(conn net.Conn, patience time.Duration) error {
		_ = conn.SetDeadline(time.Now().Add(patience))
		if _, err := fmt.Fprint(conn, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			return err
		}
		_, err := conn.Read(make([]byte, 1024))
		return err
	}
	var open []net.Conn
	for range 3 {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		open = append(open, conn)
	}
	for _, conn := range open[:2] {
		if err := ask(conn, 10*time.Second); err != nil {
			t.Errorf("a connection within the limit: %v", err)
		}
	}
	if err := ask(open[2], 100*time.Millisecond); !os.IsTimeout(err) {
		t.Errorf("the connection over the limit: %v, want a timeout", err)
	}
	open[0].Close()
	_ = open[2].SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := open[2].Read(make([]byte, 1024)); err != nil {
		t.Errorf("the connection over the limit, when another has closed: %v", err)
	}
}

func TestShutdownLetsRequestsFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entered, release := make(chan bool), make(chan bool)
		c := testConfig(&memory{beforeRead: func(ctx context.Context) error {
			close(entered)
			<-release
			return ctx.Err()
		}}, nil)
		p := newPipes()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- handler(t, c).Serve(ctx, p) }()
		client := p.dial()
		fmt.Fprint(client, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
		<-entered
		cancel()
		<-time.After(stopTimeout / 2)
		close(release)
		if r := receive(t, bufio.NewReader(client), "GET"); r.StatusCode != 404 {
			t.Errorf("the request in progress during shutdown = %d, want 404", r.StatusCode)
		}
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
}

func TestRequestsCutOffByShutdownAreReportedAsSuch(t *testing.T) {
	keys, j := &memory{}, newJournal()
	call(handler(t, testConfig(keys, nil)), "PUT", "/k", nil, strings.NewReader(strings.Repeat("x", 10*chunkBytes)))
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- handler(t, testConfig(keys, j)).Serve(ctx, p) }()
		reader, sender := p.dial(), p.dial()
		fmt.Fprint(reader, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
		fmt.Fprint(sender, "PUT /new HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf")
		synctest.Wait()
		cancel()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
		for i := range 2 {
			if s := j.last(t, i+1); s.Status != 503 || j.rejected[i] != ReasonDraining || len(j.failed) != 2 || !strings.Contains(j.failed[i].Error(), "the node stopped before") {
				t.Errorf("request summary %+v, rejection reasons %v, failures %v; want 503, ReasonDraining and two failures", s, j.rejected, j.failed)
			}
		}
		reader.Close()
		sender.Close()
	})
}

func TestShutdownIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entered, ended := make(chan bool), false
		c := testConfig(&memory{beforeRead: func(ctx context.Context) error {
			close(entered)
			<-ctx.Done()
			<-time.After(time.Second / 2) // the lower layers take a while to react to the cancellation
			ended = true
			return ctx.Err()
		}}, nil)
		p := newPipes()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- handler(t, c).Serve(ctx, p) }()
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
	if err := handler(t, testConfig(&memory{}, nil)).Serve(t.Context(), l); err == nil {
		t.Error("Serve on a closed listener returned nil, want an error")
	}
}
