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

// A pipe sends finished spans to the OTLP collector, in batches. It queues the spans as bytes, which the garbage
// collector need not scan. The counters satisfy ended = exported + failed + dropped + pending, except while add or send
// is updating them.
type pipe struct {
	client   otlptrace.Client
	header   func(spans []byte) request
	complain *exportErrorLogger

	queue    int           // maximum number of queued spans
	batchMax int           // maximum number of spans in one batch
	every    time.Duration // interval at which a partial batch is sent
	limit    time.Duration // time limit for sending one batch

	ended, exported, failed, dropped prometheus.Counter
	took                             Histogram

	succeeded atomic.Int64 // time of the last successful export, in Unix milliseconds
	full      chan struct{}
	closing   chan struct{}
	over      chan struct{}
	abort     context.Context // canceled by Shutdown, to abort a batch that is still being sent
	aborted   context.CancelFunc

	mu      sync.Mutex // guards the fields below
	batches []batch    // all but the last are full
	pending int        // number of spans that are queued or being sent
	spare   []byte     // buffer of the last batch sent, kept for reuse
	closed  bool
}

// A batch is several encoded spans.
type batch struct {
	spans []byte
	n     int
}

func newPipe(to otlptrace.Client, header func([]byte) request, m *Metrics, complain *exportErrorLogger, queue int, getenv func(string) string) *pipe {
	p := &pipe{
		client: to, header: header, complain: complain, queue: queue,
		batchMax: min(positiveEnvInt(getenv, "OTEL_BSP_MAX_EXPORT_BATCH_SIZE", spanBatch), queue),
		every:    time.Duration(positiveEnvInt(getenv, "OTEL_BSP_SCHEDULE_DELAY", 5000)) * time.Millisecond,
		limit:    time.Duration(positiveEnvInt(getenv, "OTEL_BSP_EXPORT_TIMEOUT", 30000)) * time.Millisecond,
		ended:    m.Spans.At(SpansEnded), exported: m.Spans.At(SpansExported), failed: m.Spans.At(SpansFailed), dropped: m.Spans.At(SpansDropped),
		took: m.ExportDuration.At(),
		full: make(chan struct{}, 1), closing: make(chan struct{}), over: make(chan struct{}),
	}
	p.abort, p.aborted = context.WithCancel(context.Background())
	go p.run()
	return p
}

// positiveEnvInt reads a number from 1 to 2³¹-1 from the environment. If the variable is unset or invalid, it returns the
// default.
func positiveEnvInt(getenv func(string) string, name string, usual int) int {
	if n, err := strconv.Atoi(strings.TrimSpace(getenv(name))); err == nil && n > 0 && n <= math.MaxInt32 {
		return n
	}
	return usual
}

// scratch holds memory for encoding a span before the pipe is locked.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// add queues a span, or drops it; it never waits.
func (p *pipe) add(r *record) {
	p.ended.Inc()
	b := scratch.Get().(*[]byte)
	*b = appendSpan((*b)[:0], r)
	if !p.append(*b) {
		p.dropped.Inc()
	}
	scratch.Put(b)
}

// append adds an encoded span to the last batch. It returns false if the queue is full, or after Shutdown.
func (p *pipe) append(span []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.pending >= p.queue {
		return false
	}
	p.pending++
	if n := len(p.batches); n == 0 || p.batches[n-1].n >= p.batchMax {
		p.batches = append(p.batches, batch{spans: p.spare})
		p.spare = nil
	}
	last := &p.batches[len(p.batches)-1]
	last.spans = appendBytes(last.spans, spansField, span)
	if last.n++; last.n == p.batchMax {
		select {
		case p.full <- struct{}{}:
		default:
		}
	}
	return true
}

// next removes and returns the oldest batch, if any. It returns a partial batch only if allowPartial is set.
func (p *pipe) next(allowPartial bool) (batch, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.batches) == 0 || !allowPartial && p.batches[0].n < p.batchMax {
		return batch{}, false
	}
	b := p.batches[0]
	p.batches = p.batches[1:]
	return b, true
}

// run sends batches until Shutdown.
func (p *pipe) run() {
	defer close(p.over)
	tick := time.NewTicker(p.every)
	defer tick.Stop()
	for last := false; !last; {
		all := true
		select {
		case <-p.full:
			all = false
		case <-tick.C:
		case <-p.closing:
			last = true
		}
		for b, ok := p.next(all); ok; b, ok = p.next(last) { // partial batches wait for the next tick
			p.send(b)
		}
	}
}

// send sends one batch. Every failure is added to p.failed, but log lines about failures are rate-limited.
func (p *pipe) send(b batch) {
	ctx, cancel := context.WithTimeout(p.abort, p.limit)
	defer cancel()
	start := time.Now()
	err := p.client.UploadTraces(ctx, p.header(b.spans))
	p.took.Observe(time.Since(start).Seconds(), Trace{})
	if err != nil {
		p.failed.Add(float64(b.n))
		p.complain.Handle(fmt.Errorf("traces export: %w", err))
	} else {
		p.exported.Add(float64(b.n))
		p.succeeded.Store(time.Now().UnixMilli())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending -= b.n
	p.spare = b.spans[:0]
}

// Shutdown sends the waiting spans until ctx ends, and discards the rest.
func (p *pipe) Shutdown(ctx context.Context) error {
	p.mu.Lock()
	again := p.closed
	p.closed = true
	p.mu.Unlock()
	if again {
		return nil
	}
	close(p.closing)
	select {
	case <-p.over:
		defer p.aborted()
		return p.client.Stop(ctx)
	case <-ctx.Done():
		p.aborted()
		_ = p.client.Stop(ctx)
		return ctx.Err()
	}
}

func (p *pipe) waiting() int {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pending
}

func (p *pipe) capacity() int {
	if p == nil {
		return 0
	}
	return p.queue
}

// lastSuccess is the time of the last successful export, in seconds since 1970.
func (p *pipe) lastSuccess() float64 {
	if p == nil {
		return 0
	}
	return float64(p.succeeded.Load()) / 1000
}

// exportErrorLogger logs export errors, with a minimum pause between lines. Each line says how many errors were suppressed
// since the previous line.
type exportErrorLogger struct {
	logger hclog.Logger
	pause  time.Duration

	mu      sync.Mutex // guards the fields below
	next    time.Time
	skipped int
}

// Handle logs err, unless another error was logged less than c.pause ago.
func (c *exportErrorLogger) Handle(err error) {
	c.mu.Lock()
	now := time.Now()
	if now.Before(c.next) {
		c.skipped++
		c.mu.Unlock()
		return
	}
	skipped := c.skipped
	c.next, c.skipped = now.Add(c.pause), 0
	c.mu.Unlock()
	c.logger.Warn("traces cannot be exported", "error", err, "left_out", skipped)
}
