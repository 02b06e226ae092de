package expiry

import (
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// setClocks sets the errors of the own clock and of those that are heard.
func (r *rig) setClocks(own time.Duration, others ...time.Duration) {
	r.inCluster.Store(true)
	r.skew.Store(int64(own))
	for i, skew := range others {
		r.clock.Hear(ring.NodeID(i+2), time.Now().Add(skew), 0)
	}
}

// A key is written under any of these clocks, and read under any. In each, at least half of the clocks are right.
func TestNoKeyEndsEarlyWhileHalfOfTheClocksAreRight(t *testing.T) {
	const off = 23 * time.Hour
	sets := [][]time.Duration{{0, 0, 0}, {off, 0, 0}, {-off, 0, 0}, {0, off, 0}, {off, 0}, {-off, 0}, {0, off}, {0, -off}, {off, off, 0, 0}, {-off, -off, 0, 0}}
	for _, atWrite := range sets {
		for _, atRead := range sets {
			withRig(t, func(t *testing.T, r *rig) {
				r.setClocks(atWrite[0], atWrite[1:]...)
				r.put("k", aMinute)
				pass(time.Minute - time.Second)
				if r.setClocks(atRead[0], atRead[1:]...); !r.get("k") {
					t.Fatalf("written under %v and read under %v, the key ended early", atWrite, atRead)
				}
				if pass(time.Second); len(atWrite) == 3 && len(atRead) == 3 && r.get("k") {
					t.Fatalf("written under %v and read under %v, the key ended late", atWrite, atRead)
				}
			})
		}
	}
}

func TestMemberWithOneClockDecidesNothing(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.run()
		r.setClocks(time.Hour, 0, 0)
		r.put("k", aMinute)
		pass(heardFor + time.Second)
		if !r.get("k") || r.stored() != 1 {
			t.Fatal("a node that is ahead and alone ended the key")
		}
		if left, _ := r.TimeLeft(new(r.records["k"])); left < time.Second {
			t.Errorf("a waiter would read again after %v", left)
		}
		_, err := r.clock.Start(t.Context())
		if _, ok := errors.AsType[*UnavailableError](err); !ok {
			t.Errorf("a ttl began by one clock: %v", err)
		}
	})
}

// A node that was frozen finds old heartbeats in its sockets.
func TestDelayedHeartbeatsShortenNoTTL(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const delay = 2 * time.Second
		r.clock.Hear(2, time.Now().Add(-delay), delay)
		r.clock.Hear(3, time.Now().Add(-delay), delay)
		if start, err := r.clock.Start(t.Context()); err != nil || start.Before(time.Now()) {
			t.Errorf("the ttl begins %v ago: %v", time.Since(start), err)
		}
	})
}

// A suspended machine's monotonic clock stands still. So on waking, its wall clock seems to step forward.
func TestHeartbeatsFromBeforeASuspensionShortenNoTTL(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.setClocks(0, 0, 0)
		r.skew.Store(int64(time.Minute))
		if start, err := r.clock.Start(t.Context()); err == nil {
			t.Errorf("the ttl begins %v before the node woke", r.clock.Own().Sub(start))
		}
	})
}

func TestOffsetShowsTheWrongClock(t *testing.T) {
	for _, tc := range []struct{ want, own, other, third time.Duration }{{time.Hour, time.Hour, 0, 0}, {-time.Hour, -time.Hour, 0, 0}, {0, 0, time.Hour, 0}} {
		withRig(t, func(t *testing.T, r *rig) {
			r.setClocks(tc.own, tc.other, tc.third)
			if s := r.Status(); s.Offset != tc.want || s.Clocks != 3 {
				t.Errorf("%+v: %+v", tc, s)
			}
		})
	}
}

func TestOneWrongClockShiftsNoDate(t *testing.T) {
	const off = 23 * time.Hour
	for _, skews := range [][]time.Duration{{off, 0, 0}, {-off, 0, 0}, {0, off, 0}, {0, 0, -off}} {
		withRig(t, func(t *testing.T, r *rig) {
			requireRight := func(when string) {
				if now, ok := r.clock.Now(); !ok || !now.Equal(time.Now()) {
					t.Errorf("under %v, %s, the date is off by %v; decided: %v", skews, when, time.Until(now), ok)
				}
			}
			r.setClocks(skews[0], skews[1:]...)
			requireRight("with all nodes")
			pass(time.Minute)
			requireRight("after a pause")
			r.setClocks(skews[0], skews[1])
			requireRight("with one node down")
		})
	}
}

func TestTwoClocksThatNeverAgreedGiveNoDate(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.setClocks(time.Hour, 0)
		if now, ok := r.clock.Now(); ok {
			t.Errorf("the date is %v", now)
		}
	})
}

func TestStartingNodeAdoptsTheAgreedTime(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.setClocks(time.Hour, 0)
		r.clock.Adopt(time.Now(), 0)
		r.setClocks(time.Hour, 0)
		if now, ok := r.clock.Now(); !ok || !now.Equal(time.Now()) {
			t.Errorf("the date is off by %v; decided: %v", time.Until(now), ok)
		}
	})
}

func TestSlowHeartbeatLeavesARightClockExact(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const rtt = 180 * time.Millisecond
		r.inCluster.Store(true)
		r.clock.Adopt(time.Now().Add(-rtt), rtt)
		r.clock.Hear(2, time.Now().Add(-rtt), rtt)
		if now, _ := r.clock.Now(); !now.Equal(time.Now()) {
			t.Errorf("the date is off by %v", time.Until(now))
		}
	})
}
