package telemetry

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/goleak"
)

func TestRequestSpansShareOneTrace(t *testing.T) {
	for _, protocol := range []string{"http/protobuf", "grpc"} {
		t.Run(protocol, func(t *testing.T) {
			s := newSink(t, protocol)
			m := NewMetrics(nil)
			cfg := TraceConfig{Endpoint: s.endpoint, Node: "n1", Cluster: "c1", Version: "1.2.3", Getenv: env{"OTEL_EXPORTER_OTLP_PROTOCOL": protocol}.get}
			tracer := newTracer(t, cfg, m)
			traceparent := strings.TrimSuffix(testTraceparent, "00") + "01"
			ctx := tracer.Begin(t.Context(), new(Context), traceparent, "vendor=x")
			ctx, server := tracer.StartWithOptions(ctx, "PUT /{key}", SpanOptions{Kind: trace.SpanKindServer})
			inner, put := tracer.Start(ctx, "store put")
			put.Set(attribute.Int64("estorajed.bytes", 12))
			put.Event("full")
			put.Fail("full", errors.New("the disk is full"))
			if got := TraceOf(inner); got.Span != put.Context().SpanID() || got.ID != server.Context().TraceID() {
				t.Errorf("inside the put the trace is %v; want the put's span id and the server's trace id", got)
			}
			put.End()
			server.End()
			shutdown(t, tracer)

			root, child := s.span(t, "PUT /{key}"), s.span(t, "store put")
			if hex.EncodeToString(root.TraceId) != "4bf92f3577b34da6a3ce929d0e0e4736" || hex.EncodeToString(root.ParentSpanId) != "00f067aa0ba902b7" {
				t.Errorf("the root does not continue the trace of %s: %v", traceparent, root)
			}
			if !bytes.Equal(child.TraceId, root.TraceId) || !bytes.Equal(child.ParentSpanId, root.SpanId) || child.TraceState != "vendor=x" {
				t.Errorf("the span is not a child of the root: %v", child)
			}
			if root.GetStatus().GetCode() != otlp.Status_STATUS_CODE_UNSET || child.GetStatus().GetCode() != otlp.Status_STATUS_CODE_ERROR {
				t.Errorf("status of root %v, of child %v; want an error only for the child", root.GetStatus(), child.GetStatus())
			}
			for name, want := range map[string]string{
				"service.name": "estorajed", "service.instance.id": "n1", "service.namespace": "c1", "service.version": "1.2.3",
			} {
				if got := s.resource[name]; got != want {
					t.Errorf("resource %s is %q, want %q", name, got, want)
				}
			}
			if s.resource["host.name"] == "" {
				t.Error("resource host.name is missing")
			}
			wantSpans(t, m, map[int]float64{SpansEnded: 2, SpansExported: 2, SpansFailed: 0, SpansDropped: 0})
		})
	}
}

func TestRootSpanHasAnnouncedTraceID(t *testing.T) {
	s := newSink(t, "http/protobuf")
	tracer := newTracer(t, TraceConfig{Endpoint: s.endpoint, Sample: 1, Getenv: env{}.get}, NewMetrics(nil))
	ctx := tracer.Begin(t.Context(), new(Context), "", "")
	before := TraceOf(ctx)
	ctx, span := tracer.Start(ctx, "GET /{key}")
	after := TraceOf(ctx)
	span.End()
	shutdown(t, tracer)
	if got := s.span(t, "GET /{key}"); !bytes.Equal(got.TraceId, before.ID[:]) || !bytes.Equal(got.SpanId, after.Span[:]) || len(got.ParentSpanId) != 0 {
		t.Errorf("trace %v before Start and %v after; exported %v, want a root span with these ids", before, after, got)
	}
}

func TestNewRootStartsItsOwnTrace(t *testing.T) {
	s := newSink(t, "http/protobuf")
	tracer := newTracer(t, TraceConfig{Endpoint: s.endpoint, Sample: 0, Getenv: env{}.get}, NewMetrics(nil))
	request := tracer.Begin(t.Context(), new(Context), strings.TrimSuffix(testTraceparent, "00")+"01", "")
	_, commit := tracer.Start(tracer.NewRoot(request), "journal commit")
	commit.End()
	_, dropped := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "GET /{key}")
	dropped.End()
	shutdown(t, tracer)
	if got := s.span(t, "journal commit"); len(got.ParentSpanId) != 0 || hex.EncodeToString(got.TraceId) == testTraceparent[3:35] {
		t.Errorf("the root span is part of the request's trace: %v", got)
	}
	if n := s.count(); n != 1 {
		t.Errorf("got %d spans, want 1: only the journal commit", n)
	}
}

func TestShutdownStopsAllGoroutines(t *testing.T) {
	before := goleak.IgnoreCurrent()
	tracer := newNeverSamplingTracer(t)
	shutdown(t, tracer)
	goleak.VerifyNone(t, before)
}

func TestNoEndpointStartsNoGoroutine(t *testing.T) {
	before := goleak.IgnoreCurrent()
	newTracerWithoutExport(t)
	goleak.VerifyNone(t, before)
}

func newTracer(t *testing.T, cfg TraceConfig, m *Metrics) *Tracer {
	t.Helper()
	tracer, err := NewTracer(t.Context(), cfg, m, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return tracer
}

func shutdown(t *testing.T, tracer *Tracer) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := tracer.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
}

// Sampling at a client's request is rate-limited. Sampling at another node's request is not.
func TestClientsCannotHaveAllTracesSampled(t *testing.T) {
	tracer := newNeverSamplingTracer(t)
	parent := Trace{ID: randomTraceID(), Span: randomSpanID(), Sampled: true}.Traceparent()
	kept := 0
	for range 5 * maxClientSampleRate {
		if tracer.IsSampled(tracer.Begin(t.Context(), new(Context), parent, "")) {
			kept++
		}
	}
	if kept < maxClientSampleRate || kept > 4*maxClientSampleRate { // the rate limiter refills while the test runs
		t.Errorf("%d of %d traces are sampled, want about %d", kept, 5*maxClientSampleRate, maxClientSampleRate)
	}
	if !tracer.IsSampled(tracer.Continue(t.Context(), parent, "")) {
		t.Error("a trace that another node sampled is not sampled here")
	}
}
