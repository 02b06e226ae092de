package ring_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// conditions reads one letter for each of the nodes a, b, c, ...: up and complete (+), down (-), incomplete (i),
// read-only (r), both (R), damaged (d), or stuck at epoch 1 (s).
func conditions(letters string) map[ring.NodeID]ring.Condition {
	first := ring.NewPartitions([]int{0})
	list := map[ring.NodeID]ring.Condition{}
	for i, letter := range letters {
		list[ring.NodeID(i+1)] = map[rune]ring.Condition{
			'+': {Up: true}, 'i': {Up: true, Incomplete: first}, 'r': {Up: true, ReadOnly: true},
			'R': {Up: true, ReadOnly: true, Incomplete: first}, 'd': {Up: true, Damaged: first}, 's': {Up: true, StuckAt: 1},
		}[letter]
	}
	return list
}

func TestRedundancy(t *testing.T) {
	for _, tc := range []struct {
		name, current, next, nodes string
		wanted                     int
		health                     ring.Health
		complete, spare            int
	}{
		{"all is well", "abc", "", "+++", 3, ring.Healthy, 3, 1},
		{"five copies can spare two", "abcde", "", "+++++", 5, ring.Healthy, 5, 2},
		{"a lone copy can spare none", "a", "", "+", 1, ring.Healthy, 1, 0},
		{"a node outside the set does not matter", "abc", "", "+++-", 3, ring.Healthy, 3, 1},
		{"a copy that is down is missing", "abc", "", "++-", 3, ring.Degraded, 2, 0},
		{"a copy of a node that is no member is missing", "abx", "", "+++", 2, ring.Degraded, 2, 0},
		{"a lost copy and one that is down leave no quorum", "abx", "", "+-+", 3, ring.Unavailable, 1, -1},
		{"a copy that is being filled is missing", "abc", "", "++i", 3, ring.Degraded, 2, 0},
		{"a copy that is being filled still votes", "abc", "", "+-i", 3, ring.Degraded, 1, -1},
		{"a copy that is planned is missing", "ab", "", "+++", 3, ring.Degraded, 2, 0},
		{"a joining copy does not count yet", "abx", "abc", "+++", 3, ring.Degraded, 2, 0},
		{"an ordinary move misses nothing", "abc", "abd", "+++i", 3, ring.Healthy, 3, 1},
		{"a joining node that is down costs the spare", "abc", "abd", "+++-", 3, ring.Healthy, 3, 0},
		{"a move needs both majorities", "abc", "abd", "+-+-", 3, ring.Unavailable, 2, -1},
		{"a read-only copy is missing", "abc", "", "++r", 3, ring.Degraded, 2, 0},
		{"a read-only copy counts for reads only", "abc", "", "+-r", 3, ring.ReadOnly, 1, -1},
		{"a read-only copy with gaps counts for nothing", "abc", "", "+-R", 3, ring.Unavailable, 1, -1},
		{"a damaged copy is missing", "abc", "", "++d", 3, ring.Degraded, 2, 0},
		{"a quorum that needs a damaged copy loses keys", "abc", "", "+-d", 3, ring.Damaged, 1, -1},
		{"a node with an outdated table does not answer", "abc", "", "+-s", 3, ring.Unavailable, 1, -1},
	} {
		table := &ring.Table{Sets: []ring.Set{{Epoch: 2, Current: nodes(tc.current), Next: nodes(tc.next)}}}
		want := ring.Redundancy{Health: tc.health, Complete: tc.complete, Spare: tc.spare}
		if got := table.Redundancy(0, conditions(tc.nodes), tc.wanted); got != want {
			t.Errorf("%s: got %+v, want %+v", tc.name, got, want)
		}
	}
}

// Spare is a promise: whichever nodes fail, up to that number, all keys are still served.
func TestSpareNodesMayFail(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func() (set []ring.NodeID) {
		for _, i := range random.Perm(7)[:1+random.IntN(7)] {
			set = append(set, ring.NodeID(i+1))
		}
		return set
	}
	tried := 0
	for range 20_000 {
		letters := make([]byte, 7)
		for i := range letters {
			letters[i] = "++++++++++-irRds"[random.IntN(16)]
		}
		s := ring.Set{Epoch: 2, Current: pick()}
		if random.IntN(2) == 0 {
			s.Next = pick()
		}
		table, state := &ring.Table{Sets: []ring.Set{s}}, conditions(string(letters))
		spare := table.Assess(state, 0).Spare
		if spare < 0 {
			continue
		}
		tried += spare
		for _, i := range random.Perm(7)[:spare] {
			delete(state, ring.NodeID(i+1))
		}
		if !table.Assess(state, 0).Served() {
			t.Fatalf("%+v with the nodes %s can spare %d, but is not served with %+v", s, letters, spare, state)
		}
	}
	if tried < 1000 {
		t.Errorf("only %d failures were tried", tried)
	}
}

func TestAssessmentReportsTheWorstPartition(t *testing.T) {
	table := &ring.Table{Sets: []ring.Set{{Current: nodes("abc")}, {Current: nodes("abd")}, {Current: nodes("ade")}, {Current: nodes("abc")}}}
	want := ring.Assessment{Complete: 1, Spare: -1}
	want.Count[ring.Healthy], want.Count[ring.Degraded], want.Count[ring.Unavailable] = 1, 2, 1
	if got := table.Assess(conditions("++i--"), 3); got != want || got.Served() {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestPartitionsHoldExactlyWhatTheyWereGiven(t *testing.T) {
	given := []int{ring.PartitionsMax - 1, 0, 7, 8, 7, 1000}
	set := ring.NewPartitions(given)
	for part := range ring.PartitionsMax + 8 {
		if set.Has(part) != slices.Contains(given, part) {
			t.Errorf("Has(%d) = %v", part, set.Has(part))
		}
	}
	if set.Len() != 5 || ring.NewPartitions(nil) != "" {
		t.Errorf("the set has %d partitions, want 5; the empty set is %q", set.Len(), ring.NewPartitions(nil))
	}
}
