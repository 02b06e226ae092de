package main

import (
	"reflect"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/rotation"
)

func TestScheduleIsDeterministic(t *testing.T) {
	a, b, other := newSchedule(7, 5, "", rotation.Part{}), newSchedule(7, 5, "", rotation.Part{}), newSchedule(8, 5, "", rotation.Part{})
	differ := 0
	for n := range 100 {
		x, y := a.next(), b.next()
		if !reflect.DeepEqual(x, y) {
			t.Fatalf("step %d differs between two schedules with the same seed: %v and %v", n, x, y)
		}
		if !reflect.DeepEqual(x, other.next()) {
			differ++
		}
	}
	if differ < 90 {
		t.Errorf("only %d of 100 steps differ between two seeds, want at least 90", differ)
	}
}

func TestScheduleUsesEachKindBeforeRepeating(t *testing.T) {
	s := newSchedule(1, 5, "", rotation.Part{})
	for round := range 3 {
		seen := map[faultKind]bool{}
		if incomplete := s.incomplete(); incomplete != (round == 0) {
			t.Errorf("round %d: incomplete() = %v, want true in round 0 only", round, incomplete)
		}
		s.shuffle()
		for n := 1; len(s.deck) > 0; n++ {
			for _, f := range s.next().faults {
				seen[f.kind] = true
			}
			if n == len(commonKinds()) && len(seen) < n {
				t.Errorf("round %d starts with only the kinds %v; want a different kind in each of its first steps", round, seen)
			}
		}
		for _, k := range append(toleratedKinds(), safetyOnlyKinds()...) {
			if !seen[k] {
				t.Errorf("round %d has no %s", round, k)
			}
		}
	}
}

func TestPartsCoverTheWholeSchedule(t *testing.T) {
	seen := map[faultKind]bool{}
	for n := range 3 {
		s := newSchedule(1, 5, "", rotation.Part{Number: n + 1, Of: 3})
		for s.incomplete() {
			for _, f := range s.next().faults {
				seen[f.kind] = true
			}
		}
		if s.dealt > 12 || len(s.deck) > 0 {
			t.Errorf("part %d required %d steps and has %d left; want at most 12 and 0", n+1, s.dealt, len(s.deck))
		}
	}
	for _, k := range append(toleratedKinds(), safetyOnlyKinds()...) {
		if !seen[k] {
			t.Errorf("no part has %s", k)
		}
	}
}

// During a step, two of each key's three replicas must keep their copies and be able to reach each other. The exception
// is a step with step.safetyOnly set, during which the cluster may refuse requests.
func TestUnmarkedStepsKeepAQuorum(t *testing.T) {
	for seed := range uint64(200) {
		s := newSchedule(seed, 5, "", rotation.Part{})
		for range 40 {
			st := s.next()
			if affected := len(st.affectedNodes()); !st.safetyOnly && affected > 1 {
				t.Errorf("seed %d: %d nodes are affected, want at most 1: %v", seed, affected, st)
			}
			hasFault := map[int]bool{}
			for _, f := range st.faults {
				for _, node := range f.nodes {
					if hasFault[node] || node < 0 || node >= 5 {
						t.Errorf("seed %d: node %d has two faults, or does not exist: %v", seed, node+1, st)
					}
					hasFault[node] = true
				}
				if f.kind == balancerKilled && (len(f.nodes) > 0 || st.balancerStaysUp()) || f.kind != balancerKilled && (len(f.nodes) == 0 || !st.balancerStaysUp()) {
					t.Errorf("seed %d: a fault must affect either nodes or the balancer, but the step is: %v", seed, st)
				}
				if (f.kind == skewed || f.kind == restartedWithSkew) != (f.skew != 0) || f.skew.Abs() > maxSkew {
					t.Errorf("seed %d: the clock skew is missing, unexpected or too large: %v", seed, st)
				}
			}
			if st.duration < minFaultDuration || st.duration > maxFaultDuration || st.warmup > maxWarmup || st.cooldown > maxCooldown {
				t.Errorf("seed %d: %v has a duration out of range: warmup %v, duration %v, cooldown %v", seed, st, st.warmup, st.duration, st.cooldown)
			}
		}
	}
}

func TestAnyNodeCanBeDamaged(t *testing.T) {
	nodesByKind := map[faultKind]map[int]bool{filesDamaged: {}, wiped: {}, rolledBack: {}, journalFlipped: {}}
	s := newSchedule(1, 5, "", rotation.Part{})
	for range 1000 {
		for _, f := range s.next().faults {
			if seen, ok := nodesByKind[f.kind]; ok {
				seen[f.nodes[0]] = true
			}
		}
	}
	for k, seen := range nodesByKind {
		if len(seen) != 5 {
			t.Errorf("%s affected %d of 5 nodes, want all", k, len(seen))
		}
	}
}

func TestFaultNamesItsNodes(t *testing.T) {
	for _, tc := range []struct {
		fault fault
		want  string
	}{
		{fault{kind: linkCut, nodes: []int{0, 3}}, "link cut: node 1, 4"},
		{fault{kind: skewed, nodes: []int{2}, skew: -time.Hour}, "clock skew: node 3 by -1h0m0s"},
		{fault{kind: balancerKilled}, "Caddy killed"},
	} {
		if got := tc.fault.String(); got != tc.want {
			t.Errorf("%q, want %q", got, tc.want)
		}
	}
}

func TestScheduleWithOnlyOneKind(t *testing.T) {
	s := newSchedule(1, 5, string(inboundCut), rotation.Part{})
	for range 20 {
		if st := s.next(); st.faults[0].kind != inboundCut && st.faults[len(st.faults)-1].kind != inboundCut {
			t.Errorf("got the step %v, want one with a fault of the requested kind", st)
		}
	}
}

func TestOnlyAndPartExcludeEachOther(t *testing.T) {
	if _, err := parseFlags([]string{"-part=2/3", "-only=" + string(linkCut)}); err == nil {
		t.Error("-only was accepted with -part, although that part may have no matching step")
	}
}
