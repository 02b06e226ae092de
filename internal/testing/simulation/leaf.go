package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/repair"
)

// This file drives repair.LeafRepair, which repairs suspect leaves. The last step clears the leaf: it removes the
// suspect mark, so the node trusts the leaf again. A node may stall between the steps, and then continues with outdated
// information.

const (
	entriesMax = 3                // maximum number of entries in one listing
	listLimit  = 2 * time.Second  // time limit for the listings of other replicas
	leafLimit  = 30 * time.Second // time limit for repairing all of a leaf's keys
)

// elapsed is the store's clock. It keeps running while a node stalls, and does not depend on the wall clock.
func (w *world) elapsed() time.Time { return time.Unix(startUnixTime, 0).Add(w.now) }

// mendLeaves repairs the copies that a node knows to be damaged, and then the suspect leaves that are ready for repair.
func (w *world) mendLeaves(n *node) {
	for k := range n.store.Damaged {
		w.mend(n, w.checkerOf(string(k)), func(bool) {})
	}
	for _, at := range n.store.Suspects() {
		if !register.HasSingleReplica(w.tableOf(n).Sets[at.Partition]) && !n.mending[at] {
			w.mendLeaf(n, at)
		}
	}
}

func (w *world) mendLeaf(n *node, at inventory.Suspect) {
	set := w.tableOf(n).Sets[at.Partition]
	n.mending[at] = true
	w.forgetLostCopies(n, at)
	w.stepLeaf(n, at, repair.NewLeafRepair(at, n.id, set, w.elapsed()))
}

// stepLeaf takes the repair of a leaf through its steps.
func (w *world) stepLeaf(n *node, at inventory.Suspect, l *repair.LeafRepair) {
	next := func() { w.scheduleOn(n, w.repairDelay(), func() { w.stepLeaf(n, at, l) }) }
	switch l.Step() {
	case repair.ListKeys:
		w.listKeys(n, l, func() {
			l.Listed(nil)
			next()
		})
	case repair.RepairKeys:
		w.logf("%v is about to repair the keys %v of its leaf %v", n.id, l.Keys(), at)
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
		w.clearSuspect(n, at, l.Began(), func(err error) {
			l.Cleared(err)
			next()
		})
	case repair.LeafDone:
		n.mending[at] = false
	}
}

// listKeys collects the keys in a leaf from node n and from the other replicas. It runs the callback once enough
// replicas have answered, or after listLimit.
func (w *world) listKeys(n *node, l *repair.LeafRepair, then func()) {
	over := false
	end := func() {
		if !over {
			over = true
			then()
		}
	}
	w.scheduleOn(n, listLimit, end)
	listing := l.Listing()
	w.list(n, listing, func(e inventory.Entries) {
		if over || l.AddListing(n.id, e) != nil {
			return
		}
		back := w.replyTo(n)
		for _, id := range w.tableOf(n).Sets[listing.Partition].Current {
			if id == n.id {
				continue
			}
			other := w.node(id)
			w.scheduleOn(n, w.repairDelay(), func() {
				w.send(n, other, func() {
					w.list(other, listing, func(e inventory.Entries) {
						back(other, func() {
							if over {
								return
							}
							if l.AddListing(id, e) != nil {
								w.learn(n)
							}
							if l.Enough() && w.percent(50) { // sometimes do not wait for the rest
								end()
							}
						})
					})
				}, nil)
			})
		}
	})
}

// forgetLostCopies tells the invariant checkers that a node has lost the copies in a suspect leaf, although it had
// acknowledged them. By the time the leaf is ready for repair, all operations that relied on these acknowledgements
// have ended. So a lost copy must not count towards a quorum, even if other nodes later store the record it held.
func (w *world) forgetLostCopies(n *node, at inventory.Suspect) {
	marked := make(map[key.Key]bool) // copies may have been found damaged just now
	for k := range n.store.Damaged {
		marked[k] = true
	}
	for _, c := range w.checkers {
		if n.store.Leaf(c.key) == at && n.store.IsUntrusted(c.key) && !marked[c.key] {
			w.forget(n, c)
		}
	}
}

