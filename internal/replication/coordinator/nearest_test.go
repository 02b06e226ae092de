package coordinator_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

const far = 40 * time.Millisecond

func TestRequestsAvoidTheWorstReplica(t *testing.T) {
	for name, link := range map[string]health.Link{"distant": {RTT: far, Remoteness: far}, "lossy": {Lossy: true}} {
		synctest.Test(t, func(t *testing.T) {
			c := newWideCluster(t, 4, 3, nil)
			c.nodes[0].link, c.nodes[0].delay = link, far/2
			for _, m := range c.nodes[1:] {
				took := timed(func() {
					for _, value := range []string{"first", "contended", strings.Repeat("long", register.InlineMax)} {
						m.mustPut(t, "k", value)
						m.expect(t, "k", value)
					}
					if _, body, err := m.Coordinator.Read(t.Context(), "k", true); err != nil || body.Close() != nil {
						t.Error(err)
					}
				})
				if took > 0 || c.nodes[0].gets.Load() > 0 {
					t.Errorf("the first replica is %s: requests at %v took %v", name, m.id, took)
				}
			}
			time.Sleep(time.Minute)
		})
	}
}

// The sites are equally far apart, and the node without a copy stands beside the last replica.
func TestOnlyContendedWritesGoToADistantSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		forwarded := 0
		c := newWideCluster(t, 4, 3, func(_ int, config *coordinator.Config, _ *replicatest.Store) {
			config.Events.Forwarded = func(context.Context, ring.NodeID, string) { forwarded++ }
		})
		for i, m := range c.nodes {
			m.link = health.Link{RTT: []time.Duration{far, far, 0, 0}[i], Remoteness: far}
		}
		for i, want := range []int{0, 1} {
			if c.nodes[3].mustPut(t, "k", "v"); forwarded != want {
				t.Errorf("after write %d, %d were forwarded, want %d", i+1, forwarded, want)
			}
			synctest.Wait()
		}
		if c.nodes[3].expect(t, "k", "v"); c.nodes[2].gets.Load() != 1 {
			t.Error("the read did not go to the own site")
		}
	})
}

// withSlowSyncs gives each node a journal whose syncs serve all who have come before they began.
func withSlowSyncs(d time.Duration) func(int, *coordinator.Config, *replicatest.Store) {
	return func(_ int, _ *coordinator.Config, s *replicatest.Store) {
		var mu sync.Mutex
		var begins time.Time // of the latest sync
		s.Before = func(_ context.Context, c replicatest.Call) error {
			if c.Method == "Put" && !c.Record.Value.Stage.IsZero() {
				<-time.After(3 * d) // the value's file, and its folder after another sync of that
			}
			if c.Method == "Put" || c.Method == "RaiseCeiling" {
				mu.Lock()
				if now := time.Now(); !begins.After(now) {
					begins = now.Add(max(begins.Add(d).Sub(now), 0))
				}
				ends := begins.Add(d)
				mu.Unlock()
				<-time.After(time.Until(ends))
			}
			return nil
		}
	}
}

// The disks become slow while the nodes are idle, so the first writes must also wait for the ceilings.
func TestWritesSucceedWhileAllDisksAreSlow(t *testing.T) {
	for stagger := time.Duration(0); stagger < 3*time.Second; stagger += 170 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			c := newWideCluster(t, 4, 3, withSlowSyncs(2*time.Second))
			ctx, cancel := context.WithCancel(t.Context())
			var running, clients sync.WaitGroup
			defer running.Wait()
			defer cancel()
			for i, m := range c.nodes {
				running.Go(func() { _ = m.Replica.Run(ctx) })
				running.Go(func() {
					for range sleep.Every(ctx, 200*time.Millisecond) { // heartbeats
						if slices.ContainsFunc(c.nodes, func(other *member) bool { return other != m && other.SlowSync() > 0 }) {
							m.NoteSlowPeer()
						}
					}
				})
				clients.Go(func() {
					for n := range 6 {
						time.Sleep(time.Duration(3-i) * stagger)
						if _, err := m.put(ctx, key.Key(fmt.Sprint(i, n)), strings.Repeat("x", n%2*register.InlineMax+1)); err != nil {
							t.Errorf("%v apart, write %d at %v: %v", stagger, n, m.id, err)
						}
					}
				})
			}
			clients.Wait()
			time.Sleep(time.Minute)
		})
	}
}

// An older node repairs a lost file after 6 s. Its acceptance must not count towards a quorum that forms later.
func TestLateAcceptDoesNotCountBesideAnOlderNode(t *testing.T) {
	for _, older := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			rounds := 1
			c := newCluster(t, 3, func(i int, config *coordinator.Config, s *replicatest.Store) {
				if i == 0 {
					config.Events.Retry = func(context.Context, int, time.Duration) { rounds++ }
				}
				if i != 1 {
					withPutDelay(7*time.Second)(i, config, s)
				}
			})
			c.nodes[1].link.Older = older
			_, err := c.nodes[0].put(t.Context(), "k", strings.Repeat("x", register.InlineMax+1))
			if (rounds > 1) != older || !older && err != nil {
				t.Errorf("older %v: %d rounds, %v", older, rounds, err)
			}
			time.Sleep(time.Minute)
		})
	}
}
