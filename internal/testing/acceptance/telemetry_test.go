package acceptance

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// exportTimeout is how long it may take until a finished span reaches the collector.
const exportTimeout = 30 * time.Second

func TestTraceOfARequestReachesTheSync(t *testing.T) {
	t.Parallel()
	sink := newSpanSink(t)
	s := newTestNode(t, t.TempDir(), "-otlp-endpoint", sink.url, "-trace-sample", "1")
	s.start()
	got, err := harness.NewClient(s.Daemon, 1).Put(t.Context(), "traced/key", "value")
	if err != nil || got.Status != http.StatusCreated {
		t.Fatalf("put: %v %v", got, err)
	}
	id := got.TraceID()
	if len(id) != 32 {
		t.Fatalf("the response carries the trace id %q, want 32 characters", id)
	}
	var spans spanTree
	poll.Until(t, exportTimeout, func() error {
		spans = sink.trace(id)
		return checkPutTrace(spans)
	})
	t.Logf("the spans of one put:\n%s", spans)
	for _, span := range spans {
		parent, ok := spans.parent(span)
		if ok && span.GetStartTimeUnixNano() < parent.GetStartTimeUnixNano() {
			t.Errorf("span %q begins before its parent %q", span.GetName(), parent.GetName())
		}
	}
}

// checkPutTrace returns an error if the trace of a put is incomplete. The trace needs one root, which is a server span.
// All other spans must be below the root, and one of them must be the journal's sync.
func checkPutTrace(spans spanTree) error {
	roots, synced := 0, false
	for _, span := range spans {
		path, err := spans.path(span)
		if err != nil {
			return err
		}
		if len(path) == 1 {
			roots++
			if span.GetKind() != otlp.Span_SPAN_KIND_SERVER {
				return fmt.Errorf("the root %q is of kind %v, want a server", span.GetName(), span.GetKind())
			}
			continue
		}
		synced = synced || strings.Contains(strings.Join(path, " "), "sync")
	}
	if roots != 1 || !synced {
		return fmt.Errorf("%d spans with %d roots, want one root and a sync span (sync found: %v)\n%s", len(spans), roots, synced, spans)
	}
	return nil
}

func TestCountersMatchTheRequests(t *testing.T) {
	t.Parallel()
	s := newTestNode(t, t.TempDir())
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	before := s.scrape()
	const puts, gets, misses, deletes = 7, 5, 3, 2
	for i := range puts {
		requireStatus(t, http.StatusCreated)(c.Put(t.Context(), fmt.Sprint(i), "value"))
	}
	for range gets {
		requireStatus(t, http.StatusOK)(c.Get(t.Context(), "0"))
	}
	for range misses {
		requireStatus(t, http.StatusNotFound)(c.Get(t.Context(), "missing"))
	}
	for i := range deletes {
		requireStatus(t, http.StatusNoContent)(c.Delete(t.Context(), fmt.Sprint(i)))
	}
	after := s.scrape()
	for _, tc := range []struct {
		name   string
		labels []string
		want   float64
	}{
		{"estorajed_http_requests_total", []string{"method", "PUT", "code", "201"}, puts},
		{"estorajed_http_requests_total", []string{"method", "GET", "code", "200", "route", "/{key}"}, gets},
		{"estorajed_http_requests_total", []string{"method", "GET", "code", "404"}, misses},
		{"estorajed_http_requests_total", []string{"method", "DELETE", "code", "204"}, deletes},
		{"estorajed_coordinator_ops_total", []string{"op", "put", "result", "ok"}, puts},
		{"estorajed_coordinator_ops_total", []string{"op", "delete", "result", "ok"}, deletes},
		{"estorajed_store_ops_total", []string{"op", "put", "result", "ok"}, puts + deletes},
		{"estorajed_store_keys", nil, puts - deletes},
		{"estorajed_store_tombstones", nil, deletes},
	} {
		got := after.value(t, tc.name, tc.labels...) - before.value(t, tc.name, tc.labels...)
		if got != tc.want {
			t.Errorf("%s%v rose by %v, want %v", tc.name, tc.labels, got, tc.want)
		}
	}
	// A single client's writes are sequential, so each needs its own sync. The replica also syncs whenever it raises
	// its ceiling, the durable upper bound on the ballots that it may promise.
	poll.Until(t, exportTimeout, func() error { // a sync is counted after the writes that waited for it were answered
		current := s.scrape()
		syncs := current.value(t, "estorajed_journal_syncs_total", "result", "ok") - before.value(t, "estorajed_journal_syncs_total", "result", "ok")
		raises := current.value(t, "estorajed_replica_ceiling_raises_total", "result", "ok") - before.value(t, "estorajed_replica_ceiling_raises_total", "result", "ok")
		if syncs != puts+deletes+raises {
			return fmt.Errorf("%v syncs for %d writes of one client and %v raises of the ceiling, want one sync for each", syncs, puts+deletes, raises)
		}
		return nil
	})
	for _, name := range []string{"estorajed_build_info", "estorajed_disk_free_bytes", "estorajed_cache_limit_bytes", "go_goroutines", "process_start_time_seconds"} {
		if after.value(t, name) <= 0 {
			t.Errorf("%s is not positive", name)
		}
	}
}

// requireStatus returns a function that fails the test unless a response has the given status.
func requireStatus(t *testing.T, want int) func(harness.Response, error) harness.Response {
	return func(got harness.Response, err error) harness.Response {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if got.Status != want {
			t.Fatalf("got %s, want %d", got, want)
		}
		return got
	}
}
