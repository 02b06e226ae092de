package telemetry

import (
	"context"
	"os"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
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

	Sample  float64             // -trace-sample: the fraction of new traces to sample, 0 to 1
	Node    string              // this node's name
	Cluster string              // the cluster's name; omitted from spans if empty
	Version string              // the program's version
	Getenv  func(string) string // nil means os.Getenv
}

// A warnFunc reports an environment variable with an invalid value, and lists the valid values.
type warnFunc func(setting, value, validValues string)

// A Tracer gives every request a trace, and records the spans of sampled traces. Without an export endpoint, a Tracer
// records no spans and starts no goroutine.
type Tracer struct {
	sampler atomic.Pointer[sampler]
	getenv  func(string) string

	clientSampleLimiter *rate.Limiter // enforces maxClientSampleRate
	backgroundLimiter   *rate.Limiter // enforces maxBackgroundSampleRate

	queue *exportQueue // export queue; nil without an endpoint
	sdk   trace.Tracer // records the spans of sampled traces; nil without an endpoint
}

// maxClientSampleRate limits how many traces per second clients can force this node to sample. A client does so by
// setting the sampled flag in its traceparent header.
const maxClientSampleRate = 1000

// maxBackgroundSampleRate limits how many traces per second BeginBackground samples. Without a limit, a large repair
// could fill the export queue, and the spans of requests would be dropped.
const maxBackgroundSampleRate = 10

// NewTracer sets up the export of spans, if an endpoint is configured. The export goroutine runs until Shutdown. An
// invalid -otlp-endpoint is an error, but an unreachable collector is not. OpenTelemetry's internal errors are logged,
// with a rate limit (see errorLogInterval). Unknown values in OTEL_* environment variables are logged and ignored, as
// the OpenTelemetry specification requires.
func NewTracer(ctx context.Context, cfg TraceConfig, m *Metrics, logger hclog.Logger) (*Tracer, error) {
	if cfg.Getenv == nil {
		cfg.Getenv = os.Getenv
	}
	warn := func(setting, value, validValues string) {
		logger.Warn("ignoring an invalid OpenTelemetry setting", "setting", setting, "value", value, "known", validValues)
	}
	t := &Tracer{
		getenv:              cfg.Getenv,
		clientSampleLimiter: rate.NewLimiter(maxClientSampleRate, maxClientSampleRate),
		backgroundLimiter:   rate.NewLimiter(maxBackgroundSampleRate, maxBackgroundSampleRate),
	}
	t.sampler.Store(new(newSampler(cfg.Sample, cfg.Getenv, warn)))
	client, err := newClient(cfg, warn)
	if err != nil {
		return nil, err
	}
	if client != nil {
		if err := t.startExport(ctx, client, cfg, batchSettingsFromEnv(cfg.Getenv, warn), m, logger); err != nil {
			return nil, err
		}
	}
	m.OnScrape(func(s *Scrape) { s.Report(t) })
	return t, nil
}

// startExport starts sending the spans of sampled traces through the given client.
func (t *Tracer) startExport(ctx context.Context, client otlptrace.Client, cfg TraceConfig, batching batchSettings, m *Metrics, logger hclog.Logger) error {
	errorLog := &exportErrorLogger{logger: logger, interval: errorLogInterval}
	// OpenTelemetry has one error handler for the whole process. If several nodes share the process, the node that set
	// the handler last logs the errors.
	otel.SetErrorHandler(errorLog)
	res, err := newResource(cfg)
	if err != nil {
		return err
	}
	exporter, err := otlptrace.New(ctx, client)
	if err != nil {
		return err
	}
	t.queue = newExportQueue(exporter, batching, m, errorLog)
	// The provider would complain again about invalid variables, which newSampler and newResource have reported.
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(error) {}))
	defer otel.SetErrorHandler(errorLog)
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithResource(res), sdktrace.WithSpanProcessor(t.queue), sdktrace.WithIDGenerator(requestIDs{}),
		sdktrace.WithSampler(sdktrace.AlwaysSample()), // only sampled traces reach the SDK
	)
	t.sdk = provider.Tracer("github.com/estorajed/estorajed", trace.WithInstrumentationVersion(cfg.Version), trace.WithSchemaURL(semconv.SchemaURL))
	return nil
}

