package repair_test

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// preload gives all nodes but the last one the same keys, before the cluster starts.
func (c *cluster) preload(keys, size int) {
	stamp := register.Stamp{Time: register.TimeOf(time.Now().Add(-time.Hour)), Node: 9}
	value := bytes.Repeat([]byte("v"), size)
	rec := register.Record{
		Ballot: stamp, Version: stamp, Operation: stamp, Kind: register.Data,
		Value: register.Value{Length: int64(size), Sum: xxhash.Sum64(value), Inline: value},
	}
	for _, n := range c.nodes[:len(c.nodes)-1] {
		for i := range keys {
			n.putRecord(c, testKey(i), rec)
		}
	}
}

func (n *node) complete() bool { return len(n.Incomplete()) == 0 }

func (c *cluster) sumEvents(event string) (sum int) {
	for _, n := range c.nodes {
		sum += n.eventCount(event)
	}
	return sum
}

func TestEmptyNodeIsFilledByLeaf(t *testing.T) {
	const keys, size = 2000, 100
	withClusterSetup(t, 3, func(c *cluster) {
		c.preload(keys, size)
		if got := c.nodes[2].Incomplete(); len(got) != partitions {
			t.Errorf("before Run, the incomplete partitions are %v, want all", got)
		}
	}, func(t *testing.T, c *cluster) {
		last := c.nodes[2]
		poll.UntilTrue(t, time.Second, "the last node is complete", last.complete)
		if !c.converged() || len(last.localValue(t, testKey(7))) != size {
			t.Error("the last node is complete, but its copies differ")
		}
		c.sleep(5 * time.Minute)
		if reads, looks := c.sumEvents("read"), c.sumEvents("look"); reads != keys || looks > keys/50 {
			t.Errorf("%d reads and %d looks for %d keys; want one read a key, and one look a batch", reads, looks, keys)
		}
		if taught, bytes := last.eventCount("round taught"), last.eventCount("bytes"); taught != keys || bytes != keys*size {
			t.Errorf("the events report %d keys and %d bytes, want %d and %d", taught, bytes, keys, keys*size)
		}
	})
}

func TestPaceOfAFill(t *testing.T) {
	const keys = 1000
	for _, tc := range []struct {
		name     string
		setup    func(c *cluster)
		min, max time.Duration
	}{
		{"idle nodes have no limit", func(*cluster) {}, 0, time.Second},
		{"the operator sets a limit", func(c *cluster) { c.nodes[2].rate.Store(100 * 4 << 10) }, 10 * time.Second, 12 * time.Second},
		{"it rests for half of the time while a source's clients suffer", func(c *cluster) {
			c.nodes[2].rate.Store(100 * 4 << 10)
			c.nodes[0].slow.Store(true)
		}, 16 * time.Second, 23 * time.Second},
	} {
		withClusterSetup(t, 3, func(c *cluster) {
			c.preload(keys, 100)
			c.nodes[2].down.Store(true)
			tc.setup(c)
		}, func(t *testing.T, c *cluster) {
			c.sleep(3 * time.Second)
			c.nodes[2].down.Store(false)
			if took := poll.UntilTrue(t, time.Minute, "the last node is complete", c.nodes[2].complete); took < tc.min || took > tc.max {
				t.Errorf("%s: %d keys took %v, want %v to %v", tc.name, keys, took, tc.min, tc.max)
			}
		})
	}
}

// Under load the digests of two nodes are never equal. A node must find out all the same that it has caught up.
func TestCatchingUpEndsWhileCopiesDiffer(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		last := c.nodes[2]
		poll.UntilTrue(t, time.Second, "the last node is complete", last.complete)
		last.down.Store(true)
		poll.UntilTrue(t, time.Second, "the node that is cut off is incomplete", func() bool { return len(last.Incomplete()) == partitions })
		if !c.nodes[0].complete() {
			t.Error("a node of the majority is incomplete")
		}
		last.down.Store(false)
		i := 0
		poll.UntilTrue(t, 2*time.Second, "the last node has caught up", func() bool {
			i++
			stamp := register.Stamp{Time: register.TimeOf(time.Now()), Node: 9}
			last.putRecord(t, testKey(i), register.Record{Ballot: stamp, Version: stamp, Kind: register.Tombstone})
			return last.complete() && !last.Repairer.Status().CatchingUp
		})
	})
}

func TestNodeWithAFullDiskStaysIncompleteAndSaysWhy(t *testing.T) {
	withClusterSetup(t, 3, func(c *cluster) {
		c.preload(100, 100)
		c.nodes[2].disk.Store.Before = func(_ context.Context, call replicatest.Call) error {
			if call.Method == "Put" {
				return register.ErrFull
			}
			return nil
		}
	}, func(t *testing.T, c *cluster) {
		c.sleep(time.Minute)
		last := c.nodes[2]
		if !last.OutOfSpace() || c.nodes[0].OutOfSpace() {
			t.Errorf("out of space: the full node %v, another node %v", last.OutOfSpace(), c.nodes[0].OutOfSpace())
		}
		if d := last.Repairer.Digests(1, inventory.DigestRequest{}); last.complete() || !strings.Contains(d.Obstacle, register.ErrFull.Error()) {
			t.Errorf("the incomplete partitions are %v, and the obstacle is %q; want all, and the full disk", last.Incomplete(), d.Obstacle)
		}
	})
}

func TestListingThatCannotFitReadsNoFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.preload(5000*partitions, 1)
		all := inventory.ListRequest{Epoch: 2}
		for leaf := range leaves {
			all.Leaves = append(all.Leaves, leaf)
		}
		n := c.nodes[0]
		if e, err := n.Repairer.List(t.Context(), all); err != nil || !e.TooLarge || n.lists > 0 {
			t.Errorf("too large: %v, after %d listings of the disk, error %v; want true after none", e.TooLarge, n.lists, err)
		}
		if e, err := n.Repairer.List(t.Context(), all.Halves()[0]); err != nil || len(e.List) == 0 {
			t.Errorf("half of the leaves have %d entries, error %v; want them listed", len(e.List), err)
		}
	})
}
