package observe_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// BenchmarkUnkeptPut measures the telemetry overhead of an unsampled put. Every request pays this cost.
func BenchmarkUnkeptPut(b *testing.B) {
	o := bare(b, observe.NewMetrics(observe.Build{}))
	d, k := o.Store(&still{}), o.Keys(&stillKeys{})
	q, events, r := o.Requests(), o.StoreEvents(), httptest.NewRequest("PUT", "/k", nil)
	b.ReportAllocs()
	for b.Loop() {
		ctx := q.Started(context.Background(), r, api.RouteKey)
		k.Write(ctx, "k", register.Change{Kind: register.Data}, nil, 0)
		d.Stage(ctx, register.Stamp{}, nil, 0)
		d.Head(ctx, "k")
		d.Put(ctx, "k", 1, register.Record{})
		events.Durable(ctx, 1, time.Millisecond)
		q.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "PUT", Status: 201, Elapsed: time.Millisecond})
	}
}

// BenchmarkUnkeptGet measures the telemetry overhead of an unsampled get.
func BenchmarkUnkeptGet(b *testing.B) {
	o := bare(b, observe.NewMetrics(observe.Build{}))
	d, k := o.Store(&still{}), o.Keys(&stillKeys{})
	q, events, r := o.Requests(), o.StoreEvents(), httptest.NewRequest("GET", "/k", nil)
	b.ReportAllocs()
	for b.Loop() {
		ctx := q.Started(context.Background(), r, api.RouteKey)
		k.Read(ctx, "k", false)
		d.Read(ctx, "k")
		events.CacheHit()
		q.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "GET", Status: 200, Elapsed: time.Millisecond})
	}
}

// BenchmarkKeptGet measures the telemetry overhead of a sampled linearizable get. It covers the coordinator, the two
// peers that the coordinator asks, and the export.
func BenchmarkKeptGet(b *testing.B) {
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }))
	defer collector.Close()
	m := observe.NewMetrics(observe.Build{})
	tracer, err := telemetry.NewTracer(b.Context(), telemetry.TraceConfig{Endpoint: collector.URL, Sample: 1, Getenv: func(string) string { return "" }}, m.Metrics, quiet())
	if err != nil {
		b.Fatal(err)
	}
	defer tracer.Shutdown(context.Background())
	o := observe.New(observe.Config{Metrics: m, Tracer: tracer, Logger: quiet(), Hash: func(k key.Key) uint64 { return key.Hash(k, 7) }})
	d, k := o.Store(&still{}), o.Keys(&stillKeys{})
	to, answers := o.Peer(&there{}), o.Local(&here{})
	q, events, r := o.Requests(), o.CoordinatorEvents(1), httptest.NewRequest("GET", "/k", nil)
	look := register.Message{Phase: register.Look}
	b.ReportAllocs()
	for b.Loop() {
		ctx := q.Started(context.Background(), r, api.RouteKey)
		k.Read(ctx, "k", false)
		d.Read(ctx, "k")
		for range 2 {
			to.Ask(ctx, "k", look)
			there := o.Extract(context.Background(), observe.Inject(ctx))
			answers.Ask(there, "k", look)
			d.Head(there, "k")
		}
		events.Quorum(ctx, register.Look, time.Millisecond)
		q.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "GET", Status: 200, Elapsed: time.Millisecond})
	}
}
