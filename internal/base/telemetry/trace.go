package telemetry

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strings"

	"go.opentelemetry.io/otel/trace"
)

// A Trace identifies a request. It appears in the response, in log lines, in exemplars and in messages to other nodes.
// Every request has a Trace, whether or not it is sampled for export. The zero Trace stands for work that belongs to no
// request.
type Trace struct {
	ID      trace.TraceID
	Span    trace.SpanID // this node's current span, else the remote caller's span, else a random id
	Sampled bool         // whether the trace's spans are recorded, by this node or by another service
	Flags   byte         // the caller's trace flags without the sampled bit; propagated unchanged
}

// IsZero reports whether t has no trace id.
func (t Trace) IsZero() bool { return !t.ID.IsValid() }

// Traceparent formats t as the value of a traceparent or traceresponse header (W3C Trace Context).
func (t Trace) Traceparent() string {
	return string(t.AppendTraceparent(make([]byte, 0, traceparentLength)))
}

// AppendTraceparent is like Traceparent, but appends to b.
func (t Trace) AppendTraceparent(b []byte) []byte {
	b = hex.AppendEncode(append(b, "00-"...), t.ID[:])
	b = hex.AppendEncode(append(b, '-'), t.Span[:])
	return hex.AppendEncode(append(b, '-'), []byte{byte(t.flags())})
}

// Fields returns t as fields of a log line, with the names that OpenTelemetry uses in logs. It returns nil for the zero
// Trace.
func (t Trace) Fields() []any {
	if t.IsZero() {
		return nil
	}
	return []any{"trace_id", t.ID.String(), "span_id", t.Span.String()}
}

func (t Trace) flags() trace.TraceFlags { return trace.TraceFlags(t.Flags).WithSampled(t.Sampled) }

const traceparentLength = len("00-0123456789abcdef0123456789abcdef-0123456789abcdef-00")

// parseTraceparent parses the header according to W3C Trace Context, section 3.2. A malformed header is treated as
// missing.
func parseTraceparent(header string) (Trace, bool) {
	if len(header) < traceparentLength || header[2] != '-' || header[35] != '-' || header[52] != '-' {
		return Trace{}, false
	}
	var t Trace
	var version, flags [1]byte
	ok := decodeHex(version[:], header[:2]) && decodeHex(t.ID[:], header[3:35]) && decodeHex(t.Span[:], header[36:52]) && decodeHex(flags[:], header[53:55])
	if !ok || !t.ID.IsValid() || !t.Span.IsValid() || version[0] == 0xff {
		return Trace{}, false
	}
	rest := header[traceparentLength:]
	if rest != "" && (version[0] == 0 || !strings.HasPrefix(rest, "-")) {
		return Trace{}, false
	}
	t.Flags = flags[0] &^ byte(trace.FlagsSampled)
	t.Sampled = flags[0]&byte(trace.FlagsSampled) != 0
	return t, true
}

// decodeHex decodes lower-case hexadecimal digits into the given slice. It refuses all other characters.
func decodeHex(dst []byte, src string) bool {
	for i := range dst {
		high, low := hexDigit(src[2*i]), hexDigit(src[2*i+1])
		if high > 15 || low > 15 {
			return false
		}
		dst[i] = high<<4 | low
	}
	return true
}

func hexDigit(c byte) byte {
	switch {
	case '0' <= c && c <= '9':
		return c - '0'
	case 'a' <= c && c <= 'f':
		return c - 'a' + 10
	}
	return 0xff
}

// randomTrace begins a trace with random ids.
func randomTrace() Trace {
	return Trace{ID: randomTraceID(), Span: randomSpanID()}
}

func randomTraceID() (id trace.TraceID) {
	for !id.IsValid() {
		binary.BigEndian.PutUint64(id[:8], rand.Uint64())
		binary.BigEndian.PutUint64(id[8:], rand.Uint64())
	}
	return id
}

func randomSpanID() (id trace.SpanID) {
	for !id.IsValid() {
		binary.BigEndian.PutUint64(id[:], rand.Uint64())
	}
	return id
}

// A Context is a context.Context that carries a trace. It is exported so that another context type can embed it and
// save an allocation; see Tracer.Begin.
type Context struct {
	context.Context
	state      trace.TraceState // the caller's tracestate, if it is valid and the trace is sampled
	trace      Trace
	span       trace.Span // this node's current span; nil before the first
	callerSpan bool       // whether trace.Span is the remote caller's span
}

// Trace returns the trace that c carries.
func (c *Context) Trace() Trace { return c.trace }

// withParent returns the context in which the SDK finds the parent of a new span. If there is none, the span is a root.
func (c *Context) withParent() context.Context {
	switch {
	case c.span != nil:
		return trace.ContextWithSpan(c, c.span)
	case c.callerSpan:
		return trace.ContextWithRemoteSpanContext(c, trace.NewSpanContext(trace.SpanContextConfig{
			TraceID: c.trace.ID, SpanID: c.trace.Span, TraceFlags: c.trace.flags(), TraceState: c.state,
		}))
	}
	return trace.ContextWithSpanContext(c, trace.SpanContext{}) // hides any span that a library has put into c
}

type traceKey struct{}

// Value returns c for traceKey, and delegates all other keys to the parent context.
func (c *Context) Value(key any) any {
	if _, ok := key.(traceKey); ok {
		return c
	}
	return c.Context.Value(key)
}

// withTrace returns a child of ctx that carries t.
func withTrace(ctx context.Context, t Trace) context.Context {
	return &Context{Context: ctx, trace: t}
}

// traceContextOf returns the nearest *Context among ctx and its ancestors, or nil.
func traceContextOf(ctx context.Context) *Context {
	if c, ok := ctx.(*Context); ok {
		return c
	}
	c, _ := ctx.Value(traceKey{}).(*Context)
	return c
}

// TraceOf returns the trace that ctx belongs to, or the zero Trace. The Span field identifies ctx's current span.
func TraceOf(ctx context.Context) Trace {
	if c := traceContextOf(ctx); c != nil {
		return c.trace
	}
	return Trace{}
}

// TracestateOf returns the tracestate that came with ctx's trace, or "" if there is none or the trace is not sampled.
func TracestateOf(ctx context.Context) string {
	if c := traceContextOf(ctx); c != nil {
		return c.state.String()
	}
	return ""
}
