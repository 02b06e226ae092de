package repair

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// purge purges the tombstones that every replica holds. For each partition, only the first node of the replica set
// starts purges.
func (r *Repairer) purge(ctx context.Context) {
	visited := map[int]time.Time{} // latest visit of each partition
	for sleep(ctx, pollInterval) {
		for part, set := range r.c.Table().Sets {
			if ctx.Err() == nil && time.Since(visited[part]) >= purgeEvery && r.mayPurge(set) {
				visited[part] = time.Now()
				r.purgePartition(ctx, part, set)
			}
		}
		r.retryPurges(ctx)
	}
}

// mayPurge reports whether this node may purge tombstones of a partition now. Purging needs an answer from every replica,
// so all of them must be up.
func (r *Repairer) mayPurge(set ring.Set) bool {
	if set.Current[0] != r.c.Node || len(set.Next) > 0 {
		return false
	}
	for _, node := range set.Current {
		if !r.up(node) {
			return false
		}
	}
	return true
}

// purgePartition tries to purge those tombstones of one partition that are old enough.
func (r *Repairer) purgePartition(ctx context.Context, part int, set ring.Set) {
	tombstones := r.oldTombstones(ctx, part)
	var all errgroup.Group
	all.SetLimit(keysAtOnce)
	for _, k := range tombstones {
		all.Go(func() error {
			if r.acquirePurgeToken(ctx) {
				r.prove(ctx, k, set)
			}
			return nil
		})
	}
	_ = all.Wait()
}

// oldTombstones returns up to purgeMax keys whose tombstones are old enough to purge. Any others are left for the next
// visit.
func (r *Repairer) oldTombstones(ctx context.Context, part int) (keys []key.Key) {
	old := register.TimeOf(time.Now().Add(-r.c.Tombstones))
	_ = r.c.Store.Tombstones(ctx, part, func(k key.Key, ballot register.Stamp) error {
		if ballot.Time < old {
			keys = append(keys, k)
		}
		if len(keys) >= purgeMax {
			return errTruncated
		}
		return nil
	})
	return keys
}

// prove asks every replica for its copy of k. If all hold the same tombstone, prove tells them so, and they may purge
// it.
func (r *Repairer) prove(ctx context.Context, k key.Key, set ring.Set) {
	began, err := r.c.Clock.Stamp(ctx, 0)
	if err != nil {
		return
	}
	s := register.NewSurvey(set, began.Time)
	r.ask(ctx, k, s.Outbox(), func(from ring.NodeID, a register.Answer) (enough bool) {
		s.Deliver(from, a)
		return false
	})
	proof := s.Proof()
	if proof == nil || ctx.Err() != nil {
		return // the key was written meanwhile, or a replica did not answer or is lagging
	}
	var missed error
	for _, m := range proof {
		if err := r.sendPurge(ctx, k, m); err != nil {
			missed = err
			r.mu.Lock()
			r.purgeRetries.Keep(time.Now(), k, m)
			r.mu.Unlock()
		}
	}
	if r.c.Events.Purging != nil && ctx.Err() == nil {
		r.c.Events.Purging(ctx, k, missed)
	}
}

// sendPurge sends a purge message to one replica. It returns nil even if the replica refuses, because the message was
// delivered. A refusal usually means that the replica holds a different state.
func (r *Repairer) sendPurge(ctx context.Context, k key.Key, m register.Message) error {
	_, err := r.askReplica(ctx, k, m)
	return err
}

// retryPurges resends undelivered purges to the replicas that are now up. It runs for at most purgeSweep, so that it does
// not delay new purges. The remaining retries wait for the next call.
func (r *Repairer) retryPurges(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, purgeSweep)
	defer cancel()
	r.mu.Lock()
	due := r.purgeRetries.Due(time.Now(), func(k key.Key) uint64 {
		_, set := r.place(k)
		return set.Epoch
	})
	r.mu.Unlock()
	var all errgroup.Group
	all.SetLimit(keysAtOnce)
	for _, t := range due {
		all.Go(func() error {
			if !r.up(t.Message.To) || !r.acquirePurgeToken(ctx) {
				return nil
			}
			err := r.sendPurge(ctx, t.Key, t.Message)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.purgeRetries.Tried(time.Now(), t, err == nil)
			return nil
		})
	}
	_ = all.Wait()
}
