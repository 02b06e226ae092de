package repair_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func testKey(i int) key.Key { return key.Key(fmt.Sprint("key/", i)) }

// outage takes the last node down and makes it miss writes: new keys, overwrites, deletes and long values. It returns
// the number of missed writes.
func (c *cluster) outage(writes int) int {
	first, last := c.nodes[0], c.nodes[len(c.nodes)-1]
	for i := range writes {
		first.put(c, testKey(i), []byte("before"))
	}
	poll.UntilTrue(c, time.Minute, "the copies are equal at first", c.converged)
	c.sleep(3 * time.Minute) // so that all nodes have compared their copies
	last.down.Store(true)
	long := bytes.Repeat([]byte("long"), register.InlineMax)
	for i := range writes {
		switch i % 4 {
		case 0:
			first.remove(c, testKey(i))
		case 1:
			first.put(c, testKey(i), []byte("after"))
		case 2:
			first.put(c, testKey(i), long)
		default:
			first.put(c, testKey(1000+i), []byte("new"))
		}
	}
	// The writes take no virtual time. Without this pause, the order of goroutines would decide which of the repairers'
	// polls see the outage, and whether the last write still reaches the node.
	c.sleep(time.Second)
	return writes
}

// checkCaughtUp checks that the last node holds what it missed.
func (c *cluster) checkCaughtUp(writes int) {
	c.Helper()
	for _, i := range []int{0, 1, 2, 3, writes - 4, writes - 3, writes - 2, writes - 1} {
		k := testKey(i)
		if i%4 == 3 {
			k = testKey(1000 + i)
		}
		want, got := c.nodes[0].localValue(c, k), c.nodes[len(c.nodes)-1].localValue(c, k)
		if !bytes.Equal(want, got) {
			c.Errorf("%q is %.10q at the first node, %.10q at the last", k, want, got)
		}
	}
}

// A hint records that a replica missed a write of a key. Replaying the hints must be enough for the replica to catch
// up.
func TestReplicaCatchesUpByHints(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.outage(40)
		first, last := c.nodes[0], c.nodes[2]
		if s := first.Repairer.Status(); s.Peers[1].Owed != n {
			t.Errorf("%d hints are kept, want %d: %+v", s.Peers[1].Owed, n, s)
		}
		looks := last.eventCount("look")
		last.down.Store(false)
		took := poll.UntilTrue(t, 5*time.Second, "the copies are equal", c.converged)
		t.Logf("%d keys took %v", n, took)
		c.checkCaughtUp(n)
		if got := first.eventCount("hint taught"); got != n {
			t.Errorf("%d keys were replayed, want %d", got, n)
		}
		if got := last.eventCount("look") - looks; got > 0 {
			t.Errorf("the returned replica was asked for %d copies although the hints already name its missing keys", got)
		}
		c.sleep(5 * time.Minute)
		for _, m := range c.nodes {
			if m.eventCount("list") > 0 {
				t.Errorf("%v was asked to list entries; want the hints to suffice", m.id)
			}
		}
	})
}

func TestReplicaCatchesUpByDigestsWithoutHints(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		for _, m := range c.nodes {
			m.noHints.Store(true)
		}
		n := c.outage(40)
		first, last := c.nodes[0], c.nodes[2]
		last.down.Store(false)
		took := poll.UntilTrue(t, 10*time.Second, "the copies are equal", c.converged)
		t.Logf("%d keys took %v", n, took)
		c.checkCaughtUp(n)
		if got := last.eventCount("round taught"); got != n {
			t.Errorf("%d keys were pulled, want %d", got, n)
		}
		if first.eventCount("round taught")+first.eventCount("hint taught") > 0 {
			t.Error("the first node repaired keys; want only the returning node to do so")
		}
	})
}

