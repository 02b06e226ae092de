package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// countMessages returns one counter per node, which counts the messages of the given phase that the node receives.
func countMessages(c *cluster, phase register.Phase) []*atomic.Int32 {
	counts := make([]*atomic.Int32, len(c.nodes))
	for i, m := range c.nodes {
		counts[i] = new(atomic.Int32)
		m.shouldDrop = func(m register.Message) bool {
			if m.Phase == phase {
				counts[i].Add(1)
			}
			return false
		}
		m.dropsMessages.Store(true)
	}
	return counts
}

func formatCounts(counts []*atomic.Int32) string {
	var s []string
	for _, n := range counts {
		s = append(s, fmt.Sprint(n.Load()))
	}
	return strings.Join(s, " ")
}

func TestRequestsGoToTheNearestMajority(t *testing.T) {
	for _, tc := range []struct {
		name           string
		current, next  []ring.NodeID
		entry          int
		down           int // index of the node that is known to be down, or -1 for none
		looks, accepts string
	}{
		{"three replicas", []ring.NodeID{1, 2, 3}, nil, 0, -1, "1 1 0 0 0", "1 1 1 0 0"},
		{"three replicas, the last one coordinates", []ring.NodeID{2, 3, 1}, nil, 0, -1, "1 1 0 0 0", "1 1 1 0 0"},
		{"three replicas, one known to be down", []ring.NodeID{1, 2, 3}, nil, 0, 1, "1 0 1 0 0", "1 0 1 0 0"},
		{"five replicas", []ring.NodeID{1, 2, 3, 4, 5}, nil, 0, -1, "1 1 1 0 0", "1 1 1 1 1"},
		{"five replicas, one known to be down", []ring.NodeID{1, 2, 3, 4, 5}, nil, 0, 2, "1 1 0 1 0", "1 1 0 1 1"},
		{"moving partition", []ring.NodeID{1, 2, 3}, []ring.NodeID{1, 2, 4}, 0, -1, "1 1 0 0 0", "1 1 1 1 0"},
		{"moving partition, a joining node coordinates", []ring.NodeID{2, 3, 4}, []ring.NodeID{1, 3, 4}, 0, -1, "1 1 1 0 0", "1 1 1 1 0"},
		{"a single replica on node 2", []ring.NodeID{2}, nil, 1, -1, "0 0 0 0 0", "0 1 0 0 0"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 5, nil)
				for p := range c.table.Load().Sets {
					c.table.Load().Sets[p] = ring.Set{Epoch: 1, Current: tc.current, Next: tc.next}
				}
				m := c.nodes[tc.entry]
				if tc.down >= 0 {
					c.nodes[tc.down].knownDown.Store(true)
				}
				accepts := countMessages(c, register.Accept)
				if r := m.Execute(t.Context(), "k", newPutOrder(t, m, "value")); r.Err != nil {
					t.Fatal(r.Err)
				}
				synctest.Wait()
				if got := formatCounts(accepts); got != tc.accepts {
					t.Errorf("accepts went to %s, want %s", got, tc.accepts)
				}
				looks := countMessages(c, register.Look)
				if rec, body, err := m.Get(t.Context(), "k"); err != nil || body == nil {
					t.Fatalf("%+v, %v", rec, err)
				}
				synctest.Wait()
				got := formatCounts(looks)
				if i := strings.Index(tc.looks, "1"); i >= 0 && tc.entry == 0 {
					got = "1" + got[1:] // the coordinator reads its own copy with Open, which bypasses the counter
				}
				if got != tc.looks {
					t.Errorf("looks went to %s, want %s", got, tc.looks)
				}
				if n := m.store.Calls("Read"); n != 1 && tc.entry == 0 {
					t.Errorf("the local copy was read %d times, want 1", n)
				}
			})
		})
	}
}

