package observe

import (
	"context"
	"io"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

// Store returns a wrapper around next that counts, times and traces calls. Spans are named "store <operation>". Head,
// Read and Stage usually touch only memory, so they get a span only if they fail or are slow.
func (o *Observer) Store(next replica.Store) replica.Store {
	return &instrumentedStore{o, next}
}

type instrumentedStore struct {
	*Observer
	replica.Store // its other methods are too cheap or too rare to be worth measuring
}

// storeSpanNames has the span name for each store operation.
var storeSpanNames = [...]string{
	StoreHead: "store head", StoreRead: "store read", StoreStage: "store stage",
	StorePut: "store put", StoreRaiseCeiling: "store raise ceiling",
	StorePurge: "store purge", StoreClear: "store clear",
}

// record updates the metrics for a store call that has just finished, and returns the call's duration.
func (s *instrumentedStore) record(ctx context.Context, op, result int, start stopwatch) time.Duration {
	took := start.elapsed()
	s.metrics.StoreDuration.At(op).Observe(took.Seconds(), traceOf(ctx))
	s.metrics.StoreOps.At(op, result).Inc()
	return took
}

func (s *instrumentedStore) Head(ctx context.Context, k key.Key) (rec register.Record, err error) {
	start := startStopwatch()
	rec, err = s.Store.Head(ctx, k)
	result := resultOfRead(&rec, err)
	took := s.record(ctx, StoreHead, result, start)
	endSpan(s.backdateSpan(ctx, storeSpanNames[StoreHead], start, took, result, trace.SpanKindInternal), result, err)
	return rec, err
}

func (s *instrumentedStore) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	start := startStopwatch()
	rec, body, err := s.Store.Read(ctx, k)
	result := resultOfRead(&rec, err)
	took := s.record(ctx, StoreRead, result, start)
	if !traceOf(ctx).Sampled {
		return rec, body, err
	}
	if body == nil || !s.tracer.IsSampled(ctx) { // IsSampled is false if this node does not export spans
		endSpan(s.backdateSpan(ctx, storeSpanNames[StoreRead], start, took, result, trace.SpanKindInternal), result, err)
		return rec, body, err
	}
	return rec, &downloadReader{ReadSeekCloser: body, result: result, err: err, getSpan: func(result int, readTime time.Duration) telemetry.Span {
		return s.backdateSpan(ctx, storeSpanNames[StoreRead], start, took+readTime, result, trace.SpanKindInternal)
	}}, err
}

// resultOfRead is like resultOf, but returns ResultNotFound if a successful read found no value.
func resultOfRead(rec *register.Record, err error) int {
	result := resultOf(err)
	if result == ResultOK && !rec.Present() {
		return ResultNotFound
	}
	return result
}

func (s *instrumentedStore) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	start := startStopwatch()
	v, err := s.Store.Stage(ctx, id, body, size)
	result := resultOfUpload(body, err)
	took := s.record(ctx, StoreStage, result, start)
	span := s.backdateSpan(ctx, storeSpanNames[StoreStage], start, took, result, trace.SpanKindInternal)
	endSpan(span, result, err, valueBytesKey.Int64(v.Length))
	return v, err
}

func (s *instrumentedStore) Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error {
	ctx, span := s.tracer.Start(ctx, storeSpanNames[StorePut])
	start := startStopwatch()
	err := s.Store.Put(ctx, k, epoch, rec)
	result := resultOf(err)
	s.record(ctx, StorePut, result, start)
	endSpan(span, result, err, valueBytesKey.Int64(rec.Value.Length))
	return err
}

func (s *instrumentedStore) Purge(ctx context.Context, k key.Key, ballot register.Stamp) error {
	return s.measure(ctx, StorePurge, func(ctx context.Context) error { return s.Store.Purge(ctx, k, ballot) })
}

func (s *instrumentedStore) Clear(ctx context.Context, k key.Key) error {
	return s.measure(ctx, StoreClear, func(ctx context.Context) error { return s.Store.Clear(ctx, k) })
}

func (s *instrumentedStore) RaiseCeiling(ctx context.Context, t register.Time) error {
	return s.measure(ctx, StoreRaiseCeiling, func(ctx context.Context) error { return s.Store.RaiseCeiling(ctx, t) })
}

// measure runs a call of the store within a span.
func (s *instrumentedStore) measure(ctx context.Context, op int, call func(context.Context) error) error {
	ctx, span := s.tracer.Start(ctx, storeSpanNames[op])
	start := startStopwatch()
	err := call(ctx)
	result := resultOf(err)
	s.record(ctx, op, result, start)
	endSpan(span, result, err)
	return err
}
