package ring

import (
	"fmt"
	"slices"
	"strings"
)

// A node that loses its disk loses its copies permanently. If a majority of a partition's current holders survives, the
// partition moves as usual. If no majority survives, no quorum can form, and records may be lost.
//
// A replica set of two nodes is a special case: its quorum needs both nodes, so every record that Paxos chose is on
// both. Losing one node then loses no data. Such a set shrinks directly to the survivor, because an ordinary move would
// need a quorum of the old holders.

// survivors returns the nodes of Current that are not lost. A node is lost if its copies are permanently unavailable
// (see Progress.Lost).
func (s Set) survivors(lost func(NodeID) bool) []NodeID {
	return slices.DeleteFunc(slices.Clone(s.Current), lost)
}

// Survives reports whether the partition can continue without losing a chosen record. It can if a majority of Current
// survives, or if one of two nodes survives.
func (s Set) Survives(lost func(NodeID) bool) bool {
	survivors := len(s.survivors(lost))
	return survivors > len(s.Current)/2 || survivors == 1 && len(s.Current) == 2
}

// shrinkToSurvivors reduces a set that has lost its quorum to its surviving nodes. It returns false if the set still
// has a quorum, or if records could be lost.
func (s Set) shrinkToSurvivors(lost func(NodeID) bool) (Set, bool) {
	survivors := s.survivors(lost)
	if len(survivors) > len(s.Current)/2 || !s.Survives(lost) {
		return s, false
	}
	return Set{Current: survivors}, true
}

// A Loss lists the partitions that lose records.
type Loss struct {
	Gone   []int // no copy is left: all keys are lost
	Behind []int // some copies are left, but they may lack the newest writes
}

// None reports whether nothing is lost.
func (l Loss) None() bool { return len(l.Gone)+len(l.Behind) == 0 }

// String returns a human-readable description of the loss.
func (l Loss) String() string {
	var parts []string
	if n := len(l.Gone); n > 0 {
		parts = append(parts, fmt.Sprintf("all keys of %d partitions are lost, as no copy is left (partitions %s)", n, formatNumbers(l.Gone)))
	}
	if n := len(l.Behind); n > 0 {
		parts = append(parts, fmt.Sprintf("%d partitions keep at most half of their copies, which may lack the newest writes (partitions %s)", n, formatNumbers(l.Behind)))
	}
	if len(parts) == 0 {
		return "no key is lost"
	}
	return strings.Join(parts, "; ")
}

const numbersShown = 20

func formatNumbers(numbers []int) string {
	text := strings.Trim(fmt.Sprint(numbers[:min(len(numbers), numbersShown)]), "[]")
	if len(numbers) > numbersShown {
		text += " ..."
	}
	return strings.ReplaceAll(text, " ", ", ")
}

// AcceptLoss gives up on the lost nodes, and returns the table that replaces t. Each partition that has lost its
// majority shrinks to its surviving copies, even if that loses records. Partitions with no surviving copy are assigned
// to the fallback node, and start out empty.
func AcceptLoss(t *Table, lost func(NodeID) bool, fallback NodeID) (*Table, Loss) {
	var loss Loss
	changed := false
	next := &Table{Epoch: t.Epoch + 1, Sets: slices.Clone(t.Sets)}
	for part, s := range t.Sets {
		survivors := s.survivors(lost)
		switch {
		case len(survivors) > len(s.Current)/2:
			continue
		case len(survivors) == 0:
			survivors = []NodeID{fallback}
			loss.Gone = append(loss.Gone, part)
		case !s.Survives(lost):
			loss.Behind = append(loss.Behind, part)
		}
		next.Sets[part], changed = Set{Epoch: next.Epoch, Current: survivors}, true
	}
	if !changed {
		return t, loss
	}
	return next, loss
}
