package ring

import (
	"math"
	"math/bits"
)

// Partitions is a set of partition numbers, one bit each. It is a string, so it is comparable and safe to share.
type Partitions string

// NewPartitions returns the set of the given partitions.
func NewPartitions(parts []int) Partitions {
	var set []byte
	for _, part := range parts {
		for len(set) <= part/8 {
			set = append(set, 0)
		}
		set[part/8] |= 1 << (part % 8)
	}
	return Partitions(set)
}

// AllPartitions returns the set of all partitions of a ring of the given size.
func AllPartitions(size int) Partitions {
	parts := make([]int, size)
	for part := range parts {
		parts[part] = part
	}
	return NewPartitions(parts)
}

// Has reports whether the set contains the partition.
func (p Partitions) Has(part int) bool { return part/8 < len(p) && p[part/8]&(1<<(part%8)) != 0 }

// Len counts the partitions in the set.
func (p Partitions) Len() (n int) {
	for i := range len(p) {
		n += bits.OnesCount8(p[i])
	}
	return n
}

// A Condition describes a node and its copies. The zero value stands for a node that is down or lost.
type Condition struct {
	Up         bool
	ReadOnly   bool       // its disk is full or has failed
	Behind     bool       // writes have yet to reach it, so none of its copies counts as complete
	Incomplete Partitions // copies that are still being filled, or that may have missed writes
	Damaged    Partitions // copies with damaged keys; the node gives no answer for those keys
	// StuckAt is the epoch of the node's table if the node cannot adopt a newer one, and otherwise 0. Such a node does
	// not answer for partitions whose holders have changed since.
	StuckAt uint64
}

// A Health says what requests for a partition's keys get. Higher values are worse.
type Health uint8

const (
	Healthy     Health = iota
	Degraded           // all keys are served, but a copy is missing
	Damaged            // the quorum depends on a damaged copy, so the damaged keys cannot be read
	ReadOnly           // writes have no quorum
	Unavailable        // reads and writes have no quorum
)

// A Redundancy describes the copies of one partition.
type Redundancy struct {
	Health   Health
	Complete int // reachable copies that have every key, and that take writes
	// Spare is how many more holders may fail while the complete copies still form a quorum. It is negative if they
	// form none.
	Spare int
}

// Redundancy judges one partition. Every report on the cluster's health is derived from this function. nodes has the
// condition of each node that is up, and wanted is the number of copies that a partition should have.
//
// An incomplete copy counts as missing, but it still votes: a read that finds it behind repairs it. That takes a write.
// So if writes have no quorum, only complete copies can serve reads.
func (t *Table) Redundancy(part int, nodes map[NodeID]Condition, wanted int) Redundancy {
	s := t.Sets[part]
	var r Redundancy
	readable, writable, intact := s.Votes(), s.Votes(), s.Votes()
	intactNext := 0
	for node := range s.Members() {
		c := nodes[node]
		if !c.answers(s) {
			continue
		}
		if c.filled(s, part, node) {
			readable.Ack(node)
		}
		if c.ReadOnly {
			continue
		}
		writable.Ack(node)
		if c.Damaged.Has(part) {
			continue
		}
		intact.Ack(node)
		if t.IsComplete(part, node, c) {
			r.Complete++
		}
		if !s.Leaves(node) {
			intactNext++
		}
	}
	r.Spare = r.Complete - (len(s.Current)/2 + 1)
	if len(s.Next) > 0 {
		r.Spare = min(r.Spare, intactNext-(len(s.Next)/2+1))
	}
	switch {
	case writable.Verdict() != Won && readable.Verdict() != Won:
		r.Health = Unavailable
	case writable.Verdict() != Won:
		r.Health = ReadOnly
	case intact.Verdict() != Won:
		r.Health = Damaged
	case r.Complete < max(len(s.Current), wanted):
		r.Health = Degraded
	}
	return r
}

// IsComplete reports whether a holder's copy of a partition counts towards Redundancy.Complete.
func (t *Table) IsComplete(part int, node NodeID, c Condition) bool {
	s := t.Sets[part]
	return c.answers(s) && c.filled(s, part, node) && !c.Behind && !c.ReadOnly && !c.Damaged.Has(part)
}

func (c Condition) answers(s Set) bool { return c.Up && (c.StuckAt == 0 || c.StuckAt >= s.Epoch) }

func (c Condition) filled(s Set, part int, node NodeID) bool {
	return !c.Incomplete.Has(part) && !s.Joins(node)
}

// An Assessment sums up the Redundancy of all partitions.
type Assessment struct {
	Count    [Unavailable + 1]int // partitions by their Health
	Complete int                  // the lowest of any partition
	Spare    int                  // the lowest of any partition
}

// Assess judges all partitions; see Table.Redundancy.
func (t *Table) Assess(nodes map[NodeID]Condition, wanted int) Assessment {
	a := Assessment{Complete: math.MaxInt, Spare: math.MaxInt}
	for part := range t.Sets {
		r := t.Redundancy(part, nodes, wanted)
		a.Count[r.Health]++
		a.Complete, a.Spare = min(a.Complete, r.Complete), min(a.Spare, r.Spare)
	}
	return a
}

// Served reports whether all keys can be read and written.
func (a Assessment) Served() bool {
	return a.Count[Damaged]+a.Count[ReadOnly]+a.Count[Unavailable] == 0
}
