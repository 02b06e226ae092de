package observe_test

import (
	"context"
	"net/http/httptest"
	"testing"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
)

func TestRequestKnowsItsCoordinator(t *testing.T) {
	m := observe.NewMetrics(observe.Build{})
	tracer, err := telemetry.NewTracer(t.Context(), telemetry.TraceConfig{Getenv: func(string) string { return "" }}, m.Metrics, nullLogger())
	if err != nil {
		t.Fatal(err)
	}
	o := observe.New(observe.Config{
		Metrics: m, Tracer: tracer, Logger: nullLogger(), Hash: func(key.Key) uint64 { return 1 },
		Name: "node_n1", NameOf: func(node ring.NodeID) string { return "node_" + nameOf(node) },
	})
	events, keys := o.CoordinatorEvents(1), o.Keys(&fakePart{})
	for _, tc := range []struct {
		name        string
		emit        func(ctx context.Context)
		coordinator string
		hops        int
	}{
		{"no operation", func(context.Context) {}, "", 0},
		{"this node", func(ctx context.Context) { _, _, _ = keys.Read(ctx, "k", false) }, "node_n1", 0},
		{"this node, a write", func(ctx context.Context) { _, _ = keys.Write(ctx, "k", register.Change{}, nil, 0) }, "node_n1", 0},
		{"forwarded", func(ctx context.Context) { events.Forwarded(ctx, 2, coordinator.ReasonNoCopy) }, "node_n2", 1},
		{"taken over by a third node", func(ctx context.Context) {
			events.Forwarded(ctx, 2, coordinator.ReasonNoCopy)
			events.TakenOver(ctx, 2, 3, coordinator.ErrLate)
		}, "node_n3", 1},
		{"taken over by this node", func(ctx context.Context) {
			events.Forwarded(ctx, 2, coordinator.ReasonPreferred)
			events.TakenOver(ctx, 2, 1, coordinator.ErrLost)
		}, "node_n1", 0},
	} {
		ctx := o.Requests().Started(t.Context(), httptest.NewRequest("GET", "/k", nil), api.RouteKey)
		tc.emit(ctx)
		if name, hops := o.Hop(ctx); name != tc.coordinator || hops != tc.hops {
			t.Errorf("%s: Hop = %q, %d; want %q, %d", tc.name, name, hops, tc.coordinator, tc.hops)
		}
	}
	if name, _ := o.Hop(t.Context()); name != "" {
		t.Errorf("Hop outside a request returned %q, want an empty name", name)
	}
	events.Forwarded(t.Context(), 2, coordinator.ReasonNoCopy) // must not panic outside a request
}