func TestEqualCopiesCauseNoTransfer(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		for i := range 100 {
			c.nodes[0].put(t, testKey(i), []byte("value"))
		}
		c.sleep(time.Minute)
		before := map[string]int{}
		traffic := []string{"look", "prepare", "accept", "learn", "read", "list"}
		for _, m := range c.nodes {
			for _, kind := range append(traffic, "digests") {
				before[kind] += m.eventCount(kind)
			}
		}
		c.sleep(time.Hour)
		after := map[string]int{}
		for _, m := range c.nodes {
			for _, kind := range append(traffic, "digests") {
				after[kind] += m.eventCount(kind)
			}
			if s := m.Repairer.Status(); s.CatchingUp || s.Peers[0].AgreedAt.IsZero() || time.Since(s.Peers[0].AgreedAt) > 2*time.Minute {
				t.Errorf("%v has status %+v; want it caught up, with a recent round that found no difference", m.id, s)
			}
		}
		for _, kind := range traffic {
			if after[kind] != before[kind] {
				t.Errorf("%d %s requests were sent although the copies are equal; want none", after[kind]-before[kind], kind)
			}
		}
		if n := after["digests"] - before["digests"]; n < 100 || n > 3*2*3*60 {
			t.Errorf("digests were asked for %d times in an hour", n)
		}
	})
}

// An interrupted write may have reached only one replica. The others may hold an older record, no record, or different
// records. Repair must settle the key: run Paxos so that all replicas agree on one state.
func TestInterruptedWriteIsSettled(t *testing.T) {
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // the start of synctest's virtual time
	stampAt := func(n int) register.Stamp {
		return register.Stamp{Time: register.TimeOf(start.Add(-time.Hour)) + register.Time(n), Node: 9}
	}
	rec := func(n int, kind register.Kind) register.Record {
		r := register.Record{Ballot: stampAt(n), Version: stampAt(n), Operation: stampAt(n), Kind: kind}
		if kind == register.Data {
			value := fmt.Appendf(nil, "value %d", n)
			r.Value = register.Value{Length: int64(len(value)), Sum: xxhash.Sum64(value), Inline: value}
		}
		return r
	}
	for _, tc := range []struct {
		name   string
		copies [3]register.Record
	}{
		{"one replica has the write, the others no record", [3]register.Record{{}, {}, rec(1, register.Data)}},
		{"one replica has the write, the others an older record", [3]register.Record{rec(1, register.Data), rec(2, register.Data), rec(1, register.Data)}},
		{"one replica has a tombstone that the others have purged", [3]register.Record{rec(1, register.Tombstone), {}, {}}},
		{"all three records differ", [3]register.Record{rec(1, register.Data), rec(2, register.Data), rec(3, register.Tombstone)}},
		{"two records differ, the third is missing", [3]register.Record{rec(1, register.Data), {}, rec(3, register.Data)}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *cluster) {
				for i, r := range tc.copies {
					if r.Kind != register.None {
						c.nodes[i].putRecord(t, "k", r)
					}
				}
				poll.UntilTrue(t, 5*time.Minute, "the copies are equal", c.converged)
				settled := 0
				for _, m := range c.nodes {
					settled += m.eventCount("round settled") + m.eventCount("hint settled")
				}
				if settled == 0 {
					t.Error("no node ran Paxos to settle the key")
				}
				held := c.nodes[0].localValue(t, "k")
				for _, m := range c.nodes {
					if got := m.localValue(t, "k"); !bytes.Equal(got, held) {
						t.Errorf("%v holds %q, the first node %q", m.id, got, held)
					}
				}
				lists := c.nodes[0].eventCount("list")
				c.sleep(time.Hour)
				if got := c.nodes[0].eventCount("list"); got != lists {
					t.Errorf("the nodes keep listing entries although the copies are equal: the count rose from %d to %d", lists, got)
				}
			})
		})
	}
}

func TestDamagedCopiesAreMendedWithBackoff(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		m := c.nodes[0]
		m.disk.mu.Lock()
		for i := range 3 {
			m.damaged[testKey(i)] = true
		}
		m.disk.mu.Unlock()
		c.sleep(10 * time.Minute)
		if n := m.eventCount("mend"); n < 3*8 || n > 3*20 {
			t.Errorf("%d repair attempts in ten minutes, want 8 to 20 for each of the 3 keys", n)
		}
		m.mu.Lock()
		m.onMend = func(k key.Key) error {
			m.disk.mu.Lock()
			defer m.disk.mu.Unlock()
			delete(m.damaged, k)
			return nil
		}
		m.mu.Unlock()
		poll.UntilTrue(t, 2*time.Minute, "all copies are repaired", func() bool { return m.eventCount("damage mended") == 3 })
		before := m.eventCount("mend")
		c.sleep(time.Hour)
		if n := m.eventCount("mend"); n != before {
			t.Errorf("%d attempts to repair intact copies, want none", n-before)
		}
	})
}

