package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	fillConcurrency = 4  // fills that run at once, between near nodes
	stretchMax      = 16 // see Repairer.updateStretch
	nearRTT         = 3 * time.Millisecond
	hintsWaitMax    = maxPostponement // longest time for which fills wait for the replay of hints to this node
)

// fillLoop completes this node's copies. It runs the fills that the Filler hands out.
func (r *Repairer) fillLoop(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	ended, running := make(chan struct{}, fillConcurrency*stretchMax), 0
	wait := hintsWait{wanted: true}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ended:
			running--
		case <-poll.C:
			r.updateStretch()
		}
		if r.updateFiller() {
			wait = hintsWait{wanted: true}
		}
		if r.awaitsHints(ctx, &wait) {
			continue
		}
		for ; running < fillConcurrency*r.stretched(stretchMax); running++ {
			r.mu.Lock()
			fill, ok := r.filler.Next(time.Now(), r.upCache())
			r.mu.Unlock()
			if !ok {
				break
			}
			wg.Go(func() {
				r.runFill(ctx, fill)
				ended <- struct{}{}
			})
		}
	}
}

// updateStretch notes how many times farther than nearRTT the most distant peer is. Copying mostly waits for answers, so
// that much more of it must run at once.
func (r *Repairer) updateStretch() {
	var rtt time.Duration
	for _, node := range r.peerIDs() {
		rtt = max(rtt, r.config.Link(node).RTT)
	}
	if !health.Far(rtt, 0) {
		rtt = 0
	}
	r.stretch.Store(int64(rtt / nearRTT))
}

// stretched returns the factor of updateStretch, between 1 and limit.
func (r *Repairer) stretched(limit int) int { return min(max(int(r.stretch.Load()), 1), limit) }

// updateFiller tells the Filler about the ring table and the peers, and tells the schedule whether this node is
// catching up. It reports whether the node has just been cut off, or has fallen behind otherwise.
func (r *Repairer) updateFiller() (cutOff bool) {
	r.mu.Lock()
	r.filler.Update(r.config.Table())
	cutOff, r.fellBehind = r.filler.copies.noteCutOff(r.upCache()) || r.fellBehind, false
	took := r.schedule.setCatchingUp(time.Now(), r.filler.copies.catchingUp())
	r.mu.Unlock()
	if took > 0 && r.config.Events.CaughtUp != nil && len(r.peerIDs()) > 0 {
		r.config.Events.CaughtUp(took)
	}
	return cutOff
}

// A hintsWait delays the fills of a node that has just returned. Hints name the keys that it missed, so their replay
// needs no listings. A fill at the same time would copy those keys twice.
type hintsWait struct {
	wanted bool
	began  time.Time // when a fill could first have run
}

// awaitsHints reports whether fills must still wait for hints.
func (r *Repairer) awaitsHints(ctx context.Context, w *hintsWait) bool {
	if !w.wanted {
		return false
	}
	r.mu.Lock()
	pending := r.filler.anyPending(r.upCache())
	w.wanted = r.filler.copies.catchingUp()
	r.mu.Unlock()
	if !w.wanted || !pending {
		return false
	}
	if w.began.IsZero() {
		w.began = time.Now()
	}
	hasHints, _ := r.askForHints(ctx, 0, r.peersUp())
	w.wanted = hasHints && time.Since(w.began) < hintsWaitMax
	return w.wanted
}

// runFill carries out one fill. Unlike a round, it expects differences, so it does not wait for writes in flight.
func (r *Repairer) runFill(ctx context.Context, fill Fill) {
	c := NewComparison(fill.Parts, nil)
	c.Awaited()
	c.stopIfFull = true
	err := r.runRound(ctx, fill.Source, c)
	if err == nil {
		err = cmp.Or(r.recordComparison(ctx, fill, c), c.firstErr)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.filler.Update(r.config.Table())
	r.filler.Ended(time.Now(), fill, err)
}

// recordComparison records the result of a fill. If necessary, it first raises this node's floor to the source's floor.
// If that fails, it records nothing.
func (r *Repairer) recordComparison(ctx context.Context, fill Fill, c *Comparison) error {
	if _, floor := c.Complete(); fill.NeedsFloor && len(c.pulled()) > 0 {
		if err := r.config.Clock.RaiseFloor(ctx, floor); err != nil {
			return fmt.Errorf("cannot save the time up to which deleted keys were purged: %w", err)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.filler.Compared(fill, c)
	return nil
}

// OutOfSpace reports whether a copy stays incomplete because this node's disk has refused one of its values.
func (r *Repairer) OutOfSpace() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.filler.Update(r.config.Table())
	for s, retry := range r.filler.retries {
		// A Paxos round may fail for the full disks of other nodes.
		if _, others := errors.AsType[*register.QuorumError](retry.err); !others && errors.Is(retry.err, register.ErrFull) && r.filler.needs(s) {
			return true
		}
	}
	return false
}

// Complete reports whether this node's copies of a moving partition are complete. It also returns the epoch of the
// replica set to which the answer applies. The epoch is 0 if the partition is not moving to a set that includes this
// node.
func (r *Repairer) Complete(part int) (epoch uint64, complete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.filler.Complete(part)
}
