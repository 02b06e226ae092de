package repair_test

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/replica/replicatest"
)

// drained records a Drained event. The repairer sends it when no hints (notices of missed writes) are left for a
// replica.
func (n *node) drained(d repair.Drain) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.drains = append(n.drains, d)
}

// When no hints are left for a replica, the repairer sends exactly one event with the totals. This holds even if the
// replica went down during the replay, or refused a key. The event reports whether the replica was down or only slow.
func TestEndOfHintsIsReportedOnce(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		first, last := c.nodes[0], c.nodes[2]
		told := func(least time.Duration, want repair.Drain) {
			t.Helper()
			c.within(time.Minute, "no hint is left", func() bool { return first.Repairer.Status().Peers[1].Owed == 0 })
			c.pass(time.Second)
			first.mu.Lock()
			defer first.mu.Unlock()
			if len(first.drains) == 1 && first.drains[0].Took >= least {
				want.Took = first.drains[0].Took
			}
			if !slices.Equal(first.drains, []repair.Drain{want}) {
				t.Errorf("got events %+v, want %+v", first.drains, want)
			}
			first.drains = nil
		}
		first.put(t, name(0), []byte("value"))
		c.pass(5 * time.Second)
		first.Repairer.Missed(last.id, name(0))
		told(0, repair.Drain{Node: last.id, Keys: 1, Bytes: int64(len("value"))})

		last.down.Store(true)
		for i := range 300 {
			first.put(t, name(i), []byte("value"))
		}
		first.busy.Store(true)
		c.pass(time.Second)
		last.down.Store(false)
		c.pass(time.Second)
		last.down.Store(true)
		c.pass(time.Minute)
		last.down.Store(false)
		c.within(5*time.Second, "the copies are equal", c.equal)
		told(time.Minute, repair.Drain{Node: last.id, Keys: 300, Bytes: 300 * int64(len("value")), Away: true})

		last.down.Store(true)
		first.put(t, name(0), []byte("another"))
		c.pass(time.Second)
		last.refuses.Store(100)
		last.down.Store(false)
		told(0, repair.Drain{Node: last.id, Left: 1, Away: true})
	})
}

// Repair settles a key by running Paxos on it. While no majority can store the record, each attempt fails but still
// costs the working replicas a sync. So attempts must be rare.
func TestFailedSettlingIsRetriedRarely(t *testing.T) {
	var full atomic.Bool
	inBubbleOf(t, 3, func(c *cluster) {
		for _, m := range c.nodes[1:] {
			m.disk.Before = func(_ context.Context, call replicatest.Call) error {
				if full.Load() && call.Method == "Put" {
					return register.ErrFull
				}
				return nil
			}
		}
	}, func(t *testing.T, c *cluster) {
		first := c.nodes[0]
		first.put(t, name(1), []byte("before"))
		c.within(time.Minute, "the copies are equal at first", c.equal)
		full.Store(true)
		if _, err := first.Write(t.Context(), name(1), register.Change{Kind: register.Data}, bytes.NewReader([]byte("after")), -1); err == nil {
			t.Fatal("a write succeeded although only one of three replicas could store it; want an error")
		}
		before := first.Calls("Put")
		c.pass(10 * time.Second)
		if tries := first.Calls("Put") - before; tries > 150 {
			t.Errorf("within ten seconds the first node rewrote the record %d times, want at most 150", tries)
		}
		full.Store(false)
		c.within(time.Minute, "the copies are equal once there is room", c.equal)
	})
}
