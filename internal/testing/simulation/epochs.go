package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// The ring's table says which nodes hold which partition. Its version number is called the epoch. Each partition also
// has an epoch. If its replica set last changed in table 5, the partition's epoch is 5. The simulation publishes new
// tables, and nodes receive them after a delay. In most runs, a new table imitates a partition move that was rolled
// back: the partition has a higher epoch, but the same replicas as before. See moves.go for runs in which the replicas
// change.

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

func (w *world) newestTable() *ring.Table { return w.tables[len(w.tables)-1] }

// bumpEpoch publishes a table in which one partition's replica set has a new epoch.
func (w *world) bumpEpoch() {
	if len(w.tables) > epochsMax {
		return
	}
	next := &ring.Table{Epoch: w.newestTable().Epoch + 1, Sets: slices.Clone(w.newestTable().Sets)}
	next.Sets[w.rng.IntN(partCount)].Epoch = next.Epoch
	w.counts.addFault(epochChanged)
	w.publishTable(next)
}

// publishTable adds t as the newest table. Some nodes are notified soon; the others fetch the table on demand.
func (w *world) publishTable(t *ring.Table) {
	w.tables = append(w.tables, t)
	w.logf("table %d: %v", t.Epoch, t.Sets)
	for _, c := range w.checkers {
		c.members = slices.Collect(t.Sets[c.part].Members())
	}
	for _, n := range w.nodes {
		if w.percent(40) {
			w.queue.push(event{at: w.now + w.randDuration(300*time.Millisecond), node: n, incarnation: anyIncarnation, fn: func() { w.fetchTable(n) }})
		}
	}
}

// fetchTable makes a node fetch the newest table. The node saves the table to disk before it answers requests in the
// new epoch.
func (w *world) fetchTable(n *node) {
	if n.fetchingTable || n.tableEpoch == len(w.tables) {
		return
	}
	n.fetchingTable = true
	w.scheduleOn(n, w.randDuration(20*time.Millisecond), func() {
		if n.away || w.chance(100) { // simulate a request for the table that gets no answer
			n.fetchingTable = false
			return
		}
		newest := len(w.tables)
		w.discardOldCopies(n, w.newestTable(), func(err error) {
			if err != nil {
				n.fetchingTable = false
				return
			}
			w.scheduleOn(n, w.randDuration(3*time.Millisecond), func() {
				n.diskTable = newest
				w.maybeCrashSoon(n)
				n.tableEpoch, n.fetchingTable, n.joining = newest, false, [partCount]bool{}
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

// isReplica reports whether a node should hold a copy of a key, according to the newest table.
func (w *world) isReplica(n *node, c *checker) bool { return slices.Contains(c.members, n.id) }

// tableOf returns the table that a node uses.
func (w *world) tableOf(n *node) *ring.Table { return w.tables[n.tableEpoch-1] }

// setOf returns the replicas of a key according to a node's table.
func (w *world) setOf(n *node, c *checker) ring.Set { return w.tableOf(n).Sets[c.part] }

// epochOf returns node n's current epoch for a partition, or 0 if n is not serving the partition. The result is never
// below the epoch in which n last discarded its copies of the partition. epochOf mirrors Node.epoch in package node.
func (w *world) epochOf(n *node, part int) uint64 {
	if n.joining[part] {
		return 0
	}
	return max(w.tableOf(n).Sets[part].Epoch, n.store.Generation(part))
}
