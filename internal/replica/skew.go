package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// Nodes refuse times that are more than register.MaxAhead ahead of their own. A node still gets that far ahead if it
// starts with a wrong clock, or with a ceiling that it stored under one. CompareClocks closes such a gap:
//
//   - If the nodes that are ahead form a quorum of some partition, they may have stored records at their time. They
//     cannot go back, so the others follow them.
//   - Otherwise a node that is ahead refuses all work. Once its system clock is right, it lowers its hybrid clock,
//     floor and ceiling (it rewinds).
//
// A rewind breaks no promise that matters. Its target lies above all times that this node has generated or received
// since it started, and above the clock of every other member. A member's clock is never behind a ballot that it has
// generated or promised, even after a restart. So a ballot above the target can only stem from an earlier run of this
// node, and no other node has promised it. This node alone is no quorum. So no accept was sent at that ballot, and
// none will be, because its proposer is gone.

// minRewind is the smallest rewind that is worth doing. While the system clock is still wrong, the gain is smaller.
const minRewind = time.Minute

// PeerClocks is what heartbeats say about the other members' clocks.
type PeerClocks struct {
	Times    map[ring.NodeID]register.Time // the hybrid time of each member that is up
	Complete bool                          // Times has all other members
	Table    *ring.Table
}

// CompareClocks compares this node's clock with those of the other members, and acts as described above. It returns by
// how much it has moved the hybrid clock. Errors: those of the store or ctx.
func (r *Replica) CompareClocks(ctx context.Context, peers PeerClocks) (moved time.Duration, err error) {
	r.mu.Lock()
	r.confirmStep(peers)
	moved = r.followQuorum(peers)
	r.mu.Unlock()
	if r.checkLead(peers) && peers.Complete {
		moved, err = r.rewind(ctx, peers)
		r.checkLead(peers)
	}
	return moved, err
}

// confirmStep follows an ignored step of the system clock if another node has that time too. That is the case when NTP
// corrects a clock that was far behind at the start. The caller holds mu.
func (r *Replica) confirmStep(peers PeerClocks) {
	system := r.wall.now().Add(r.wall.ignored)
	for _, t := range peers.Times {
		if r.wall.ignored > 0 && t.Wall().Sub(system).Abs() < register.MaxAhead/2 {
			r.wall.reset()
		}
	}
}

// followQuorum advances the clock to that of nodes that are far ahead, if they form a quorum. The caller holds mu.
func (r *Replica) followQuorum(peers PeerClocks) (moved time.Duration) {
	now := r.clock.Time(r.wall.now())
	isAhead := func(node ring.NodeID) bool { return peers.Times[node] > now.Add(register.MaxAhead) }
	var lowest register.Time
	for node, t := range peers.Times {
		if isAhead(node) && (lowest == 0 || t < lowest) {
			lowest = t
		}
	}
	if lowest == 0 || !formQuorum(peers.Table, isAhead) {
		return 0
	}
	r.clock.Set(lowest)
	return lowest.Wall().Sub(now.Wall())
}

// checkLead reports whether this node is far ahead of another one, without a quorum on its side. If so, the replica
// refuses all work until a later call finds otherwise.
func (r *Replica) checkLead(peers PeerClocks) bool {
	if len(peers.Times) == 0 && !peers.Complete {
		return r.lead.Load() > 0 // nothing to compare with
	}
	r.mu.Lock()
	now := r.clock.Time(r.wall.now())
	r.mu.Unlock()
	var lead time.Duration
	for _, t := range peers.Times {
		lead = max(lead, now.Wall().Sub(t.Wall()))
	}
	keepsUp := func(node ring.NodeID) bool {
		t, up := peers.Times[node]
		return node == r.node || up && t.Add(register.MaxAhead) >= now
	}
	if lead <= register.MaxAhead || formQuorum(peers.Table, keepsUp) {
		lead = 0
	}
	r.lead.Store(int64(lead))
	return lead > 0
}

// formQuorum reports whether the chosen nodes are a majority of some partition's holders.
func formQuorum(t *ring.Table, chosen func(ring.NodeID) bool) bool {
	for _, set := range t.Sets {
		votes := 0
		for _, node := range set.Current {
			if chosen(node) {
				votes++
			}
		}
		if votes > len(set.Current)/2 {
			return true
		}
	}
	return false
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
	now, target := r.clock.Time(wall), max(r.used, register.TimeOf(wall))
	for _, t := range peers.Times {
		target = max(target, t)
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
