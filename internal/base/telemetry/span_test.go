package telemetry

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
)

func TestSpanKeepsOpenTelemetrysLimits(t *testing.T) {
	for name, value := range map[string]string{
		"OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT": "2", "OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT": "3", "OTEL_SPAN_EVENT_COUNT_LIMIT": "1",
		"OTEL_SPAN_LINK_COUNT_LIMIT": "1", "OTEL_EVENT_ATTRIBUTE_COUNT_LIMIT": "1",
	} {
		t.Setenv(name, value)
	}
	s := newSink(t, "http/protobuf")
	tracer := newTracer(t, TraceConfig{Endpoint: s.endpoint, Sample: 1, Getenv: env{}.get}, NewMetrics(nil))
	ctx, put := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "put")
	_, sync := tracer.StartWithOptions(ctx, "sync", SpanOptions{Links: []trace.SpanContext{put.Context(), put.Context()}})
	sync.End()
	put.Set(attribute.String("text", "éèêë"), attribute.Int("a", 1), attribute.Int("b", 2))
	put.Event("first", attribute.Int("a", 1), attribute.Int("b", 2))
	put.Event("second\xff") // invalid UTF-8, which would make a collector refuse the whole batch
	put.End()
	shutdown(t, tracer)
	got := s.span(t, "put")
	if a := got.GetAttributes(); len(a) != 2 || a[0].GetValue().GetStringValue() != "éèê" || got.GetDroppedAttributesCount() != 1 {
		t.Errorf("got span %v, want 2 attributes, the first truncated, and 1 dropped", got)
	}
	if e := got.GetEvents(); len(e) != 1 || e[0].GetName() != "second\uFFFD" || got.GetDroppedEventsCount() != 1 {
		t.Errorf("got span %v, want only the second event, as valid UTF-8, and 1 dropped", got)
	}
	if got := s.span(t, "sync"); len(got.GetLinks()) != 1 || got.GetDroppedLinksCount() != 1 {
		t.Errorf("got span %v, want 1 link and 1 dropped", got)
	}
}

func TestSpanDoesNotChangeAfterItsEnd(t *testing.T) {
	s := newSink(t, "http/protobuf")
	m := NewMetrics(nil)
	tracer := newTracer(t, TraceConfig{Endpoint: s.endpoint, Sample: 1, Getenv: env{}.get}, m)
	ctx, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "put")
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() { SpanOf(ctx).Set(attribute.Int("n", 1)) })
	}
	wg.Wait()
	span.EndAt(time.Unix(1<<33, 0))
	span.End()
	SpanOf(ctx).Set(attribute.Int("late", 1))
	span.Event("late")
	span.Fail("late", errors.New("late"))
	shutdown(t, tracer)
	got := s.span(t, "put")
	if len(got.GetAttributes()) != 1 || len(got.GetEvents()) != 0 || got.GetStatus().GetCode() != 0 || got.GetEndTimeUnixNano() != 1<<33*1e9 {
		t.Errorf("got span %v, want it unchanged by the calls after EndAt", got)
	}
	wantSpans(t, m, map[int]float64{SpansEnded: 1, SpansExported: 1})
}

// A few new spans arrive while a slow export is in progress. They must wait for the next flush interval, or the
// collector would get an endless series of tiny batches.
func TestPartialBatchesAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &slowClient{}
		tracer := newTracerWithoutExport(t)
		if err := tracer.startExport(t.Context(), slow, TraceConfig{}, batchSettingsFromEnv(env{}.get, nil), NewMetrics(nil), hclog.NewNullLogger()); err != nil {
			t.Fatal(err)
		}
		for range 600 {
			_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "put")
			span.End()
			time.Sleep(100 * time.Millisecond)
		}
		if n := slow.requests.Load(); n < 10 || n > 12 {
			t.Errorf("%d requests in a minute, want one every 5 s", n)
		}
		shutdown(t, tracer)
	})
}

// A slowClient takes a second for each request.
type slowClient struct {
	nullClient
	requests atomic.Int64
}

func (c *slowClient) UploadTraces(context.Context, []*otlp.ResourceSpans) error {
	c.requests.Add(1)
	time.Sleep(time.Second)
	return nil
}

// The SDK's client also reads OTEL_EXPORTER_OTLP_PROTOCOL. It must not act on a value that the log calls ignored.
func TestSpansAreSentDespiteJSONProtocol(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")
	s := newSink(t, "http/protobuf")
	tracer := newTracer(t, TraceConfig{Endpoint: s.endpoint, Sample: 1}, NewMetrics(nil))
	_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "put")
	span.End()
	shutdown(t, tracer)
	s.span(t, "put")
}

func TestInvalidUTF8LosesNoBatch(t *testing.T) {
	s := newSink(t, "http/protobuf")
	tracer := newTracer(t, TraceConfig{Endpoint: s.endpoint, Sample: 1, Node: "n\xff", Getenv: env{}.get}, NewMetrics(nil))
	_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "put")
	span.Set(attribute.String("host", "\xff"))
	span.Event("event", attribute.String("cause", "\xff"))
	span.Fail("error", errors.New("\xff"))
	span.End()
	shutdown(t, tracer)
	if got := s.span(t, "put").GetStatus().GetMessage(); got != "\uFFFD" {
		t.Errorf("the span failed with %q, want the replacement character", got)
	}
}
