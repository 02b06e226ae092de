package repair

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	purgeInterval = 30 * time.Second // interval between purge passes over a partition
	purgePassMax  = 1 << 15          // tombstones of one partition in one pass
	// A purge takes twice the round trips of a delete. On a saturated node it keeps up only if many run at once.
	purgeConcurrency = 128
	// After so many failures in a row, a partition waits for its next turn. A replica is probably still catching up.
	purgeFailuresMax = 32
)

// A purgePass visits the partitions whose turn has come. It takes a moment, unless purges are behind.
type purgePass struct {
	began          time.Time
	tombstones     int64 // on this node when the pass began
	proven, failed atomic.Int64
}

// PurgesBehind reports whether tombstones come faster than they can be purged, so that the node should refuse writes. A
// backlog that shrinks does not count. Neither do tombstones that some replica cannot confirm.
func (r *Repairer) PurgesBehind() bool {
	p := r.purgePass.Load()
	return p.isBusyFor(purgeInterval) && r.config.Tombstones() > p.tombstones
}

// PurgesBusy reports whether purges have been running without a rest, so that writes should leave them the processor.
func (r *Repairer) PurgesBusy() bool { return r.purgePass.Load().isBusyFor(time.Second) }

func (p *purgePass) isBusyFor(d time.Duration) bool {
	return p != nil && time.Since(p.began) > d && p.proven.Load() > purgeConcurrency+20*p.failed.Load()
}

// purgeLoop purges the tombstones that every replica holds: it tells the replicas to remove them from their disks. For
// each partition, only the first node of the replica set starts purges.
func (r *Repairer) purgeLoop(ctx context.Context) {
	visited := map[int]time.Time{} // the interval in which each partition was last scanned for tombstones
	for sleep.For(ctx, pollInterval) == nil {
		sets, pass := r.config.Table().Sets, &purgePass{began: time.Now(), tombstones: r.config.Tombstones()}
		r.purgePass.Store(pass)
		var g errgroup.Group // spans partitions, because each has only a few tombstones
		g.SetLimit(purgeConcurrency)
		for part, set := range sets {
			// The partitions' intervals are staggered, so that purges come as a steady stream.
			interval := time.Now().Add(-purgeInterval / time.Duration(len(sets)) * time.Duration(part)).Truncate(purgeInterval)
			if ctx.Err() != nil || interval.Equal(visited[part]) || !r.mayPurge(set) {
				continue
			}
			visited[part] = interval
			keys, failures := r.oldTombstones(ctx, part), new(atomic.Int32)
			rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] }) // so that keys that always fail hold up no others
			for _, k := range keys {
				if failures.Load() >= purgeFailuresMax {
					break
				}
				g.Go(func() error {
					if r.proveAndPurge(ctx, k, set) {
						pass.proven.Add(1)
						failures.Store(0)
					} else {
						pass.failed.Add(1)
						failures.Add(1)
					}
					return nil
				})
			}
		}
		_ = g.Wait()
		r.purgePass.Store(nil)
	}
}

// mayPurge reports whether this node may purge tombstones of a partition now. Purging needs an answer from every
// replica, so all of them must be up.
func (r *Repairer) mayPurge(set ring.Set) bool {
	if set.Current[0] != r.config.Node || len(set.Next) > 0 {
		return false
	}
	for _, node := range set.Current {
		if !r.isUp(node) {
			return false
		}
	}
	return true
}

// oldTombstones returns up to purgePassMax keys whose tombstones are old enough to purge. Any others are left for the
// partition's next scan.
func (r *Repairer) oldTombstones(ctx context.Context, part int) (keys []key.Key) {
	cutoff := register.TimeOf(time.Now().Add(-r.config.TombstoneAge))
	_ = r.config.Store.Tombstones(ctx, part, func(k key.Key, ballot register.Stamp) error {
		if ballot.Time < cutoff {
			keys = append(keys, k)
		}
		if len(keys) >= purgePassMax {
			return errTruncated
		}
		return nil
	})
	return keys
}

// proveAndPurge asks every replica for its copy of k. If all hold the same tombstone, it tells each replica that the
// tombstone may be purged. It reports whether all have heard that.
func (r *Repairer) proveAndPurge(ctx context.Context, k key.Key, set ring.Set) (proven bool) {
	began, err := r.config.Clock.Stamp(ctx, 0)
	if err != nil {
		return false
	}
	s := register.NewSurvey(set, began.Time)
	r.askReplicas(ctx, k, s.Outbox(), func(from ring.NodeID, a register.Answer) (enough bool) {
		s.Deliver(from, a)
		return false
	})
	proof := s.Proof()
	if proof == nil || ctx.Err() != nil {
		return false // the key was written meanwhile, or a replica did not answer or is lagging
	}
	var sendErr error
	for _, m := range proof {
		if _, err := r.askReplica(ctx, k, m); err != nil { // a refusal is no error: the replica holds a different state
			sendErr = err
		}
	}
	if r.config.Events.Purging != nil && ctx.Err() == nil {
		r.config.Events.Purging(ctx, k, sendErr)
	}
	return sendErr == nil
}
