package coordinator_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// missedWrites records the calls of Config.OnMissedWrite. Each call names a replica and a key whose write the replica
// missed.
type missedWrites struct {
	mu   sync.Mutex // guards list
	list []string
}

func (missed *missedWrites) record(node ring.NodeID, k key.Key) {
	missed.mu.Lock()
	defer missed.mu.Unlock()
	missed.list = append(missed.list, fmt.Sprint(node, " ", k))
}

func (missed *missedWrites) snapshot() []string {
	missed.mu.Lock()
	defer missed.mu.Unlock()
	return slices.Clone(missed.list)
}

func TestReplicaThatMissedWriteIsReported(t *testing.T) {
	for _, tc := range []struct {
		name       string
		disconnect func(m *member)
	}{
		{"known to be down", func(m *member) { m.down.Store(true); m.knownDown.Store(true) }},
		{"not yet known to be down", func(m *member) { m.down.Store(true) }},
		{"silent", func(m *member) { m.dropsMessages.Store(true) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				missed := &missedWrites{}
				c := newCluster(t, 3, func(_ int, c *coordinator.Config, _ *replicatest.Store) { c.OnMissedWrite = missed.record })
				c.nodes[0].mustPut(t, "all", "have it")
				c.nodes[0].Wait() // until the last replica has the write, too
				if got := missed.snapshot(); len(got) > 0 {
					t.Errorf("%q reported as missed, although every replica has the write", got)
				}
				tc.disconnect(c.nodes[2])
				c.nodes[0].mustPut(t, "k", "v")
				c.nodes[1].expect(t, "k", "v")
				time.Sleep(2 * coordinator.DefaultTimeout) // wait until the coordinator has given up on the answer
				if got := missed.snapshot(); !slices.Equal(got, []string{"node #3 k"}) {
					t.Errorf("%q reported as missed, want node #3 k", got)
				}
				c.nodes[2].dropsMessages.Store(false)
			})
		})
	}
}

// Settle proposes a key's newest state again at a new ballot. Afterwards every replica must hold that state.
func TestSettleReachesAllReplicas(t *testing.T) {
	old := register.Record{Ballot: register.Stamp{Time: 5, Node: 9}, Version: register.Stamp{Time: 5, Node: 9}, Operation: register.Stamp{Time: 4, Node: 9}, Kind: register.Tombstone}
	newer := old
	newer.Ballot.Time, newer.Version.Time = 7, 7
	for _, tc := range []struct {
		name    string
		copies  [3]register.Record
		version register.Stamp // expected version, or zero for no record
	}{
		{"no record", [3]register.Record{}, register.Stamp{}},
		{"even a chosen state is proposed again", [3]register.Record{old, old, old}, old.Version},
		{"a state that one replica has", [3]register.Record{old}, old.Version},
		{"the newest of two", [3]register.Record{newer, old, old}, newer.Version},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			for i, r := range tc.copies {
				if r.Kind == register.None {
					continue
				}
				if err := c.nodes[i].store.Put(t.Context(), "k", 1, r); err != nil {
					t.Fatal(err)
				}
			}
			if err := c.nodes[0].Settle(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			c.nodes[0].Wait()
			first, err := c.nodes[0].store.Head(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range c.nodes {
				got, err := m.store.Head(t.Context(), "k")
				if err != nil || got.Version != tc.version || got.Ballot != first.Ballot || (got.Version != register.Stamp{}) != newer.Ballot.Less(got.Ballot) {
					t.Errorf("%v holds version %v at %v (%v), want version %v at %v", m.id, got.Version, got.Ballot, err, tc.version, first.Ballot)
				}
			}
		})
	}
	c := newCluster(t, 3, nil)
	c.nodes[1].down.Store(true)
	c.nodes[2].down.Store(true)
	if err := c.nodes[0].Settle(t.Context(), "k"); err == nil {
		t.Error("Settle succeeded without a majority; want an error")
	}
}

// Settle must find a state that only one replica holds, even if that replica is the slowest. An example is a tombstone
// that the other replicas purged while its holder was down.
func TestSettleChoosesStateOfSingleReplica(t *testing.T) {
	for holder := range 3 {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.nodes[holder].delay = 10 * time.Millisecond
			b, err := c.nodes[holder].Stamp(t.Context(), 0)
			if err != nil {
				t.Fatal(err)
			}
			tombstone := register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Tombstone}
			if err := c.nodes[holder].store.Put(t.Context(), "k", 1, tombstone); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if err := c.nodes[0].Settle(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			c.waitIdle()
			var states [3]register.Record
			for i, m := range c.nodes {
				if states[i], err = m.store.Head(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
			}
			if states[0].Kind != register.Tombstone || states[0].Ballot != states[1].Ballot || states[1].Ballot != states[2].Ballot {
				t.Errorf("node %d held the tombstone; the copies are %+v, want the same tombstone everywhere", holder+1, states)
			}
		})
	}
}

func TestSettleOfNothingEndsWithoutTheLastReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		settlesWithin := func(limit time.Duration) {
			t.Helper()
			began := time.Now()
			if err := c.nodes[0].Settle(t.Context(), "k"); err != nil || time.Since(began) > limit {
				t.Errorf("Settle returned %v after %v, want nil within %v", err, time.Since(began), limit)
			}
		}
		c.nodes[2].dropsMessages.Store(true)
		settlesWithin(time.Second)
		c.nodes[2].down.Store(true)
		settlesWithin(0)
	})
}
