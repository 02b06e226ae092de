package ring

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// always and never are predicates that give the same answer for every node.
func always(NodeID) bool { return true }
func never(NodeID) bool  { return false }

// subset returns the nodes whose bits are set.
func subset(nodes []NodeID, bits int) (list []NodeID) {
	for i, n := range nodes {
		if bits&(1<<i) != 0 {
			list = append(list, n)
		}
	}
	return list
}

// Set.nextHasAllRecords must return true if and only if every chosen record is on a majority of Next, no matter which
// majority of Current accepted the record.
func TestCoveredMovesKeepEveryChosenRecord(t *testing.T) {
	all := []NodeID{1, 2, 3, 4, 5}
	for a := 1; a < 1<<len(all); a++ {
		for b := 1; b < 1<<len(all); b++ {
			for c := range 1 << len(all) {
				s, complete := Set{Current: subset(all, a), Next: subset(all, b)}, subset(all, b&c)
				want := true
				for q := range 1 << len(all) {
					quorum := subset(all, a&q)
					if len(quorum) <= len(s.Current)/2 {
						continue
					}
					holders := slices.DeleteFunc(slices.Clone(s.Next), func(n NodeID) bool { return !slices.Contains(quorum, n) && !slices.Contains(complete, n) })
					want = want && len(holders) > len(s.Next)/2
				}
				if got := s.nextHasAllRecords(func(n NodeID) bool { return slices.Contains(complete, n) }); got != want {
					t.Fatalf("%v with complete copies at %v: nextHasAllRecords = %v, want %v", s, complete, got, want)
				}
			}
		}
	}
}

// randomSets returns a table with random holders for each partition.
func randomSets(r *rand.Rand, partitions int) *Table {
	t := &Table{Epoch: 1}
	for range partitions {
		var nodes []NodeID
		for _, i := range r.Perm(7)[:1+r.IntN(5)] {
			nodes = append(nodes, NodeID(i+1))
		}
		t.Sets = append(t.Sets, Set{Epoch: 1, Current: nodes})
	}
	return t
}

// quorumsIntersect reports whether every quorum of a shares a node with every quorum of b.
func quorumsIntersect(a, b Set) bool {
	for bits := range 1 << 7 {
		votesA, votesB := a.Votes(), b.Votes()
		for n := range NodeID(7) {
			if bits&(1<<n) != 0 {
				votesA.Ack(n + 1)
			} else {
				votesB.Ack(n + 1)
			}
		}
		if votesA.Verdict() == Won && votesB.Verdict() == Won {
			return false
		}
	}
	return true
}

func TestMovesReachTheTarget(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		current, target := randomSets(r, 8), randomSets(r, 8)
		maxMoves := 1 + r.IntN(8)
		for steps := 0; ; steps++ {
			p := &Progress{Up: func(NodeID) bool { return r.IntN(10) > 0 }, Gone: func(NodeID) bool { return r.IntN(50) == 0 }}
			for part, s := range current.Sets {
				for node := range s.Members() {
					if r.IntN(3) > 0 {
						p.Report(node, part, s.Epoch, r.IntN(3) > 0)
					}
				}
			}
			next := Advance(current, target, p, maxMoves)
			if next == current && !slices.ContainsFunc(current.Sets, func(s Set) bool { return len(s.Next) > 0 }) && reachedTarget(current, target) {
				break
			}
			if steps > 10_000 {
				t.Fatalf("seed %d: the sets are still %v, want %v", seed, current.Sets, target.Sets)
			}
			if next != current {
				checkStep(t, current, next, maxMoves)
			}
			current = next
		}
	}
}

func reachedTarget(current, target *Table) bool {
	for p := range current.Sets {
		if !slices.Equal(current.Sets[p].Current, target.Sets[p].Current) {
			return false
		}
	}
	return true
}

// checkStep checks the invariants between two consecutive tables.
func checkStep(t *testing.T, current, next *Table, maxMoves int) {
	t.Helper()
	if err := next.check(); err != nil || next.Epoch != current.Epoch+1 {
		t.Fatalf("epoch %d after %d: %v; want a valid table with the next epoch", next.Epoch, current.Epoch, err)
	}
	moves := map[NodeID]int{}
	for p, s := range next.Sets {
		prev := current.Sets[p]
		same := SameNodes(prev.Current, s.Current) && SameNodes(prev.Next, s.Next)
		if same != (s.Epoch == prev.Epoch) || !same && s.Epoch != next.Epoch {
			t.Fatalf("%v follows %v in epoch %d; want a set to get the new epoch exactly when its nodes change", s, prev, next.Epoch)
		}
		if !quorumsIntersect(prev, s) {
			t.Fatalf("a quorum of %v shares no node with a quorum of %v", s, prev)
		}
		if len(s.Next) > 0 {
			countMove(moves, s)
		}
	}
	for node, n := range moves {
		if n > maxMoves {
			t.Fatalf("%v takes part in %d moves, want at most %d", node, n, maxMoves)
		}
	}
}

