package repair_test

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// recordReplay records a HintsReplayed event. The repairer sends it when no hints (notices of missed writes) are left
// for a replica.
func (n *node) recordReplay(d repair.ReplayResult) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.replays = append(n.replays, d)
}

// When no hints are left for a replica, the repairer sends exactly one event with the totals. This holds even if the
// replica went down during the replay, or refused a key. The event reports whether the replica was down or only slow.
func TestEndOfHintsIsReportedOnce(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		first, last := c.nodes[0], c.nodes[2]
		expectReplay := func(minTook time.Duration, want repair.ReplayResult) {
			t.Helper()
			poll.UntilTrue(t, time.Minute, "no hint is left", func() bool { return first.Repairer.Status().Peers[1].Owed == 0 })
			c.sleep(time.Second)
			first.mu.Lock()
			defer first.mu.Unlock()
			if len(first.replays) == 1 && first.replays[0].Took >= minTook {
				want.Took = first.replays[0].Took
			}
			if !slices.Equal(first.replays, []repair.ReplayResult{want}) {
				t.Errorf("got events %+v, want %+v", first.replays, want)
			}
			first.replays = nil
		}
		first.put(t, testKey(0), []byte("value"))
		c.sleep(5 * time.Second)
		first.Repairer.Missed(last.id, testKey(0))
		expectReplay(0, repair.ReplayResult{Node: last.id, Keys: 1, Bytes: int64(len("value"))})

		last.down.Store(true)
		for i := range 300 {
			first.put(t, testKey(i), []byte("value"))
		}
		first.rate.Store(2 * 100 * 4 << 10) // a hundred keys a second for each peer
		c.sleep(time.Second)
		last.down.Store(false)
		c.sleep(time.Second)
		last.down.Store(true)
		c.sleep(time.Minute)
		last.down.Store(false)
		poll.UntilTrue(t, 5*time.Second, "the copies are equal", c.converged)
		expectReplay(time.Minute, repair.ReplayResult{Node: last.id, Keys: 300, Bytes: 300 * int64(len("value")), WasDown: true})

		last.down.Store(true)
		first.put(t, testKey(0), []byte("another"))
		c.sleep(time.Second)
		last.learnsToRefuse.Store(100)
		last.down.Store(false)
		expectReplay(0, repair.ReplayResult{Node: last.id, Failed: 1, WasDown: true})
	})
}

// Repair settles a key by running Paxos on it. While no majority can store the record, each attempt fails but still
// costs the working replicas a sync. So attempts must be rare.
func TestFailedSettlingIsRetriedRarely(t *testing.T) {
	var full atomic.Bool
	withClusterSetup(t, 3, func(c *cluster) {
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
		first.put(t, testKey(1), []byte("before"))
		poll.UntilTrue(t, time.Minute, "the copies are equal at first", c.converged)
		full.Store(true)
		if _, err := first.Write(t.Context(), testKey(1), register.Change{Kind: register.Data}, bytes.NewReader([]byte("after")), -1); err == nil {
			t.Fatal("a write succeeded although only one of three replicas could store it; want an error")
		}
		before := first.Calls("Put")
		c.sleep(10 * time.Second)
		if tries := first.Calls("Put") - before; tries > 150 {
			t.Errorf("within ten seconds the first node rewrote the record %d times, want at most 150", tries)
		}
		full.Store(false)
		poll.UntilTrue(t, time.Minute, "the copies are equal once there is room", c.converged)
	})
}
