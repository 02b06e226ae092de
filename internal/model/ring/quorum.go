package ring

import (
	"iter"
	"math/bits"
	"slices"
)

// ReplicasMax is the largest number of nodes in Current, and in Next.
const ReplicasMax = 7

// A Set lists the holders of one partition in preference order, which is the order in which they are asked. While Next
// is empty, a quorum is a majority of Current; otherwise it is a majority of Current plus a majority of Next. So a
// quorum during a move shares a node with every quorum from before the move, and with every quorum from after it.
type Set struct {
	Epoch   uint64   // version of the ring table in which the holders last changed; reordering is not a change
	Current []NodeID // 1 to ReplicasMax, no duplicates
	Next    []NodeID // empty unless the partition is moving; same limits as Current
}

// Members yields each node of the set once: Current in preference order, then the nodes that are in Next only.
func (s Set) Members() iter.Seq[NodeID] {
	return func(yield func(NodeID) bool) {
		for _, n := range s.Current {
			if !yield(n) {
				return
			}
		}
		for _, n := range s.Next {
			if !slices.Contains(s.Current, n) && !yield(n) {
				return
			}
		}
	}
}

// Holds reports whether node is in Current or in Next.
func (s Set) Holds(node NodeID) bool {
	return slices.Contains(s.Current, node) || slices.Contains(s.Next, node)
}

// Without returns s with node removed. Every quorum of the result shares a node with every quorum of s. If node is the
// only member of Current or of Next, the result is empty.
func (s Set) Without(node NodeID) Set {
	others := func(nodes []NodeID) []NodeID {
		return slices.DeleteFunc(slices.Clone(nodes), func(n NodeID) bool { return n == node })
	}
	o := Set{Epoch: s.Epoch, Current: others(s.Current), Next: others(s.Next)}
	if len(o.Current) == 0 || len(s.Next) > 0 && len(o.Next) == 0 {
		return Set{Epoch: s.Epoch}
	}
	return o
}

// A Verdict is the outcome of a vote, given the answers so far.
type Verdict uint8

// A vote is Won once a quorum has said yes, and Lost once that has become impossible. Until then, it is Open.
const (
	Open Verdict = iota
	Won
	Lost
)

func (v Verdict) String() string {
	return [...]string{"open", "won", "lost"}[v]
}

// Votes holds the answers of a set's members to one question. It is a value type: copies are independent, and it does
// not allocate.
type Votes struct {
	set      Set
	acks     uint16 // bit i stands for Current[i], and bit ReplicasMax+i for Next[i]
	refusals uint16
}

// Votes begins a vote in which nobody has answered.
func (s Set) Votes() Votes { return Votes{set: s} }

// Ack notes that node said yes. It does nothing if node has already answered. A node outside the set has no vote.
func (v *Votes) Ack(node NodeID) { v.acks |= v.bits(node) &^ v.refusals }

// Refuse notes that node said no. Like Ack, it ignores repeated answers and nodes outside the set.
func (v *Votes) Refuse(node NodeID) { v.refusals |= v.bits(node) &^ v.acks }

// bits returns node's mask for v.acks and v.refusals: one bit, or two if the node is in both Current and Next.
func (v *Votes) bits(node NodeID) uint16 {
	var mask uint16
	if i := slices.Index(v.set.Current, node); i >= 0 {
		mask |= 1 << i
	}
	if i := slices.Index(v.set.Next, node); i >= 0 {
		mask |= 1 << (ReplicasMax + i)
	}
	return mask
}

// Verdict returns the outcome of the vote so far. Won and Lost are final, whatever arrives later.
func (v *Votes) Verdict() Verdict {
	const current, next = 1<<ReplicasMax - 1, (1<<ReplicasMax - 1) << ReplicasMax
	currentVerdict := majority(len(v.set.Current), v.acks&current, v.refusals&current)
	if len(v.set.Next) == 0 {
		return currentVerdict
	}
	nextVerdict := majority(len(v.set.Next), v.acks&next, v.refusals&next)
	if currentVerdict == Lost || nextVerdict == Lost {
		return Lost
	}
	return min(currentVerdict, nextVerdict) // Open unless both are Won
}

func majority(nodes int, acks, refusals uint16) Verdict {
	quorum := nodes/2 + 1
	if bits.OnesCount16(acks) >= quorum {
		return Won
	}
	if nodes-bits.OnesCount16(refusals) < quorum {
		return Lost
	}
	return Open
}
