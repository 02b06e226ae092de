package repair

import (
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// A plan wraps a schedule with a fake clock and the set of reachable peers.
type plan struct {
	*testing.T
	schedule
	now time.Time
	up  map[ring.NodeID]bool
}

func newPlan(t *testing.T, up ...ring.NodeID) *plan {
	p := &plan{T: t, schedule: newSchedule(func(d time.Duration) time.Duration { return d / 2 }), now: time.Unix(1000, 0), up: map[ring.NodeID]bool{}}
	for _, node := range up {
		p.up[node] = true
	}
	p.updatePeers(p.now, p.up)
	return p
}

// pass advances the clock second by second until a round is due or maxWait has elapsed. It returns the round's peer, or
// 0 if no round became due, and the elapsed time.
func (p *plan) pass(maxWait time.Duration) (ring.NodeID, time.Duration) {
	for began := p.now; p.now.Sub(began) <= maxWait; p.now = p.now.Add(time.Second) {
		p.updatePeers(p.now, p.up)
		if node := p.next(p.now); node != 0 {
			return node, p.now.Sub(began)
		}
	}
	return 0, maxWait
}

// expect checks that the next round is with the given node, and becomes due after minWait to maxWait.
func (p *plan) expect(node ring.NodeID, minWait, maxWait time.Duration) {
	p.Helper()
	got, after := p.pass(maxWait)
	if got != node || after < minWait {
		p.Fatalf("the next round is with %v after %v, want %v after %v to %v", got, after, node, minWait, maxWait)
	}
}

func (p *plan) end(node ring.NodeID, r Round) { p.ended(p.now, node, &r, nil) }

func TestNewScheduleIsCatchingUp(t *testing.T) {
	o := newSchedule(nil)
	if o.catchUpDuration(time.Now()) == 0 {
		t.Error("a new schedule reports that it has caught up; want catching up until it has seen its peers")
	}
	o.updatePeers(time.Now(), nil)
	if o.catchUpDuration(time.Now()) != 0 {
		t.Error("a node without peers is catching up; want caught up")
	}
}

func TestRoundsAreFrequentAfterStartThenRare(t *testing.T) {
	p := newPlan(t, 2)
	if p.catchUpDuration(p.now) == 0 {
		t.Error("the node counts as caught up before its first round; want catching up")
	}
	p.expect(2, 0, 2*roundFirst)
	p.end(2, Round{Divergent: 3, Taught: 5})
	p.expect(2, roundSoon, roundSoon+time.Second)
	p.end(2, Round{})
	if p.catchUpDuration(p.now) != 0 {
		t.Error("the node is still catching up after a round without differences")
	}
	p.expect(2, roundPeriod/2, 2*roundPeriod)
	p.end(2, Round{Divergent: 1, Settled: 1})
	p.expect(2, roundSoon, roundSoon+time.Second)
	p.end(2, Round{Divergent: 1, Settled: 1})
	p.expect(2, roundSoon+time.Second, 2*roundLater)
	for range 5 { // these differences cannot be repaired
		p.end(2, Round{Divergent: 1})
		_, after := p.pass(time.Hour)
		if after < roundLater/2 || after > 2*roundPeriod {
			t.Errorf("a round that repaired nothing is retried after %v; want roundLater/2 to 2*roundPeriod", after)
		}
	}
	if _, after := p.pass(0); after != 0 {
		t.Error("the round is not due yet; want it due now")
	}
}

func TestReturnedNodePullsFirst(t *testing.T) {
	p := newPlan(t, 2, 3)
	for _, node := range []ring.NodeID{2, 3} {
		p.end(node, Round{})
	}
	p.up[3] = false
	p.pass(time.Second)
	if p.catchUpDuration(p.now) != 0 {
		t.Error("the node is catching up although it still reaches a majority")
	}
	p.up[3] = true
	p.turns[2].due = p.now.Add(time.Hour)
	p.expect(3, roundUp, roundUp+2*time.Second)
	if !p.postpone(p.now, 3, false, time.Second) {
		t.Error("the round was not postponed although the peer is still catching up")
	}
	p.expect(3, 0, 2*roundRetry)
	if p.postpone(p.now, 3, false, 0) {
		t.Error("the round was postponed although the peer has caught up")
	}
}

func TestSingleNodeIsNeverCatchingUp(t *testing.T) {
	p := newPlan(t)
	if node, _ := p.pass(time.Minute); node != 0 || p.catchUpDuration(p.now) != 0 {
		t.Errorf("a single node has a round with %v and has been catching up for %v; want neither", node, p.catchUpDuration(p.now))
	}
}

func TestLaterOfTwoReturnedNodesPullsFirst(t *testing.T) {
	p := newPlan(t, 2)
	p.now = p.now.Add(10 * time.Second)
	if !p.postpone(p.now, 2, false, time.Second) {
		t.Error("the round was not postponed although the peer returned later and should go first")
	}
	if p.postpone(p.now, 2, false, time.Minute) {
		t.Error("the round was postponed although this node returned later and should go first")
	}
}

func TestPostponementOfRoundsIsBounded(t *testing.T) {
	p := newPlan(t, 2)
	began := p.now
	for p.postpone(p.now, 2, true, 0) {
		p.now = p.turns[2].due
		if p.now.Sub(began) > 2*maxPostponement {
			t.Fatal("the round is still postponed after twice putOffMax")
		}
	}
	if waited := p.now.Sub(began); waited < maxPostponement {
		t.Errorf("the round was postponed for only %v, want at least putOffMax", waited)
	}
}

func TestNodeCatchesUpAfterLosingTheMajority(t *testing.T) {
	p := newPlan(t, 2, 3)
	for _, node := range []ring.NodeID{2, 3} {
		p.end(node, Round{})
	}
	p.up[2], p.up[3] = false, false
	p.updatePeers(p.now, p.up)
	if p.catchUpDuration(p.now) == 0 {
		t.Error("the node counts as caught up although the two unreachable peers may have written without it")
	}
	p.up[2] = true
	p.expect(2, 0, 2*roundFirst)
	p.end(2, Round{})
	if p.catchUpDuration(p.now) != 0 {
		t.Error("the node is still catching up although all reachable nodes agree and form a majority")
	}
	delete(p.up, 3)
	p.updatePeers(p.now, p.up)
	if len(p.turns) != 1 {
		t.Error("a peer that no longer shares a partition is still scheduled; want it removed")
	}
}
