package telemetry

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
)

// maxQueuedSpans is the capacity of the export queue. Further spans are dropped.
const maxQueuedSpans = 8192

// An exportQueue sends finished spans to the OTLP collector, in batches. It queues the spans as bytes, which Go's
// garbage collector need not scan. Every ended span is counted in one of four fields: ended = exported + failed +
// dropped + pending. This equation may be briefly off during a call to exportQueue.add or exportQueue.send.
type exportQueue struct {
	client       otlptrace.Client
	buildRequest func(spans []byte) exportRequest
	errorLog     *exportErrorLogger

	maxQueued     int           // maximum number of queued spans
	maxBatch      int           // maximum number of spans in one batch
	flushInterval time.Duration // interval at which a partial batch is sent
	exportTimeout time.Duration // time limit for sending one batch

	ended, exported, failed, dropped prometheus.Counter
	exportDuration                   *Histogram

	lastSuccessMillis atomic.Int64 // time of the last successful export, in Unix milliseconds
	batchFull         chan struct{}
	closing           chan struct{}
	done              chan struct{}
	ctx               context.Context // canceled by Shutdown, to abort a batch that is still being sent
	cancel            context.CancelFunc

	mu      sync.Mutex // guards the fields below
	batches []batch    // oldest first; all but the last are full
	pending int        // number of spans that are queued or being sent
	spare   []byte     // buffer of the last batch sent, kept for reuse
	closed  bool
}

// A batch is several encoded spans.
type batch struct {
	spans []byte
	n     int
}

func newExportQueue(client otlptrace.Client, buildRequest func([]byte) exportRequest, m *Metrics, errorLog *exportErrorLogger, maxQueued int, getenv func(string) string) *exportQueue {
	q := &exportQueue{
		client: client, buildRequest: buildRequest, errorLog: errorLog, maxQueued: maxQueued,
		maxBatch:      min(positiveEnvInt(getenv, "OTEL_BSP_MAX_EXPORT_BATCH_SIZE", maxBatchSpans), maxQueued),
		flushInterval: time.Duration(positiveEnvInt(getenv, "OTEL_BSP_SCHEDULE_DELAY", 5000)) * time.Millisecond,
		exportTimeout: time.Duration(positiveEnvInt(getenv, "OTEL_BSP_EXPORT_TIMEOUT", 30000)) * time.Millisecond,
		ended:         m.Spans.At(SpansEnded), exported: m.Spans.At(SpansExported), failed: m.Spans.At(SpansFailed), dropped: m.Spans.At(SpansDropped),
		exportDuration: m.ExportDuration.At(),
		batchFull:      make(chan struct{}, 1), closing: make(chan struct{}), done: make(chan struct{}),
	}
	q.ctx, q.cancel = context.WithCancel(context.Background())
	go q.run()
	return q
}

// positiveEnvInt reads a number from 1 to 2³¹-1 from the environment. If the variable is unset or invalid, it returns
// fallback.
func positiveEnvInt(getenv func(string) string, name string, fallback int) int {
	if n, err := strconv.Atoi(strings.TrimSpace(getenv(name))); err == nil && n > 0 && n <= math.MaxInt32 {
		return n
	}
	return fallback
}

// scratchPool holds buffers, so that a span can be encoded without holding exportQueue.mu.
var scratchPool = sync.Pool{New: func() any { return new([]byte) }}

// add queues a span, or drops it; it never waits.
func (q *exportQueue) add(r *record) {
	q.ended.Inc()
	b := scratchPool.Get().(*[]byte)
	*b = appendSpan((*b)[:0], r)
	if !q.enqueue(*b) {
		q.dropped.Inc()
	}
	scratchPool.Put(b)
}

// enqueue adds an encoded span to the last batch. It returns false if the queue is full, or after Shutdown.
func (q *exportQueue) enqueue(span []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || q.pending >= q.maxQueued {
		return false
	}
	q.pending++
	if n := len(q.batches); n == 0 || q.batches[n-1].n >= q.maxBatch {
		q.batches = append(q.batches, batch{spans: q.spare})
		q.spare = nil
	}
	last := &q.batches[len(q.batches)-1]
	last.spans = appendBytes(last.spans, spansField, span)
	if last.n++; last.n == q.maxBatch {
		select {
		case q.batchFull <- struct{}{}:
		default:
		}
	}
	return true
}

// nextBatch removes and returns the oldest batch, if any. It returns a partial batch only if allowPartial is set.
func (q *exportQueue) nextBatch(allowPartial bool) (batch, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.batches) == 0 || !allowPartial && q.batches[0].n < q.maxBatch {
		return batch{}, false
	}
	b := q.batches[0]
	q.batches = q.batches[1:]
	return b, true
}

// run sends batches until Shutdown.
func (q *exportQueue) run() {
	defer close(q.done)
	tick := time.NewTicker(q.flushInterval)
	defer tick.Stop()
	for stopping := false; !stopping; {
		allowPartial := true
		select {
		case <-q.batchFull:
			allowPartial = false
		case <-tick.C:
		case <-q.closing:
			stopping = true
		}
		// A tick sends the oldest batch even if it is partial, and then only full batches. When stopping, every batch
		// is sent.
		for b, ok := q.nextBatch(allowPartial); ok; b, ok = q.nextBatch(stopping) {
			q.send(b)
		}
	}
}

// send sends one batch. If that fails, the batch is discarded and its spans are counted in q.failed.
func (q *exportQueue) send(b batch) {
	ctx, cancel := context.WithTimeout(q.ctx, q.exportTimeout)
	defer cancel()
	start := time.Now()
	err := q.client.UploadTraces(ctx, q.buildRequest(b.spans))
	q.exportDuration.Observe(time.Since(start).Seconds(), Trace{})
	if err != nil {
		q.failed.Add(float64(b.n))
		q.errorLog.Handle(fmt.Errorf("traces export: %w", err))
	} else {
		q.exported.Add(float64(b.n))
		q.lastSuccessMillis.Store(time.Now().UnixMilli())
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending -= b.n
	q.spare = b.spans[:0]
}

// Shutdown sends the waiting spans until ctx ends, and discards the rest.
func (q *exportQueue) Shutdown(ctx context.Context) error {
	q.mu.Lock()
	alreadyClosed := q.closed
	q.closed = true
	q.mu.Unlock()
	if alreadyClosed {
		return nil
	}
	close(q.closing)
	select {
	case <-q.done:
		defer q.cancel()
		return q.client.Stop(ctx)
	case <-ctx.Done():
		q.cancel()
		_ = q.client.Stop(ctx)
		return ctx.Err()
	}
}

func (q *exportQueue) length() int {
	if q == nil {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pending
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

// Handle logs err, unless another error was logged less than l.interval ago.
func (l *exportErrorLogger) Handle(err error) {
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
	l.logger.Warn("traces cannot be exported", "error", err, "left_out", skipped)
}