// SetSample changes the fraction of new traces to sample; see TraceConfig.Sample.
func (t *Tracer) SetSample(fraction float64) {
	t.sampler.Store(new(newSampler(fraction, t.getenv, func(_, _, _ string) {}))) // NewTracer has warned already
}

// Shutdown flushes the queued spans and stops the exporter. It gives up when ctx is done.
func (t *Tracer) Shutdown(ctx context.Context) error {
	if t.queue == nil {
		return nil
	}
	return t.queue.Shutdown(ctx)
}

// Begin continues the trace that a request came with, or begins a new one, and decides whether the trace is sampled.
// traceparent and tracestate are the request's header values, or "" if a header is missing. A client's sampled flag is
// honored for at most maxClientSampleRate traces a second. Above that rate, the flag is ignored, and the sampler
// decides as it does for a new trace.
//
// c must point to a zero Context. Begin makes c a child of parent, and returns c. It allocates nothing for an unsampled
// trace.
func (t *Tracer) Begin(parent context.Context, c *Context, traceparent, tracestate string) context.Context {
	c.Context = parent
	t.begin(c, traceparent, tracestate, t.clientSampleLimiter.Allow)
	return c
}

// Continue is like Begin, for a message from another node. The maxClientSampleRate limit does not apply.
func (t *Tracer) Continue(ctx context.Context, traceparent, tracestate string) context.Context {
	c := &Context{Context: ctx}
	t.begin(c, traceparent, tracestate, func() bool { return true })
	return c
}

// begin does the work of Begin and Continue. It honors the sender's sampled flag only if allowSampling returns true.
func (t *Tracer) begin(c *Context, traceparent, tracestate string, allowSampling func() bool) {
	if c.trace, c.callerSpan = parseTraceparent(traceparent); !c.callerSpan {
		c.trace = randomTrace()
	}
	if t.queue != nil { // without an endpoint, the caller's decision passes unchanged to other nodes
		followCaller := c.callerSpan && (!c.trace.Sampled || allowSampling())
		c.trace.Sampled = t.sampler.Load().shouldSample(c.trace, followCaller)
	}
	if c.trace.Sampled && c.callerSpan && tracestate != "" {
		c.state, _ = trace.ParseTraceState(tracestate) // a malformed tracestate is discarded (W3C Trace Context, section 3.3)
	}
}

// BeginBackground starts a new trace for work that the node does on its own. The trace is sampled like that of a new
// request, up to maxBackgroundSampleRate. If no export endpoint is configured, BeginBackground returns ctx unchanged.
func (t *Tracer) BeginBackground(ctx context.Context) context.Context {
	if t.queue == nil {
		return ctx
	}
	tr := randomTrace()
	tr.Sampled = t.sampler.Load().shouldSample(tr, false) && t.backgroundLimiter.Allow()
	return withTrace(ctx, tr)
}

// NewRoot starts a new trace for work that several requests share. The trace is always sampled, so call NewRoot only if
// one of those requests is sampled. If no export endpoint is configured, NewRoot returns ctx unchanged.
func (t *Tracer) NewRoot(ctx context.Context) context.Context {
	if t.queue == nil {
		return ctx
	}
	tr := randomTrace()
	tr.Sampled = true
	return withTrace(ctx, tr)
}

// IsSampled reports whether spans of ctx's trace are recorded. If not, the caller can skip building span options and
// attributes.
func (t *Tracer) IsSampled(ctx context.Context) bool {
	if t.queue == nil {
		return false
	}
	c := traceContextOf(ctx)
	return c != nil && c.trace.Sampled
}
