package repair

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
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
	node  ring.NodeID
	moves map[int]*move // by partition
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
	return Verification{node: node, moves: map[int]*move{}}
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

// needs reports whether a comparison with the node would bring a move closer to complete.
func (v *Verification) needs(node ring.NodeID, part int) bool {
	m := v.moves[part]
	return m != nil && !m.complete() && slices.Contains(m.current, node) && !slices.Contains(m.compared, node)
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
