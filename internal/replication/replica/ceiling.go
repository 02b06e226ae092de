package replica

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/timing"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// The ceiling is a time that is kept on disk. This node promises and generates only ballots below the ceiling. A
// restarted node has forgotten its promises, but still knows that they all lie below the ceiling.
const (
	ceilingLead         = 6 * time.Second        // how far ahead of the clock a new ceiling is set
	minCeilingLead      = 3 * time.Second        // Run raises the ceiling when it is less than this far ahead of the clock
	tickInterval        = 1 * time.Second        // interval between ticks of Run
	raiseCeilingTimeout = 10 * time.Second       // timeout when Run raises the ceiling
	slowSync            = 300 * time.Millisecond // see SlowSync
	maxSlowSync         = 5 * time.Second        // no write succeeds beyond this
	assumedSlowSync     = 2 * time.Second        // see NoteSlowPeer
)

// Run does the replica's background work until ctx ends. It keeps the ceiling ahead of the clock, raises the floor (see
// Floor), and removes the tombstones that are ready to be purged.
//
// The replica also works without Run, but requests then wait for each new ceiling, old promises stay in memory longer,
// and tombstones are never removed.
func (r *Replica) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { r.followSlowPeers(ctx) })
	for range sleep.Every(ctx, tickInterval) {
		r.tick(ctx)
		if !r.purging.Swap(true) {
			background.Go(func() { r.purge(ctx) }) // in the background, so that purges do not delay r.tick
		}
	}
	return nil
}

func (r *Replica) tick(ctx context.Context) {
	r.mu.Lock()
	r.acceptor.Tick(r.clock.Time(r.wall.now()))
	r.mu.Unlock()
	r.keepAhead(ctx, r.SlowSync())
}

// keepAhead raises the ceiling in time, if it is in use or syncs are slow. A write on slow disks has no time for a raise
// at one replica after another.
func (r *Replica) keepAhead(ctx context.Context, syncTime time.Duration) {
	r.mu.Lock()
	wanted := r.clock.Time(r.wall.now()).Add(minCeilingLead + 2*syncTime) // a raise may wait for one sync, and needs another
	covered := r.acceptor.Covers(wanted)
	r.mu.Unlock()
	if covered || r.Unfit() != nil || !r.active.Swap(false) && !r.ceilingStuck.Load() && syncTime == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, raiseCeilingTimeout)
	defer cancel()
	_ = r.raiseCeiling(ctx, wanted, false) // errors go to Events.CeilingRaised; requests retry on demand
}

// NoteSlowPeer says that another node's syncs are slow. Disks often slow down together, so this node raises its ceiling
// before a request has to wait for that.
func (r *Replica) NoteSlowPeer() {
	select {
	case r.slowPeer <- struct{}{}:
	default:
	}
}

func (r *Replica) followSlowPeers(ctx context.Context) {
	for {
		select {
		case <-r.slowPeer:
			r.keepAhead(ctx, assumedSlowSync)
		case <-ctx.Done():
			return
		}
	}
}

// SlowSync returns how long it takes to raise the ceiling, or 0 if that is quick.
func (r *Replica) SlowSync() time.Duration {
	took := time.Duration(r.raiseTook.Load())
	if since := r.raisingSince.Load(); since != nil {
		took = max(took, time.Since(*since))
	}
	if took < slowSync {
		return 0
	}
	return min(took, maxSlowSync)
}

// Wall returns this node's wall clock. Unlike the hybrid clock, it does not follow other nodes.
func (r *Replica) Wall() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.wall.now()
}

