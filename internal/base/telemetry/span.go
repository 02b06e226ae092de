package telemetry

import (
	"context"
	"strings"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"
)

// A Span records one step of a sampled trace, through OpenTelemetry's SDK. The zero Span records nothing, and its
// methods allocate nothing. A Span is safe for concurrent use.
type Span struct{ span trace.Span }

// SpanOptions holds the options for starting a span.
type SpanOptions struct {
	Kind      trace.SpanKind      // zero means SpanKindInternal
	StartTime time.Time           // start time; zero means now
	Links     []trace.SpanContext // related spans of other traces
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
	var options []trace.SpanStartOption
	if o.Kind > trace.SpanKindInternal {
		options = append(options, trace.WithSpanKind(o.Kind))
	}
	if !o.StartTime.IsZero() {
		options = append(options, trace.WithTimestamp(o.StartTime))
	}
	for _, link := range o.Links {
		options = append(options, trace.WithLinks(trace.Link{SpanContext: link}))
	}
	_, span := t.sdk.Start(c.withParent(), name, options...)
	child := &Context{Context: ctx, trace: c.trace, state: c.state, span: span}
	child.trace.Span = span.SpanContext().SpanID()
	return child, Span{span}
}

// requestIDs is the SDK's source of ids. It gives a root span the trace id that its request already has.
type requestIDs struct{}

func (requestIDs) NewIDs(ctx context.Context) (trace.TraceID, trace.SpanID) {
	return TraceOf(ctx).ID, randomSpanID()
}

func (requestIDs) NewSpanID(context.Context, trace.TraceID) trace.SpanID { return randomSpanID() }

// SpanOf returns the current span of ctx, or the zero Span if ctx's trace is not sampled.
func SpanOf(ctx context.Context) Span {
	if c := traceContextOf(ctx); c != nil {
		return Span{c.span}
	}
	return Span{}
}

// Recording reports whether s is recorded. Check this before building attributes.
func (s Span) Recording() bool { return s.span != nil }

// Context returns the span context, which other spans use to link to s. For the zero Span, it returns an invalid
// SpanContext.
func (s Span) Context() trace.SpanContext {
	if s.span == nil {
		return trace.SpanContext{}
	}
	return s.span.SpanContext()
}

// Set adds attributes. An attribute replaces an earlier one with the same key.
func (s Span) Set(attributes ...attribute.KeyValue) {
	if s.span != nil {
		s.span.SetAttributes(validAttributes(attributes)...)
	}
}

// Event adds a timestamped event to the span.
func (s Span) Event(name string, attributes ...attribute.KeyValue) {
	if s.span != nil {
		s.span.AddEvent(validUTF8(name), trace.WithAttributes(validAttributes(attributes)...))
	}
}

// Fail marks the span as failed with err, and sets the attribute error.type to kind. The parent span is not affected.
func (s Span) Fail(kind string, err error) {
	if s.span != nil {
		s.span.SetAttributes(semconv.ErrorTypeKey.String(kind))
		s.span.SetStatus(codes.Error, validUTF8(err.Error()))
	}
}

// End ends the span. Further calls change nothing.
func (s Span) End() {
	if s.span != nil {
		s.span.End()
	}
}

// EndAt is like End, but takes the end time. The zero time stands for now.
func (s Span) EndAt(end time.Time) {
	if s.span != nil {
		s.span.End(trace.WithTimestamp(end))
	}
}

// validAttributes returns a copy of attributes with valid UTF-8. The SDK gets only the copy, so the caller's slice can
// stay on the stack, and an unsampled request allocates nothing.
func validAttributes(attributes []attribute.KeyValue) []attribute.KeyValue {
	valid := make([]attribute.KeyValue, len(attributes))
	copy(valid, attributes)
	for i, a := range valid {
		if a.Value.Type() == attribute.STRING {
			valid[i] = a.Key.String(validUTF8(a.Value.AsString()))
		}
	}
	return valid
}

// validUTF8 replaces invalid UTF-8, which may come from a malformed Host header, for example. With a single invalid
// string, the whole batch cannot be encoded.
func validUTF8(text string) string {
	if utf8.ValidString(text) { // for ASCII, several times faster than ToValidUTF8
		return text
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