// A repair can be blocked because another copy is damaged too, which needs an operator. It can also be blocked until an
// unreachable node returns. The status counts the two cases separately.
func TestUnrepairableKeysAreCounted(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		m := c.nodes[0]
		m.mu.Lock()
		m.onMend = func(k key.Key) error {
			switch k {
			case testKey(0):
				return fmt.Errorf("mend: %w", &register.QuorumError{Answered: 1, Replicas: 2, Damaged: 1, Cause: &register.DamageError{}})
			case testKey(1):
				return &register.QuorumError{Answered: 1, Replicas: 2, Cause: register.ErrUnreachable}
			}
			return &register.QuorumError{Answered: 2, Replicas: 2} // lost to competing Paxos rounds
		}
		m.mu.Unlock()
		m.disk.mu.Lock()
		for i := range 3 {
			m.damaged[testKey(i)] = true
		}
		m.suspects[inventory.LeafID{Partition: partition(testKey(0)), Leaf: int(hash(testKey(0)) % leaves)}] = true
		m.disk.keys[testKey(0)] = true
		m.disk.mu.Unlock()
		m.disk.Damage(testKey(0))
		c.sleep(3 * time.Second)
		got := m.Repairer.Status().Blocked
		if got[repair.ObstacleDamaged] != 1 || got[repair.ObstacleSilent] != 1 {
			t.Errorf("the blocked repairs are %v, want one of each kind", got)
		}
		if m.eventCount("damage blocked") < 2 || m.eventCount("suspect blocked") < 1 || m.eventCount("damage error") < 1 {
			t.Errorf("got events %v; want at least 2 'damage blocked', 1 'suspect blocked' and 1 'damage error'", m.counts)
		}
		m.disk.mu.Lock()
		clear(m.damaged)
		clear(m.suspects)
		m.disk.mu.Unlock()
		poll.UntilTrue(t, 2*time.Minute, "no repair counts as blocked", func() bool {
			s := m.Repairer.Status()
			return s.Blocked[repair.ObstacleDamaged]+s.Blocked[repair.ObstacleSilent] == 0
		})
	})
}

func TestSuspectLeafIsRepairedFromAMajority(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		m := c.nodes[0]
		var leaf []key.Key // keys of one leaf, each held by one node
		suspect := inventory.LeafID{Partition: partition("k"), Leaf: int(hash("k") % leaves)}
		for i := 0; len(leaf) < 3; i++ {
			if k := testKey(i); partition(k) == suspect.Partition && int(hash(k)%leaves) == suspect.Leaf {
				leaf = append(leaf, k)
			}
		}
		stamp := register.Stamp{Time: register.TimeOf(time.Now().Add(-time.Hour)), Node: 9}
		for i, k := range leaf {
			c.nodes[i].putRecord(t, k, register.Record{Ballot: stamp, Version: stamp, Kind: register.Data})
		}
		var repaired []key.Key
		m.mu.Lock()
		m.onMend = func(k key.Key) error {
			m.mu.Lock()
			defer m.mu.Unlock()
			repaired = append(repaired, k)
			if len(repaired) < 3 {
				return errors.New("not yet")
			}
			return nil
		}
		m.mu.Unlock()
		c.nodes[2].down.Store(true)
		m.disk.mu.Lock()
		m.suspects[suspect] = true
		m.disk.mu.Unlock()
		c.sleep(10 * time.Minute)
		m.mu.Lock()
		if len(repaired) > 0 {
			t.Errorf("%q were repaired although only one other node could list the leaf's keys", repaired)
		}
		m.mu.Unlock()
		c.nodes[2].down.Store(false)
		poll.UntilTrue(t, 5*time.Minute, "the leaf is cleared", func() bool { return len(m.Suspects()) == 0 })
		for _, k := range leaf {
			if !slices.Contains(repaired, k) {
				t.Errorf("%q was not repaired; the repaired keys are %q", k, repaired)
			}
		}
		if len(repaired) < 2*len(leaf) {
			t.Errorf("the leaf was cleared without retrying after a failed repair; attempts: %q", repaired)
		}
	})
}