// Stamp generates a new stamp: a unique timestamp from this node's hybrid clock. The result lies above the given time,
// and above every stamp that this node has generated or received. The call blocks until the durable ceiling lies above
// the result. Errors: *register.SkewError; those of Unfit, the store or ctx.
func (r *Replica) Stamp(ctx context.Context, above register.Time) (register.Stamp, error) {
	r.markActive()
	r.mu.Lock()
	wall := r.wall.now()
	if err := cmp.Or(r.Unfit(), r.clock.Merge(above, wall)); err != nil {
		r.mu.Unlock()
		return register.Stamp{}, err
	}
	s := r.clock.Now(wall)
	r.used = max(r.used, s.Time)
	covered := r.acceptor.Covers(s.Time)
	r.mu.Unlock()
	if !covered {
		defer timing.Begin(ctx).End(timing.Ballot, s.Node)
		if err := r.raiseCeiling(ctx, s.Time, true); err != nil {
			return register.Stamp{}, err
		}
	}
	return s, nil
}

// markActive records that the ceiling is in use, so that Run keeps it ahead of the clock.
func (r *Replica) markActive() {
	if !r.active.Load() { // skip the redundant write, so that the cache line stays shared
		r.active.Store(true)
	}
}

// Merge advances the clock to a hybrid time that came with a message. It returns a *register.SkewError if that time is
// too far ahead.
func (r *Replica) Merge(remote register.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.clock.Merge(remote, r.wall.now())
}

// Floor returns the time at or below which this replica refuses all ballots. Tombstones at or below that time may have
// been purged.
func (r *Replica) Floor() register.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acceptor.Floor()
}

// RaiseFloor raises this replica's floor to another node's floor. The floor is kept only in memory, and a restart sets
// it to the ceiling. So RaiseFloor first persists a ceiling above the new floor; otherwise a restart could lower the
// floor. Errors: *register.SkewError; those of Unfit, the store or ctx.
func (r *Replica) RaiseFloor(ctx context.Context, floor register.Time) error {
	if err := cmp.Or(r.Unfit(), r.Merge(floor)); err != nil {
		return err
	}
	if err := r.raiseCeiling(ctx, floor, true); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.acceptor.RaiseFloor(floor)
	return nil
}

// raiseCeiling persists a ceiling above t. Callers run one at a time. Each new ceiling includes a margin of
// ceilingLead. So a waiting caller usually finds that the previous caller has raised the ceiling far enough. onDemand
// is true if a request waits for the result.
func (r *Replica) raiseCeiling(ctx context.Context, t register.Time, onDemand bool) error {
	if locked, err := r.lockCeiling(ctx, t); !locked {
		return err
	}
	defer func() { <-r.ceilingSem }()
	r.mu.Lock()
	covered := r.acceptor.Covers(t)
	ceiling := max(t, r.clock.Time(r.wall.now())).Add(ceilingLead)
	r.mu.Unlock()
	if covered {
		return nil
	}
	began := time.Now()
	r.raisingSince.Store(&began)
	_, err := hang.Call(r.disk, func() (struct{}, error) { return struct{}{}, r.store.RaiseCeiling(ctx, ceiling) }, nil)
	r.raiseTook.Store(int64(time.Since(began)))
	r.raisingSince.Store(nil)
	r.ceilingStuck.Store(err != nil)
	if r.events.CeilingRaised != nil {
		r.events.CeilingRaised(ceiling, time.Since(began), onDemand, err)
	}
	if err != nil {
		return fmt.Errorf("raise the promise ceiling: %w", unwrapUnknown(err))
	}
	r.mu.Lock()
	r.acceptor.CeilingRaised(ceiling)
	close(r.raised)
	r.raised = make(chan struct{})
	r.mu.Unlock()
	return nil
}

// lockCeiling takes r.ceilingSem, unless another raise covers t meanwhile. So no request waits for a raise that it does
// not need.
func (r *Replica) lockCeiling(ctx context.Context, t register.Time) (locked bool, err error) {
	for {
		r.mu.Lock()
		covered, raised := r.acceptor.Covers(t), r.raised
		r.mu.Unlock()
		if covered {
			return false, nil
		}
		select {
		case r.ceilingSem <- struct{}{}:
			return true, nil
		case <-raised:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}