// newPutOrder stages value at m and returns a register.Order for a put that m both receives and coordinates.
func newPutOrder(t *testing.T, m *member, value string) register.Order {
	id, err := m.Stamp(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	v, err := m.Stage(t.Context(), id, strings.NewReader(value), int64(len(value)))
	if err != nil {
		t.Fatal(err)
	}
	return register.Order{Assignment: register.Assignment{Operation: id}, Change: put, Value: v, Clock: id.Time}
}

func TestSlowReplicaIsHedgedAndThenAskedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hedged, late []ring.NodeID
		c := newCluster(t, 3, func(i int, config *coordinator.Config, _ *replicatest.Store) {
			if i == 0 {
				config.Events.Hedged = func(_ context.Context, to ring.NodeID) { hedged = append(hedged, to) }
				config.Events.Late = func(_ context.Context, from ring.NodeID) { late = append(late, from) }
			}
		})
		m := c.nodes[0]
		m.mustPut(t, "k", "value")
		synctest.Wait()
		c.nodes[1].dropsMessages.Store(true)
		timeRead := func() time.Duration {
			began := time.Now()
			m.expect(t, "k", "value")
			return time.Since(began)
		}
		if d := timeRead(); d != 20*time.Millisecond || len(hedged) != 1 || hedged[0] != 3 {
			t.Errorf("the read took %v and hedged to %v; want 20ms and node 3", d, hedged)
		}
		if !slices.Equal(late, []ring.NodeID{2}) {
			t.Errorf("%v were reported as late, want node 2 once", late)
		}
		if d := timeRead(); d != 0 || len(hedged) != 1 {
			t.Errorf("with node 2 known to be slow, the read took %v, hedges %v; want no delay and no new hedge", d, hedged)
		}
		began := time.Now()
		m.mustPut(t, "k", "value")
		if d := time.Since(began); d != 0 {
			t.Errorf("a write took %v, want no delay", d)
		}
		time.Sleep(2 * time.Second)
		if d := timeRead(); d != 20*time.Millisecond {
			t.Errorf("the read that tried the slow node again took %v, want 20ms", d)
		}
	})
}

func TestFailedReplicaIsReplacedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.nodes[0].mustPut(t, "k", "value")
		synctest.Wait()
		c.nodes[1].down.Store(true)
		began := time.Now()
		c.nodes[0].expect(t, "k", "value")
		c.nodes[0].mustPut(t, "k", "another")
		if took := time.Since(began); took > 0 {
			t.Errorf("the read and the write took %v, want no delay", took)
		}
	})
}

// The two nearest replicas differ. The third one decides the read, which needs no further round.
func TestReadFollowsTheMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var settles int
		c := newCluster(t, 3, func(_ int, config *coordinator.Config, _ *replicatest.Store) {
			config.Jitter = func(limit time.Duration) time.Duration { return limit }
			config.Events.Settle = func(context.Context, register.Stamp) { settles++ }
		})
		c.nodes[0].mustPut(t, "k", "old")
		synctest.Wait()
		c.nodes[1].down.Store(true)
		c.nodes[0].mustPut(t, "k", "new")
		synctest.Wait()
		c.nodes[1].down.Store(false)
		began := time.Now()
		for _, m := range c.nodes {
			m.expect(t, "k", "new")
		}
		if took := time.Since(began); took > 0 || settles > 0 {
			t.Errorf("the reads took %v and %d extra rounds; want no delay and no extra round", took, settles)
		}
	})
}

// A coordinator died after its accept had reached only one replica. A read at any node completes (settles) that write,
// and the value reaches the other replicas.
func TestReadThatSettlesReturnsTheValue(t *testing.T) {
	for _, value := range []string{"", "short", strings.Repeat("long", register.InlineMax)} {
		for reader := range 3 {
			t.Run(fmt.Sprint(len(value), " bytes read at n", reader+1), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3, nil)
					c.nodes[0].mustPut(t, "k", "old")
					synctest.Wait()
					c.nodes[1].down.Store(true)
					c.nodes[2].down.Store(true)
					m := c.nodes[0]
					o := newPutOrder(t, m, value)
					id, _ := m.Stamp(t.Context(), 0)
					rec := register.Record{Ballot: id, Version: id, Operation: o.Assignment.Operation, Kind: register.Data, Value: o.Value}
					if a, err := m.Ask(t.Context(), "k", register.Message{Phase: register.Accept, Epoch: 1, Record: &rec}); err != nil || a.Reply != register.Accepted {
						t.Fatalf("%+v, %v", a, err)
					}
					reachable, unreachable := c.nodes[1], c.nodes[2]
					if reader == 2 {
						reachable, unreachable = unreachable, reachable
					}
					reachable.down.Store(false)
					unreachable.knownDown.Store(true)
					got := c.nodes[reader].expect(t, "k", value)
					if got.Version != id {
						t.Errorf("version %v, want %v", got.Version, id)
					}
					synctest.Wait()
					m.down.Store(true)
					m.knownDown.Store(true)
					unreachable.down.Store(false)
					unreachable.knownDown.Store(false)
					c.nodes[1].expect(t, "k", value)
					c.nodes[2].expect(t, "k", value)
					for _, m := range c.nodes {
						if n := m.store.Staged(); n > 0 {
							t.Errorf("n%d: %d values are still staged", m.id, n)
						}
					}
				})
			})
		}
	}
}

func TestNewerEpochIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reportedEpoch atomic.Uint64
		old := &ring.Table{Epoch: 9, Sets: []ring.Set{{Epoch: 0, Current: []ring.NodeID{1, 2, 3}}}}
		c := newCluster(t, 3, nil)
		fresh := c.table.Load()
		c = newCluster(t, 3, func(_ int, config *coordinator.Config, _ *replicatest.Store) {
			config.Table = func() *ring.Table { return old }
			config.OnNewerEpoch = func(epoch uint64) {
				reportedEpoch.Store(epoch)
				old = fresh
			}
		})
		c.nodes[0].mustPut(t, "k", "value")
		if reportedEpoch.Load() != 1 {
			t.Errorf("OnNewerEpoch was called with epoch %d, want 1", reportedEpoch.Load())
		}
	})
}

func TestDamagedCopyIsReadFromAnotherReplica(t *testing.T) {
	for _, n := range []int{10, 2 * register.InlineMax} {
		value := strings.Repeat("x", n)
		c := newCluster(t, 3, nil)
		m := c.nodes[0]
		m.mustPut(t, "k", value)
		c.waitIdle()
		m.store.Damage("k")
		m.expect(t, "k", value)
		if rec, body, err := m.Coordinator.Read(t.Context(), "k", true); err != nil || body == nil {
			t.Errorf("eventual read: got %+v, %v; want the value", rec, err)
		}
		for _, m := range c.nodes {
			m.store.Damage("k")
		}
		var quorumErr *register.QuorumError
		if _, _, err := m.Coordinator.Read(t.Context(), "k", true); !errors.As(err, &quorumErr) || !strings.Contains(err.Error(), "node #3 has a damaged copy: damage injected by the test") {
			t.Errorf("eventual read with all copies damaged: got %v, want a QuorumError that names the damage", err)
		}
		if _, _, err := m.Coordinator.Read(t.Context(), "k", false); !errors.As(err, &quorumErr) {
			t.Errorf("read with all copies damaged: got %v, want a QuorumError", err)
		}
	}
}

// A coordinator expects its local replica to answer at once, but the replica is busy. The coordinator must then ask
// again and wait, as it would for a remote replica.
func TestSlowOwnReplicaIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const syncTime = 300 * time.Millisecond
		c := newCluster(t, 3, func(i int, _ *coordinator.Config, store *replicatest.Store) {
			store.Before = func(_ context.Context, call replicatest.Call) error {
				if i == 0 && call.Method == "Put" {
					time.Sleep(syncTime)
				}
				return nil
			}
		})
		c.nodes[0].predictsNoWait = true
		c.nodes[1].mustPut(t, "k", "first")
		c.nodes[2].knownDown.Store(true)
		c.nodes[2].down.Store(true)
		began := time.Now()
		c.nodes[0].mustPut(t, "k", "second")
		if took := time.Since(began); took > 3*syncTime {
			t.Errorf("the write took %v, want at most three times the sync time of %v", took, syncTime)
		}
	})
}

// A Look that other replicas have made unnecessary must not hold resources until it times out, or delay a shutdown.
func TestUnansweredLookIsCancelledWithItsRead(t *testing.T) {
	for silent := 1; silent <= 2; silent++ { // the read asks one of these two first
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.nodes[0].mustPut(t, "k", "v")
			c.nodes[0].Wait()
			c.nodes[silent].dropsMessages.Store(true)
			c.nodes[0].expect(t, "k", "v")
			began := time.Now()
			c.nodes[0].Wait()
			if took := time.Since(began); took > 0 {
				t.Errorf("a message was still in flight for %v after the read", took)
			}
		})
	}
}

func TestSlowReplicaStoresWriteThatOthersHaveDecided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		slow := c.nodes[2]
		slow.delay = 100 * time.Millisecond
		c.nodes[0].mustPut(t, "k", "v")
		if rec, err := slow.store.Head(t.Context(), "k"); err != nil || rec.Present() {
			t.Fatalf("the write waited for the slow replica; error %v", err)
		}
		c.nodes[0].Wait()
		if rec, err := slow.store.Head(t.Context(), "k"); err != nil || !rec.Present() {
			t.Errorf("the slow replica lacks the write; error %v", err)
		}
	})
}

func TestPhaseEndsAtDeadlineOfItsOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 1500 * time.Millisecond // ends in the middle of the second round
		c := newCluster(t, 3, func(_ int, c *coordinator.Config, _ *replicatest.Store) { c.Timeout = timeout })
		c.nodes[1].dropsMessages.Store(true)
		c.nodes[2].dropsMessages.Store(true)
		began := time.Now()
		_, _, err := c.nodes[0].Get(t.Context(), "k")
		if _, noQuorum := errors.AsType[*register.QuorumError](err); !noQuorum || time.Since(began) != timeout {
			t.Errorf("the read returned %v after %v; want no quorum after %v", err, time.Since(began), timeout)
		}
	})
}
