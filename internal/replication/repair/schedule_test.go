package repair

import (
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A testSchedule wraps a schedule with a fake clock and the set of reachable peers.
type testSchedule struct {
	*testing.T
	schedule
	now time.Time
	up  map[ring.NodeID]bool
}

func newTestSchedule(t *testing.T, up ...ring.NodeID) *testSchedule {
	s := &testSchedule{T: t, schedule: newSchedule(func(d time.Duration) time.Duration { return d / 2 }), now: time.Unix(1000, 0), up: map[ring.NodeID]bool{}}
	for _, node := range up {
		s.up[node] = true
	}
	s.setCatchingUp(s.now, len(up) > 0)
	s.updatePeers(s.now, s.up)
	return s
}

// advance moves the clock forward second by second until a round is due or maxWait has elapsed. It returns the round's
// peer, or 0 if no round became due, and the elapsed time.
func (s *testSchedule) advance(maxWait time.Duration) (ring.NodeID, time.Duration) {
	for began := s.now; s.now.Sub(began) <= maxWait; s.now = s.now.Add(time.Second) {
		s.updatePeers(s.now, s.up)
		if node := s.next(s.now); node != 0 {
			return node, s.now.Sub(began)
		}
	}
	return 0, maxWait
}

// expect checks that the next round is with the given node, and becomes due after minWait to maxWait.
func (s *testSchedule) expect(node ring.NodeID, minWait, maxWait time.Duration) {
	s.Helper()
	got, elapsed := s.advance(maxWait)
	if got != node || elapsed < minWait {
		s.Fatalf("the next round is with %v after %v, want %v after %v to %v", got, elapsed, node, minWait, maxWait)
	}
}

func (s *testSchedule) endRound(node ring.NodeID, r Round) { s.recordRound(s.now, node, &r, nil) }

func TestNewScheduleIsCatchingUp(t *testing.T) {
	s := newSchedule(nil)
	if s.catchUpDuration(time.Now()) == 0 {
		t.Error("a new schedule reports that it has caught up; want catching up until it is told otherwise")
	}
	s.setCatchingUp(time.Now(), false)
	if s.catchUpDuration(time.Now()) != 0 {
		t.Error("a node with complete copies is catching up; want caught up")
	}
}

func TestRoundsAreFrequentAfterStartThenRare(t *testing.T) {
	s := newTestSchedule(t, 2)
	if s.catchUpDuration(s.now) == 0 {
		t.Error("the node counts as caught up before its first round; want catching up")
	}
	s.expect(2, 0, 2*firstRoundJitter)
	s.endRound(2, Round{Divergent: 3, Updated: 5})
	s.expect(2, roundDelayAfterRepair, roundDelayAfterRepair+time.Second)
	s.endRound(2, Round{})
	s.expect(2, roundInterval/2, 2*roundInterval)
	s.endRound(2, Round{Divergent: 1, Settled: 1})
	s.expect(2, roundDelayAfterRepair, roundDelayAfterRepair+time.Second)
	s.endRound(2, Round{Divergent: 1, Settled: 1})
	s.expect(2, roundDelayAfterRepair+time.Second, 2*roundBackoffMin)
	for range 5 { // these differences cannot be repaired
		s.endRound(2, Round{Divergent: 1})
		_, elapsed := s.advance(time.Hour)
		if elapsed < roundBackoffMin/2 || elapsed > 2*roundInterval {
			t.Errorf("a round that repaired nothing is retried after %v; want roundBackoffMin/2 to 2*roundInterval", elapsed)
		}
	}
	if _, elapsed := s.advance(0); elapsed != 0 {
		t.Error("the round is not due yet; want it due now")
	}
}

func TestReturnedNodePullsFirst(t *testing.T) {
	s := newTestSchedule(t, 2, 3)
	for _, node := range []ring.NodeID{2, 3} {
		s.endRound(node, Round{})
	}
	s.setCatchingUp(s.now, false)
	s.up[3] = false
	s.advance(time.Second)
	s.up[3] = true
	s.peers[2].due = s.now.Add(time.Hour)
	s.expect(3, firstRoundDelay, firstRoundDelay+2*time.Second)
	if !s.postpone(s.now, 3, false, time.Second) {
		t.Error("the round was not postponed although the peer is still catching up")
	}
	s.expect(3, 0, 2*postponeDelay)
	if s.postpone(s.now, 3, false, 0) {
		t.Error("the round was postponed although the peer has caught up")
	}
}

func TestSingleNodeIsNeverCatchingUp(t *testing.T) {
	s := newTestSchedule(t)
	if node, _ := s.advance(time.Minute); node != 0 || s.catchUpDuration(s.now) != 0 {
		t.Errorf("a single node has a round with %v and has been catching up for %v; want neither", node, s.catchUpDuration(s.now))
	}
}

func TestLaterOfTwoReturnedNodesPullsFirst(t *testing.T) {
	s := newTestSchedule(t, 2)
	s.now = s.now.Add(10 * time.Second)
	if !s.postpone(s.now, 2, false, time.Second) {
		t.Error("the round was not postponed although the peer returned later and should go first")
	}
	if s.postpone(s.now, 2, false, time.Minute) {
		t.Error("the round was postponed although this node returned later and should go first")
	}
}

func TestPostponementOfRoundsIsBounded(t *testing.T) {
	s := newTestSchedule(t, 2)
	began := s.now
	for s.postpone(s.now, 2, true, 0) {
		s.now = s.peers[2].due
		if s.now.Sub(began) > 2*maxPostponement {
			t.Fatal("the round is still postponed after twice maxPostponement")
		}
	}
	if waited := s.now.Sub(began); waited < maxPostponement {
		t.Errorf("the round was postponed for only %v, want at least maxPostponement", waited)
	}
}

func TestFormerPeerIsNotScheduled(t *testing.T) {
	s := newTestSchedule(t, 2, 3)
	delete(s.up, 3)
	s.updatePeers(s.now, s.up)
	if len(s.peers) != 1 {
		t.Error("a peer that no longer shares a partition is still scheduled; want it removed")
	}
}
