package repair

import (
	"fmt"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const leavesPerPartition = 2 * inventory.Fanout

// A fakeCopies holds one node's copies in a comparison, as a map from key to ballot. Keys are numbers; partOf and
// leafOf derive their partition and leaf.
type fakeCopies map[int]uint64

func partOf(n int) int { return n % 3 }
func leafOf(n int) int { return n / 3 % leavesPerPartition }

func (fc fakeCopies) leaves(part int) []uint64 {
	l := make([]uint64, leavesPerPartition)
	for n, ballot := range fc {
		if partOf(n) == part {
			l[leafOf(n)] ^= (uint64(n)<<32 | ballot) * 0x9e3779b97f4a7c15
		}
	}
	return l
}

func (fc fakeCopies) entries(l inventory.ListRequest, limit int) inventory.Entries {
	var e inventory.Entries
	for n, ballot := range fc {
		if partOf(n) == l.Partition && slices.Contains(l.Leaves, leafOf(n)) && l.InSlice(uint64(n/3/leavesPerPartition)<<inventory.SliceShift) {
			e.List = append(e.List, inventory.Entry{Key: numberedKey(n), Ballot: register.Stamp{Time: register.Time(ballot)}})
		}
	}
	if len(e.List) > limit {
		return inventory.Entries{TooLarge: true}
	}
	return e
}

func numberedKey(n int) key.Key { return key.Key(fmt.Sprintf("%06d", n)) }

// runComparison runs a round. It returns the keys that were examined, and how often the round took each step.
func runComparison(t *testing.T, c *Comparison, local, remote fakeCopies, limit int) (examined []key.Key, steps map[ComparisonStep]int) {
	steps = map[ComparisonStep]int{}
	values := func(s fakeCopies, depth int, indexes []int) (list []uint64) {
		for _, place := range indexes {
			switch depth {
			case 0:
				list = append(list, combineDigests(s.leaves(place)))
			case 1:
				for g := range inventory.Fanout {
					list = append(list, combineDigests(s.leaves(place)[g*leavesPerPartition/inventory.Fanout:(g+1)*leavesPerPartition/inventory.Fanout]))
				}
			default:
				g := place % inventory.Fanout
				list = append(list, s.leaves(place / inventory.Fanout)[g*leavesPerPartition/inventory.Fanout:(g+1)*leavesPerPartition/inventory.Fanout]...)
			}
		}
		return list
	}
	for n := 0; ; n++ {
		if n > 100_000 {
			t.Fatal("the round did not finish within 100,000 steps")
		}
		s := c.Step()
		steps[s]++
		switch s {
		case AskDigests:
			i := c.DigestRequest()
			c.Compare(values(local, i.Depth, i.Indexes), values(remote, i.Depth, i.Indexes), 0)
		case AwaitWrites:
			c.Awaited()
		case AskEntries:
			l := c.ListRequest()
			c.Listed(local.entries(l, limit), remote.entries(l, limit))
		case CopyLeaves:
			c.Copied(nil)
		case ExamineKeys:
			examined = append(examined, c.Keys()...)
			c.Examined(make([]Result, len(c.Keys())))
		case ComparisonDone:
			slices.Sort(examined)
			return examined, steps
		}
	}
}

func TestRoundFindsExactlyTheLackingKeys(t *testing.T) {
	parts := []int{0, 1, 2}
	for _, tc := range []struct {
		name     string
		change   func(local, remote fakeCopies)
		want     []int // the keys to examine
		bothWays map[int]bool
	}{
		{"no difference", func(_, _ fakeCopies) {}, nil, nil},
		{"an older copy", func(local, _ fakeCopies) { local[5] = 1 }, []int{5}, nil},
		{"no copy", func(local, _ fakeCopies) { delete(local, 6); delete(local, 7) }, []int{6, 7}, nil},
		{"older copies of the other node are not examined", func(_, remote fakeCopies) { remote[5] = 1; delete(remote, 9) }, nil, nil},
		{"older copies of the other node are examined where this node had nothing to pull", func(_, remote fakeCopies) { remote[5] = 1; delete(remote, 9) }, []int{5, 9}, map[int]bool{0: true, 2: true}},
		{"many copies missing", func(local, _ fakeCopies) {
			for n := range 500 {
				delete(local, n)
			}
		}, upTo(500), nil},
		{"all copies missing", func(local, _ fakeCopies) { clear(local) }, upTo(2000), nil},
	} {
		for _, limit := range []int{5, 50, 5000} {
			t.Run(fmt.Sprint(tc.name, " in lists of ", limit), func(t *testing.T) {
				local, remote := fakeCopies{}, fakeCopies{}
				for n := range 2000 {
					local[n], remote[n] = 10, 10
				}
				tc.change(local, remote)
				c := NewComparison(parts, tc.bothWays)
				examined, steps := runComparison(t, c, local, remote, limit)
				var want []key.Key
				for _, n := range tc.want {
					want = append(want, numberedKey(n))
				}
				if !slices.Equal(examined, want) {
					t.Errorf("%d keys are examined, %.5q..., want %d", len(examined), examined, len(want))
				}
				if len(tc.want) == 0 && c.result.Divergent == 0 && (steps[AskDigests] > 1 || steps[AskEntries] > 0 || steps[AwaitWrites] > 0) {
					t.Errorf("the round took steps %v although the copies agree; want only one request for digests", steps)
				}
				if c.result.Partitions != 3 {
					t.Errorf("got result %+v, want 3 partitions", c.result)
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
	local, remote := fakeCopies{0: 10, 1: 10, 2: 10}, fakeCopies{0: 10, 1: 20, 2: 5}
	c := NewComparison([]int{0, 1, 2}, nil)
	runComparison(t, c, local, remote, 10)
	if got := c.nothingToPull(); len(got) != 1 || !got[2] {
		t.Errorf("got partitions %v, want only partition 2", got)
	}
	if c.result.Divergent != 2 || c.result.Lacking != 1 {
		t.Errorf("got result %+v, want 2 divergent partitions and 1 lacking key", c.result)
	}
}

// A write in progress can make the digests differ briefly. If they match at the second comparison, the round must
// report no difference.
func TestRoundIgnoresWritesInProgress(t *testing.T) {
	local, remote := fakeCopies{0: 10}, fakeCopies{0: 20}
	c := NewComparison([]int{0}, nil)
	c.Compare([]uint64{combineDigests(local.leaves(0))}, []uint64{combineDigests(remote.leaves(0))}, 0)
	if c.Step() != AwaitWrites {
		t.Fatalf("step %v, want AwaitWrites", c.Step())
	}
	c.Awaited()
	local[0] = 20
	if examined, steps := runComparison(t, c, local, remote, 10); len(examined) > 0 || steps[AskEntries] > 0 || c.result.Divergent != 0 {
		t.Errorf("the round examined %q and took steps %v; want no listing and no difference", examined, steps)
	}
}

func TestRoundIgnoresDamagedCopies(t *testing.T) {
	stampAt := func(n uint64) register.Stamp { return register.Stamp{Time: register.Time(n)} }
	lacking, newerHere, damaged := differences(
		[]inventory.Entry{{Key: "damaged", Ballot: stampAt(1), Damaged: true}, {Key: "shown twice", Ballot: stampAt(1)}, {Key: "shown twice", Ballot: stampAt(5)}, {Key: "newer here", Ballot: stampAt(3)}},
		[]inventory.Entry{{Key: "damaged", Ballot: stampAt(2)}, {Key: "shown twice", Ballot: stampAt(5)}, {Key: "new", Ballot: stampAt(1)}, {Key: "newer here", Ballot: stampAt(2)}},
	)
	if !slices.Equal(lacking, []key.Key{"new"}) || !slices.Equal(newerHere, []key.Key{"newer here"}) || !damaged {
		t.Errorf("lacking %q, newer here %q, damaged %v", lacking, newerHere, damaged)
	}
}