func TestMoveWaitsForItsNodes(t *testing.T) {
	steady := &Table{Epoch: 4, Sets: []Set{{Epoch: 2, Current: []NodeID{1, 2, 3}}}}
	moving := &Table{Epoch: 5, Sets: []Set{{Epoch: 5, Current: []NodeID{1, 2, 3}, Next: []NodeID{4, 2, 3}}}}
	target := &Table{Epoch: 1, Sets: []Set{{Epoch: 1, Current: []NodeID{4, 2, 3}}}}
	up := func(nodes ...NodeID) func(NodeID) bool {
		return func(n NodeID) bool { return slices.Contains(nodes, n) }
	}
	type reports map[NodeID]bool
	for name, c := range map[string]struct {
		current  *Table
		up, gone func(NodeID) bool
		epoch    uint64
		reports  reports
		want     Set
	}{
		"all are up":                             {steady, always, never, 0, nil, moving.Sets[0]},
		"the new node is down":                   {steady, up(1, 2, 3), never, 0, nil, steady.Sets[0]},
		"the joint set has no quorum":            {steady, up(3, 4), never, 0, nil, steady.Sets[0]},
		"the new node has not reported":          {moving, up(2, 3, 4), never, 5, reports{2: true, 3: true}, moving.Sets[0]},
		"the new node reports an older epoch":    {moving, up(2, 3, 4), never, 4, reports{2: true, 3: true, 4: true}, moving.Sets[0]},
		"the new node is incomplete":             {moving, always, never, 5, reports{2: true, 3: true, 4: false}, moving.Sets[0]},
		"new node incomplete, leaving node down": {moving, up(2, 3, 4), never, 5, reports{2: true, 3: true, 4: false}, moving.Sets[0]},
		"new node incomplete, leaving node gone": {moving, up(2, 3, 4), up(1), 5, reports{2: true, 3: true, 4: false}, Set{Epoch: 6, Current: []NodeID{4, 2, 3}}},
		"one copy complete, leaving node gone":   {moving, up(2, 3, 4), up(1), 5, reports{2: true, 4: false}, moving.Sets[0]},
		"the new node is complete":               {moving, always, never, 5, reports{4: true}, Set{Epoch: 6, Current: []NodeID{4, 2, 3}}},
		"the new node is gone":                   {moving, up(1, 2, 3), up(4), 5, reports{4: true}, Set{Epoch: 6, Current: []NodeID{1, 2, 3}}},
	} {
		p := &Progress{Up: c.up, Gone: c.gone}
		for node, complete := range c.reports {
			p.Report(node, 0, c.epoch, complete)
		}
		got := Advance(c.current, target, p, 1).Sets[0]
		if got.Epoch != c.want.Epoch || !slices.Equal(got.Current, c.want.Current) || !slices.Equal(got.Next, c.want.Next) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestMoveGoesBackIfOthersAreWanted(t *testing.T) {
	moving := &Table{Epoch: 5, Sets: []Set{{Epoch: 5, Current: []NodeID{1, 2, 3}, Next: []NodeID{4, 2, 3}}}}
	for _, wanted := range [][]NodeID{{1, 2, 3}, {5, 2, 3}, {1, 2, 3, 4}} {
		p := &Progress{Up: always, Gone: never}
		p.Report(4, 0, 5, true)
		got := Advance(moving, &Table{Sets: []Set{{Current: wanted}}}, p, 1).Sets[0]
		if !slices.Equal(got.Current, moving.Sets[0].Current) || len(got.Next) > 0 || got.Epoch != 6 {
			t.Errorf("with the target %v, the set is %v; want the move rolled back in epoch 6", wanted, got)
		}
	}
}

// A joining node discards its old copies before it uses the joint set (Current plus Next). A move must therefore wait
// for that node's report on the joint set, even if the other nodes have every record. Otherwise the old copies could
// bring deleted values back.
func TestMoveWaitsUntilJoinerHasDiscarded(t *testing.T) {
	current := &Table{Epoch: 2, Sets: []Set{{Epoch: 2, Current: []NodeID{1, 2, 3}, Next: []NodeID{1, 2, 4}}}}
	target := &Table{Epoch: 3, Sets: []Set{{Epoch: 3, Current: []NodeID{1, 2, 4}}}}
	p := &Progress{Up: func(n NodeID) bool { return n != 3 }, Gone: func(n NodeID) bool { return n == 3 }}
	p.Report(1, 0, 2, true)
	p.Report(2, 0, 2, true)
	p.Report(4, 0, 1, true) // a report on an earlier epoch
	if next := Advance(current, target, p, 10); next != current {
		t.Errorf("the set became %v before node 4 used the joint set; want no change", next.Sets[0])
	}
	p.Report(4, 0, 2, false)
	if next := Advance(current, target, p, 10); len(next.Sets[0].Next) > 0 {
		t.Errorf("the set is still %v; want the move completed, because a majority has every record and the third copy is lost", next.Sets[0])
	}
}
