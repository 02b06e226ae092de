package repair_test

import (
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// purgeTimeout bounds how long it takes to purge a tombstone that all nodes hold. It covers the minimum tombstone age,
// the pause between scans for tombstones, and the wait until the replicas refuse all older ballots.
const purgeTimeout = 4 * time.Minute

func TestTombstoneIsPurgedOnceAllReplicasHoldIt(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		for i := range 20 {
			c.nodes[0].put(t, testKey(i), []byte("value"))
		}
		last := c.nodes[2]
		last.down.Store(true)
		for i := range 10 {
			c.nodes[0].remove(t, testKey(i))
		}
		c.sleep(30 * time.Minute)
		if n := c.tombstones(); n != 2*10 {
			t.Fatalf("%d tombstones at two nodes, want 10 each: the third still holds the values", n)
		}
		last.down.Store(false)
		poll.UntilTrue(t, 5*time.Second, "the copies are equal", c.converged)
		if n := c.tombstones(); n != 3*10 {
			t.Errorf("%d tombstones at three nodes, want 10 each", n)
		}
		took := poll.UntilTrue(t, purgeTimeout, "no tombstone is left", func() bool { return c.tombstones() == 0 })
		t.Logf("tombstones were purged %v after the last replica had them", took)
		for i := range 20 {
			k := testKey(i)
			rec, body, err := c.nodes[i%3].Coordinator.Read(t.Context(), k, false)
			if err != nil || rec.Present() != (i >= 10) {
				t.Errorf("%q is read as %+v, %v; want only the first 10 keys to be absent", k, rec, err)
			}
			if body != nil {
				body.Close()
			}
		}
		before := c.traffic()
		c.sleep(time.Hour)
		if !c.converged() || c.traffic() != before {
			t.Errorf("the request count went from %d to %d after the purge; want equal copies and no further requests", before, c.traffic())
		}
	})
}

// traffic counts all requests between nodes, except those for digests.
func (c *cluster) traffic() (n int) {
	for _, m := range c.nodes {
		for _, kind := range []string{"look", "prepare", "accept", "learn", "purge", "read", "list"} {
			n += m.eventCount(kind)
		}
	}
	return n
}

func TestYoungTombstonesAreKept(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		c.nodes[0].put(t, "k", []byte("value"))
		c.sleep(5 * time.Minute)
		c.nodes[0].remove(t, "k")
		c.sleep(repair.TombstoneAge)
		if n := c.tombstones(); n != 3 {
			t.Errorf("%d tombstones after %v, want 3", n, repair.TombstoneAge)
		}
		poll.UntilTrue(t, purgeTimeout, "no tombstone is left", func() bool { return c.tombstones() == 0 })
	})
}

// A purge message that does not reach a replica is not sent again. A repair round finds the leftover tombstone.
func TestUnansweredPurgeLeavesNoTombstone(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		for i, deleted := 0, 0; deleted < 10; i++ {
			if partition(testKey(i)) == 0 { // partitions are purged at different times
				c.nodes[0].put(t, testKey(i), []byte("value"))
				c.nodes[0].remove(t, testKey(i))
				deleted++
			}
		}
		last := c.nodes[2]
		last.noPurges.Store(true)
		poll.UntilTrue(t, purgeTimeout, "two nodes have purged", func() bool { return c.tombstones() <= 10 })
		last.noPurges.Store(false)
		t.Log(poll.UntilTrue(t, 2*purgeTimeout, "no tombstone is left", func() bool { return c.tombstones() == 0 }))
	})
}

// A repair round finds a leftover tombstone and makes the replicas agree on the key, after which the tombstone is
// purged again.
func TestRemainingTombstoneIsPurgedByARound(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		c.nodes[0].put(t, "k", []byte("value"))
		c.nodes[0].remove(t, "k")
		var tombstone register.Record
		poll.UntilTrue(t, 5*time.Second, "the last replica has the tombstone, too", func() bool {
			tombstone, _ = c.nodes[2].disk.Head(t.Context(), "k")
			return tombstone.Kind == register.Tombstone
		})
		poll.UntilTrue(t, purgeTimeout, "no tombstone is left", func() bool { return c.tombstones() == 0 })
		c.nodes[2].putRecord(t, "k", tombstone)
		poll.UntilTrue(t, 10*time.Minute, "the copies are equal", c.converged)
		poll.UntilTrue(t, purgeTimeout, "no tombstone is left", func() bool { return c.tombstones() == 0 })
	})
}

func TestMovingPartitionPurgesNothing(t *testing.T) {
	withClusterSetup(t, 4, func(c *cluster) {
		for p := range c.table.Sets {
			c.table.Sets[p].Current, c.table.Sets[p].Next = []ring.NodeID{1, 2, 3}, []ring.NodeID{1, 2, 4}
		}
	}, func(t *testing.T, c *cluster) {
		c.nodes[0].put(t, "k", []byte("value"))
		c.nodes[0].remove(t, "k")
		c.sleep(time.Hour)
		for _, m := range c.nodes {
			if n := m.eventCount("purge"); n > 0 {
				t.Errorf("%v was told to purge while the partition is moving", m.id)
			}
		}
	})
}

func TestNothingHoldsPurgesBack(t *testing.T) {
	const keys = 2000
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		for _, m := range c.nodes {
			m.rate.Store(4 << 10) // one key a second
			m.slow.Store(true)
		}
		for i := range keys {
			c.nodes[0].put(t, testKey(i), []byte("value"))
			c.nodes[0].remove(t, testKey(i))
		}
		poll.UntilTrue(t, purgeTimeout, "no tombstone is left", func() bool { return c.tombstones() == 0 })
	})
}
