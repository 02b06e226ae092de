package coordinator_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// A coordinator dies before or while it sends its accepts. The entry node, which received the client's request, has
// another coordinator finish the write. The write is applied only once.
func TestWriteOfDyingCoordinatorIsTakenOver(t *testing.T) {
	matchPhase := func(p register.Phase, to ring.NodeID) func(register.Message) bool {
		return func(m register.Message) bool { return m.Phase == p && (to == 0 || m.To == to) }
	}
	for _, tc := range []struct {
		name    string
		dieOn   func(register.Message) bool
		change  register.Change
		before  string
		after   string
		wantErr error
	}{
		{"before it prepares", matchPhase(register.Prepare, 0), put, "", "new", nil},
		{"before it sends an accept", matchPhase(register.Accept, 0), put, "old", "new", nil},
		{"after it has sent an accept to itself", matchPhase(register.Accept, 2), put, "old", "new", nil},
		{"after it has sent an accept of a delete", matchPhase(register.Accept, 2), del, "old", "", nil},
		{"after it has sent an accept of a put-if-absent", matchPhase(register.Accept, 3), putAbsent, "", "new", nil},
		{"before it refuses", matchPhase(register.Prepare, 0), putAbsent, "old", "old", register.ErrPrecondition},
	} {
		for _, entry := range []int{2, 4} {
			t.Run(tc.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newWideCluster(t, 5, 3, nil)
					if tc.before != "" {
						c.nodes[0].mustPut(t, "k", tc.before)
						synctest.Wait()
					}
					c.nodes[0].dieOn = tc.dieOn
					var body *strings.Reader
					size := int64(0)
					if tc.change.Kind == register.Data {
						body, size = strings.NewReader("new"), 3
					}
					began := time.Now()
					outcome, err := write(t.Context(), c.nodes[entry], tc.change, body, size)
					if !errors.Is(err, tc.wantErr) || tc.wantErr == nil && err != nil {
						t.Fatalf("%+v, %v", outcome, err)
					}
					if took := time.Since(began); took > 100*time.Millisecond {
						t.Errorf("the write took %v, want at most 100ms because the connection broke immediately", took)
					}
					c.nodes[entry].expect(t, "k", tc.after)
					if tc.wantErr == nil && outcome.Version.IsZero() {
						t.Errorf("outcome %+v, want a non-zero version", outcome)
					}
				})
			})
		}
	}
}

func write(ctx context.Context, m *member, change register.Change, body *strings.Reader, size int64) (register.Outcome, error) {
	if body == nil {
		return m.Write(ctx, "k", change, nil, 0)
	}
	return m.Write(ctx, "k", change, body, size)
}

// The first coordinator is slow, not dead. Its write was applied, and the next coordinator finds that out.
func TestWriteOfSlowCoordinatorIsAppliedOnce(t *testing.T) {
	for _, change := range []register.Change{put, putAbsent} {
		synctest.Test(t, func(t *testing.T) {
			var h hopRecorder
			c := newCluster(t, 3, h.watch(1))
			c.nodes[0].reportDelay = 4 * time.Second
			began := time.Now()
			outcome, err := write(t.Context(), c.nodes[1], change, strings.NewReader("new"), 3)
			if err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took < 2*time.Second || took > 3*time.Second {
				t.Errorf("unexpected request duration %v", took)
			}
			if h.String() != "preferred node #1, node #1 to node #2" {
				t.Errorf("hops %q, want forwarding to node #1 and then a takeover by node #2", h.String())
			}
			rec := c.nodes[2].expect(t, "k", "new")
			if rec.Version != outcome.Version || rec.History[0].Operation == rec.Operation {
				t.Errorf("got record %+v for outcome %+v; want the same version, applied once", rec, outcome)
			}
		})
	}
}

// The first coordinator stalls between its prepare and its accept. It continues when the next coordinator is done.
func TestStalledCoordinatorUndoesNoLaterWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stalled atomic.Bool
		c := newCluster(t, 3, func(i int, config *coordinator.Config, _ *replicatest.Store) {
			if i == 0 {
				config.Events.Quorum = func(_ context.Context, p register.Phase, _ time.Duration) {
					if p == register.Prepare && !stalled.Swap(true) {
						time.Sleep(3 * time.Second)
					}
				}
			}
		})
		first, err := write(t.Context(), c.nodes[1], put, strings.NewReader("first"), 5)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[2].expect(t, "k", "first")
		second, err := c.nodes[1].Write(t.Context(), "k", del, nil, 0)
		if err != nil || !second.Replaced {
			t.Fatalf("%+v after %+v, %v", second, first, err)
		}
		time.Sleep(10 * time.Second)
		for _, m := range c.nodes {
			m.expect(t, "k", "")
		}
	})
}

