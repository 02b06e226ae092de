package rebalance

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A lost node's moves end before its successor has the keys. The work is not done until the successor has them.
func TestCopiesThatAreBeingFilledCountAsWork(t *testing.T) {
	c := newFakeCluster(t, 3, 16)
	fill := func(left int) Status {
		var parts []int
		for part := range left {
			parts = append(parts, part)
		}
		c.view.Members[2].Incomplete = ring.NewPartitions(parts)
		c.advance(10)
		return c.nodes[0].Status()
	}
	want := []Transfer{{To: 3, InPlace: true, Partitions: 16, Reason: "its copies are new, or may have missed writes"}}
	if s := fill(16); s.Left != 16 || s.Misplaced != 0 || s.TimeLeft != 0 || !reflect.DeepEqual(s.Transfers, want) {
		t.Errorf("at the start: %+v; want 16 partitions left, none misplaced, no forecast, and the transfers %+v", s, want)
	}
	if s := fill(12); s.Left != 12 || s.Done != 4 || s.TimeLeft != 21*time.Second {
		t.Errorf("4 partitions took 10 s, until 9 s ago: %+v; want 12 left, which take 21 s more", s)
	}
	if s := fill(0); s.Left != 0 || s.Done != 0 || s.TimeLeft != 0 || len(s.Transfers) != 0 {
		t.Errorf("at the end: %+v; want nothing left", s)
	}
}

func TestPlannedMovesAreSummedUpByPairs(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.view.Paused, c.view.Members[3].State = true, ring.Draining
	c.advance(2)
	s, sum := c.nodes[0].Status(), 0
	for _, transfer := range s.Transfers {
		if sum += transfer.Partitions; transfer.From != 4 || transfer.To == 0 || transfer.Reason != "node_4 is being drained" {
			t.Errorf("unexpected transfer %+v", transfer)
		}
	}
	if len(s.Moves) != 0 || len(s.Transfers) != 3 || sum != 48 || s.Left != 48 {
		t.Errorf("%+v; want no move begun, and 48 partitions in 3 transfers", s)
	}
}

func TestForecastFollowsTheRecentPace(t *testing.T) {
	var tracker progressTracker
	now, left := time.Unix(1e9, 0), 10_000
	run := func(seconds, perSecond int) time.Duration {
		for range seconds {
			now, left = now.Add(time.Second), left-perSecond
			tracker.update(left, perSecond == 0, now)
		}
		return tracker.timeLeft(now)
	}
	if got := run(1000, 1); got != 9000*time.Second {
		t.Errorf("at 1 partition a second, 9,000 take %v", got)
	}
	if got := run(200, 10); got != 700*time.Second {
		t.Errorf("at 10 partitions a second, 7,000 take %v", got)
	}
	if got := run(500, 0); got != 0 {
		t.Errorf("while nothing can move, the forecast is %v; want none", got)
	}
	if got := run(10, 100); got != 60*time.Second || tracker.done != 3999 {
		t.Errorf("after the pause, 6,000 partitions take %v, and %d are done; want 1m and 3,999", got, tracker.done)
	}
}

func TestMovesToAFullNodeAreRolledBack(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	before := c.held(4)
	c.view.Members[3].Weight, c.incomplete[4] = 2000, true
	c.advance(2)
	if c.held(4) == before {
		t.Fatal("no move has begun")
	}
	c.view.Members[3].Full = true
	c.advance(1)
	c.view.Members[3].Full, c.incomplete[4] = false, false // the rollback has freed the space
	c.advance(60)
	if s := c.nodes[1].Status(); c.held(4) != before || !strings.Contains(c.nodes[0].Status().WaitReason, "node_4 should take partitions, but its disk is full") {
		t.Errorf("node_4 holds %d partitions, want %d as before; status: %+v", c.held(4), before, s)
	}
	c.advance(int(fullRetryDelay.Seconds()))
	if c.held(4) != 64 {
		t.Errorf("after the delay, node_4 holds %d partitions, want 64", c.held(4))
	}
}

func TestFullNodeGetsPartitionsAtOnceAfterARestart(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.view.Members[3].Weight, c.incomplete[4] = 2000, true
	c.advance(2)
	c.view.Members[3].Full = true
	c.advance(2)
	c.view.Members[3].Full, c.view.Members[3].Up, c.incomplete[4] = false, false, false
	c.advance(1)
	c.view.Members[3].Up = true
	if c.advance(10); c.held(4) != 64 {
		t.Errorf("node_4 holds %d partitions, want 64", c.held(4))
	}
}

// Large partitions are finished in steps. Between two steps, the forecast must count down.
func TestForecastCountsDownBetweenPartitions(t *testing.T) {
	var tracker progressTracker
	began := time.Unix(1e9, 0)
	for second := range 40 {
		now := began.Add(time.Duration(second) * time.Second)
		tracker.update(16-second/10*4, false, now)
		if got, want := tracker.timeLeft(now), time.Duration(40-second)*time.Second; second >= 10 && got != want {
			t.Errorf("after %d s, the forecast is %v, want %v", second, got, want)
		}
	}
	if stuck := tracker.timeLeft(began.Add(time.Hour)); stuck < 10*time.Minute {
		t.Errorf("after an hour without progress, the forecast is %v; want it to have grown", stuck)
	}
}
