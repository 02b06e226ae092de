package observe_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/node/observe"
)

// BenchmarkUnsampledPut measures the telemetry overhead of an unsampled put. Every request pays this cost.
func BenchmarkUnsampledPut(b *testing.B) {
	o := newQuietObserver(b, observe.NewMetrics(observe.Build{}))
	st, keys := o.Store(&noopStore{}), o.Keys(&noopKeys{})
	requests, events, r := o.Requests(), o.StoreEvents(), httptest.NewRequest("PUT", "/k", nil)
	b.ReportAllocs()
	for b.Loop() {
		ctx := requests.Started(context.Background(), r, api.RouteKey)
		keys.Write(ctx, "k", register.Change{Kind: register.Data}, nil, 0)
		st.Stage(ctx, register.Stamp{}, nil, 0)
		st.Head(ctx, "k")
		st.Put(ctx, "k", 1, register.Record{})
		events.Durable(ctx, 1, time.Millisecond)
		requests.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "PUT", Status: 201, Elapsed: time.Millisecond})
	}
}

// BenchmarkUnsampledGet measures the telemetry overhead of an unsampled get.
func BenchmarkUnsampledGet(b *testing.B) {
	o := newQuietObserver(b, observe.NewMetrics(observe.Build{}))
	st, keys := o.Store(&noopStore{}), o.Keys(&noopKeys{})
	requests, events, r := o.Requests(), o.StoreEvents(), httptest.NewRequest("GET", "/k", nil)
	b.ReportAllocs()
	for b.Loop() {
		ctx := requests.Started(context.Background(), r, api.RouteKey)
		keys.Read(ctx, "k", false)
		st.Read(ctx, "k")
		events.CacheHit()
		requests.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "GET", Status: 200, Elapsed: time.Millisecond})
	}
}

// BenchmarkSampledGet measures the telemetry overhead of a sampled linearizable get. It covers the coordinator, the two
// peers that the coordinator asks, and the export.
func BenchmarkSampledGet(b *testing.B) {
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }))
	defer collector.Close()
	m := observe.NewMetrics(observe.Build{})
	tracer, err := telemetry.NewTracer(b.Context(), telemetry.TraceConfig{Endpoint: collector.URL, Sample: 1, Getenv: func(string) string { return "" }}, m.Metrics, nullLogger())
	if err != nil {
		b.Fatal(err)
	}
	defer tracer.Shutdown(context.Background())
	o := observe.New(observe.Config{Metrics: m, Tracer: tracer, Logger: nullLogger(), Hash: func(k key.Key) uint64 { return key.Hash(k, 7) }})
	st, k := o.Store(&noopStore{}), o.Keys(&noopKeys{})
	client, server := o.Peer(&fakePeer{}), o.Local(&fakeLocal{})
	requests, events, r := o.Requests(), o.CoordinatorEvents(1), httptest.NewRequest("GET", "/k", nil)
	look := register.Message{Phase: register.Look}
	b.ReportAllocs()
	for b.Loop() {
		ctx := requests.Started(context.Background(), r, api.RouteKey)
		k.Read(ctx, "k", false)
		st.Read(ctx, "k")
		for range 2 {
			client.Ask(ctx, "k", look)
			traceparent, tracestate := o.Inject(ctx)
			remoteCtx := o.Extract(context.Background(), traceparent, tracestate)
			server.Ask(remoteCtx, "k", look)
			st.Head(remoteCtx, "k")
		}
		events.Quorum(ctx, register.Look, time.Millisecond)
		requests.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "GET", Status: 200, Elapsed: time.Millisecond})
	}
}
