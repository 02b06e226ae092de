package observe

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
)

// StoreEvents returns callbacks that count the store's events and log those that may need an operator's attention.
// Several events come from the scrub, the store's background check of all files. The scrub reports missing or outdated
// files by leaf, which is a group of keys within a partition.
func (o *Observer) StoreEvents() store.Events {
	m := o.metrics
	hits, misses := m.CacheHits.At(), m.CacheMisses.At()
	var writebackFailures, checkpointFailures, scrubFailures failureStreak
	return store.Events{
		Synced:  o.syncedCallback(),
		Durable: o.durableCallback(),
		WrittenBack: func(_ int64, took time.Duration, err error) {
			m.StoreFiled.At(doneOrFailed(err)).Inc()
			m.StoreFiledDuration.At().Observe(took.Seconds(), telemetry.Trace{})
			if writebackFailures.isFirstFailure(err) {
				o.logger.Warn("key files cannot be written from the journal", "error", err)
			}
		},
		Checkpointed: func(took time.Duration, err error) {
			m.Checkpoints.At(doneOrFailed(err)).Inc()
			m.CheckpointDuration.At().Observe(took.Seconds(), telemetry.Trace{})
			if checkpointFailures.isFirstFailure(err) {
				o.logger.Warn("checkpoint failed; old journal segments cannot be removed", "error", err)
			}
		},
		Recovered: o.recordRecovery,
		StagedExpired: func(files int, bytes int64) {
			o.logger.Info("removed staged values that no write claimed in time", "files", files, "bytes", bytes)
		},
		Damaged: func(ctx context.Context, file, problem, detectedBy string) {
			m.StoreDamages.At(DetectedBy.Index(detectedBy)).Inc()
			o.logger.Error("damaged copy", logFields(ctx, "file", file, "what", problem, "detected_by", detectedBy,
				"hint", "the file is kept in quarantine/; the copy will be repaired from other nodes or by the next write; check the disk")...)
		},
		Suspected: func(folder string, leaf int) {
			m.ScrubSuspects.At().Inc()
			o.logger.Error("files vanished or reverted to older versions", "folder", folder, "leaf", leaf,
				"hint", "this node does not answer for the affected keys until they are repaired from other nodes or overwritten; find out what is changing the data directory")
		},
		Stray: func(file string) {
			m.ScrubStrays.At().Inc()
			o.logger.Warn("ignoring a file that belongs to no key", "file", file)
		},
		Scrubbed: func(bytes int64, damage error) {
			m.ScrubFiles.At(doneOrFailed(damage)).Inc()
			m.ScrubBytes.At().Add(float64(bytes))
		},
		ScrubCompleted: func(status store.ScrubStatus) {
			m.ScrubPasses.At(Done).Inc()
			scrubFailures.isFirstFailure(nil) // ends the streak, so the next failure is logged
			o.logger.Info("scrub finished", "files", status.Files, "bytes", status.Bytes, "damaged", status.Damaged, "suspect_leaves", status.Suspects,
				"strays", status.Strays, "took", status.Finished.Sub(status.Started).String())
		},
		ScrubFailed: func(err error) {
			m.ScrubPasses.At(Failed).Inc()
			if scrubFailures.isFirstFailure(err) {
				o.logger.Warn("the scrub cannot go on; will retry", "error", err)
			}
		},
		IndexFailed: func(cause error) {
			m.IndexFailures.At().Inc()
			o.logger.Warn("the index of keys is unusable and will be built anew", "error", cause, "hint", "no key is affected; if this repeats, check the disk")
		},
		IndexBuilding: func(cause error) {
			o.logger.Info("building the index of keys; this node serves keys meanwhile, but takes no part in lists", "reason", cause.Error())
		},
		IndexBuilt: func(entries int64, took time.Duration) {
			o.logger.Info("the index of keys is complete", "entries", entries, "took", took.String())
		},
		IndexDelayed: func(err error) {
			o.logger.Warn("work on the index of keys cannot go on; will retry", "error", err)
		},
		Failed: func(err error) {
			o.logger.Error("the store takes no more writes until the node is restarted; check its disk first", "error", err)
		},
		Full: func(u store.Usage) {
			o.logger.Warn("the disk is full; writes are refused until disk space is free", "free_bytes", u.Free, "reserve_bytes", u.ReserveBytes,
				"free_inodes", u.FreeInodes, "reserve_inodes", u.ReserveInodes)
		},
		SpaceAvailable: func(u store.Usage) {
			o.logger.Info("the disk has free space again; accepting writes", "free_bytes", u.Free, "free_inodes", u.FreeInodes)
		},
		CacheHit:  hits.Inc,
		CacheMiss: misses.Inc,
	}
}

