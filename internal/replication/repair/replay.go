package repair

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// replayLoop sends missed writes to each replica as soon as that replica is reachable. Each replica has a goroutine of
// its own, so that a slow replica does not delay the others.
func (r *Repairer) replayLoop(ctx context.Context) {
	var wg sync.WaitGroup
	for sleep.For(ctx, pollInterval) == nil {
		for _, node := range r.claimReplays() {
			wg.Go(func() {
				r.replayTo(ctx, node)
				r.mu.Lock()
				defer r.mu.Unlock()
				delete(r.replaying, node)
			})
		}
	}
	wg.Wait()
}

// claimReplays returns the live nodes that have missed some writes and have no replay under way. It marks these nodes as
// replaying.
func (r *Repairer) claimReplays() (list []ring.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, q := range r.hints.queues {
		q.noteTrend(time.Now(), r.isUp(node))
		switch {
		case r.replaying[node]:
		case r.replica(node) == nil:
			delete(r.hints.queues, node) // the node is no longer a member
		case r.isUp(node):
			r.replaying[node] = true
			list = append(list, node)
			if q.began.IsZero() {
				q.began = time.Now()
			}
		default:
			q.result.WasDown = true
		}
	}
	return list
}

// replayTo replays one replica's hints. Each hint is a key for which the replica missed a write. replayTo stops when no
// hints are left, the replica goes down, or replayKey asks for a pause. replayLoop calls it again for any hints that
// remain.
func (r *Repairer) replayTo(ctx context.Context, node ring.NodeID) {
	for pause := false; !pause && r.isUp(node) && ctx.Err() == nil; {
		r.mu.Lock()
		keys := r.hints.take(node, copyConcurrency)
		r.mu.Unlock()
		if len(keys) == 0 {
			break
		}
		pauses := make([]bool, len(keys))
		var g errgroup.Group
		for i, k := range keys {
			g.Go(func() error {
				pauses[i] = r.replayKey(ctx, node, k)
				return nil
			})
		}
		_ = g.Wait()
		pause = slices.Contains(pauses, true)
	}
	r.mu.Lock()
	q := r.hints.removeIfEmpty(node)
	r.mu.Unlock()
	if q != nil && r.config.Events.HintsReplayed != nil {
		q.result.Node, q.result.Took = node, time.Since(q.began)
		r.config.Events.HintsReplayed(q.result)
	}
}

// replayKey brings the given node's copy of k up to date. It returns true if the replay must pause until replayLoop's
// next poll, usually because the update failed and the hint was requeued.
func (r *Repairer) replayKey(ctx context.Context, node ring.NodeID, k key.Key) (pause bool) {
	var transferred int64
	err := r.runKeyRepair(ctx, k, CauseHint, func(ctx context.Context) (Result, int64, error) {
		result, bytes, err := r.repairCopy(ctx, k, node, node)
		transferred = bytes
		return result, bytes, err
	})
	if ctx.Err() != nil {
		err = register.ErrUnreachable // the attempt was cancelled; this error makes recordAttempt keep the hint
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.hints.queues[node]
	dropped := q.result.Failed
	pause = r.hints.recordAttempt(node, k, transferred, err)
	// A node whose disk refuses writes says so itself, and compares its copies once that ends.
	if q.result.Failed > dropped && !errors.Is(err, register.ErrFull) && !errors.Is(err, register.ErrFailed) {
		r.hintLostAt[node] = time.Now()
	}
	return pause
}

// runKeyRepair waits for the rate limit, calls fn to repair one key, and reports the result to Events.
func (r *Repairer) runKeyRepair(ctx context.Context, k key.Key, cause Cause, fn func(context.Context) (Result, int64, error)) error {
	if !r.acquireTokens(ctx, amount{keys: 1, push: cause == CauseHint}) {
		return ctx.Err()
	}
	keyCtx, end := r.reportBegin(ctx, cause)
	result, bytes, err := fn(keyCtx)
	end(err)
	if ctx.Err() == nil && r.config.Events.Key != nil {
		r.config.Events.Key(keyCtx, k, cause, result, bytes, err)
	}
	return err
}

func (r *Repairer) reportBegin(ctx context.Context, cause Cause) (_ context.Context, end func(error)) {
	if r.config.Events.Begin == nil {
		return ctx, func(error) {}
	}
	return r.config.Events.Begin(ctx, cause)
}
