package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// This file drives repair.LeafRepair, which repairs suspect leaves. A leaf is a group of keys. The partition's digest
// holds one hash for each leaf. If that hash does not match the key files, the node marks the leaf as suspect and
// stops trusting its copies in that leaf. The repair's last step clears the suspicion. A node may stall between the
// steps, so a later step may act on outdated information.

const (
	entriesMax        = 3                // maximum number of entries in one listing
	listTimeout       = 2 * time.Second  // time limit for other replicas to list their keys
	leafRepairTimeout = 30 * time.Second // time limit for repairing all of a leaf's keys
)

// monotonicNow is the store's clock. It keeps running while a node stalls, and does not depend on the wall clock.
func (w *world) monotonicNow() time.Time { return time.Unix(startUnixTime, 0).Add(w.now) }

// repairLeaves repairs the copies that a node knows to be damaged, and then the suspect leaves that are ready for
// repair.
func (w *world) repairLeaves(n *node) {
	for k := range n.store.Damaged {
		w.mend(n, w.checkerOf(string(k)), func(bool) {})
	}
	for _, suspect := range n.store.Suspects() {
		if !register.HasSingleReplica(w.tableOf(n).Sets[suspect.Partition]) && !n.mending[suspect] {
			w.repairLeaf(n, suspect)
		}
	}
}

func (w *world) repairLeaf(n *node, suspect inventory.LeafID) {
	set := w.tableOf(n).Sets[suspect.Partition]
	n.mending[suspect] = true
	w.forgetLostCopies(n, suspect)
	w.stepLeafRepair(n, suspect, repair.NewLeafRepair(suspect, n.id, set, w.monotonicNow()))
}

// stepLeafRepair takes the repair of a leaf through its steps.
func (w *world) stepLeafRepair(n *node, suspect inventory.LeafID, l *repair.LeafRepair) {
	next := func() { w.scheduleOn(n, w.repairDelay(), func() { w.stepLeafRepair(n, suspect, l) }) }
	switch l.Step() {
	case repair.ListKeys:
		w.listKeys(n, l, func() {
			l.Listed(nil)
			next()
		})
	case repair.RepairKeys:
		w.logf("%v is about to repair the keys %v of its leaf %v", n.id, l.Keys(), suspect)
		w.mendKeys(n, l.Keys(), func(failed int) {
			l.Repaired(failed)
			next()
		})
	case repair.RaiseFloor:
		w.raiseFloor(n, l.Floor(), func(err error) {
			l.Raised(err)
			next()
		})
	case repair.ClearLeaf:
		w.clearSuspect(n, suspect, l.Began(), func(err error) {
			l.Cleared(err)
			next()
		})
	case repair.LeafDone:
		n.mending[suspect] = false
	}
}

// listKeys collects the keys in a leaf from node n and from the other replicas. It runs the callback once enough
// replicas have answered, or after listTimeout.
func (w *world) listKeys(n *node, l *repair.LeafRepair, onDone func()) {
	finished := false
	finish := func() {
		if !finished {
			finished = true
			onDone()
		}
	}
	w.scheduleOn(n, listTimeout, finish)
	listing := l.ListRequest()
	w.serveListing(n, listing, func(e inventory.Entries) {
		if finished || l.AddListing(n.id, e) != nil {
			return
		}
		reply := w.replyTo(n)
		for _, id := range w.tableOf(n).Sets[listing.Partition].Current {
			if id == n.id {
				continue
			}
			other := w.node(id)
			w.scheduleOn(n, w.repairDelay(), func() {
				w.send(n, other, func() {
					w.serveListing(other, listing, func(e inventory.Entries) {
						reply(other, func() {
							if finished {
								return
							}
							if l.AddListing(id, e) != nil {
								w.fetchTable(n)
							}
							if l.Enough() && w.percent(50) { // sometimes do not wait for the rest
								finish()
							}
						})
					})
				}, nil)
			})
		}
	})
}

// forgetLostCopies makes the invariant checkers stop counting a node's untrusted copies in a suspect leaf toward
// quorums. Records that already have a quorum stay chosen. Copies that are marked as damaged are skipped.
//
// It is called only when the leaf's repair begins. A node may acknowledge a write and then lose its copy, while the
// write still counts the acknowledgement. The store delays the repair until such writes have ended.
func (w *world) forgetLostCopies(n *node, suspect inventory.LeafID) {
	damaged := make(map[key.Key]bool)
	for k := range n.store.Damaged {
		damaged[k] = true
	}
	for _, c := range w.checkers {
		if n.store.Leaf(c.key) == suspect && n.store.IsUntrusted(c.key) && !damaged[c.key] {
			w.noteCopyLost(n, c)
		}
	}
}

