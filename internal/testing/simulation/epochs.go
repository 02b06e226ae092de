package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// The ring's table says which nodes hold which partition. The simulation publishes tables with new epochs, and nodes
// receive them after a delay. In most runs the replica sets stay the same, as if each move had been cancelled. See
// moves.go for runs in which the sets change.

// firstTable makes the table with which a run begins.
func (w *world) firstTable() *ring.Table {
	t := &ring.Table{Epoch: 1}
	for part := range partCount {
		s := ring.Set{Epoch: 1}
		for i := range w.profile.replicas {
			s.Current = append(s.Current, ring.NodeID(1+(i+2*part)%w.profile.nodes))
		}
		t.Sets = append(t.Sets, s)
	}
	return t
}

func (w *world) newest() *ring.Table { return w.tables[len(w.tables)-1] }

// newEpoch publishes a table in which one partition's set has a new epoch.
func (w *world) newEpoch() {
	if len(w.tables) > epochsMax {
		return
	}
	next := &ring.Table{Epoch: w.newest().Epoch + 1, Sets: slices.Clone(w.newest().Sets)}
	next.Sets[w.rng.IntN(partCount)].Epoch = next.Epoch
	w.counts.fault(epochChanged)
	w.publish(next)
}

// publish adds t as the newest table. Some nodes are notified soon; the others fetch the table on demand.
func (w *world) publish(t *ring.Table) {
	w.tables = append(w.tables, t)
	w.logf("table %d: %v", t.Epoch, t.Sets)
	for _, c := range w.checkers {
		c.members = slices.Collect(t.Sets[c.part].Members())
	}
	for _, n := range w.nodes {
		if w.percent(40) {
			w.queue.push(event{at: w.now + w.upTo(300*time.Millisecond), node: n, life: anyLife, do: func() { w.learn(n) }})
		}
	}
}

// learn makes a node fetch the newest table. The node saves the table to disk before it answers requests in the new
// epoch.
func (w *world) learn(n *node) {
	if n.learning || n.table == len(w.tables) {
		return
	}
	n.learning = true
	w.scheduleOn(n, w.upTo(20*time.Millisecond), func() {
		if n.away || w.chance(100) { // the node that was asked did not answer
			n.learning = false
			return
		}
		newest := len(w.tables)
		w.discardOld(n, w.newest(), func(err error) {
			if err != nil {
				n.learning = false
				return
			}
			w.scheduleOn(n, w.upTo(3*time.Millisecond), func() {
				n.diskTable = newest
				w.maybeCrashSoon(n)
				n.table, n.learning, n.closed = newest, false, [partCount]bool{}
				w.logf("%v serves with epoch %d", n.id, newest)
			})
		})
	})
}

// checkEpoch checks that a node's epoch for a partition (see epochOf) never decreases.
func (w *world) checkEpoch(n *node, part int, epoch uint64) {
	if epoch == 0 {
		return
	}
	if epoch < n.answeredEpoch[part] {
		w.fail("%v uses epoch %d for partition %d, but has already used the newer epoch %d", n.id, epoch, part, n.answeredEpoch[part])
	}
	n.answeredEpoch[part] = epoch
}

// replicates reports whether a node has a copy of a key, according to the newest table.
func (w *world) replicates(n *node, c *checker) bool { return slices.Contains(c.members, n.id) }

// tableOf returns the table that a node uses.
func (w *world) tableOf(n *node) *ring.Table { return w.tables[n.table-1] }

// setOf returns the replicas of a key according to a node's table.
func (w *world) setOf(n *node, c *checker) ring.Set { return w.tableOf(n).Sets[c.part] }

// epochOf returns node n's current epoch for a partition, or 0 if n is not serving the partition. It mirrors
// Node.epoch in package node.
func (w *world) epochOf(n *node, part int) uint64 {
	if n.closed[part] {
		return 0
	}
	return max(w.tableOf(n).Sets[part].Epoch, n.store.Generation(part))
}
