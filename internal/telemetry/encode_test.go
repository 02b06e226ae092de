package telemetry

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/instrumentation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// A recorder is a fake OTLP client that stores the last request instead of sending it.
type recorder struct{ sent []byte }

func (*recorder) Start(context.Context) error { return nil }
func (*recorder) Stop(context.Context) error  { return nil }

func (r *recorder) UploadTraces(_ context.Context, spans []*otlp.ResourceSpans) (err error) {
	r.sent, err = proto.Marshal(&otlp.TracesData{ResourceSpans: spans})
	return err
}

// received decodes the stored request, as a collector would.
func (r *recorder) received(t *testing.T) *otlp.TracesData {
	t.Helper()
	got := &otlp.TracesData{}
	if err := proto.Unmarshal(r.sent, got); err != nil {
		t.Fatal(err)
	}
	return got
}

func TestSpanEncodingEqualsThatOfTheSDK(t *testing.T) {
	res := resource.NewWithAttributes("https://schema", attribute.String("service.name", "estorajed"), attribute.Int("n", -7))
	scope := instrumentation.Scope{Name: "estorajed", Version: "1", SchemaURL: "https://another"}
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var ours []byte
		var theirs tracetest.SpanStubs
		for range 1 + rng.IntN(5) {
			r := randomRecord(t, rng)
			ours = appendBytes(ours, spansField, appendSpan(nil, r))
			theirs = append(theirs, toSpanStub(r, res, scope))
		}
		var got, want recorder
		exporter, err := otlptrace.New(t.Context(), &want)
		if err == nil {
			err = exporter.ExportSpans(t.Context(), theirs.Snapshots())
		}
		if err == nil {
			err = got.UploadTraces(t.Context(), newRequestBuilder(res, scope)(ours))
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, want := got.received(t), want.received(t); !proto.Equal(got, want) {
			t.Fatalf("seed %d: a collector reads\n%v\nwant\n%v", seed, got, want)
		}
	}
}

// toSpanStub returns a record as one of the SDK's spans.
func toSpanStub(r *record, res *resource.Resource, scope instrumentation.Scope) tracetest.SpanStub {
	s := tracetest.SpanStub{
		Name: r.name, SpanContext: r.spanContext, Parent: r.parent, SpanKind: r.kind, StartTime: r.start, EndTime: r.end, Attributes: r.attributes,
		DroppedAttributes: r.dropped.attributes, DroppedEvents: r.dropped.events, DroppedLinks: r.dropped.links, Resource: res, InstrumentationScope: scope,
	}
	if r.failed {
		s.Status = sdktrace.Status{Code: codes.Error, Description: r.failure}
	}
	for _, e := range r.events {
		s.Events = append(s.Events, sdktrace.Event{Name: e.name, Attributes: e.attributes, DroppedAttributeCount: e.dropped, Time: e.time})
	}
	for _, link := range r.links {
		s.Links = append(s.Links, sdktrace.Link{SpanContext: link})
	}
	return s
}

func randomRecord(t *testing.T, rng *rand.Rand) *record {
	randomText := func() string { return strings.Repeat("é", []int{0, 1, 63, 64, 9000}[rng.IntN(5)]) }
	attributes := func() (list []attribute.KeyValue) {
		for range rng.IntN(5) {
			list = append(list, []attribute.KeyValue{
				attribute.String(randomText(), randomText()), attribute.Int64("int", rng.Int64()-rng.Int64()), attribute.Int("zero", 0), attribute.Bool("bool", rng.IntN(2) > 0),
				attribute.Float64("float", rng.NormFloat64()),
			}[rng.IntN(5)])
		}
		return list
	}
	randomTime := func() time.Time { return time.Unix(0, rng.Int64N(1<<62)) }
	randomContext := func() trace.SpanContext {
		c := trace.SpanContextConfig{TraceFlags: trace.TraceFlags(rng.IntN(4)), Remote: rng.IntN(2) > 0}
		if rng.IntN(4) > 0 {
			c.TraceID, c.SpanID = randomTraceID(), randomSpanID()
		}
		if rng.IntN(2) > 0 {
			state, err := trace.ParseTraceState("vendor=x,another=y")
			if err != nil {
				t.Fatal(err)
			}
			c.TraceState = state
		}
		return trace.NewSpanContext(c)
	}
	r := &record{
		name: randomText(), spanContext: randomContext(), parent: randomContext(), kind: trace.SpanKind(rng.IntN(6)), start: randomTime(), end: randomTime(), attributes: attributes(), failed: rng.IntN(2) > 0, failure: randomText(),
	}
	r.dropped.attributes, r.dropped.events, r.dropped.links = rng.IntN(2), rng.IntN(300), rng.IntN(2)
	for range rng.IntN(3) {
		r.events = append(r.events, event{name: randomText(), attributes: attributes(), dropped: rng.IntN(2), time: randomTime()})
		r.links = append(r.links, randomContext())
	}
	return r
}
