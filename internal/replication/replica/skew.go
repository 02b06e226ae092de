package replica

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Nodes refuse times that are more than register.MaxAhead ahead of their own. A node still gets that far ahead if it
// starts with a wrong clock, or with a ceiling that it stored under one. CompareClocks closes such a gap:
//
//   - If a majority of the members is ahead, the others follow them.
//   - Otherwise a node that is ahead refuses all work, and searches its records for the highest ballot.
//   - If that ballot is far ahead too, the node cannot go back, so the others follow it.
//   - If not, the node lowers its hybrid clock, floor and ceiling (it rewinds), once its system clock is right.
//
// A rewind breaks no promise that matters. Its target lies above every ballot that any member has stored, and above
// every ballot that a member has generated or was asked about since it started. So a promise above the target was made
// to a proposer that is gone, and no member has accepted a record from that round.

// minRewind is the smallest rewind that is worth doing. While the system clock is still wrong, the gain is smaller.
const minRewind = time.Minute

// A ClockReport is what a node tells the others about its hybrid clock.
type ClockReport struct {
	Now register.Time
	// A node sets the other fields only while it refuses work for being ahead, and only after it has searched its records.
	Stored register.Time // the highest ballot of its records
	Bound  register.Time // not below Stored, nor below any ballot that it has generated or was asked about in this run
}

// PeerClocks is what heartbeats say about the other members' clocks.
type PeerClocks struct {
	Reports map[ring.NodeID]ClockReport // of each other member that is up
	Members int                         // including this node
}

func (p PeerClocks) complete() bool { return len(p.Reports) == p.Members-1 }

// ClockReport returns what this node tells the others.
func (r *Replica) ClockReport() ClockReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	return ClockReport{Now: r.clock.Time(r.wall.now()), Stored: r.stored, Bound: r.bound()}
}

// bound returns ClockReport.Bound. The caller holds mu.
func (r *Replica) bound() register.Time {
	if r.stored == 0 {
		return 0
	}
	return max(r.stored, r.used)
}

// CompareClocks compares this node's clock with those of the other members, and acts as described above. It returns by
// how much it has moved the hybrid clock. Calls must not overlap. Errors: those of the store or ctx.
func (r *Replica) CompareClocks(ctx context.Context, peers PeerClocks) (moved time.Duration, err error) {
	r.mu.Lock()
	r.confirmStep(peers)
	moved = r.follow(peers)
	r.mu.Unlock()
	if !r.checkLead(peers) {
		return moved, nil
	}
	if err := r.searchRecords(ctx); err != nil || !peers.complete() {
		return moved, err
	}
	rewound, err := r.rewind(ctx, peers)
	r.checkLead(peers)
	return moved + rewound, err
}

// confirmStep follows an ignored step of the system clock if another node has that time too. That is the case when NTP
// corrects a clock that was far behind at the start. The caller holds mu.
func (r *Replica) confirmStep(peers PeerClocks) {
	system := r.wall.now().Add(r.wall.ignored)
	for _, p := range peers.Reports {
		if r.wall.ignored > 0 && p.Now.Wall().Sub(system).Abs() < register.MaxAhead/2 {
			r.wall.reset()
		}
	}
}

// follow advances the clock to a majority that is far ahead, or to a record that is. The caller holds mu.
func (r *Replica) follow(peers PeerClocks) (moved time.Duration) {
	now := r.clock.Time(r.wall.now())
	var ahead int
	var lowest, stored register.Time
	for _, p := range peers.Reports {
		if p.Now > now.Add(register.MaxAhead) {
			if ahead++; ahead == 1 || p.Now < lowest {
				lowest = p.Now
			}
			stored = max(stored, p.Stored)
		}
	}
	target := stored
	if ahead > peers.Members/2 {
		target = max(stored, lowest)
	}
	if target <= now.Add(register.MaxAhead) {
		return 0
	}
	r.clock.Set(target)
	return target.Wall().Sub(now.Wall())
}

// checkLead reports whether this node is far ahead of another one, without a majority on its side. If so, the replica
// refuses all work until a later call finds otherwise.
func (r *Replica) checkLead(peers PeerClocks) bool {
	if len(peers.Reports) == 0 && !peers.complete() {
		return r.lead.Load() > 0 // nothing to compare with
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock.Time(r.wall.now())
	lead, alongside := time.Duration(0), 1
	for _, p := range peers.Reports {
		if gap := now.Wall().Sub(p.Now.Wall()); gap > register.MaxAhead {
			lead = max(lead, gap)
		} else {
			alongside++
		}
	}
	if lead == 0 || alongside > peers.Members/2 {
		lead, r.stored = 0, 0
	}
	r.lead.Store(int64(lead))
	return lead > 0
}

// searchRecords finds the highest stored ballot, unless it is known. The replica refuses new work meanwhile, and
// r.used covers the writes that are still under way.
func (r *Replica) searchRecords(ctx context.Context) error {
	if r.ClockReport().Stored != 0 {
		return nil
	}
	highest, err := r.store.HighestBallot(ctx)
	if err != nil {
		return fmt.Errorf("search the records for the highest ballot: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stored = max(highest, 1)
	return nil
}

// rewind lowers the clock, floor and ceiling as far as is safe. It lowers the ceiling in memory first, so that the
// replica makes no promise above the one on disk.
func (r *Replica) rewind(ctx context.Context, peers PeerClocks) (moved time.Duration, err error) {
	select {
	case r.ceilingSem <- struct{}{}:
		defer func() { <-r.ceilingSem }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	r.mu.Lock()
	wall := r.wall.now()
	now, target := r.clock.Time(wall), max(r.bound(), register.TimeOf(wall))
	for _, p := range peers.Reports {
		target = max(target, cmp.Or(p.Bound, p.Now)) // a clock is never behind a ballot that its node knows
	}
	if target = target.Add(ceilingLead); target.Add(minRewind) > now {
		r.mu.Unlock()
		return 0, nil
	}
	r.clock.Set(target)
	r.acceptor.Rewind(target)
	r.wall.reset()
	r.mu.Unlock()
	if err = r.store.LowerCeiling(ctx, target); err != nil {
		err = fmt.Errorf("lower the promise ceiling: %w", unwrapUnknown(err))
	}
	return target.Wall().Sub(now.Wall()), err
}

// admit merges the time of a message, and notes it so that no rewind goes below it. Errors: *register.SkewError; those
// of Unfit.
func (r *Replica) admit(t register.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.Unfit(); err != nil {
		return err
	}
	err := r.clock.Merge(t, r.wall.now())
	if err == nil {
		r.used = max(r.used, t)
	}
	return err
}

// Unfit returns why the replica refuses all work: register.ErrHung, or an error that wraps register.ErrClock. It
// returns nil if the replica works.
func (r *Replica) Unfit() error {
	if err := r.disk.Err(); err != nil {
		return err
	}
	if lead := time.Duration(r.lead.Load()); lead > 0 {
		return fmt.Errorf("%w (by %v)", register.ErrClock, lead.Round(time.Minute))
	}
	return nil
}
