package observe

import (
	"context"
	"io"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/replica"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// Store returns a wrapper around next that counts, times and traces calls. Spans are named "store <operation>".
func (o *Observer) Store(next replica.Store) replica.Store {
	return &instrumentedStore{o, next}
}

type instrumentedStore struct {
	*Observer
	next replica.Store
}

// storeSpanName returns the span name for a store operation.
func storeSpanName(op int) string {
	return [...]string{
		StoreHead: "store head", StoreRead: "store read", StoreStage: "store stage",
		StorePut: "store put", StoreRaiseCeiling: "store raise ceiling",
		StorePurge: "store purge", StoreClear: "store clear",
	}[op]
}

// count records a call that began at start, and returns its duration.
func (d *instrumentedStore) count(ctx context.Context, op, result int, start stopwatch) time.Duration {
	took := start.elapsed()
	d.metrics.StoreDuration.At(op).Observe(took.Seconds(), telemetry.TraceOf(ctx))
	d.metrics.StoreOps.At(op, result).Inc()
	return took
}

func (d *instrumentedStore) Head(ctx context.Context, k key.Key) (register.Record, error) {
	start := startStopwatch()
	rec, err := d.next.Head(ctx, k)
	result := resultOfRead(&rec, err)
	took := d.count(ctx, StoreHead, result, start)
	end(d.backdateSpan(ctx, storeSpanName(StoreHead), start, took, result, trace.SpanKindInternal), result, err)
	return rec, err
}

func (d *instrumentedStore) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	start := startStopwatch()
	rec, body, err := d.next.Read(ctx, k)
	result := resultOfRead(&rec, err)
	took := d.count(ctx, StoreRead, result, start)
	if body == nil || !d.tracer.Keeps(ctx) {
		end(d.backdateSpan(ctx, storeSpanName(StoreRead), start, took, result, trace.SpanKindInternal), result, err)
		return rec, body, err
	}
	return rec, &download{ReadSeekCloser: body, result: result, err: err, span: func(result int, read time.Duration) telemetry.Span {
		return d.backdateSpan(ctx, storeSpanName(StoreRead), start, took+read, result, trace.SpanKindInternal)
	}}, err
}

func (d *instrumentedStore) Glance(k key.Key, bytes bool) (register.Stamp, bool) {
	return d.next.Glance(k, bytes)
}

// resultOfRead is like resultOf, but returns ResultNotFound if a successful read found no value.
func resultOfRead(rec *register.Record, err error) int {
	result := resultOf(err)
	if result == ResultOK && !rec.Present() {
		return ResultNotFound
	}
	return result
}

func (d *instrumentedStore) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	start := startStopwatch()
	v, err := d.next.Stage(ctx, id, body, size)
	result := resultOfUpload(body, err)
	took := d.count(ctx, StoreStage, result, start)
	span := d.backdateSpan(ctx, storeSpanName(StoreStage), start, took, result, trace.SpanKindInternal)
	end(span, result, err, valueBytes.Int64(v.Length))
	return v, err
}

// Unstage is too cheap to be worth measuring.
func (d *instrumentedStore) Unstage(v register.Value) { d.next.Unstage(v) }

func (d *instrumentedStore) Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error {
	ctx, span := d.tracer.Start(ctx, storeSpanName(StorePut))
	start := startStopwatch()
	err := d.next.Put(ctx, k, epoch, rec)
	result := resultOf(err)
	d.count(ctx, StorePut, result, start)
	end(span, result, err, valueBytes.Int64(rec.Value.Length))
	return err
}

func (d *instrumentedStore) Purge(ctx context.Context, k key.Key, ballot register.Stamp) error {
	ctx, span := d.tracer.Start(ctx, storeSpanName(StorePurge))
	start := startStopwatch()
	err := d.next.Purge(ctx, k, ballot)
	result := resultOf(err)
	d.count(ctx, StorePurge, result, start)
	end(span, result, err)
	return err
}

func (d *instrumentedStore) Clear(ctx context.Context, k key.Key) error {
	ctx, span := d.tracer.Start(ctx, storeSpanName(StoreClear))
	start := startStopwatch()
	err := d.next.Clear(ctx, k)
	result := resultOf(err)
	d.count(ctx, StoreClear, result, start)
	end(span, result, err)
	return err
}

// Ceiling only reads memory, so it is not instrumented.
func (d *instrumentedStore) Ceiling() register.Time { return d.next.Ceiling() }

func (d *instrumentedStore) RaiseCeiling(ctx context.Context, t register.Time) error {
	ctx, span := d.tracer.Start(ctx, storeSpanName(StoreRaiseCeiling))
	start := startStopwatch()
	err := d.next.RaiseCeiling(ctx, t)
	result := resultOf(err)
	d.count(ctx, StoreRaiseCeiling, result, start)
	end(span, result, err)
	return err
}
