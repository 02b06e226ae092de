package telemetry

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// A sink is a fake OTLP collector that stores the spans that it receives.
type sink struct {
	collector.UnimplementedTraceServiceServer
	endpoint string

	mu       sync.Mutex // guards the fields below
	spans    []*otlp.Span
	resource map[string]string
	path     string
	batches  []int                                // number of spans in each request
	partial  *collector.ExportTracePartialSuccess // sent with every answer
}

func newSink(t *testing.T, protocol string) *sink {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return newSinkAt(t, protocol, l)
}

func newSinkAt(t *testing.T, protocol string, l net.Listener) *sink {
	s := &sink{resource: make(map[string]string), endpoint: "http://" + l.Addr().String()}
	if protocol == "grpc" {
		server := grpc.NewServer()
		collector.RegisterTraceServiceServer(server, s)
		go server.Serve(l)
		t.Cleanup(server.Stop)
		return s
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(s.handlePost)}}
	server.Start()
	t.Cleanup(server.Close)
	return s
}

func (s *sink) handlePost(w http.ResponseWriter, r *http.Request) {
	b, err := io.ReadAll(r.Body)
	var req collector.ExportTraceServiceRequest
	if err == nil {
		err = proto.Unmarshal(b, &req)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	resp, _ := s.Export(r.Context(), &req)
	b, _ = proto.Marshal(resp)
	w.Header().Set("Content-Type", "application/x-protobuf")
	w.Write(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.path = r.URL.Path
}

func (s *sink) Export(_ context.Context, req *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, rs := range req.ResourceSpans {
		for _, kv := range rs.Resource.Attributes {
			s.resource[kv.Key] = kv.Value.GetStringValue()
		}
		for _, ss := range rs.ScopeSpans {
			s.spans = append(s.spans, ss.Spans...)
			s.batches = append(s.batches, len(ss.Spans))
		}
	}
	return &collector.ExportTraceServiceResponse{PartialSuccess: s.partial}, nil
}

func (s *sink) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.spans)
}

// span returns the only span with this name.
func (s *sink) span(t *testing.T, name string) *otlp.Span {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []*otlp.Span
	for _, span := range s.spans {
		if span.Name == name {
			found = append(found, span)
		}
	}
	if len(found) != 1 {
		t.Fatalf("%d spans are named %q, want 1; there are %v", len(found), name, s.spans)
	}
	return found[0]
}

// A nullClient is an OTLP client that discards all spans.
type nullClient struct{}

func (nullClient) Start(context.Context) error                               { return nil }
func (nullClient) Stop(context.Context) error                                { return nil }
func (nullClient) UploadTraces(context.Context, []*otlp.ResourceSpans) error { return nil }

func wantSpans(t *testing.T, m *Metrics, want map[int]float64) {
	t.Helper()
	for i, n := range want {
		if got := Count(m.Spans.At(i)); got != n {
			t.Errorf("%v spans %s, want %v", got, SpanResults.Values[i], n)
		}
	}
}

// A lockedBuffer can be written and read at the same time.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
