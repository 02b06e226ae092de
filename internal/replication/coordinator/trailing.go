package coordinator

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Once a majority has staged a value, the write goes on, and the other uploads trail behind it. The accept waits for
// them at their replicas. Each replica has a bounded backlog of such uploads. When that is full, a write waits for room,
// but only as long again as its majority took. So a replica that is at least half as fast as the others gets every
// value. A slower one is overrun: writes leave it out for a moment, and repair brings it what it has missed.
const (
	backlogBytes    = 256 << 20              // bytes that one replica has yet to read, plus trailingCost for each upload
	trailingCost    = 3 << 20                // limits the number of uploads, each of which needs memory at both ends
	trailingTimeout = 10 * time.Minute       // enough for a full backlog at 4 Mbit/s
	overrunTime     = 1 * time.Second        // how long writes leave out a replica that was overrun
	pauseEvery      = 10 * time.Second       // how often writes wait minorityStallTimeout for a replica that pauses
	olderGrace      = 250 * time.Millisecond // the wait for a replica to which no upload can trail
)

// A backlog limits the uploads that trail to one replica.
type backlog struct {
	room    *semaphore.Weighted
	uploads atomic.Int64

	mu           sync.Mutex // guards the fields below
	overrunUntil time.Time
	pauseUntil   time.Time // the end of the latest pause that writes have waited for
}

func (c *Coordinator) backlogOf(node ring.NodeID) *backlog {
	b, known := c.backlogs.Load(node)
	if !known {
		b, _ = c.backlogs.LoadOrStore(node, &backlog{room: semaphore.NewWeighted(backlogBytes)})
	}
	return b.(*backlog)
}

func (b *backlog) isOverrun() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Before(b.overrunUntil)
}

// admit waits for room for one upload, and reports whether it got some. It gives up if ctx ends.
func (b *backlog) admit(ctx context.Context, cost int64, patience time.Duration) bool {
	for ; patience > 0; patience = b.morePatience() {
		waitCtx, cancel := context.WithTimeout(ctx, patience)
		err := b.room.Acquire(waitCtx, cost)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err == nil
		}
	}
	return false
}

// morePatience returns how much longer to wait for room. Healthy replicas pause too, so writes sit out a rare pause.
// Otherwise the replica is overrun.
func (b *backlog) morePatience() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if now.Sub(b.pauseUntil) > pauseEvery && now.Sub(b.overrunUntil) > pauseEvery {
		b.pauseUntil = now.Add(minorityStallTimeout)
	}
	if !now.Before(b.pauseUntil) {
		b.overrunUntil = now.Add(overrunTime)
	}
	return b.pauseUntil.Sub(now)
}

// trailOrDrop lets an unfinished upload go on behind its write, or else ends it. took is the time that the majority needed.
func (r *bodyReader) trailOrDrop(ctx context.Context, value register.Value, took time.Duration) {
	s := r.spread
	s.mu.Lock()
	running, cost := !r.detached, min(trailingCost+value.Length-r.offset, backlogBytes)
	s.mu.Unlock()
	if running && r.awaitRoom(ctx, cost, took) {
		return
	}
	if replica := s.replicaOn(r.node); r.dropUnlessStaged() && replica != nil {
		s.stragglers.Go(func() { replica.Unstage(value) }) // so that the accept does not wait there
	}
}

// dropUnlessStaged reports whether the replica lacks the value. The pump must have ended.
func (r *bodyReader) dropUnlessStaged() bool {
	r.spread.mu.Lock()
	defer r.spread.mu.Unlock()
	if r.staged() {
		return false
	}
	r.drop(errLeftBehind)
	r.spread.trim()
	return true
}

// awaitRoom enters the upload into its replica's backlog. It returns false if there is no room, or the upload has ended.
func (r *bodyReader) awaitRoom(ctx context.Context, cost int64, took time.Duration) bool {
	s := r.spread
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	if r.older {
		_ = sleep.For(ctx, olderGrace)
		return false
	}
	b := s.backlogOf(r.node)
	if !b.admit(ctx, cost, min(max(took, time.Millisecond), minorityStallTimeout)) {
		return false
	}
	s.mu.Lock()
	r.trailing = true
	s.mu.Unlock()
	b.uploads.Add(1)
	limit, cancelLimit := context.WithTimeout(s.stopping, trailingTimeout)
	context.AfterFunc(limit, func() { r.dropUnlessStaged() })
	context.AfterFunc(r.ctx, func() {
		cancelLimit()
		b.uploads.Add(-1)
		b.room.Release(cost)
	})
	return true
}

// lifetimeOf returns how long a replica may take for a message. If that is long, the context ends when the node stops
// or the caller calls end. Otherwise it is nil.
func (c *Coordinator) lifetimeOf(m *register.Message) (limit time.Duration, lifetime context.Context, end context.CancelFunc) {
	if m.Phase != register.Accept || m.Record.Value.Length <= register.InlineMax {
		return c.timeout, nil, func() {}
	}
	lifetime, end = context.WithCancel(c.stopping)
	return register.TransferTimeMax(m.Record.Value.Length), lifetime, end
}
