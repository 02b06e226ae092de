package telemetry

import (
	"context"
	"math"
	"os"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/instrumentation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
)

// A TraceConfig configures the sampling and export of traces.
type TraceConfig struct {
	// Endpoint is the value of -otlp-endpoint. If it is empty, OTEL_EXPORTER_OTLP_ENDPOINT and its variants apply. If
	// those are unset too, no traces are exported.
	Endpoint string

	Sample  float64 // -trace-sample: the fraction of new traces to keep, 0 to 1
	Node    string
	Cluster string // omitted from spans if empty
	Version string
	Getenv  func(string) string
}

// A warner reports an environment variable with an invalid value, and lists the valid values.
type warner func(setting, value, known string)

// A Tracer gives every request a trace, and records the spans of the traces that are kept (sampled). Without an export
// endpoint, a Tracer keeps no trace and uses neither memory nor goroutines.
type Tracer struct {
	sampler atomic.Pointer[sampler]
	getenv  func(string) string

	clientSampleLimiter *rate.Limiter // limits the traces that are kept at a client's request

	pipe *pipe // export queue; nil without an endpoint

	limits sdktrace.SpanLimits // per-span limits, from OpenTelemetry's environment variables
}

// askedMax limits how many traces per second are kept because a client set the sampled flag in its traceparent header.
const askedMax = 1000

// NewTracer sets up the export of spans, if an endpoint is configured. The export goroutine runs until Shutdown. An
// invalid -otlp-endpoint is an error, but an unreachable collector is not. OpenTelemetry's internal errors are logged,
// with a rate limit (see errorLogInterval). Unknown values in OTEL_* environment variables are logged and ignored, as the
// OpenTelemetry specification requires.
func NewTracer(ctx context.Context, cfg TraceConfig, m *Metrics, logger hclog.Logger) (*Tracer, error) {
	if cfg.Getenv == nil {
		cfg.Getenv = os.Getenv
	}
	warn := func(setting, value, known string) {
		logger.Warn("ignoring an invalid OpenTelemetry setting", "setting", setting, "value", value, "known", known)
	}
	t := &Tracer{getenv: cfg.Getenv, clientSampleLimiter: rate.NewLimiter(askedMax, askedMax)}
	t.sampler.Store(new(newSampler(cfg.Sample, cfg.Getenv, warn)))
	export, err := newClient(ctx, cfg, warn)
	if err != nil {
		return nil, err
	}
	if export != nil {
		if err := t.export(export, cfg, m, logger, spanQueue); err != nil {
			return nil, err
		}
	}
	m.OnScrape(func(s *Scrape) {
		s.Gauge(m.SpanQueue, float64(t.pipe.waiting()))
		s.Gauge(m.SpanQueueLimit, float64(t.pipe.capacity()))
		s.Gauge(m.ExportSuccess, t.pipe.lastSuccess())
	})
	return t, nil
}

// export starts sending the spans of kept traces through the given client.
func (t *Tracer) export(to otlptrace.Client, cfg TraceConfig, m *Metrics, logger hclog.Logger, queue int) error {
	complain := &exportErrorLogger{logger: logger, pause: errorLogInterval}
	// OpenTelemetry has one error handler for the whole process. If several nodes share the process, the node that set
	// the handler last logs the errors.
	otel.SetErrorHandler(complain)
	about, err := newResource(cfg)
	if err != nil {
		return err
	}
	scope := instrumentation.Scope{Name: "github.com/estorajed/estorajed", Version: cfg.Version, SchemaURL: semconv.SchemaURL}
	t.limits = limits()
	t.pipe = newPipe(to, header(about, scope), m, complain, queue, t.getenv)
	return nil
}

// limits reads the limits of a span from OpenTelemetry's environment variables. A negative number means no limit.
func limits() sdktrace.SpanLimits {
	l := sdktrace.NewSpanLimits()
	for _, limit := range []*int{&l.AttributeValueLengthLimit, &l.AttributeCountLimit, &l.EventCountLimit, &l.LinkCountLimit, &l.AttributePerEventCountLimit} {
		if *limit < 0 {
			*limit = math.MaxInt
		}
	}
	return l
}

// shorten truncates a string attribute that exceeds the length limit.
func (t *Tracer) shorten(a attribute.KeyValue) attribute.KeyValue {
	most := t.limits.AttributeValueLengthLimit
	if a.Value.Type() != attribute.STRING || len(a.Value.AsString()) <= most {
		return a
	}
	runes := []rune(a.Value.AsString())
	return a.Key.String(string(runes[:min(len(runes), most)]))
}

// SetSample changes the fraction of new traces to keep; see TraceConfig.Sample.
func (t *Tracer) SetSample(share float64) {
	t.sampler.Store(new(newSampler(share, t.getenv, func(_, _, _ string) {}))) // NewTracer has warned already
}

// Shutdown flushes the queued spans and stops the exporter. It gives up when ctx is done.
func (t *Tracer) Shutdown(ctx context.Context) error {
	if t.pipe == nil {
		return nil
	}
	return t.pipe.Shutdown(ctx)
}

// Begin continues the trace that a request came with, or begins a new one, and decides whether the trace is kept.
// traceparent and tracestate are the request's header values, or "" if a header is missing. A client's sampled flag is
// honored for at most askedMax traces a second. Above that rate, the trace is sampled like a new one. Unless the trace
// is kept, Begin allocates only the context.
func (t *Tracer) Begin(ctx context.Context, traceparent, tracestate string) context.Context {
	return t.begin(ctx, traceparent, tracestate, t.clientSampleLimiter.Allow)
}

// Continue is like Begin, for a message from another node. The askedMax limit does not apply.
func (t *Tracer) Continue(ctx context.Context, traceparent string) context.Context {
	return t.begin(ctx, traceparent, "", func() bool { return true })
}

// begin does the work of Begin and Continue. If the sender wants the trace to be kept, begin calls mayFollow to check
// the rate limit.
func (t *Tracer) begin(ctx context.Context, traceparent, tracestate string, mayFollow func() bool) context.Context {
	tr, caller := parseTraceparent(traceparent)
	if caller {
		tr.State = tracestate
	} else {
		tr = randomTrace()
	}
	if t.pipe == nil {
		return withTrace(ctx, tr)
	}
	tr.Sampled = t.sampler.Load().keeps(tr, caller && (!tr.Sampled || mayFollow()))
	c := &traced{Context: ctx, trace: tr, caller: caller}
	if tr.Sampled && tracestate != "" {
		c.state, _ = trace.ParseTraceState(tr.State) // a malformed tracestate is discarded (W3C Trace Context, section 3.3)
	}
	return c
}

// Root starts a new trace for work that belongs to no single request. The trace is always kept. If no export endpoint
// is configured, Root returns ctx unchanged.
func (t *Tracer) Root(ctx context.Context) context.Context {
	if t.pipe == nil {
		return ctx
	}
	tr := randomTrace()
	tr.Sampled = true
	return withTrace(ctx, tr)
}

// Keeps reports whether spans of ctx's trace are recorded. Only then are options and attributes worth building.
func (t *Tracer) Keeps(ctx context.Context) bool {
	if t.pipe == nil {
		return false
	}
	c := traceOf(ctx)
	return c != nil && c.trace.Sampled
}