// list makes a node list the keys in the requested leaves. The node does not answer while one of the leaves has a
// tampered file that no scrub has checked yet.
func (w *world) list(n *node, l inventory.Listing, then func(inventory.Entries)) {
	if t := w.tableOf(n); !t.UnchangedSince(l.Partition, l.Epoch) {
		if t.Epoch < l.Epoch {
			w.learn(n)
		}
		then(inventory.Entries{Epoch: t.Epoch})
		return
	}
	e := inventory.Entries{Epoch: l.Epoch}
	asked := func(leaf int) bool { return slices.Contains(l.Leaves, leaf) }
	w.runTask(n, n.store.List(l.Partition, asked, func(list []inventory.Entry, err error) {
		if err != nil || n.disk.Crashed() {
			return
		}
		for _, c := range w.checkers {
			if at := n.store.Leaf(c.key); n.unscrubbed[c] && at.Partition == l.Partition && asked(at.Leaf) {
				return
			}
		}
		w.counts.Listings++
		e.Floor = n.acceptor.Floor()
		for _, leaf := range l.Leaves {
			e.Doubted = e.Doubted || n.store.Doubted(inventory.Suspect{Partition: l.Partition, Leaf: leaf})
		}
		for _, x := range list {
			if l.InSlice(w.checkerOf(string(x.Key)).hash) {
				e.List = append(e.List, x)
			}
		}
		if len(e.List) > entriesMax {
			e.List, e.Cut = nil, true
		}
		then(e)
	}))
}

// mendKeys repairs the given keys, and passes the number of failures to the callback.
func (w *world) mendKeys(n *node, keys []key.Key, then func(failed int)) {
	left, failed, over := len(keys), 0, false
	end := func() {
		if !over {
			over = true
			then(left + failed)
		}
	}
	if left == 0 {
		end()
		return
	}
	w.scheduleOn(n, leafLimit, end)
	for _, k := range keys {
		w.mend(n, w.checkerOf(string(k)), func(ok bool) {
			left--
			failed += count(!ok)
			if left == 0 {
				end()
			}
		})
	}
}

// raiseFloor durably raises a node's floor to the value that other nodes reported. A node refuses any ballot whose
// timestamp is at or below its floor.
func (w *world) raiseFloor(n *node, floor register.Time, then func(error)) {
	if err := n.clock.Merge(floor, w.wallClock(n)); err != nil {
		then(err)
		return
	}
	w.raise(n, floor, func(err error) {
		if err == nil {
			n.acceptor.RaiseFloor(floor)
		}
		then(err)
	})
}

// clearSuspect removes the suspect mark from a leaf whose keys have all been repaired.
func (w *world) clearSuspect(n *node, at inventory.Suspect, listed time.Time, then func(error)) {
	n.clearing[at] = true
	if c := pick(w.rng, w.checkers...); n.store.Leaf(c.key) == at && w.chance(w.profile.tampering) {
		w.tamperWith(n, c, 1) // change the leaf again after it was listed and repaired
	}
	w.runTask(n, n.store.ClearSuspect(at, listed, func() { w.checkCleared(n, at) }, func(err error) {
		w.logf("%v: ClearSuspect of leaf %v returned %v", n.id, at, err)
		n.clearing[at] = false
		if err != nil && !n.disk.Crashed() && n.store.Failed() == nil {
			w.counts.RefusedClearings++
		}
		then(err)
	}))
}

// noteCleared notes that a node trusts a leaf again. If an acknowledged copy is still missing at this point, it is
// recorded as permanently lost.
func (w *world) noteCleared(n *node, at inventory.Suspect) {
	w.logf("%v has CLEARED leaf %v", n.id, at)
	w.counts.Cleared++
	quiet := true
	for _, c := range w.checkers {
		if n.store.Leaf(c.key) != at {
			continue
		}
		quiet = quiet && !n.unscrubbed[c] && c.damaged&(1<<n.id) == 0 && !n.store.IsUntrusted(c.key)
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
			w.forget(n, c)
		}
		w.checkShown(n, c, &r)
		w.after(0, func() { w.checkStillChosen(c) })
	}
	if quiet {
		delete(n.maybeSuspect, at)
	}
}

// noteClearedBeforeCrash runs after a restart. It records the leaves that were durably cleared before the crash.
func (w *world) noteClearedBeforeCrash(n *node) {
	for _, c := range w.checkers {
		at := n.store.Leaf(c.key)
		w.checkCleared(n, at)
		n.clearing[at] = false
	}
}

// checkCleared calls noteCleared as soon as the store trusts the leaf again. Waiting for the callback of ClearSuspect
// could be too late, because the store runs the callbacks of one batch in any order.
func (w *world) checkCleared(n *node, at inventory.Suspect) {
	if n.clearing[at] && !n.store.Doubted(at) {
		n.clearing[at] = false
		w.noteCleared(n, at)
	}
}
