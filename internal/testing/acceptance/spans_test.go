package acceptance

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// A spanSink is an OTLP/HTTP collector that keeps every span it gets.
type spanSink struct {
	url string // base URL of the collector, without a path

	mu    sync.Mutex // guards spans
	spans []*otlp.Span
}

func newSpanSink(t *testing.T) *spanSink {
	s := &spanSink{}
	mux := http.NewServeMux()
	mux.Handle("POST /v1/traces", harness.ReceiveSpans(s.add))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *spanSink) add(spans []*otlp.Span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spans = append(s.spans, spans...)
}

// trace returns the spans of one trace that have arrived so far.
func (s *spanSink) trace(id string) spanTree {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := spanTree{}
	for _, span := range s.spans {
		if hex.EncodeToString(span.GetTraceId()) == id {
			t[hex.EncodeToString(span.GetSpanId())] = span
		}
	}
	return t
}

// A spanTree holds the spans of one trace, keyed by span ID.
type spanTree map[string]*otlp.Span

func (t spanTree) parent(span *otlp.Span) (*otlp.Span, bool) {
	p, ok := t[hex.EncodeToString(span.GetParentSpanId())]
	return p, ok
}

// path returns the names of the spans from the root to the given one. It is an error if a parent has not arrived.
func (t spanTree) path(span *otlp.Span) ([]string, error) { return t.pathFrom(span, "") }

// pathFrom is like path, for a trace started by a caller that does not export its own span. callerID is the ID of that
// span, or "" if there is no such caller.
func (t spanTree) pathFrom(span *otlp.Span, callerID string) ([]string, error) {
	var names []string
	for {
		names = append(names, span.GetName())
		if hex.EncodeToString(span.GetParentSpanId()) == callerID {
			slices.Reverse(names)
			return names, nil
		}
		parent, ok := t.parent(span)
		if !ok || len(names) > len(t) {
			return nil, fmt.Errorf("span %q has a parent that is not in the trace", span.GetName())
		}
		span = parent
	}
}

// String shows the tree's paths, for error messages.
func (t spanTree) String() string {
	var lines []string
	for _, span := range t {
		path, err := t.path(span)
		if err != nil {
			path = append([]string{"?"}, t.knownPath(span)...)
		}
		lines = append(lines, strings.Join(path, " > "))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// knownPath is like path, but tolerates a missing parent: it starts at the highest ancestor that it can reach.
func (t spanTree) knownPath(span *otlp.Span) []string {
	names := []string{span.GetName()}
	for parent, ok := t.parent(span); ok && len(names) <= len(t); parent, ok = t.parent(parent) {
		names = append(names, parent.GetName())
	}
	slices.Reverse(names)
	return names
}
