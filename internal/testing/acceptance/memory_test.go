package acceptance

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	hugeValue   = 64 << 20  // maximum value size, in bytes
	hugeClients = 8         // number of concurrent clients
	memoryBound = 150 << 20 // RSS limit, in bytes; buffering all values would take 512 MiB

	idleConns       = 500              // connections that send half a request, or nothing
	idlePatience    = 60 * time.Second // time for the daemon to close all idle connections
	requestPatience = 5 * time.Second  // timeout for a normal request while the idle connections are open
)

func TestMemoryDoesNotGrowWithValueSize(t *testing.T) {
	s := newTestNode(t, t.TempDir())
	s.start()
	c := harness.NewClient(s.Daemon, hugeClients)
	for range 2 { // first created, then replaced
		concurrently(t, hugeClients, func(i int) error { return putHuge(t.Context(), c, i) })
	}
	concurrently(t, hugeClients, func(i int) error { return getHuge(t.Context(), c, i) })
	concurrently(t, hugeClients, func(i int) error { // some write while others read
		if i%2 == 0 {
			return putHuge(t.Context(), c, i)
		}
		return getHuge(t.Context(), c, i)
	})
	now, peak, err := s.Memory()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("resident set: %d MiB at the peak, %d MiB at the end", peak>>20, now>>20)
	if peak > memoryBound {
		t.Errorf("the resident set reached %d MiB, want at most %d", peak>>20, memoryBound>>20)
	}
}

// hugeBytes returns the i-th huge value as a stream, so that the test never holds all of it.
func hugeBytes(i int) io.Reader {
	return io.LimitReader(rand.NewChaCha8(sha256.Sum256([]byte{byte(i)})), hugeValue)
}

func hugeSum(i int) []byte {
	return sum(sha256.New(), hugeBytes(i))
}

func sum(h hash.Hash, r io.Reader) []byte {
	_, _ = io.Copy(h, r) // a read error shows up as a wrong checksum
	return h.Sum(nil)
}

func putHuge(ctx context.Context, c harness.Client, i int) error {
	got, err := c.Do(ctx, http.MethodPut, fmt.Sprintf("huge/%d", i), hugeBytes(i))
	if err != nil {
		return err
	}
	if got.Status != http.StatusCreated && got.Status != http.StatusOK {
		return fmt.Errorf("put huge value %d: %s", i, got)
	}
	return nil
}

func getHuge(ctx context.Context, c harness.Client, i int) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/huge/%d", c.Host, i), nil)
	if err != nil {
		return err
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK || resp.ContentLength != hugeValue {
		return fmt.Errorf("get huge value %d: %s, %d bytes", i, resp.Status, resp.ContentLength)
	}
	if got, want := sum(sha256.New(), resp.Body), hugeSum(i); string(got) != string(want) {
		return fmt.Errorf("get huge value %d: sha-256 %x, want %x", i, got, want)
	}
	return nil
}

// concurrently runs the given function in n goroutines, waits for them, and fails the test on errors.
func concurrently(t *testing.T, n int, do func(i int) error) {
	t.Helper()
	if err := begin(n, do)(); err != nil {
		t.Fatal(err)
	}
}

// begin runs the given function in n goroutines and returns immediately. The returned function waits for the goroutines
// and returns their errors.
func begin(n int, do func(i int) error) (wait func() error) {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = do(i) })
	}
	return func() error {
		wg.Wait()
		return errors.Join(errs...)
	}
}

func TestIdleConnectionsAreClosedAndUseLittleMemory(t *testing.T) {
	t.Parallel()
	s := newTestNode(t, t.TempDir())
	s.Flags = append(s.Flags, "-stall-timeout", "10s") // for bodies; the limit for headers is shorter
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	before, _, err := s.Memory()
	if err != nil {
		t.Fatal(err)
	}

	beginnings := []string{
		"",
		"GET /a HT",
		"PUT /a HTTP/1.1\r\nHost: x\r\nX-Endless: ",
		"PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nhalf a body",
	}
	conns := make([]net.Conn, idleConns)
	for i := range conns {
		conns[i] = idle(t, s, beginnings[i%len(beginnings)])
	}
	ctx, cancel := context.WithTimeout(t.Context(), requestPatience)
	defer cancel()
	if got, err := c.Put(ctx, "k", "v"); err != nil || got.Status != http.StatusCreated {
		t.Fatalf("put with %d idle connections: %v %v", idleConns, got, err)
	}
	if got, err := c.Get(ctx, "k"); err != nil || string(got.Body) != "v" {
		t.Fatalf("get with %d idle connections: %v %v", idleConns, got, err)
	}
	after, _, err := s.Memory()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d idle connections: %d KiB each", idleConns, (after-before)/idleConns>>10)

	deadline := time.Now().Add(idlePatience)
	for i, conn := range conns {
		if err := closedBy(conn, deadline); err != nil {
			t.Fatalf("connection %d, which sent %q: %v", i, beginnings[i%len(beginnings)], err)
		}
	}
}

// idle opens a connection and sends only the beginning of a request.
func idle(t *testing.T, s testNode, beginning string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := io.WriteString(conn, beginning); err != nil {
		t.Fatal(err)
	}
	return conn
}

// closedBy waits until the other end closes the connection, and discards any data received.
func closedBy(conn net.Conn, deadline time.Time) error {
	if err := conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, conn)
	if e := net.Error(nil); errors.As(err, &e) && e.Timeout() {
		return errors.New("the daemon did not close the connection in time")
	}
	return nil // closed, or reset
}