func TestLateSuccessOfEarlierCoordinatorCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.nodes[0].reportDelay = 3 * time.Second
		local := c.nodes[1]
		local.dieOn = func(register.Message) bool { return true } // this node reaches no replica, not even its own
		began := time.Now()
		outcome, err := local.put(t.Context(), "k", "new")
		if err != nil || time.Since(began) != 3*time.Second {
			t.Errorf("after %v the write returned %+v, %v; want success after 3s", time.Since(began), outcome, err)
		}
	})
}

func TestOutcomeIsReportedUnknownOnlyIfItIs(t *testing.T) {
	for _, tc := range []struct {
		name    string
		setup   func(c *cluster)
		unknown bool
	}{
		{"no replica is reachable", func(c *cluster) {
			for _, m := range c.nodes[:3] {
				m.down.Store(true)
			}
		}, false},
		{"all replicas are known to be down", func(c *cluster) {
			for _, m := range c.nodes[:3] {
				m.knownDown.Store(true)
			}
		}, false},
		{"the coordinator reports that nothing was written", func(c *cluster) {
			c.nodes[1].down.Store(true)
			c.nodes[2].down.Store(true)
		}, false},
		{"the coordinator dies, and no other replica can determine the outcome", func(c *cluster) {
			c.nodes[0].dieOn = func(m register.Message) bool { return m.Phase == register.Accept && m.To == 2 }
			c.nodes[1].dieOn = func(m register.Message) bool { return true }
			c.nodes[2].knownDown.Store(true)
			c.nodes[2].down.Store(true)
		}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newWideCluster(t, 4, 3, nil)
				tc.setup(c)
				began := time.Now()
				_, err := c.nodes[3].put(t.Context(), "k", "value")
				var unknown *register.UnknownError
				var quorum *register.QuorumError
				if errors.As(err, &unknown) != tc.unknown || !tc.unknown && !errors.As(err, &quorum) {
					t.Errorf("the write did not fail with the expected error: got %v", err)
				}
				if tc.unknown && strings.Contains(err.Error(), "nothing was written") {
					t.Errorf("the error reports both an unknown outcome and that nothing was written: %v", err)
				}
				if took := time.Since(began); took > coordinator.DefaultTimeout || !tc.unknown && took > 0 {
					t.Errorf("unexpected request duration %v", took)
				}
			})
		})
	}
}

func TestMissingMajorityIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newWideCluster(t, 4, 3, nil)
		c.nodes[0].mustPut(t, "k", "value")
		synctest.Wait()
		c.nodes[1].knownDown.Store(true)
		c.nodes[1].down.Store(true)
		c.nodes[2].down.Store(true)
		for _, entry := range []int{0, 3} {
			m := c.nodes[entry]
			began := time.Now()
			_, err := m.put(t.Context(), "k", "new")
			_, _, readErr := m.Coordinator.Read(t.Context(), "k", false)
			for _, err := range []error{err, readErr} {
				var quorum *register.QuorumError
				if !errors.As(err, &quorum) || quorum.RetryAfter == 0 {
					t.Fatalf("from n%d: %v", entry+1, err)
				}
				const want = "no quorum for partition 0: 1 of 3 replicas answered (node #2 down for 40s, node #3 down for 40s); nothing was written"
				if err.Error() != want {
					t.Errorf("from n%d: %v\nwant: %v", entry+1, err, want)
				}
			}
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("unexpected request duration %v", took)
			}
			rec, body, err := m.Coordinator.Read(t.Context(), "k", true)
			if err != nil || body == nil || !rec.Present() {
				t.Errorf("eventual read from n%d: %+v, %v", entry+1, rec, err)
			}
		}
	})
}

// One replica is down, and the other two do not reach each other. A node without a copy that reaches both has a quorum.
func TestEntryNodeCoordinatesIfOnlyItReachesAQuorum(t *testing.T) {
	for name, value := range map[string]string{"short value": "value", "long value": strings.Repeat("v", 1<<20)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newWideCluster(t, 4, 3, nil)
				c.nodes[0].cutFrom = c.nodes[1]
				c.nodes[2].knownDown.Store(true)
				c.nodes[2].down.Store(true)
				began := time.Now()
				c.nodes[3].mustPut(t, "k", value)
				c.nodes[3].expect(t, "k", value)
				if took := time.Since(began); took > 0 {
					t.Errorf("the requests waited for %v", took)
				}
			})
		})
	}
}

