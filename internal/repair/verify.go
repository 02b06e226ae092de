package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/ring"
)

// A Verification tracks whether this node has complete copies of the partitions that are moving to it. A partition's
// next set of holders cannot take over from the current set until enough copies are complete (ring.Advance). Each node
// of the next set compares its copies with a majority of the current set. If the node is also in the current set, its
// own copies count towards that majority. The comparison pulls missing records like any repair round, so it also
// transfers the data to a new node.
//
// A complete copy has every record that a majority of the current set accepted before the move. The comparison finds
// each such record, because any two majorities share a node. Concurrent writes do not break this guarantee. During the
// move, a write needs a majority of both the current set and the next set. Together, these two sets are called the
// joint set.
//
// A delayed write from before the move does not break the guarantee either. Each replica set has an epoch number, and
// such a write carries the epoch of an earlier set. A replica answers the comparison only after it has entered the
// joint set's epoch. From then on, the replica acknowledges no write from an earlier epoch.
//
// A Verification reads no clock and is not safe for concurrent use.
type Verification struct {
	node       ring.NodeID
	moves      map[int]*move       // by partition
	lastPicked map[ring.NodeID]int // for each node, the value of picks when Next last picked that node
	picks      int                 // number of times that Next has picked a node
}

// A move tracks one moving partition whose next replica set includes this node.
type move struct {
	epoch   uint64 // epoch of the joint set
	current []ring.NodeID
	// compared lists the members of the current set from which this node has pulled all records. This node itself is
	// listed if it is in the current set.
	compared []ring.NodeID
}

func (m *move) complete() bool { return len(m.compared) > len(m.current)/2 }

// NewVerification returns a Verification for the given node, with no comparisons recorded.
func NewVerification(node ring.NodeID) Verification {
	return Verification{node: node, moves: map[int]*move{}, lastPicked: map[ring.NodeID]int{}}
}

// UpdateMoves updates the moves from the ring table. If a partition's epoch has changed, its earlier comparisons are
// discarded.
func (v *Verification) UpdateMoves(t *ring.Table) {
	for part, s := range t.Sets {
		m := v.moves[part]
		switch {
		case !slices.Contains(s.Next, v.node):
			delete(v.moves, part)
		case m == nil || m.epoch != s.Epoch:
			m = &move{epoch: s.Epoch, current: s.Current}
			v.moves[part] = m
			if slices.Contains(s.Current, v.node) {
				m.compared = []ring.NodeID{v.node}
			}
		}
	}
}

// Next returns the node to compare with next, and the partitions to compare. Nodes take turns, so that a node whose
// comparisons keep failing cannot block the move. Next returns node 0 if nothing is left to do, or if no suitable node
// is up.
func (v *Verification) Next(isUp func(ring.NodeID) bool) (node ring.NodeID, parts []int) {
	partsByNode := map[ring.NodeID][]int{}
	for part, m := range v.moves {
		for _, n := range m.current {
			if !m.complete() && !slices.Contains(m.compared, n) && isUp(n) {
				partsByNode[n] = append(partsByNode[n], part)
			}
		}
	}
	for n := range partsByNode {
		if node == 0 || v.lastPicked[n] < v.lastPicked[node] || v.lastPicked[n] == v.lastPicked[node] && n < node {
			node = n
		}
	}
	if node != 0 {
		v.picks++
		v.lastPicked[node] = v.picks
	}
	parts = partsByNode[node]
	slices.Sort(parts)
	return node, parts
}

// Compared notes that this node has all of a peer's records of a partition, in the given epoch. The caller must first
// raise this node's floor (the time at or below which it refuses ballots) to at least the peer's floor.
func (v *Verification) Compared(node ring.NodeID, part int, epoch uint64) {
	if m := v.moves[part]; m != nil && m.epoch == epoch && !slices.Contains(m.compared, node) {
		m.compared = append(m.compared, node)
	}
}

// Complete reports whether this node's copies of a partition are complete. It also returns the epoch of the replica set
// to which the answer applies. The epoch is 0 if the partition is not moving to a set that includes this node.
func (v *Verification) Complete(part int) (epoch uint64, complete bool) {
	if m := v.moves[part]; m != nil {
		return m.epoch, m.complete()
	}
	return 0, false
}

// list returns the moving partitions whose next replica set includes this node.
func (v *Verification) list() (moves []inventory.Move) {
	for part, m := range v.moves {
		moves = append(moves, inventory.Move{Partition: part, Epoch: m.epoch, Complete: m.complete()})
	}
	return moves
}

// verifyLoop completes this node's copies of moving partitions. It compares each partition with the current holders'
// copies and pulls the missing records.
func (r *Repairer) verifyLoop(ctx context.Context) {
	for sleep(ctx, pollInterval) {
		t := r.config.Table()
		r.mu.Lock()
		r.moves.UpdateMoves(t)
		r.mu.Unlock()
		up := map[ring.NodeID]bool{}
		for _, node := range r.peerIDs() {
			up[node] = r.isUp(node)
		}
		r.mu.Lock()
		node, parts := r.moves.Next(func(n ring.NodeID) bool { return up[n] })
		if node == 0 {
			r.moveError = ""
		}
		r.mu.Unlock()
		if node == 0 {
			continue
		}
		c := NewComparison(parts, nil)
		err := r.runRound(ctx, node, c)
		if err == nil {
			err = cmp.Or(r.recordComparison(ctx, node, t, c), c.firstErr)
		}
		r.mu.Lock()
		r.moveError = ""
		if err != nil {
			r.moveError = err.Error()
		}
		r.mu.Unlock()
	}
}

// recordComparison records the result of a comparison that began when t was the ring table. It first raises
// this node's floor to the peer's floor. If that fails, it records nothing.
func (r *Repairer) recordComparison(ctx context.Context, node ring.NodeID, t *ring.Table, c *Comparison) error {
	parts, floor := c.Complete()
	if len(parts) == 0 {
		return nil
	}
	if err := r.config.Clock.RaiseFloor(ctx, floor); err != nil {
		return fmt.Errorf("cannot save the time up to which deleted keys were purged: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, part := range parts {
		r.moves.Compared(node, part, t.Sets[part].Epoch)
	}
	return nil
}

// Complete reports whether this node's copies of a moving partition are complete. It also returns the epoch of the
// replica set to which the answer applies. The epoch is 0 if the partition is not moving to a set that includes this
// node.
func (r *Repairer) Complete(part int) (epoch uint64, complete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.moves.Complete(part)
}
