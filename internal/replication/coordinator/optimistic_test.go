package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

func TestReplicaCoordinatesUnlessOthersWrite(t *testing.T) {
	promise := func(c *cluster, nodes ...int) {
		ballot := register.Stamp{Time: register.TimeOf(time.Now().Add(time.Millisecond)), Node: 2}
		for _, i := range nodes {
			if _, err := c.nodes[i].Ask(c.Context(), "k", register.Message{Epoch: 1, Phase: register.Prepare, Ballot: ballot}); err != nil {
				c.Fatal(err)
			}
		}
	}
	writeKey := func(c *cluster) { c.nodes[0].mustPut(c, "k", "old") }
	for _, tc := range []struct {
		name  string
		setup func(c *cluster)
		pause time.Duration
		want  string
	}{
		{"a new key", func(*cluster) {}, 0, ""},
		{"a key that was written a second ago", writeKey, time.Second, ""},
		{"a key that was just written", writeKey, 0, "preferred node #1"},
		{"a key with a slow round under way", func(c *cluster) { promise(c, 2) }, time.Second, "preferred node #1"},
		{"a round that only the others know of", func(c *cluster) { promise(c, 0, 1) }, 0, "preferred node #1"},
		{"the first replica runs the first release", func(c *cluster) { c.nodes[0].firstRelease = true }, 0, "preferred node #1"},
		{"the first replica has just died", func(c *cluster) { c.nodes[0].down.Store(true) }, 0, ""},
		{"the first replica has died, and the local round fails", func(c *cluster) { promise(c, 1); c.nodes[0].down.Store(true) }, 0, "preferred node #1, node #1 to node #3"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var h hopRecorder
				c := newCluster(t, 3, h.watch(2))
				c.nodes[2].alwaysContended = false
				tc.setup(c)
				synctest.Wait()
				time.Sleep(tc.pause)
				c.nodes[2].mustPut(t, "k", "new")
				if h.String() != tc.want {
					t.Errorf("hops: %q, want %q", h.String(), tc.want)
				}
				c.nodes[1].expect(t, "k", "new")
			})
		})
	}
}

// Many clients write a new key through all nodes at once. Each node optimistically tries one round of its own before
// forwarding, so the rounds collide. No faults are injected, so each write must succeed or be refused for overload.
// Exactly one write must report that it created the key.
func TestBurstsHaveNoUnknownOutcome(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		name                          string
		nearDelay, farDelay, syncTime time.Duration // message delay of nodes 1 and 2, message delay of node 3, duration of a Put
		writers, size                 int
		mayOverload                   bool
	}{
		{"one rack", ms / 10, ms / 10, ms, 48, 5, false},
		{"three zones", 5 * ms, 5 * ms, ms, 24, 5, false},
		{"one node far away", ms / 10, 20 * ms, ms, 48, 5, false},
		{"slow disks", ms, ms, 60 * ms, 12, 5, false},
		{"long values", ms, ms, ms, 12, register.InlineMax + 1, false},
		{"more writes than the queue can handle", ms, ms, 60 * ms, 90, 5, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, func(_ int, _ *coordinator.Config, store *replicatest.Store) {
					store.Before = func(_ context.Context, call replicatest.Call) error {
						if call.Method == "Put" {
							time.Sleep(tc.syncTime)
						}
						return nil
					}
				})
				for i, delay := range []time.Duration{tc.nearDelay, tc.nearDelay, tc.farDelay} {
					c.nodes[i].alwaysContended, c.nodes[i].delay = false, delay
				}
				value := strings.Repeat("v", tc.size)
				for burst := range 60 {
					k := key.Key(fmt.Sprint(burst))
					starts := []time.Duration{c.jitter.upTo(4 * tc.farDelay), c.jitter.upTo(4 * tc.farDelay), 0}
					var created atomic.Int64
					var wg sync.WaitGroup
					for w := range tc.writers {
						wg.Go(func() {
							time.Sleep(starts[w%3])
							for range 2 {
								outcome, err := c.nodes[w%3].put(t.Context(), k, value)
								if tc.mayOverload && errors.Is(err, register.ErrOverload) && !errors.As(err, new(*register.UnknownError)) {
									continue
								}
								if err != nil {
									t.Errorf("burst %d, node %d: %v", burst, w%3+1, err)
								} else if !outcome.Replaced {
									created.Add(1)
								}
							}
						})
					}
					wg.Wait()
					if n := created.Load(); n != 1 {
						t.Errorf("burst %d: %d writes reported creating the key, want 1", burst, n)
					}
				}
			})
		})
	}
}

// When two writes collide, the loser gets one positive answer and one refusal. It must not wait long for the third
// replica, which never answers.
func TestCollidingWritesDoNotWaitForASilentReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.nodes[2].dropsMessages.Store(true)
		for _, m := range c.nodes {
			m.alwaysContended, m.delay = false, time.Millisecond
		}
		for i := range 50 {
			began := time.Now()
			var wg sync.WaitGroup
			for _, m := range c.nodes[:2] {
				wg.Go(func() {
					time.Sleep(c.jitter.upTo(4 * time.Millisecond))
					m.mustPut(t, key.Key(fmt.Sprint(i)), "value")
				})
			}
			wg.Wait()
			if took := time.Since(began); took > 200*time.Millisecond {
				t.Fatalf("two writes took %v, want at most 200ms", took)
			}
		}
	})
}
