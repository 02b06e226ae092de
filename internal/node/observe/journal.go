package observe

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/store"
)

// syncedCallback returns a callback that updates the metrics for each journal batch, a group of writes that share one
// disk sync. If the batch contains sampled writes, the callback also creates spans for it; see traceCommit.
func (o *Observer) syncedCallback() func(store.Synced) {
	m := o.metrics
	syncs := [...]interface{ Inc() }{m.JournalSyncs.At(Done), m.JournalSyncs.At(Failed)}
	syncDuration, batchSize, written := m.JournalSyncDuration.At(), m.JournalBatch.At(), m.JournalWritten.At()
	return func(s store.Synced) {
		commit := o.traceCommit(s)
		syncDuration.Observe(s.Sync.Seconds(), commit)
		if s.Err != nil {
			syncs[Failed].Inc()
			return
		}
		syncs[Done].Inc()
		batchSize.Observe(float64(s.Entries), commit)
		written.Add(float64(s.Bytes))
	}
}

// traceCommit creates the spans for a journal batch that has already finished. The batch gets the span
// `journal commit`, which links to each sampled write. Under the span of each sampled write, traceCommit adds the span
// `journal sync`, which links back to `journal commit`. traceCommit returns the trace of `journal commit`, or the zero
// Trace if no write is sampled.
func (o *Observer) traceCommit(s store.Synced) telemetry.Trace {
	var puts []trace.SpanContext
	for _, ctx := range s.Members {
		if put := telemetry.SpanOf(ctx); put.Recording() {
			if puts == nil {
				puts = make([]trace.SpanContext, 0, len(s.Members))
			}
			puts = append(puts, put.Context())
		}
	}
	if len(puts) == 0 {
		return telemetry.Trace{}
	}
	commitCtx, commit := o.tracer.StartWithOptions(o.tracer.NewRoot(context.Background()), "journal commit", telemetry.SpanOptions{StartTime: s.Started, Links: puts})
	syncOptions := telemetry.SpanOptions{StartTime: s.Started, Links: []trace.SpanContext{commit.Context()}}
	attrs := []attribute.KeyValue{
		batchKey.Int64(int64(s.Batch)), batchEntriesKey.Int(s.Entries), batchBytesKey.Int64(s.Bytes), batchSyncMsKey.Float64(millis(s.Sync)),
	}
	finish := func(span telemetry.Span) {
		span.Set(attrs...)
		if s.Err != nil {
			span.Fail("sync", s.Err)
		}
		span.EndAt(s.Started.Add(s.Write + s.Sync))
	}
	finish(commit)
	for _, ctx := range s.Members {
		_, syncSpan := o.tracer.StartWithOptions(ctx, "journal sync", syncOptions)
		finish(syncSpan)
	}
	return traceOf(commitCtx)
}

// durableCallback returns a callback that records how long a journal entry was queued before its batch was written.
func (o *Observer) durableCallback() func(ctx context.Context, batch uint64, queued time.Duration) {
	wait := o.metrics.JournalWait.At()
	return func(ctx context.Context, batch uint64, queued time.Duration) {
		wait.Observe(queued.Seconds(), traceOf(ctx))
		if span := telemetry.SpanOf(ctx); span.Recording() {
			span.Set(batchKey.Int64(int64(batch)), queuedMsKey.Float64(millis(queued)))
		}
	}
}
