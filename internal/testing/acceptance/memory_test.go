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

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	hugeValueSize = 64 << 20  // maximum value size, in bytes
	hugeClients   = 8         // number of concurrent clients
	maxRSS        = 150 << 20 // RSS limit, in bytes; buffering all values would take 512 MiB

	idleConns      = 500                      // connections that send half a request, or nothing
	maxIdleConnRSS = 128 << 10                // RSS limit for each of them, in bytes
	requestTimeout = api.DefaultHeaderTimeout // a normal request must not have to wait until the first of them are closed
)

func TestSystemMemoryDoesNotGrowWithValueSize(t *testing.T) {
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
	current, peak, err := s.Memory()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("resident set: %d MiB at the peak, %d MiB at the end", peak>>20, current>>20)
	if peak > maxRSS {
		t.Errorf("the resident set reached %d MiB, want at most %d", peak>>20, maxRSS>>20)
	}
}

// hugeReader returns the i-th huge value as a stream, so that the test never holds all of it.
func hugeReader(i int) io.Reader {
	return io.LimitReader(rand.NewChaCha8(sha256.Sum256([]byte{byte(i)})), hugeValueSize)
}

func hugeSum(i int) []byte {
	return checksum(sha256.New(), hugeReader(i))
}

func checksum(h hash.Hash, r io.Reader) []byte {
	_, _ = io.Copy(h, r) // a read error shows up as a wrong checksum
	return h.Sum(nil)
}

func putHuge(ctx context.Context, c harness.Client, i int) error {
	got, err := c.Do(ctx, http.MethodPut, fmt.Sprintf("huge/%d", i), hugeReader(i))
	if err != nil {
		return err
	}
	if got.Status != http.StatusCreated && got.Status != http.StatusOK {
		return fmt.Errorf("put huge value %d: %s", i, got)
	}
	return nil
}

func getHuge(ctx context.Context, c harness.Client, i int) error {
	resp, err := c.API.Do(ctx, client.Request{Path: fmt.Sprint("/huge/", i)})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK || resp.ContentLength != hugeValueSize {
		return fmt.Errorf("get huge value %d: %s, %d bytes", i, resp.Status, resp.ContentLength)
	}
	if got, want := checksum(sha256.New(), resp.Body), hugeSum(i); string(got) != string(want) {
		return fmt.Errorf("get huge value %d: sha-256 %x, want %x", i, got, want)
	}
	return nil
}

// concurrently runs the given function in n goroutines, waits for them, and fails the test on errors.
func concurrently(t *testing.T, n int, fn func(i int) error) {
	t.Helper()
	if err := startConcurrently(n, fn)(); err != nil {
		t.Fatal(err)
	}
}

// startConcurrently runs the given function in n goroutines and returns immediately. The returned function waits for
// the goroutines and returns their errors.
func startConcurrently(n int, fn func(i int) error) (wait func() error) {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = fn(i) })
	}
	return func() error {
		wg.Wait()
		return errors.Join(errs...)
	}
}

func TestIdleConnectionsAreClosedAndUseLittleMemory(t *testing.T) {
	t.Parallel()
	const stallTimeout = 10 * time.Second
	s := newTestNode(t, t.TempDir())
	s.Flags = append(s.Flags, "-stall-timeout", stallTimeout.String()) // for bodies; the limit for headers is shorter
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	before, _, err := s.Memory()
	if err != nil {
		t.Fatal(err)
	}

	// A connection with half a request must be closed long before an unused one.
	kinds := []struct {
		sent             string
		earliest, latest time.Duration
	}{
		{"", api.DefaultIdleTimeout, 2 * api.DefaultIdleTimeout},
		{"GET /a HT", api.DefaultHeaderTimeout, api.DefaultIdleTimeout / 2},
		{"PUT /a HTTP/1.1\r\nHost: x\r\nX-Endless: ", api.DefaultHeaderTimeout, api.DefaultIdleTimeout / 2},
		{"PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nhalf a body", stallTimeout, api.DefaultIdleTimeout / 2},
	}
	conns, opened := make([]net.Conn, idleConns), make([]time.Time, idleConns)
	for i := range conns {
		opened[i] = time.Now()
		conns[i] = openIdleConn(t, s, kinds[i%len(kinds)].sent)
	}
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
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
	each := (after - before) / idleConns
	t.Logf("%d idle connections: %d KiB each", idleConns, each>>10)
	if each > maxIdleConnRSS {
		t.Errorf("an idle connection takes %d KiB, want at most %d", each>>10, maxIdleConnRSS>>10)
	}

	concurrently(t, len(kinds), func(k int) error {
		kind := kinds[k]
		for i := k; i < idleConns; i += len(kinds) {
			if err := awaitClosed(conns[i], opened[i].Add(kind.latest)); err != nil {
				return fmt.Errorf("connection %d, which sent %q: %w", i, kind.sent, err)
			}
			if took := time.Since(opened[i]); took < kind.earliest {
				return fmt.Errorf("connection %d, which sent %q, was closed after %v, want at least %v", i, kind.sent, took, kind.earliest)
			}
		}
		return nil
	})
}

// openIdleConn opens a connection and sends only the beginning of a request.
func openIdleConn(t *testing.T, s testNode, partialRequest string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := io.WriteString(conn, partialRequest); err != nil {
		t.Fatal(err)
	}
	return conn
}

// awaitClosed waits until the other end closes the connection, and discards any data received.
func awaitClosed(conn net.Conn, deadline time.Time) error {
	if err := conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, conn)
	if e := net.Error(nil); errors.As(err, &e) && e.Timeout() {
		return errors.New("the daemon did not close the connection in time")
	}
	return nil // closed, or reset
}