// A key's only copy cannot be repaired, so the repairer must not try.
func TestOnlyCopyIsNotMended(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.nodes[0]
		m.disk.mu.Lock()
		m.damaged["k"] = true
		m.suspects[inventory.LeafID{Partition: 1, Leaf: 2}] = true
		m.disk.mu.Unlock()
		m.put(t, "deleted", []byte("value"))
		m.remove(t, "deleted")
		poll.UntilTrue(t, purgeTimeout, "no tombstone is left", func() bool { return c.tombstones() == 0 })
		c.sleep(time.Hour)
		if n := m.eventCount("mend") + m.eventCount("damage error") + m.eventCount("suspect error"); n > 0 {
			t.Errorf("%d attempts to repair the only copy, want none", n)
		}
	})
}

// A key that a replica refuses does not delay others, and its hint is not kept for ever.
func TestHintsForRefusingReplicaAreDropped(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		last := c.nodes[2]
		last.down.Store(true)
		c.nodes[0].put(t, "damaged", []byte("value"))
		c.nodes[0].put(t, "sound", []byte("value"))
		last.disk.Damage("damaged")
		last.disk.mu.Lock()
		last.keys["damaged"] = true
		last.disk.mu.Unlock()
		last.down.Store(false)
		poll.UntilTrue(t, 5*time.Second, "the undamaged key is replayed", func() bool { return string(last.localValue(t, "sound")) == "value" })
		poll.UntilTrue(t, 5*time.Second, "no hint is left", func() bool { return c.nodes[0].Repairer.Status().Peers[1].Owed == 0 })
	})
}

// A node answers a request only if it knows that the partition had the same holders in the request's epoch as it has
// now. Here the ring table is at epoch 3 and the holders last changed in epoch 2, so the node answers for both. Epoch 1
// had different holders, and the node does not know epoch 4 yet.
func TestAnswersAreOnlyForTheSameSets(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		c.nodes[0].put(t, "k", []byte("value"))
		poll.UntilTrue(t, 5*time.Second, "the first node has stored its own copy", func() bool { return string(c.nodes[0].localValue(t, "k")) == "value" })
		p := partition("k")
		for _, tc := range []struct {
			epoch   uint64
			indexes []int
			values  int
		}{
			{3, []int{0, 1, 2, 3}, 4},
			{3, nil, 0},
			{3, []int{p, -1, partitions, math.MaxInt}, 1},
			{2, []int{0, 1}, 2},
			{1, []int{0, 1}, 0},
			{4, []int{0, 1}, 0},
		} {
			same := tc.epoch == 2 || tc.epoch == 3

			d := c.nodes[0].Repairer.Digests(2, inventory.DigestRequest{Epoch: tc.epoch, Indexes: tc.indexes})
			if (d.Epoch == tc.epoch) != same || len(d.Values) != tc.values {
				t.Errorf("epoch %d, partitions %v: %+v", tc.epoch, tc.indexes, d)
			}
			e, err := c.nodes[0].Repairer.List(t.Context(), inventory.ListRequest{Epoch: tc.epoch, Partition: p, Leaves: []int{int(hash("k") % leaves)}})
			if err != nil || (e.Epoch == tc.epoch) != same || (len(e.List) == 1) != same {
				t.Errorf("epoch %d: %+v, %v", tc.epoch, e, err)
			}
		}
		if e, err := c.nodes[0].Repairer.List(t.Context(), inventory.ListRequest{Epoch: 3, Partition: math.MaxInt}); err != nil || len(e.List) > 0 {
			t.Errorf("List of a nonexistent partition = %+v, %v; want an empty list", e, err)
		}
	})
}

// A node compares only the partitions that both nodes hold. It does not compare with nodes that hold none
// of its partitions.
func TestOnlyCommonPartitionsAreCompared(t *testing.T) {
	withClusterSetup(t, 3, func(c *cluster) {
		for p := range c.table.Sets {
			c.table.Sets[p].Current = []ring.NodeID{2, 3}
		}
		c.table.Sets[0].Current = []ring.NodeID{1, 2}
	}, func(t *testing.T, c *cluster) {
		c.sleep(5 * time.Minute)
		if s := c.nodes[0].Repairer.Status(); len(s.Peers) != 1 || s.Peers[0].Node != 2 || s.Peers[0].AgreedAt.IsZero() {
			t.Errorf("unexpected status %+v; want finished rounds with exactly the peers that share a partition", s)
		}
		if s := c.nodes[1].Repairer.Status(); len(s.Peers) != 2 || s.CatchingUp {
			t.Errorf("unexpected status %+v; want finished rounds with exactly the peers that share a partition", s)
		}
	})
}
