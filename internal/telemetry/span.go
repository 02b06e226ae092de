package telemetry

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"
)

// A Span records one step of a trace. The zero Span is safe to use and records nothing. A Span is safe for concurrent
// use.
type Span struct {
	ctx *Context // the context that StartWithOptions returned
}

// A record holds a span's data until the span ends and is encoded. A record is several times cheaper than the
// OpenTelemetry SDK's span type. Records are reused after their span ends. So code must get a record through Span.lock,
// which returns nil for an ended span.
type record struct {
	tracer              *Tracer
	spanContext, parent trace.SpanContext
	name                string
	kind                trace.SpanKind
	start               time.Time
	links               []trace.SpanContext
	end                 time.Time
	attributes          []attribute.KeyValue
	events              []event
	failed              bool
	failure             string                                  // the error's text, if failed is set
	dropped             struct{ attributes, events, links int } // numbers of items dropped for exceeding the span limits
}

var recordPool = sync.Pool{New: func() any { return new(record) }}

// An event is something that happened at a point in time during a span.
type event struct {
	time       time.Time
	name       string
	attributes []attribute.KeyValue
	dropped    int // number of attributes dropped for exceeding the limit
}

// SpanOptions holds the options for starting a span.
type SpanOptions struct {
	Kind      trace.SpanKind      // zero means SpanKindInternal
	StartTime time.Time           // start time; zero means now
	Links     []trace.SpanContext // the span retains this slice without copying it
}

// Start begins a span in ctx's trace, if the trace is sampled. Otherwise it returns ctx and the zero Span.
func (t *Tracer) Start(ctx context.Context, name string) (context.Context, Span) {
	return t.StartWithOptions(ctx, name, SpanOptions{})
}

// StartWithOptions works like Start, but takes options.
func (t *Tracer) StartWithOptions(ctx context.Context, name string, o SpanOptions) (context.Context, Span) {
	c := traceContextOf(ctx)
	if t.queue == nil || c == nil || !c.trace.Sampled {
		return ctx, Span{}
	}
	r := recordPool.Get().(*record)
	r.tracer, r.parent, r.name, r.kind, r.start = t, c.parent(), name, trace.ValidateSpanKind(o.Kind), o.StartTime
	if r.start.IsZero() {
		r.start = time.Now()
	}
	r.dropped.links = max(len(o.Links)-t.limits.LinkCountLimit, 0)
	r.links = o.Links[r.dropped.links:]
	child := &Context{Context: ctx, trace: c.trace, state: c.state, localSpan: true, record: r}
	child.trace.Span = randomSpanID()
	r.spanContext = child.spanContext()
	return child, Span{child}
}

// SpanOf returns the current span of ctx, or the zero Span if ctx's trace is not sampled.
func SpanOf(ctx context.Context) Span {
	if c := traceContextOf(ctx); c != nil && c.localSpan {
		return Span{c}
	}
	return Span{}
}

// Recording reports whether s is recorded. Check this before building attributes.
func (s Span) Recording() bool { return s.ctx != nil }

// Context returns the span context, which other spans use to link to s. For the zero Span, it returns an invalid
// SpanContext.
func (s Span) Context() trace.SpanContext {
	if s.ctx == nil {
		return trace.SpanContext{}
	}
	return s.ctx.spanContext()
}

// lock locks the span and returns its record. If the span is not recorded or has ended, lock returns nil and holds no
// lock.
func (s Span) lock() *record {
	if s.ctx == nil {
		return nil
	}
	s.ctx.mu.Lock()
	r := s.ctx.record
	if r == nil {
		s.unlock()
	}
	return r
}

func (s Span) unlock() { s.ctx.mu.Unlock() }

// Set adds attributes. An attribute replaces an earlier one with the same key.
func (s Span) Set(attributes ...attribute.KeyValue) {
	if r := s.lock(); r != nil {
		defer s.unlock()
		r.set(attributes)
	}
}

func (r *record) set(attributes []attribute.KeyValue) {
next:
	for _, a := range attributes {
		for i := range r.attributes {
			if r.attributes[i].Key == a.Key {
				r.attributes[i] = r.tracer.truncate(a)
				continue next
			}
		}
		if len(r.attributes) >= r.tracer.limits.AttributeCountLimit {
			r.dropped.attributes++
			continue
		}
		r.attributes = append(r.attributes, r.tracer.truncate(a))
	}
}

// Event adds a timestamped event to the span.
func (s Span) Event(name string, attributes ...attribute.KeyValue) {
	r := s.lock()
	if r == nil {
		return
	}
	defer s.unlock()
	if len(r.events) >= r.tracer.limits.EventCountLimit {
		r.dropped.events++
		if len(r.events) == 0 {
			return
		}
		r.events = r.events[1:] // drop the oldest event, because the latest ones show how the span ended
	}
	r.events = slices.Grow(r.events, 1)[:len(r.events)+1]
	e := &r.events[len(r.events)-1]
	*e = event{name: name, time: r.now(), attributes: e.attributes[:0]} // reuses the memory of an earlier span's event
	for _, a := range attributes[:min(len(attributes), r.tracer.limits.AttributePerEventCountLimit)] {
		e.attributes = append(e.attributes, r.tracer.truncate(a))
	}
	e.dropped = len(attributes) - len(e.attributes)
}

// Fail marks the span as failed with err, and sets the attribute error.type to kind. The parent span is not affected.
func (s Span) Fail(kind string, err error) {
	if r := s.lock(); r != nil {
		defer s.unlock()
		r.set([]attribute.KeyValue{semconv.ErrorTypeKey.String(kind)})
		r.failed, r.failure = true, err.Error()
	}
}

// End ends the span. Further calls change nothing.
func (s Span) End() { s.EndAt(time.Time{}) }

// EndAt is like End, but takes the end time. The zero time stands for now.
func (s Span) EndAt(end time.Time) {
	r := s.lock()
	if r == nil {
		return
	}
	s.ctx.record = nil
	s.unlock()
	if end.IsZero() {
		r.end = r.now()
	} else {
		r.end = r.start.Add(end.Sub(r.start))
	}
	r.tracer.queue.add(r)
	*r = record{attributes: r.attributes[:0], events: r.events[:0]}
	recordPool.Put(r)
}

// now derives the current time from the monotonic clock, so a span's duration is correct even if the wall clock jumps.
func (r *record) now() time.Time { return r.start.Add(time.Since(r.start)) }
