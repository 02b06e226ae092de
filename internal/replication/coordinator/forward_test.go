package coordinator_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// hopRecorder lists the nodes to which an entry node (the node that a client called) has delegated operations.
type hopRecorder struct {
	mu    sync.Mutex
	steps []string
}

func (h *hopRecorder) add(step string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.steps = append(h.steps, step)
}

func (h *hopRecorder) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(h.steps, ", ")
}

// watch returns a configuration hook that records in h where node i delegates its operations.
func (h *hopRecorder) watch(i int) func(int, *coordinator.Config, *replicatest.Store) {
	return func(n int, config *coordinator.Config, _ *replicatest.Store) {
		if n != i {
			return
		}
		config.Events.Forwarded = func(_ context.Context, to ring.NodeID, reason string) { h.add(reason + " " + to.String()) }
		config.Events.TakenOver = func(_ context.Context, from, to ring.NodeID, _ error) {
			h.add(from.String() + " to " + to.String())
		}
	}
}

// One node coordinates nearly all concurrent writes to a key, no matter which nodes receive them. This keeps their
// ballots from competing.
func TestBurstOnOneKeyIsCoordinatedByOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, writesEach = 8, 20
		var retries, elsewhere atomic.Int64
		c := newWideCluster(t, 3, 3, func(i int, config *coordinator.Config, store *replicatest.Store) {
			store.Before = func(ctx context.Context, call replicatest.Call) error {
				if call.Method == "Put" {
					time.Sleep(2 * time.Millisecond)
				}
				return nil
			}
			config.Events.Retry = func(context.Context, int, time.Duration) { retries.Add(1) }
			config.Events.Quorum = func(_ context.Context, p register.Phase, _ time.Duration) {
				if p == register.Accept && i > 0 {
					elsewhere.Add(1)
				}
			}
		})
		for _, m := range c.nodes {
			m.alwaysContended = false
		}
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for range writesEach {
					c.nodes[w%3].mustPut(t, "k", "value")
				}
			})
		}
		wg.Wait()
		if r, e := retries.Load(), elsewhere.Load(); r > writers || e > writers {
			t.Errorf("%d writes: %d retries, %d not coordinated by the first replica; want at most one of each per writer", writers*writesEach, r, e)
		}
	})
}

func TestAWriteGoesToTheFirstLiveReplica(t *testing.T) {
	for _, tc := range []struct {
		name         string
		nodes, entry int
		down         []int // indexes of nodes that are known to be down
		refusing     []int // indexes of nodes that are down without the others knowing
		want         string
		wantRead     string
	}{
		{"the entry node is the first replica", 3, 0, nil, nil, "", ""},
		{"another node is the first replica", 3, 2, nil, nil, "preferred node #1", ""},
		{"the entry node has no copy", 5, 4, nil, nil, "no_copy node #1", "no_copy node #1"},
		{"the first replica is known to be down", 5, 3, []int{0}, nil, "no_copy node #2", "no_copy node #2"},
		{"the first replica turns out to be down", 5, 3, nil, []int{0}, "no_copy node #1, node #1 to node #2", "no_copy node #1, node #1 to node #2"},
		{"the entry node prefers itself to the second replica", 3, 2, nil, []int{0}, "preferred node #1, node #1 to node #3", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var h hopRecorder
				c := newWideCluster(t, tc.nodes, 3, h.watch(tc.entry))
				for _, i := range tc.down {
					c.nodes[i].knownDown.Store(true)
					c.nodes[i].down.Store(true)
				}
				for _, i := range tc.refusing {
					c.nodes[i].down.Store(true)
				}
				began := time.Now()
				entry := c.nodes[tc.entry]
				entry.mustPut(t, "k", "value")
				if h.String() != tc.want {
					t.Errorf("write: %q, want %q", h.String(), tc.want)
				}
				h.steps = nil
				entry.expect(t, "k", "value")
				if h.String() != tc.wantRead {
					t.Errorf("read: %q, want %q", h.String(), tc.wantRead)
				}
				if took := time.Since(began); took > 0 {
					t.Errorf("the write and the read took %v, want no delay", took)
				}
				if c.nodes[4%tc.nodes].store.Calls("Put") > 0 && tc.nodes > 3 {
					t.Error("a node that holds no copy was written to")
				}
			})
		})
	}
}

// One node has an outdated ring table and cannot save the newer one, so it must forward requests. It only learns that
// its table is outdated from the answers to its first round.
func TestOutdatedNodeLeavesRequestsToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var outdated atomic.Bool
		c := newCluster(t, 3, func(i int, config *coordinator.Config, _ *replicatest.Store) {
			if i == 0 {
				older := &ring.Table{Epoch: 1, Sets: slices.Repeat([]ring.Set{{Epoch: 1, Current: []ring.NodeID{1, 2, 3}}}, 4)}
				config.Table, config.Outdated = func() *ring.Table { return older }, outdated.Load
				config.OnNewerEpoch = func(uint64) { outdated.Store(true) }
			}
		})
		c.table.Store(&ring.Table{Epoch: 2, Sets: slices.Repeat([]ring.Set{{Epoch: 2, Current: []ring.NodeID{1, 2, 3}}}, 4)})
		began, entry := time.Now(), c.nodes[0]
		entry.mustPut(t, "written", "value")
		outdated.Store(false)
		entry.expect(t, "written", "value")
		entry.expect(t, "written", "value")
		if took := time.Since(began); took > time.Second {
			t.Errorf("forwarding three requests took %v, want at most 1s", took)
		}
		c.nodes[1].down.Store(true)
		c.nodes[1].knownDown.Store(true)
		c.nodes[2].down.Store(true)
		c.nodes[2].knownDown.Store(true)
		if _, err := entry.put(t.Context(), "written", "another"); err == nil {
			t.Error("a write succeeded while all other nodes were down; want an error")
		}
	})
}

// An outdated node may receive the newest ring table just after it decides to forward a read. It must not then answer
// from its own copy alone.
func TestForwardedReadIsNotAnsweredByOwnCopyAlone(t *testing.T) {
	var outdated atomic.Bool
	c := newCluster(t, 3, func(i int, config *coordinator.Config, _ *replicatest.Store) {
		if i == 0 {
			config.Outdated = func() bool { return outdated.Swap(false) }
		}
	})
	entry := c.nodes[0]
	entry.mustPut(t, "k", "old")
	c.waitIdle()
	entry.down.Store(true)
	c.nodes[1].mustPut(t, "k", "new")
	c.waitIdle()
	entry.down.Store(false)
	outdated.Store(true)
	entry.expect(t, "k", "new")
}
