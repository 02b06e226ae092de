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

// Store returns a wrapper around next that counts, times and traces calls. Spans are named "store <operation>". Head,
// Read and Stage usually touch only memory, so they get a span only if they fail or are slow.
func (o *Observer) Store(next replica.Store) replica.Store {
	return &instrumentedStore{o, next}
}

type instrumentedStore struct {
	*Observer
	next replica.Store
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
	rec, err = s.next.Head(ctx, k)
	result := resultOfRead(&rec, err)
	took := s.record(ctx, StoreHead, result, start)
	endSpan(s.backdateSpan(ctx, storeSpanNames[StoreHead], start, took, result, trace.SpanKindInternal), result, err)
	return rec, err
}

func (s *instrumentedStore) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	start := startStopwatch()
	rec, body, err := s.next.Read(ctx, k)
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

func (s *instrumentedStore) Peek(k key.Key, withValue bool) (register.Stamp, bool) {
	return s.next.Peek(k, withValue)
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
	v, err := s.next.Stage(ctx, id, body, size)
	result := resultOfUpload(body, err)
	took := s.record(ctx, StoreStage, result, start)
	span := s.backdateSpan(ctx, storeSpanNames[StoreStage], start, took, result, trace.SpanKindInternal)
	endSpan(span, result, err, valueBytesKey.Int64(v.Length))
	return v, err
}

// Unstage drops a value that Stage received. It is too cheap to be worth measuring.
func (s *instrumentedStore) Unstage(v register.Value) { s.next.Unstage(v) }

func (s *instrumentedStore) Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error {
	ctx, span := s.tracer.Start(ctx, storeSpanNames[StorePut])
	start := startStopwatch()
	err := s.next.Put(ctx, k, epoch, rec)
	result := resultOf(err)
	s.record(ctx, StorePut, result, start)
	endSpan(span, result, err, valueBytesKey.Int64(rec.Value.Length))
	return err
}

func (s *instrumentedStore) Purge(ctx context.Context, k key.Key, ballot register.Stamp) error {
	ctx, span := s.tracer.Start(ctx, storeSpanNames[StorePurge])
	start := startStopwatch()
	err := s.next.Purge(ctx, k, ballot)
	result := resultOf(err)
	s.record(ctx, StorePurge, result, start)
	endSpan(span, result, err)
	return err
}

func (s *instrumentedStore) Clear(ctx context.Context, k key.Key) error {
	ctx, span := s.tracer.Start(ctx, storeSpanNames[StoreClear])
	start := startStopwatch()
	err := s.next.Clear(ctx, k)
	result := resultOf(err)
	s.record(ctx, StoreClear, result, start)
	endSpan(span, result, err)
	return err
}

// Ceiling returns the upper bound of this node's Paxos ballots. It only reads memory, so it is not instrumented.
func (s *instrumentedStore) Ceiling() register.Time { return s.next.Ceiling() }

func (s *instrumentedStore) RaiseCeiling(ctx context.Context, t register.Time) error {
	ctx, span := s.tracer.Start(ctx, storeSpanNames[StoreRaiseCeiling])
	start := startStopwatch()
	err := s.next.RaiseCeiling(ctx, t)
	result := resultOf(err)
	s.record(ctx, StoreRaiseCeiling, result, start)
	endSpan(span, result, err)
	return err
}

// LowerCeiling is not measured: it is rare, and the node logs it.
func (s *instrumentedStore) LowerCeiling(ctx context.Context, t register.Time) error {
	return s.next.LowerCeiling(ctx, t)
}

// HighestBallot is not measured either.
func (s *instrumentedStore) HighestBallot(ctx context.Context) (register.Time, error) {
	return s.next.HighestBallot(ctx)
}
