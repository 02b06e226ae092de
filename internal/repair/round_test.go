package repair

import (
	"fmt"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

const leavesOf = 2 * inventory.Fan

// A side holds one node's copies in a comparison, as a map from key to ballot. Keys are numbers; partOf and leafAt
// derive their partition and leaf.
type side map[int]uint64

func partOf(n int) int { return n % 3 }
func leafAt(n int) int { return n / 3 % leavesOf }

func (s side) leaves(part int) []uint64 {
	l := make([]uint64, leavesOf)
	for n, ballot := range s {
		if partOf(n) == part {
			l[leafAt(n)] ^= (uint64(n)<<32 | ballot) * 0x9e3779b97f4a7c15
		}
	}
	return l
}

func (s side) entries(l inventory.Listing, most int) inventory.Entries {
	var e inventory.Entries
	for n, ballot := range s {
		if partOf(n) == l.Partition && slices.Contains(l.Leaves, leafAt(n)) && l.Asks(uint64(n/3/leavesOf)<<inventory.SliceBits) {
			e.List = append(e.List, inventory.Entry{Key: numbered(n), Ballot: register.Stamp{Time: register.Time(ballot)}})
		}
	}
	if len(e.List) > most {
		return inventory.Entries{Cut: true}
	}
	return e
}

func numbered(n int) key.Key { return key.Key(fmt.Sprintf("%06d", n)) }

// play runs a round. It returns the keys that were examined, and how often the round took each step.
func play(t *testing.T, r *Comparison, own, theirs side, most int) (examined []key.Key, asked map[ComparisonStep]int) {
	asked = map[ComparisonStep]int{}
	values := func(s side, depth int, places []int) (list []uint64) {
		for _, at := range places {
			switch depth {
			case 0:
				list = append(list, fold(s.leaves(at)))
			case 1:
				for g := range inventory.Fan {
					list = append(list, fold(s.leaves(at)[g*leavesOf/inventory.Fan:(g+1)*leavesOf/inventory.Fan]))
				}
			default:
				g := at % inventory.Fan
				list = append(list, s.leaves(at / inventory.Fan)[g*leavesOf/inventory.Fan:(g+1)*leavesOf/inventory.Fan]...)
			}
		}
		return list
	}
	for n := 0; ; n++ {
		if n > 100_000 {
			t.Fatal("the round did not finish within 100,000 steps")
		}
		s := r.Step()
		asked[s]++
		switch s {
		case AskDigests:
			i := r.Inquiry()
			r.Compare(values(own, i.Depth, i.Places), values(theirs, i.Depth, i.Places), 0)
		case AwaitWrites:
			r.Awaited()
		case AskEntries:
			l := r.Listing()
			r.Listed(own.entries(l, most), theirs.entries(l, most))
		case ExamineKeys:
			examined = append(examined, r.Keys()...)
			r.Examined(make([]Result, len(r.Keys())))
		case ComparisonDone:
			slices.Sort(examined)
			return examined, asked
		}
	}
}

func TestRoundFindsExactlyTheLackingKeys(t *testing.T) {
	parts := []int{0, 1, 2}
	for _, tc := range []struct {
		name     string
		change   func(own, theirs side)
		want     []int // the keys to examine
		bothWays map[int]bool
	}{
		{"no difference", func(_, _ side) {}, nil, nil},
		{"an older copy", func(own, _ side) { own[5] = 1 }, []int{5}, nil},
		{"no copy", func(own, _ side) { delete(own, 6); delete(own, 7) }, []int{6, 7}, nil},
		{"older copies of the other node are not examined", func(_, theirs side) { theirs[5] = 1; delete(theirs, 9) }, nil, nil},
		{"older copies of the other node are examined where this node had nothing to pull", func(_, theirs side) { theirs[5] = 1; delete(theirs, 9) }, []int{5, 9}, map[int]bool{0: true, 2: true}},
		{"many copies missing", func(own, _ side) {
			for n := range 500 {
				delete(own, n)
			}
		}, upTo(500), nil},
		{"all copies missing", func(own, _ side) { clear(own) }, upTo(2000), nil},
	} {
		for _, most := range []int{5, 50, 5000} {
			t.Run(fmt.Sprint(tc.name, " in lists of ", most), func(t *testing.T) {
				own, theirs := side{}, side{}
				for n := range 2000 {
					own[n], theirs[n] = 10, 10
				}
				tc.change(own, theirs)
				r := NewComparison(parts, tc.bothWays)
				examined, asked := play(t, r, own, theirs, most)
				var want []key.Key
				for _, n := range tc.want {
					want = append(want, numbered(n))
				}
				if !slices.Equal(examined, want) {
					t.Errorf("%d keys are examined, %.5q..., want %d", len(examined), examined, len(want))
				}
				if len(tc.want) == 0 && r.result.Divergent == 0 && (asked[AskDigests] > 1 || asked[AskEntries] > 0 || asked[AwaitWrites] > 0) {
					t.Errorf("the round took steps %v although the copies agree; want only one request for digests", asked)
				}
				if r.result.Partitions != 3 {
					t.Errorf("got result %+v, want 3 partitions", r.result)
				}
			})
		}
	}
}

func upTo(n int) (list []int) {
	for i := range n {
		list = append(list, i)
	}
	return list
}

func TestRoundReportsPartitionsWithNothingToPull(t *testing.T) {
	own, theirs := side{0: 10, 1: 10, 2: 10}, side{0: 10, 1: 20, 2: 5}
	r := NewComparison([]int{0, 1, 2}, nil)
	play(t, r, own, theirs, 10)
	if got := r.nothingToPull(); len(got) != 1 || !got[2] {
		t.Errorf("got partitions %v, want only partition 2", got)
	}
	if r.result.Divergent != 2 || r.result.Lacking != 1 {
		t.Errorf("got result %+v, want 2 divergent partitions and 1 lacking key", r.result)
	}
}

// A write in progress can make the digests differ briefly. If they match at the second comparison, the round must
// report no difference.
func TestRoundIgnoresWritesInProgress(t *testing.T) {
	own, theirs := side{0: 10}, side{0: 20}
	r := NewComparison([]int{0}, nil)
	r.Compare([]uint64{fold(own.leaves(0))}, []uint64{fold(theirs.leaves(0))}, 0)
	if r.Step() != AwaitWrites {
		t.Fatalf("step %v, want AwaitWrites", r.Step())
	}
	r.Awaited()
	own[0] = 20
	if examined, asked := play(t, r, own, theirs, 10); len(examined) > 0 || asked[AskEntries] > 0 || r.result.Divergent != 0 {
		t.Errorf("the round examined %q and took steps %v; want no listing and no difference", examined, asked)
	}
}

func TestRoundIgnoresDamagedCopies(t *testing.T) {
	at := func(n uint64) register.Stamp { return register.Stamp{Time: register.Time(n)} }
	lacking, newerHere, damaged := differences(
		[]inventory.Entry{{Key: "damaged", Ballot: at(1), Damaged: true}, {Key: "shown twice", Ballot: at(1)}, {Key: "shown twice", Ballot: at(5)}, {Key: "newer here", Ballot: at(3)}},
		[]inventory.Entry{{Key: "damaged", Ballot: at(2)}, {Key: "shown twice", Ballot: at(5)}, {Key: "new", Ballot: at(1)}, {Key: "newer here", Ballot: at(2)}},
	)
	if !slices.Equal(lacking, []key.Key{"new"}) || !slices.Equal(newerHere, []key.Key{"newer here"}) || !damaged {
		t.Errorf("lacking %q, newer here %q, damaged %v", lacking, newerHere, damaged)
	}
}