func (o *Observer) recordRecovery(r store.Recovered) {
	o.metrics.RecoveryDuration.At().Set(r.Took.Seconds())
	o.metrics.RecoveryEntries.At().Set(float64(r.Entries))
	o.metrics.RecoveryTorn.At().Set(float64(r.Torn))
	o.logger.Info("journal replayed", "segments", r.Segments, "batches", r.Batches, "entries", r.Entries, "bytes", r.Bytes,
		"torn_bytes", r.Torn, "pending_files", r.Pending, "staged_cleared", r.Staged, "took", r.Took.String())
	if r.UsedBackup {
		o.logger.Warn("the checkpoint was damaged and its backup copy was used; check the disk")
	}
}

// ReplicaEvents returns callbacks that count the events of this node's replica.
func (o *Observer) ReplicaEvents() replica.Events {
	m := o.metrics
	var raiseFailures failureStreak
	return replica.Events{
		Waited: func(ctx context.Context, p register.Phase, took time.Duration) {
			m.ReplicaWait.At(phaseIndex(p)).Observe(took.Seconds(), traceOf(ctx))
		},
		Fetched: func(ctx context.Context, from ring.NodeID, length int64, took time.Duration, err error) {
			m.ReplicaFetches.At(doneOrFailed(err)).Inc()
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("fetch", nodeKey.String(o.nameOf(from)), valueBytesKey.Int64(length), millisKey.Float64(millis(took)))
			}
		},
		CeilingRaised: func(_ register.Time, took time.Duration, _ bool, err error) {
			m.CeilingRaises.At(doneOrFailed(err)).Inc()
			m.CeilingDuration.At().Observe(took.Seconds(), telemetry.Trace{})
			if raiseFailures.isFirstFailure(err) {
				o.logger.Warn("the promise ceiling (the on-disk upper bound of ballots) cannot be raised; writes will stop", "error", err)
			}
		},
	}
}

// The latency objective allows an upload so much time, beside that which its client takes.
const (
	uploadObjective       = 250 * time.Millisecond
	uploadObjectivePerMiB = 50 * time.Millisecond
)

