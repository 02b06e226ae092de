package ring

import (
	"math/bits"
	"slices"
	"testing"
)

// Set.Survives must return true in exactly two cases. Either a majority of the set survives, or every record that may
// have been chosen is on a majority of the survivors. Later moves rely on one of these conditions.
func TestSurvivorsHaveEveryChosenRecord(t *testing.T) {
	all := []NodeID{1, 2, 3, 4, 5, 6, 7}
	for size := 1; size <= len(all); size++ {
		s := Set{Current: all[:size]}
		for lost := range 1 << size {
			gone := func(n NodeID) bool { return lost&(1<<(n-1)) != 0 }
			survivors := uint(1<<size - 1 - lost)
			want := survivors != 0
			for old := range uint(1 << size) {
				if bits.OnesCount(old) > size/2 {
					want = want && bits.OnesCount(old&survivors) > bits.OnesCount(survivors)/2
				}
			}
			if bits.OnesCount(survivors) > size/2 {
				want = true
			}
			if got := s.Survives(gone); got != want {
				t.Fatalf("%d copies, %b lost: survives %v, want %v", size, lost, got, want)
			}
		}
	}
}

func TestPartitionGoesOnWithOneOfTwoCopies(t *testing.T) {
	gone := func(n NodeID) bool { return n == 2 }
	p := &Progress{Up: func(n NodeID) bool { return n != 2 }, Gone: gone, Lost: gone}
	current := &Table{Epoch: 5, Sets: []Set{{Epoch: 5, Current: []NodeID{1, 2}}, {Epoch: 4, Current: []NodeID{1, 2}, Next: []NodeID{1, 3}}, {Epoch: 3, Current: []NodeID{2, 3, 1}}}}
	target := &Table{Epoch: 6, Sets: []Set{{Current: []NodeID{1, 3}}, {Current: []NodeID{1, 3}}, {Current: []NodeID{1, 3}}}}
	for range 20 {
		for part, s := range current.Sets {
			for n := range s.Members() {
				if n != 2 {
					p.Report(n, part, s.Epoch, true)
				}
			}
		}
		current = Advance(current, target, p, 10)
	}
	for part, s := range current.Sets {
		if !SameNodes(s.Current, []NodeID{1, 3}) || len(s.Next) > 0 {
			t.Errorf("partition %d has the set %v, want nodes 1 and 3 and no move", part, s)
		}
	}
}

func TestAcceptLossNamesWhatIsLost(t *testing.T) {
	current := &Table{Epoch: 7, Sets: []Set{
		{Epoch: 1, Current: []NodeID{1, 2, 3}}, {Epoch: 1, Current: []NodeID{1, 2, 4}}, {Epoch: 1, Current: []NodeID{2, 3}}, {Epoch: 1, Current: []NodeID{3, 4, 5}, Next: []NodeID{1, 4, 5}},
	}}
	next, loss := AcceptLoss(current, func(n NodeID) bool { return n == 2 || n == 3 }, 9)
	if !slices.Equal(loss.Gone, []int{2}) || !slices.Equal(loss.Behind, []int{0}) {
		t.Errorf("the loss is %+v, want partition 2 gone and partition 0 behind", loss)
	}
	for part, want := range []Set{{Epoch: 8, Current: []NodeID{1}}, current.Sets[1], {Epoch: 8, Current: []NodeID{9}}, current.Sets[3]} {
		if got := next.Sets[part]; got.Epoch != want.Epoch || !slices.Equal(got.Current, want.Current) || !slices.Equal(got.Next, want.Next) {
			t.Errorf("partition %d has the set %v, want %v", part, got, want)
		}
	}
}
