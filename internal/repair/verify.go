package repair

import (
	"context"
	"slices"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/ring"
)

// A Verification finds the moving partitions whose copies on this node are complete, so that the next set can take over
// (ring.Advance). Each node of the next set compares its copies with a majority of the current set. A node in both sets
// counts towards that majority. The comparison pulls missing records as any round does, so it also fills a new node.
//
// A complete copy has every record that was chosen before the move, because a node of that majority has it. This holds
// although writes go on. During the move, a write needs a majority of both sets (the joint set). A replica answers only
// in its current epoch. So after showing its copies in the joint set's epoch, it acknowledges no write from an earlier
// epoch.
//
// A Verification reads no clock and is not safe for concurrent use.
type Verification struct {
	node  ring.NodeID
	moves map[int]*move       // by partition
	asked map[ring.NodeID]int // value of count when each node was last chosen
	count int                 // choices so far
}

// A move is a partition that moves to a set with this node.
type move struct {
	epoch    uint64 // epoch of the joint set
	current  []ring.NodeID
	compared []ring.NodeID // members of the current set whose records this node has; may include this node
}

func (m *move) complete() bool { return len(m.compared) > len(m.current)/2 }

// NewVerification returns the state of a node that has compared nothing since its start.
func NewVerification(node ring.NodeID) Verification {
	return Verification{node: node, moves: map[int]*move{}, asked: map[ring.NodeID]int{}}
}

// See updates the moves from the ring table. It discards comparisons from a set's earlier epochs.
func (v *Verification) See(t *ring.Table) {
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

// Next returns the partitions to compare next, and with which node. Nodes take turns, because a comparison with one of
// them may fail each time. Node 0 means that nothing is left to do, or that no suitable node is up.
func (v *Verification) Next(up func(ring.NodeID) bool) (node ring.NodeID, parts []int) {
	with := map[ring.NodeID][]int{}
	for part, m := range v.moves {
		for _, n := range m.current {
			if !m.complete() && !slices.Contains(m.compared, n) && up(n) {
				with[n] = append(with[n], part)
			}
		}
	}
	for n := range with {
		if node == 0 || v.asked[n] < v.asked[node] || v.asked[n] == v.asked[node] && n < node {
			node = n
		}
	}
	if node != 0 {
		v.count++
		v.asked[node] = v.count
	}
	parts = with[node]
	slices.Sort(parts)
	return node, parts
}

// Compared records that this node has all of a peer's records of a partition, in the given epoch. This node's floor
// must be at least as high as the peer's.
func (v *Verification) Compared(node ring.NodeID, part int, epoch uint64) {
	if m := v.moves[part]; m != nil && m.epoch == epoch && !slices.Contains(m.compared, node) {
		m.compared = append(m.compared, node)
	}
}

// Complete tells whether this node's copies of a partition are complete, and in which epoch of its set. The epoch is 0
// if the partition is not moving to a set with this node.
func (v *Verification) Complete(part int) (epoch uint64, complete bool) {
	if m := v.moves[part]; m != nil {
		return m.epoch, m.complete()
	}
	return 0, false
}

// list returns the partitions that move to a set with this node.
func (v *Verification) list() (moves []inventory.Move) {
	for part, m := range v.moves {
		moves = append(moves, inventory.Move{Partition: part, Epoch: m.epoch, Complete: m.complete()})
	}
	return moves
}

// verify compares this node's copies of moving partitions.
func (r *Repairer) verify(ctx context.Context) {
	for sleep(ctx, beat) {
		t := r.c.Table()
		r.mu.Lock()
		r.moves.See(t)
		r.mu.Unlock()
		up := map[ring.NodeID]bool{}
		for _, node := range r.others() {
			up[node] = r.up(node)
		}
		r.mu.Lock()
		node, parts := r.moves.Next(func(n ring.NodeID) bool { return up[n] })
		if node == 0 {
			r.obstacle = ""
		}
		r.mu.Unlock()
		if node == 0 {
			continue
		}
		c := NewComparison(parts, nil)
		err := r.runRound(ctx, node, c)
		if err == nil {
			err = c.failure
			r.compared(ctx, node, t, c)
		}
		r.mu.Lock()
		r.obstacle = ""
		if err != nil {
			r.obstacle = err.Error()
		}
		r.mu.Unlock()
	}
}

// compared takes in the result of a comparison that began when t was the ring table.
func (r *Repairer) compared(ctx context.Context, node ring.NodeID, t *ring.Table, c *Comparison) {
	parts, floor := c.Complete()
	if len(parts) == 0 || r.c.Clock.Rise(ctx, floor) != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, part := range parts {
		r.moves.Compared(node, part, t.Sets[part].Epoch)
	}
}

// Complete tells whether this node's copies of a moving partition are complete, and in which epoch of its set. The epoch
// is 0 if the partition is not moving to a set with this node.
func (r *Repairer) Complete(part int) (epoch uint64, complete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.moves.Complete(part)
}
