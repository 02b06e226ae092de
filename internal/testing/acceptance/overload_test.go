package acceptance

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A daemon rejects requests beyond its admission limit with 429 and Retry-After. /_ready and /metrics keep working.
// Once the excess clients disconnect, the daemon serves normally again.
func TestOverloadedNodeAnswers429(t *testing.T) {
	t.Parallel()
	s := newTestNode(t, t.TempDir())
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	requireStatus(t, http.StatusCreated)(c.Put(t.Context(), "key", "value"))
	const writers = 600 // more than the daemon admits
	var conns []net.Conn
	for i := range writers {
		conn, err := net.Dial("tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
		if _, err := fmt.Fprintf(conn, "PUT /held/%d HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf", i); err != nil {
			t.Fatal(err)
		}
	}
	poll.Until(t, outageTimeout, func() error {
		began := time.Now()
		got, err := c.Get(t.Context(), "key")
		if err != nil {
			return err
		}
		if got.Status != http.StatusTooManyRequests || got.Header.Get("Retry-After") == "" || !strings.Contains(string(got.Body), "trace_id") {
			return fmt.Errorf("with %d requests in flight: got %s, Retry-After %q; want 429 with Retry-After and a trace ID", writers, got, got.Header.Get("Retry-After"))
		}
		if took := time.Since(began); took > 8*time.Second {
			t.Errorf("the request was rejected after %v, want at most 8s", took)
		}
		return nil
	})
	if err := s.Ready(t.Context()); err != nil {
		t.Error(err)
	}
	if n := s.scrape().value(t, "estorajed_http_requests_rejected_total", "reason", "overload"); n < 1 {
		t.Errorf("the metric counts %v rejected requests, want at least 1", n)
	}
	for _, conn := range conns {
		conn.Close()
	}
	closedAt := time.Now()
	poll.Until(t, outageTimeout, func() error {
		got, err := c.Get(t.Context(), "key")
		if err == nil && (got.Status != http.StatusOK || string(got.Body) != "value") {
			err = fmt.Errorf("%s", got)
		}
		return err
	})
	if took := time.Since(closedAt); took > 8*time.Second {
		t.Errorf("the daemon recovered after %v, want at most 8s", took)
	}
}