// CoordinatorEvents returns callbacks that count the coordinator's events and add them to the current span. self is the
// ID of this node.
func (o *Observer) CoordinatorEvents(self ring.NodeID) coordinator.Events {
	m := o.metrics
	return coordinator.Events{
		Overloaded: func(_ context.Context, where string) {
			m.CoordinatorOverload.At(Overloads.Index(where)).Inc()
		},
		Waited: func(ctx context.Context, took time.Duration) {
			m.TurnWait.At().Observe(took.Seconds(), traceOf(ctx))
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("turn", millisKey.Float64(millis(took)))
			}
		},
		Staged: func(ctx context.Context, bytes int64, took time.Duration) {
			if took <= uploadObjective+time.Duration(bytes>>20)*uploadObjectivePerMiB {
				return
			}
			m.SlowUploads.At().Inc()
			if r := requestOf(ctx); r != nil && took > o.slowThreshold {
				r.slowUpload.Store(true)
			}
		},
		Folded: func(ctx context.Context, writes int, succeeded bool) {
			result := "split"
			if succeeded {
				result = "shared"
			}
			m.FoldedWrites.At(FoldResults.Index(result)).Add(float64(writes))
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("fold", resultKey.String(result))
			}
		},
		Forwarded: func(ctx context.Context, to ring.NodeID, reason string) {
			m.Forwards.At(Forwards.Index(reason)).Inc()
			setCoordinator(ctx, to)
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("forward", nodeKey.String(o.nameOf(to)), reasonKey.String(reason))
			}
		},
		TakenOver: func(ctx context.Context, from, to ring.NodeID, cause error) {
			m.Takeovers.At(takeoverIndex(cause)).Inc()
			node := to
			if to == self {
				node = 0 // to setCoordinator, 0 means this node
			}
			setCoordinator(ctx, node)
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("takeover", nodeKey.String(o.nameOf(to)), fromKey.String(o.nameOf(from)), resultKey.String(fmt.Sprint(cause)))
			}
		},
		Hedged: func(ctx context.Context, to ring.NodeID) {
			m.Hedges.At().Inc()
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("hedge", nodeKey.String(o.nameOf(to)))
			}
		},
		Late: func(ctx context.Context, from ring.NodeID) {
			count, _ := o.lateAnswers.LoadOrStore(from, new(atomic.Uint64))
			count.(*atomic.Uint64).Add(1)
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("late", nodeKey.String(o.nameOf(from)))
			}
		},
		Quorum: func(ctx context.Context, p register.Phase, took time.Duration) {
			m.QuorumDuration.At(phaseIndex(p)).Observe(took.Seconds(), traceOf(ctx))
			if p == register.Look {
				return // a Look quorum normally ends a read, so the end of the span already shows its time
			}
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("quorum", phaseKey.String(p.String()), millisKey.Float64(millis(took)))
			}
		},
		Conflict: func(ctx context.Context, from ring.NodeID, p register.Phase, _ register.Stamp) {
			m.RegisterConflicts.At(phaseIndex(p)).Inc()
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("conflict", phaseKey.String(p.String()), nodeKey.String(o.nameOf(from)))
			}
		},
		Silent: func(ctx context.Context, from ring.NodeID, p register.Phase, cause error) {
			m.ReplicaSilences.At(phaseIndex(p)).Inc()
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("silence", phaseKey.String(p.String()), nodeKey.String(o.nameOf(from)), resultKey.String(cause.Error()))
			}
		},
		Retry: func(ctx context.Context, round int, pause time.Duration) {
			m.RegisterRetries.At().Inc()
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("retry", roundKey.Int(round), millisKey.Float64(millis(pause)))
			}
		},
		Settle: func(ctx context.Context, _ register.Stamp) {
			m.RegisterSettles.At().Inc()
			if span := telemetry.SpanOf(ctx); span.Recording() {
				span.Event("settle")
			}
		},
		Overwrote: func(ctx context.Context, k key.Key, version register.Stamp) {
			m.RegisterOverwrites.At().Inc()
			o.logger.Warn("a write is replacing an unreadable value; too many copies of the key are damaged",
				logFields(ctx, "key_hash", o.HashKey(k), "version", version.String())...)
		},
		Unknown: func(context.Context, error) { m.RegisterUnknown.At().Inc() },
	}
}

// takeoverIndex classifies the error that made another coordinator take over. It returns an index into
// Takeovers.Values.
func takeoverIndex(cause error) int {
	switch {
	case errors.Is(cause, coordinator.ErrLate):
		return TakeoverLate
	case errors.Is(cause, coordinator.ErrLost):
		return TakeoverLost
	case errors.Is(cause, register.ErrUnreachable):
		return TakeoverUnreachable
	}
	return TakeoverFailed
}

// doneOrFailed returns the label index Done if err is nil, and Failed otherwise.
func doneOrFailed(err error) int {
	if err != nil {
		return Failed
	}
	return Done
}

// failureStreak tracks a recurring error, so that only the first of several consecutive failures is logged.
type failureStreak struct {
	active atomic.Bool
}

// isFirstFailure records an attempt's result. It reports whether err starts a new series of failures.
func (s *failureStreak) isFirstFailure(err error) bool {
	return !s.active.Swap(err != nil) && err != nil
}
