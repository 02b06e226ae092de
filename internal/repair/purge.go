package repair

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

const (
	purgeInterval     = 30 * time.Second // interval between purge passes over a partition
	purgeRetryTimeout = 2 * time.Second  // time limit for one pass over the purge retries
	purgePassMax      = 1 << 15          // tombstones of one partition in one pass

	// Keys may expire faster than the rate limit grants purges. So each expiry earns purges that bypass the limit: its
	// own, and one that works off a backlog.
	creditPerExpiry = 2
	purgeCreditMax  = 1 << 19 // purges; more than the tombstones that wait for their age at 5,000 expiries a second
	// A purge takes twice the round trips of a delete. On a saturated node it keeps up only if more run at once.
	earnedConcurrency = 128
)

// Expired notes that this node has deleted a key whose time was up.
func (r *Repairer) Expired() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.purgeCredit = min(r.purgeCredit+creditPerExpiry, purgeCreditMax)
}

// spendPurgeCredit reports whether expiries have earned one more purge.
func (r *Repairer) spendPurgeCredit() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.purgeCredit == 0 {
		return false
	}
	r.purgeCredit--
	return true
}

// purgeLoop purges the tombstones that every replica holds: it tells the replicas to remove them from their disks. For
// each partition, only the first node of the replica set starts purges.
func (r *Repairer) purgeLoop(ctx context.Context) {
	visited := map[int]time.Time{} // the interval in which each partition was last scanned for tombstones
	for sleep(ctx, pollInterval) {
		sets := r.config.Table().Sets
		var earned errgroup.Group // spans partitions, because each has only a few tombstones
		earned.SetLimit(earnedConcurrency)
		for part, set := range sets {
			// The partitions' intervals are staggered, so that purges come as a steady stream.
			interval := time.Now().Add(-purgeInterval / time.Duration(len(sets)) * time.Duration(part)).Truncate(purgeInterval)
			if ctx.Err() == nil && !interval.Equal(visited[part]) && r.mayPurge(set) {
				visited[part] = interval
				r.purgePartition(ctx, part, set, &earned)
			}
		}
		_ = earned.Wait()
		r.retryPurges(ctx)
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

// purgePartition tries to purge those tombstones of one partition that are old enough. It does not wait for the
// purges that expiries have earned, which run in the given group.
func (r *Repairer) purgePartition(ctx context.Context, part int, set ring.Set, earned *errgroup.Group) {
	tombstones := r.oldTombstones(ctx, part)
	var limited errgroup.Group
	limited.SetLimit(purgeConcurrency)
	for _, k := range tombstones {
		if r.spendPurgeCredit() {
			earned.Go(func() error {
				r.proveAndPurge(ctx, k, set)
				return nil
			})
			continue
		}
		limited.Go(func() error {
			if r.acquirePurgeToken(ctx) {
				r.proveAndPurge(ctx, k, set)
			}
			return nil
		})
	}
	_ = limited.Wait()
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
// tombstone may be purged.
func (r *Repairer) proveAndPurge(ctx context.Context, k key.Key, set ring.Set) {
	began, err := r.config.Clock.Stamp(ctx, 0)
	if err != nil {
		return
	}
	s := register.NewSurvey(set, began.Time)
	r.askReplicas(ctx, k, s.Outbox(), func(from ring.NodeID, a register.Answer) (enough bool) {
		s.Deliver(from, a)
		return false
	})
	proof := s.Proof()
	if proof == nil || ctx.Err() != nil {
		return // the key was written meanwhile, or a replica did not answer or is lagging
	}
	var sendErr error
	for _, m := range proof {
		if err := r.sendPurge(ctx, k, m); err != nil {
			sendErr = err
			r.mu.Lock()
			r.purgeRetries.Add(time.Now(), k, m)
			r.mu.Unlock()
		}
	}
	if r.config.Events.Purging != nil && ctx.Err() == nil {
		r.config.Events.Purging(ctx, k, sendErr)
	}
}

// sendPurge sends a purge message to one replica. It returns nil even if the replica refuses, because the message was
// delivered. A refusal usually means that the replica holds a different state.
func (r *Repairer) sendPurge(ctx context.Context, k key.Key, m register.Message) error {
	_, err := r.askReplica(ctx, k, m)
	return err
}

// retryPurges resends undelivered purges to the replicas that are now up. It runs for at most purgeRetryTimeout, so
// that it does not delay new purges. The remaining retries wait for the next call.
func (r *Repairer) retryPurges(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, purgeRetryTimeout)
	defer cancel()
	r.mu.Lock()
	due := r.purgeRetries.Due(time.Now(), func(k key.Key) uint64 {
		_, set := r.locate(k)
		return set.Epoch
	})
	r.mu.Unlock()
	var g errgroup.Group
	g.SetLimit(purgeConcurrency)
	for _, retry := range due {
		g.Go(func() error {
			if !r.isUp(retry.Message.To) || !r.acquirePurgeToken(ctx) {
				return nil
			}
			err := r.sendPurge(ctx, retry.Key, retry.Message)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.purgeRetries.RecordAttempt(time.Now(), retry, err == nil)
			return nil
		})
	}
	_ = g.Wait()
}
