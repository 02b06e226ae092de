package simulation

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// The keys of the script, named after what happens to them during the year that one node is away.
const (
	keyDeleted           = iota
	keyDeletedTwice      // deleted, written and deleted again
	keyReplaced          // deleted and written again
	keyKept              // left alone
	keyCreatedAndDeleted // first written during the year, and then deleted
	keyDeletedLast       // deleted just before the year
	numScriptKeys
)

// A script is a fixed scenario that takes one node away for a year, in a simulation without random faults.
type script struct {
	*world
	t          *testing.T
	absentNode *node
	others     []*node
	want       [numScriptKeys]int32           // the number of each key's expected value; 0 if the key has no value
	oldRecords [numScriptKeys]register.Record // what the absent node held when it went away
	began      register.Time                  // a time just before the absence; late Learn messages carry it as their Evidence
}

func newScript(t *testing.T, seed uint64, absentIndex int) *script {
	r := rand.New(rand.NewPCG(seed, 0x5ca1ab1e))
	p := chooseProfile(r, "calm")
	p.nodes, p.replicas, p.keys, p.repairStallRate = 3, 3, numScriptKeys, 0
	p.maxAssignments, p.randomCoordinatorPct, p.assignmentTimeout, p.segmentEntries = 4, 0, 200*time.Millisecond, 8
	s := &script{world: newWorldWithProfile(seed, r, p), t: t}
	s.healed, s.tracing = true, true
	for i, n := range s.nodes {
		s.start(n)
		if i != absentIndex {
			s.others = append(s.others, n)
		}
	}
	s.absentNode = s.nodes[absentIndex]
	s.schedulePeriodicWork()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("the end of the trace:\n" + strings.Join(s.trace[max(0, len(s.trace)-80):], "\n"))
		}
	})
	return s
}

// checkInvariants ends the test if an invariant was violated.
func (s *script) checkInvariants() {
	s.t.Helper()
	if s.violation != "" {
		s.t.Fatal(s.violation)
	}
}

// runFor runs the simulation for the duration d.
func (s *script) runFor(d time.Duration) {
	s.t.Helper()
	end := s.now + d
	s.runUntil(func() bool { return s.now >= end })
	s.checkInvariants()
}

// simulateUntil advances the simulation until check returns "". Any other result says what is still missing.
func (s *script) simulateUntil(what string, check func() (missing string)) {
	s.t.Helper()
	const timeout = time.Minute
	missing := check()
	for end := s.now + timeout; missing != "" && s.now < end; missing = check() {
		s.runFor(200 * time.Millisecond)
	}
	if missing != "" {
		s.t.Fatalf("%s: timed out after %v: %s", what, timeout, missing)
	}
}

// runOp sends a client's operation to a node, and retries as long as the operation fails without any effect.
func (s *script) runOp(n *node, key int, k opKind) *clientOp {
	s.t.Helper()
	const tries = 5
	for range tries {
		finished := false
		op := s.newOp(1, s.checkers[key], k, func() { finished = true })
		s.beginOp(n, op)
		s.runUntil(func() bool { return finished })
		s.checkInvariants()
		switch {
		case op.result == noEffect:
		case op.result == unknownOutcome:
			s.t.Fatalf("%v at %v: the outcome is unknown", op, n.id)
		default:
			return op
		}
	}
	s.t.Fatalf("a %v of %s at %v failed without effect %d times", k, s.checkers[key].key, n.id, tries)
	return nil
}

func (s *script) mustPut(n *node, key int, k opKind) {
	s.t.Helper()
	op := s.runOp(n, key, k)
	if op.result != done {
		s.t.Fatalf("unexpected result %v at %v; the key should have had value %d", op, n.id, s.want[key])
	}
	s.want[key] = op.value
}

func (s *script) mustDelete(n *node, key int) {
	s.t.Helper()
	if op := s.runOp(n, key, del); (op.result == done) != (s.want[key] != 0) {
		s.t.Fatalf("unexpected result %v at %v; the key should have had value %d", op, n.id, s.want[key])
	}
	s.want[key] = 0
}

// checkReads checks the value of every key at these nodes.
func (s *script) checkReads(nodes ...*node) {
	s.t.Helper()
	for key := range numScriptKeys {
		for _, n := range nodes {
			if op := s.runOp(n, key, read); op.got != s.want[key] {
				s.t.Fatalf("unexpected result %v at %v; the key should have had value %d", op, n.id, s.want[key])
			}
		}
	}
}

// stored returns the key's record in the node's store.
func (s *script) stored(n *node, key int) register.Record {
	s.t.Helper()
	rec, err := n.store.Head(s.checkers[key].key)
	if err != nil {
		s.t.Fatal(err)
	}
	return rec
}
