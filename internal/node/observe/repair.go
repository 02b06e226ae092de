package observe

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// RepairEvents returns callbacks that count repairs and log events that may need an operator's attention. Each key
// repair gets its own trace, with the root span `repair key`; the tracer decides whether to sample it. In the
// callbacks, a hint is a note that a peer missed a write, and a leaf is a group of keys within a partition.
func (o *Observer) RepairEvents() repair.Events {
	m := o.metrics
	stored, dropped, listed, repairedBytes := m.HintsStored.At(), m.HintsDropped.At(), m.RepairListed.At(), m.RepairBytes.At()
	var overflow failureStreak
	logLimiter := newLogLimiter(maxLogLinesPerSecond, time.Second)
	logBlocked := o.blockedLogger()
	return repair.Events{
		Hinted: func(node ring.NodeID, kept bool) {
			if kept {
				stored.Inc()
				overflow.active.Store(false)
				return
			}
			dropped.Inc()
			if !overflow.active.Swap(true) {
				o.logger.Warn("a peer missed more writes than this node can track; comparing digests will find the rest", "peer", o.nameOf(node))
			}
		},
		HintsReplayed: func(d repair.ReplayResult) {
			level := hclog.Debug // replays to a peer that was only slow, not down, are routine
			if d.WasDown {
				level = hclog.Info
			}
			o.logger.Log(level, "a peer has received the writes that it missed", "peer", o.nameOf(d.Node), "keys", d.Keys, "bytes", d.Bytes,
				"left_to_rounds", d.Failed, "took", d.Took.Round(time.Millisecond).String())
		},
		Begin: func(ctx context.Context, cause repair.Cause) (context.Context, func(error)) {
			ctx, span := o.tracer.Start(o.tracer.BeginBackground(ctx), "repair key")
			if span.Recording() {
				span.Set(causeKey.String(string(cause)))
			}
			return ctx, func(err error) { endSpan(span, resultOf(err), err) }
		},
		Key: func(ctx context.Context, k key.Key, cause repair.Cause, result repair.Result, bytes int64, err error) {
			m.RepairKeys.At(RepairCauses.Index(string(cause)), RepairResults.Index(string(result))).Inc()
			repairedBytes.Add(float64(bytes))
			switch {
			case result == repair.Blocked:
				logBlocked(ctx, k, err)
			case err != nil && logLimiter.Allow():
				o.logger.Warn("a key could not be repaired; it will be tried again", logFields(ctx, "key_hash", o.HashKey(k), "cause", string(cause), "error", err)...)
			}
		},
		CaughtUp: func(took time.Duration) {
			o.logger.Info("this node has caught up with the other replicas", "took", took.Round(time.Millisecond).String())
		},
		Round:  o.roundCallback(),
		Listed: func(_ ring.NodeID, entries int) { listed.Add(float64(entries)) },
		Purging: func(_ context.Context, _ key.Key, err error) {
			m.TombstonesProven.At(doneOrFailed(err)).Inc()
		},
		SuspectCleared: func(s inventory.LeafID, keys int, err error) {
			m.LeavesCleared.At(doneOrFailed(err)).Inc()
			if err == nil {
				o.logger.Info("repaired a part of a partition that had lost files", "partition", s.Partition, "leaf", s.Leaf, "keys", keys)
			} else if logLimiter.Allow() {
				o.logger.Warn("could not repair a part of a partition that has lost files; will retry", "partition", s.Partition, "leaf", s.Leaf, "error", err)
			}
		},
	}
}

// blockedLogInterval is the minimum time between two log lines about keys that cannot be repaired. Repair keeps
// retrying such keys, which would flood the log. Each reason for a blocked repair (repair.Obstacle) has its own limit.
const blockedLogInterval = time.Minute

// blockedLogger returns a function that logs a key whose repair is blocked. The log line includes advice for the
// operator.
func (o *Observer) blockedLogger() func(ctx context.Context, k key.Key, err error) {
	hints := map[repair.Obstacle]string{
		repair.ObstacleDamaged: "another copy is also damaged, so neither can be repaired; reads and conditional writes of the key fail with 503 " +
			"until it is overwritten or deleted unconditionally; ?consistency=eventual may still read an intact copy; see dashboards/RUNBOOK.md",
		repair.ObstacleSilent: "start the nodes that do not answer, or check their logs; the key is repaired as soon as enough of them answer",
	}
	limiters := map[repair.Obstacle]*rate.Limiter{}
	for obstacle := range hints {
		limiters[obstacle] = newLogLimiter(1, blockedLogInterval)
	}
	return func(ctx context.Context, k key.Key, err error) {
		obstacle := repair.ObstacleOf(err)
		if logLimiter := limiters[obstacle]; logLimiter != nil && logLimiter.Allow() {
			o.logger.Error("a damaged copy cannot be repaired", logFields(ctx, "key_hash", o.HashKey(k), "cause", string(obstacle), "error", err, "hint", hints[obstacle])...)
		}
	}
}

// roundCallback returns a callback that counts repair rounds. A round is one comparison of copies with a peer. The
// callback also logs each round that tried to repair a key.
func (o *Observer) roundCallback() func(ctx context.Context, r repair.Round) {
	m := o.metrics
	return func(_ context.Context, r repair.Round) {
		m.RepairRoundDuration.At().Observe(r.Took.Seconds(), telemetry.Trace{})
		result := RepairEqual
		switch {
		case r.Err != nil:
			result = RepairFailed
			o.logger.Debug("the comparison of copies was aborted", "peer", o.nameOf(r.Node), "error", r.Err)
		case r.Divergent > 0:
			result = RepairDivergent
			if r.Updated+r.Settled+r.Failed == 0 {
				break // this node repaired nothing: writes were in flight, or only the peer's copies are outdated
			}
			o.logger.Info("copies differed", "peer", o.nameOf(r.Node), "partitions", r.Divergent, "lacking", r.Lacking,
				"taught", r.Updated, "settled", r.Settled, "failed", r.Failed, "took", r.Took.Round(time.Millisecond).String())
		}
		m.RepairRounds.At(result).Inc()
		if r.Err == nil {
			m.RepairPartitions.At(RepairEqual).Add(float64(r.Partitions - r.Divergent))
			m.RepairPartitions.At(RepairDivergent).Add(float64(r.Divergent))
		}
	}
}

func (o *Observer) scrapeRepair(s *telemetry.Scrape, status repair.Status) {
	s.Report(status)
	for _, p := range status.Peers {
		s.Report(p, o.nameOf(p.Node))
	}
}

func repairSpeed(s repair.Status) float64 {
	if s.Rests {
		return 0.5
	}
	return 1
}

func blockedKeys(s repair.Status) (keys []float64) {
	for _, obstacle := range RepairObstacles.Values {
		keys = append(keys, float64(s.Blocked[repair.Obstacle(obstacle)]))
	}
	return keys
}
