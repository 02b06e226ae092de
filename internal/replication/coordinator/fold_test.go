package coordinator_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

const foldPutDelay = 10 * time.Millisecond

// newHotCluster returns a cluster in which node 1 has written the key "k" often enough to fold. The counter counts the
// writes that have shared a round.
func newHotCluster(t *testing.T, nodes int) (*cluster, *atomic.Int32) {
	folded := new(atomic.Int32)
	c := newCluster(t, nodes, func(i int, config *coordinator.Config, s *replicatest.Store) {
		withPutDelay(foldPutDelay)(i, config, s)
		config.Events.Folded = func(_ context.Context, writes int, succeeded bool) {
			if succeeded {
				folded.Add(int32(writes))
			}
		}
	})
	for range register.HistoryDepth + 1 {
		c.nodes[0].mustPut(t, "k", "warm")
	}
	return c, folded
}

// queuePuts starts n puts of "k" in order, and returns their versions once wg is done.
func (c *cluster) queuePuts(ctx context.Context, wg *sync.WaitGroup, n int) []register.Stamp {
	versions := make([]register.Stamp, n)
	for i := range n {
		wg.Go(func() {
			out, err := c.nodes[i%len(c.nodes)].put(ctx, "k", fmt.Sprint(i))
			if err != nil {
				c.Errorf("write %d: %v", i, err)
			}
			versions[i] = out.Version
		})
		synctest.Wait()
	}
	return versions
}

func expectAscending(t *testing.T, versions []register.Stamp) {
	t.Helper()
	for i := 1; i < len(versions); i++ {
		if !versions[i-1].Less(versions[i]) {
			t.Errorf("write %d has version %v, after %v", i, versions[i], versions[i-1])
		}
	}
}

func TestQueuedWritesShareRounds(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			const writes = 1 + 3*register.FoldMax
			c, folded := newHotCluster(t, nodes)
			var wg sync.WaitGroup
			began := time.Now()
			versions := c.queuePuts(t.Context(), &wg, writes)
			wg.Wait()
			if took := time.Since(began); took != 4*foldPutDelay || folded.Load() != writes-1 {
				t.Errorf("%d nodes: %d writes took %v, and %d were folded; want one write alone and three folds", nodes, writes, took, folded.Load())
			}
			expectAscending(t, versions)
			if rec := c.nodes[nodes-1].expect(t, "k", fmt.Sprint(writes-1)); rec.Version != versions[writes-1] {
				t.Errorf("the key has version %v, want that of the last write", rec.Version)
			}
			if s := c.nodes[0].Coordinator.Status(); s.Waiting != 0 || s.Turns != 0 {
				t.Errorf("status %+v", s)
			}
		})
	}
}

// A client that was told of its cancellation would believe that nothing was written.
func TestFoldedWriteCannotBeCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newHotCluster(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), foldPutDelay*3/2)
		defer cancel()
		var wg sync.WaitGroup
		c.queuePuts(ctx, &wg, 4)
		wg.Wait()
		c.nodes[0].expect(t, "k", "3")
	})
}

// The fold's record reaches only one replica in time. A write that was taken over then searches past all its states.
func TestFailedFoldLeavesNoOutcomeUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, folded := newHotCluster(t, 3)
		m := c.nodes[0]
		time.Sleep(2 * coordinator.DefaultTimeout) // the key is no longer hot, so only the fold feeds the lineage
		id, err := m.Stamp(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		c.waitIdle()
		for _, other := range c.nodes[1:] {
			var accepts atomic.Int32
			other.shouldDrop = func(m register.Message) bool { return m.Phase == register.Accept && accepts.Add(1) == 2 }
			other.resets = true
			other.dropsMessages.Store(true)
		}
		var wg sync.WaitGroup
		versions := c.queuePuts(t.Context(), &wg, 1+register.FoldMax)
		wg.Wait()
		expectAscending(t, versions)
		if rec := m.expect(t, "k", fmt.Sprint(register.FoldMax)); folded.Load() != 0 || rec.Version == rec.Ballot || rec.History[register.FoldMax-1].Version != versions[0] {
			t.Errorf("the failed fold was not completed, or a write was applied twice: %+v", rec)
		}
		order := register.Order{Assignment: register.Assignment{Operation: id, SentBefore: true}, Change: del}
		if report := m.Execute(t.Context(), "k", order); report.Err != nil || !report.Changed {
			t.Errorf("a write that began before the fold: %+v", report)
		}
	})
}