// serveListing makes a node list the keys in the requested leaves. The node does not answer if one of their files was
// tampered with and has not been scrubbed yet. Nothing is guaranteed about such a file (see tamper.go).
func (w *world) serveListing(n *node, l inventory.ListRequest, onDone func(inventory.Entries)) {
	if t := w.tableOf(n); !t.UnchangedSince(l.Partition, l.Epoch) {
		if t.Epoch < l.Epoch {
			w.fetchTable(n)
		}
		onDone(inventory.Entries{Epoch: t.Epoch})
		return
	}
	e := inventory.Entries{Epoch: l.Epoch}
	requested := func(leaf int) bool { return slices.Contains(l.Leaves, leaf) }
	w.runTask(n, n.store.List(l.Partition, requested, func(entries []inventory.Entry, err error) {
		if err != nil || n.disk.Crashed() {
			return
		}
		for _, c := range w.checkers {
			if suspect := n.store.Leaf(c.key); n.unscrubbed[c] && suspect.Partition == l.Partition && requested(suspect.Leaf) {
				return
			}
		}
		w.counts.Listings++
		e.Floor = n.acceptor.Floor()
		for _, leaf := range l.Leaves {
			e.Suspect = e.Suspect || n.store.IsSuspect(inventory.LeafID{Partition: l.Partition, Leaf: leaf})
		}
		for _, x := range entries {
			if l.InSlice(w.checkerOf(string(x.Key)).hash) {
				e.List = append(e.List, x)
			}
		}
		if len(e.List) > entriesMax {
			e.List, e.TooLarge = nil, true
		}
		onDone(e)
	}))
}

// mendKeys repairs the given keys, and passes the number of failures to the callback.
func (w *world) mendKeys(n *node, keys []key.Key, onDone func(failed int)) {
	pending, failed, finished := len(keys), 0, false
	finish := func() {
		if !finished {
			finished = true
			onDone(pending + failed)
		}
	}
	if pending == 0 {
		finish()
		return
	}
	w.scheduleOn(n, leafRepairTimeout, finish)
	for _, k := range keys {
		w.mend(n, w.checkerOf(string(k)), func(ok bool) {
			pending--
			failed += boolToInt(!ok)
			if pending == 0 {
				finish()
			}
		})
	}
}

// raiseFloor durably raises node n's floor to the given time, which is another node's floor. A node refuses any ballot
// whose timestamp is at or below its floor.
func (w *world) raiseFloor(n *node, floor register.Time, onDone func(error)) {
	if err := n.clock.Merge(floor, w.wallClock(n)); err != nil {
		onDone(err)
		return
	}
	w.raise(n, floor, func(err error) {
		if err == nil {
			n.acceptor.RaiseFloor(floor)
		}
		onDone(err)
	})
}

// clearSuspect removes the suspect mark from a leaf whose keys have all been repaired.
func (w *world) clearSuspect(n *node, suspect inventory.LeafID, listedAt time.Time, onDone func(error)) {
	n.clearing[suspect] = true
	if c := pick(w.rng, w.checkers...); n.store.Leaf(c.key) == suspect && w.chance(w.profile.tamperRate) {
		w.tamperWith(n, c, 1) // change the leaf again after it was listed and repaired
	}
	w.runTask(n, n.store.ClearSuspect(suspect, listedAt, func() { w.checkCleared(n, suspect) }, func(err error) {
		w.logf("%v: ClearSuspect of leaf %v returned %v", n.id, suspect, err)
		n.clearing[suspect] = false
		if err != nil && !n.disk.Crashed() && n.store.Failed() == nil {
			w.counts.RefusedClearings++
		}
		onDone(err)
	}))
}

// noteCleared notes that a node trusts a leaf again. If an acknowledged copy is still missing at this point, it is
// recorded as permanently lost.
func (w *world) noteCleared(n *node, suspect inventory.LeafID) {
	w.logf("%v has CLEARED leaf %v", n.id, suspect)
	w.counts.Cleared++
	clean := true
	for _, c := range w.checkers {
		if n.store.Leaf(c.key) != suspect {
			continue
		}
		clean = clean && !n.unscrubbed[c] && c.damaged&(1<<n.id) == 0 && !n.store.IsUntrusted(c.key)
		r, err := n.store.Head(c.key)
		if n.disk.Crashed() {
			return
		}
		if err != nil || n.unscrubbed[c] {
			continue
		}
		if r.Ballot.IsZero() && !n.durable[c].IsZero() {
			w.logf("%v has permanently lost the record with ballot %v of key %s", n.id, n.durable[c], c.key)
			delete(n.durable, c)
			w.noteCopyLost(n, c)
		}
		w.checkStoreRecord(n, c, &r)
		w.after(0, func() { w.checkStillChosen(c) })
	}
	if clean {
		delete(n.maybeSuspect, suspect)
	}
}

// noteClearedBeforeCrash runs after a restart. It records the leaves that were durably cleared before the crash.
func (w *world) noteClearedBeforeCrash(n *node) {
	for _, c := range w.checkers {
		suspect := n.store.Leaf(c.key)
		w.checkCleared(n, suspect)
		n.clearing[suspect] = false
	}
}

// checkCleared calls noteCleared as soon as the store trusts the leaf again. Calling noteCleared from the callback of
// ClearSuspect could be too late. The store runs the callbacks of one journal batch in any order, so another callback
// may read the leaf first.
func (w *world) checkCleared(n *node, suspect inventory.LeafID) {
	if n.clearing[suspect] && !n.store.IsSuspect(suspect) {
		n.clearing[suspect] = false
		w.noteCleared(n, suspect)
	}
}