func TestOverloadedCoordinatorIsNotTakenOver(t *testing.T) {
	c := newCluster(t, 3, func(i int, config *coordinator.Config, _ *replicatest.Store) {
		if i == 0 {
			config.MaxOperations = -1
		}
	})
	if _, err := c.nodes[1].put(t.Context(), "k", "value"); !errors.Is(err, register.ErrOverload) {
		t.Errorf("the write did not fail with the expected error: got %v", err)
	}
	if n := c.nodes[1].store.Calls("Head"); n > 0 {
		t.Errorf("the entry node's store got %d Head calls, want 0", n)
	}
}

func TestWriteOutlivesItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.nodes[0].reportDelay = time.Second
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := c.nodes[1].put(ctx, "k", "value"); err != nil {
			t.Errorf("write cancelled after it was forwarded: got %v, want success", err)
		}
		c.nodes[0].down.Store(true)
		ctx, cancel = context.WithCancel(t.Context())
		cancel()
		if _, err := c.nodes[1].put(ctx, "k", "another"); !errors.Is(err, context.Canceled) {
			t.Errorf("write cancelled before it started: got %v, want context.Canceled", err)
		}
		c.nodes[2].expect(t, "k", "value")
	})
}

// Several clients increment a counter with If-Match through different nodes. Meanwhile, delegated writes, reports and
// accepts get lost, and coordinators stall. No increment may be lost, applied twice, or applied but reported as
// refused.
func TestIncrementsUnderFaultsAreAppliedAtMostOnce(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			const clients, writesEach = 4, 12
			c := newWideCluster(t, 5, 3, nil)
			c.nodes[0].mustPut(t, "n", "0")
			synctest.Wait()
			for i, m := range c.nodes {
				m.rng = &rng{Rand: rand.New(rand.NewPCG(seed, uint64(i)))}
				m.alwaysContended = seed%2 == 0
			}
			var done, unknown, refused atomic.Int64
			var wg sync.WaitGroup
			for i := range clients {
				wg.Go(func() {
					m := c.nodes[(int(seed)+i)%5]
					for range writesEach {
						switch err := m.increment(t, "n"); {
						case err == nil:
							done.Add(1)
						case m.isRefusal(err):
							refused.Add(1)
						default:
							unknown.Add(1)
						}
					}
				})
			}
			wg.Wait()
			time.Sleep(time.Minute) // let all slow operations finish
			for _, m := range c.nodes {
				m.rng.disabled.Store(true)
			}
			n := c.nodes[0].counterValue(t, "n")
			t.Logf("seed %d: %d after %d done, %d refused, %d unknown", seed, n, done.Load(), refused.Load(), unknown.Load())
			if n < done.Load() || n > done.Load()+unknown.Load() || done.Load() == 0 {
				t.Errorf("seed %d: the counter is %d after %d successes and %d unknown outcomes", seed, n, done.Load(), unknown.Load())
			}
		})
	}
}

func TestExpiredOrderIsNotBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		m := c.nodes[0]
		now, err := m.Stamp(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		value := register.Value{Length: 1, Inline: []byte("v")}
		order := register.Order{Change: put, Value: value, Clock: now.Time, Assignment: register.Assignment{
			Operation: register.Stamp{Time: now.Time, Node: 2}, MaxBallot: register.LastBallot(now.Time.Add(time.Second)),
		}}
		time.Sleep(2 * time.Second)
		if r := m.Execute(t.Context(), "k", order); r.Err == nil || r.Sent {
			t.Errorf("report %+v", r)
		}
		ahead := order
		ahead.Clock = ahead.Clock.Add(2 * register.MaxAhead)
		var skew *register.SkewError
		if r := m.Execute(t.Context(), "k", ahead); !errors.As(r.Err, &skew) {
			t.Errorf("report %+v", r)
		}
		m.expect(t, "k", "")
	})
}

// A replica whose clock is days ahead must not keep the others from working.
func TestRefusalWithClockTooFarAheadIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		ahead := register.TimeOf(time.Now().Add(2 * register.MaxAhead))
		if err := c.nodes[2].store.RaiseCeiling(t.Context(), ahead); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].Replica = replica.New(replica.Config{Node: 3, Store: c.nodes[2].store, Epoch: func(key.Key) uint64 { return 1 }})
		for _, m := range c.nodes[:2] {
			m.mustPut(t, "k", "value")
			m.expect(t, "k", "value")
		}
		c.nodes[1].down.Store(true)
		_, err := c.nodes[0].put(t.Context(), "k", "another")
		if _, quorum := errors.AsType[*register.QuorumError](err); !quorum {
			t.Errorf("write while the only other live replica's clock is too far ahead: got %v, want a QuorumError", err)
		}
	})
}
