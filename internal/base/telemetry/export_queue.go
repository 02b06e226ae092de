package telemetry

import (
	"context"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// An exportQueue is the SDK's batch processor with counts of the spans that enter and leave it. Every ended span is
// counted once more: ended = exported + failed + dropped + pending.
type exportQueue struct {
	sdktrace.SpanProcessor
	metrics   *Metrics
	errorLog  *exportErrorLogger
	maxQueued int

	pending           atomic.Int64 // spans that are queued or being sent
	lastSuccessMillis atomic.Int64 // time of the last successful export, in Unix milliseconds
	closed            atomic.Bool
	aborted           context.Context // ends when Shutdown gives up; the batch processor never cancels an export
	abort             context.CancelFunc
}

func newExportQueue(exporter sdktrace.SpanExporter, s batchSettings, m *Metrics, errorLog *exportErrorLogger) *exportQueue {
	q := &exportQueue{metrics: m, errorLog: errorLog, maxQueued: s.queueSpans}
	q.aborted, q.abort = context.WithCancel(context.Background())
	q.SpanProcessor = sdktrace.NewBatchSpanProcessor(countingExporter{exporter, q},
		sdktrace.WithMaxQueueSize(s.queueSpans), sdktrace.WithMaxExportBatchSize(s.batchSpans),
		sdktrace.WithBatchTimeout(s.delay), sdktrace.WithExportTimeout(s.timeout),
	)
	return q
}

// OnEnd queues a span, or drops it; it never waits. The batch processor would drop the span too, but does not say so.
func (q *exportQueue) OnEnd(s sdktrace.ReadOnlySpan) {
	q.metrics.Spans.At(SpansEnded).Inc()
	if q.pending.Add(1) > int64(q.maxQueued) || q.closed.Load() {
		q.pending.Add(-1)
		q.metrics.Spans.At(SpansDropped).Inc()
		return
	}
	q.SpanProcessor.OnEnd(s)
}

// Shutdown sends the waiting spans until ctx ends, and discards the rest.
func (q *exportQueue) Shutdown(ctx context.Context) error {
	defer q.abort()
	q.closed.Store(true)
	return q.SpanProcessor.Shutdown(ctx)
}

// A countingExporter counts the spans that leave an exportQueue.
type countingExporter struct {
	sdktrace.SpanExporter
	queue *exportQueue
}

// ExportSpans sends one batch. It logs an error instead of returning it, because the SDK has only one error handler
// for all nodes in a process.
func (e countingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	q, start := e.queue, time.Now()
	defer q.pending.Add(-int64(len(spans)))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(q.aborted, cancel)()
	failed := 0
	if err := e.SpanExporter.ExportSpans(ctx, spans); err != nil {
		failed = e.report(err, len(spans))
	}
	q.metrics.ExportDuration.At().Observe(time.Since(start).Seconds(), Trace{})
	q.metrics.Spans.At(SpansFailed).Add(float64(failed))
	q.metrics.Spans.At(SpansExported).Add(float64(len(spans) - failed))
	if failed < len(spans) {
		q.lastSuccessMillis.Store(time.Now().UnixMilli())
	}
	return nil
}

// partialSuccess matches the error with which the SDK reports that the collector took a batch, but rejected some spans
// or sent a warning. The error's type is internal to the SDK, so only its text has the count.
var partialSuccess = regexp.MustCompile(`(?s)^traces export: OTLP partial success: .* \((-?\d+) spans rejected\)$`)

// report logs the error of an export, and returns how many of the sent spans were lost.
func (e countingExporter) report(err error, sent int) (failed int) {
	match := partialSuccess.FindStringSubmatch(err.Error())
	if match == nil {
		e.queue.errorLog.Handle(err)
		return sent
	}
	e.queue.errorLog.warn("the trace collector rejected spans or sent a warning", err)
	rejected, _ := strconv.Atoi(match[1]) // a number out of range gives the nearest int
	return min(max(rejected, 0), sent)
}

func (q *exportQueue) length() int {
	if q == nil {
		return 0
	}
	return min(int(q.pending.Load()), q.maxQueued) // OnEnd briefly counts a span that it drops
}

func (q *exportQueue) capacity() int {
	if q == nil {
		return 0
	}
	return q.maxQueued
}

// lastSuccess is the time of the last successful export, in seconds since 1970.
func (q *exportQueue) lastSuccess() float64 {
	if q == nil {
		return 0
	}
	return float64(q.lastSuccessMillis.Load()) / 1000
}

// exportErrorLogger logs export errors, with a minimum interval between lines. Each line says how many errors were
// suppressed since the previous line.
type exportErrorLogger struct {
	logger   hclog.Logger
	interval time.Duration

	mu      sync.Mutex // guards the fields below
	next    time.Time  // earliest time for the next log line
	skipped int        // errors suppressed since the last line
}

// Handle logs a failed export.
func (l *exportErrorLogger) Handle(err error) { l.warn("traces cannot be exported", err) }

// warn logs err, unless another error was logged less than l.interval ago.
func (l *exportErrorLogger) warn(message string, err error) {
	l.mu.Lock()
	now := time.Now()
	if now.Before(l.next) {
		l.skipped++
		l.mu.Unlock()
		return
	}
	skipped := l.skipped
	l.next, l.skipped = now.Add(l.interval), 0
	l.mu.Unlock()
	l.logger.Warn(message, "error", err, "left_out", skipped)
}
