package simulation

import (
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// This file simulates partition moves. ring.Advance computes each new ring table, and repair.Verification decides when
// a node has caught up. The functions below execute these decisions, as packages node and repair do.

const (
	maxTables          = 60                     // after this many ring tables, moves pause until finishMoves runs
	reportTimeout      = 300 * time.Millisecond // the longest wait for nodes to report whether they have caught up
	maxConcurrentMoves = 4                      // maximum number of concurrent moves per node
)

// newTarget picks a random target set of nodes for each partition.
func (w *world) newTarget() {
	w.target = &ring.Table{Sets: make([]ring.Set, partCount)}
	for part := range w.target.Sets {
		for _, i := range w.rng.Perm(len(w.nodes))[:pick(w.rng, w.profile.setSizes...)] {
			w.target.Sets[part].Current = append(w.target.Sets[part].Current, ring.NodeID(i+1))
		}
	}
	w.logf("the target sets are %v", w.target.Sets)
}

// advanceRing makes a node collect the progress reports of all nodes and publish the next table. Several nodes may do
// so at the same time.
func (w *world) advanceRing(n *node) {
	current, target, reported, assumeGone := w.tableOf(n), w.target, map[ring.NodeID]bool{}, w.percent(20)
	p := &ring.Progress{Up: func(id ring.NodeID) bool { return reported[id] }, Gone: func(id ring.NodeID) bool { return !reported[id] && assumeGone }}
	reply := w.replyTo(n)
	for _, other := range w.nodes {
		w.send(n, other, func() {
			other.filler.Update(w.tableOf(other))
			var epochs [partCount]uint64
			var complete [partCount]bool
			for part := range partCount {
				epochs[part], complete[part] = other.filler.Complete(part)
			}
			reply(other, func() {
				reported[other.id] = true
				for part, epoch := range epochs {
					if epoch > 0 {
						p.Report(other.id, part, epoch, complete[part])
					}
				}
			})
		}, nil)
	}
	w.scheduleOn(n, w.randDuration(reportTimeout), func() {
		next := ring.Advance(current, target, p, maxConcurrentMoves)
		if next == current || w.newestTable() != current { // nothing changed, or a newer table has already been published
			w.fetchTable(n)
			return
		}
		w.counts.Moves++
		for part, s := range current.Sets {
			if len(s.Next) > 0 && slices.Equal(next.Sets[part].Current, s.Next) {
				w.checkMoveCompletion(part, s)
			}
		}
		w.publishTable(next)
	})
}

// checkMoveCompletion runs when s.Next replaces s.Current as a partition's replica set. A record is chosen once a
// quorum has stored it durably. A majority of s.Next must hold each key's newest chosen record. A joining node may have
// held the partition in the past, and must have discarded those leftover copies.
func (w *world) checkMoveCompletion(part int, s ring.Set) {
	for _, id := range s.Next {
		if n := w.node(id); !slices.Contains(s.Current, id) && n.generation[part] < s.Epoch {
			w.fail("%v has joined partition %d, but last discarded its copies in epoch %d, want %d", id, part, n.generation[part], s.Epoch)
		}
	}
	for _, c := range w.checkers {
		proven := slices.ContainsFunc(c.tombstones, func(r register.Record) bool { return r.Ballot == c.chosen.Ballot })
		if c.part != part || proven { // a tombstone that all replicas held may already be purged
			continue
		}
		votes := ring.Set{Current: s.Next}.Votes()
		for _, id := range s.Next {
			if n := w.node(id); !n.durable[c].Less(c.chosen.Ballot) {
				votes.Ack(id)
			}
		}
		if votes.Verdict() != ring.Won {
			w.fail("%s: the chosen record with ballot %v is not on a majority of the new replica set %v", c.key, c.chosen.Ballot, s.Next)
		}
	}
}

// discardOldCopies makes a node discard its leftover copies of the partitions that it is joining. The node answers no
// requests for these partitions until it has switched to table t.
func (w *world) discardOldCopies(n *node, t *ring.Table, onDone func(error)) {
	pending, errs := 1, error(nil)
	finish := func(err error) {
		errs = errors.Join(errs, err)
		if pending--; pending == 0 {
			onDone(errs)
		}
	}
	for part, s := range t.Sets {
		if s.Joins(n.id) && n.store.Generation(part) < s.Epoch {
			pending++
			n.joining[part] = true
			w.discard(n, part, s.Epoch, finish)
		}
	}
	finish(nil)
}

func (w *world) discard(n *node, part int, epoch uint64, onDone func(error)) {
	n.store.Discard(part, epoch, func(err error) {
		if n.disk.Crashed() {
			return
		}
		if err == nil {
			n.acceptor.Forget(func(k string) bool { return w.checkerOf(k).part == part })
			w.noteDiscards(n)
		}
		onDone(err)
	})
	w.scheduleBatch(n)
	w.maybeCrashSoon(n)
}

// noteDiscards updates the simulation's bookkeeping for each partition that n's store has newly discarded.
func (w *world) noteDiscards(n *node) {
	for part := range partCount {
		gen := n.store.Generation(part)
		if gen <= n.generation[part] {
			continue
		}
		n.generation[part] = gen
		w.logf("%v has DISCARDED partition %d in epoch %d", n.id, part, gen)
		for _, c := range w.checkers {
			if c.part == part {
				delete(n.durable, c)
				delete(n.purged, c)
				delete(n.removing, c)
			}
		}
	}
}

// releasePartitions makes n discard each partition that has moved away from n, once every node knows of the move.
func (w *world) releasePartitions(n *node) {
	for part, s := range w.tableOf(n).Sets {
		behind := slices.ContainsFunc(w.nodes, func(o *node) bool { return w.tableOf(o).Epoch < s.Epoch })
		if !s.Holds(n.id) && n.store.Generation(part) < s.Epoch && !behind {
			w.discard(n, part, s.Epoch, func(error) {})
		}
	}
}

// startFills starts every fill that a node's Filler hands out. A fill that takes too long is abandoned.
func (w *world) startFills(n *node) {
	n.filler.Update(w.tableOf(n))
	for {
		fill, ok := n.filler.Next(w.monotonicNow(), func(ring.NodeID) bool { return true })
		if !ok {
			return
		}
		w.runFill(n, fill, w.randBetween(100*time.Millisecond, 2*time.Second))
	}
}

func (w *world) runFill(n *node, fill repair.Fill, timeout time.Duration) {
	c, finished := repair.NewComparison(fill.Parts, nil), false
	finish := func() {
		if !finished {
			finished = true
			n.filler.Ended(w.monotonicNow(), fill, nil)
		}
	}
	record := func(err error) {
		if err == nil && !finished {
			n.filler.Compared(fill, c)
			w.logf("%v has compared partitions %v with %v", n.id, fill.Parts, fill.Source)
		}
		finish()
	}
	w.scheduleOn(n, timeout, finish)
	w.stepComparison(n, w.node(fill.Source), c, func() bool { return finished }, func() {
		if _, floor := c.Complete(); fill.NeedsFloor {
			w.raiseFloor(n, floor, record)
			return
		}
		record(nil)
	})
}

// stepComparison takes a comparison through its steps. If an answer is lost, it stops without calling onDone.
func (w *world) stepComparison(n, other *node, c *repair.Comparison, finished func() bool, onDone func()) {
	if finished() || other.id == w.mutedNode {
		return
	}
	next := func() { w.scheduleOn(n, w.repairDelay(), func() { w.stepComparison(n, other, c, finished, onDone) }) }
	reply, answered := w.replyTo(n), false
	replyOnce := func(from *node, fn func()) { // the answer may come twice
		reply(from, func() {
			if !answered {
				answered = true
				fn()
			}
		})
	}
	switch c.Step() {
	case repair.AskDigests:
		req := c.DigestRequest()
		req.Epoch = repair.MaxSetEpoch(w.tableOf(n), req)
		w.send(n, other, func() {
			remote := repair.ComputeDigests(w.tableOf(other), other.store.Digest, req)
			remote.Floor = max(other.acceptor.Floor(), 1)
			replyOnce(other, func() {
				if local := repair.ComputeDigests(w.tableOf(n), n.store.Digest, req); !finished() && local.Epoch == req.Epoch && remote.Epoch == req.Epoch {
					c.Compare(local.Values, remote.Values, remote.Floor)
					next()
				}
			})
		}, nil)
	case repair.AwaitWrites:
		w.scheduleOn(n, w.randDuration(20*time.Millisecond), func() {
			c.Awaited()
			next()
		})
	case repair.AskEntries:
		l := c.ListRequest()
		l.Epoch = w.tableOf(n).Sets[l.Partition].Epoch
		w.send(n, other, func() {
			w.serveListing(other, l, func(remote inventory.Entries) {
				replyOnce(other, func() {
					w.serveListing(n, l, func(local inventory.Entries) {
						if !finished() && local.Epoch == l.Epoch && remote.Epoch == l.Epoch {
							c.Listed(local, remote)
							next()
						}
					})
				})
			})
		}, nil)
	case repair.CopyLeaves:
		l := c.Listing()
		b := repair.NewBulkCopy(n.id, other.id, w.tableOf(n).Sets[l.Partition], l, w.hashOf)
		w.stepBulkCopy(n, other, b, func() {
			if !finished() {
				c.Copied(b.Learned())
				next()
			}
		})
	case repair.ExamineKeys:
		w.repairLocalCopies(n, c.Keys(), func(results []repair.Result) {
			if !finished() {
				c.Examined(results)
				next()
			}
		})
	case repair.ComparisonDone:
		onDone()
	}
}

// repairLocalCopies repairs a node's own copies of keys. A repair that exceeds askTimeout is reported as repair.Failed.
func (w *world) repairLocalCopies(n *node, keys []key.Key, onDone func([]repair.Result)) {
	results, pending, finished := make([]repair.Result, len(keys)), len(keys), false
	finish := func() {
		if !finished {
			finished = true
			onDone(results)
		}
	}
	for i, k := range keys {
		results[i] = repair.Failed
		w.counts.Repairs++
		w.stepCopyRepair(n, w.checkerOf(string(k)), repair.NewCopyRepair(n.id, 0), func(r repair.Result) {
			if !finished {
				results[i] = r
				if pending--; pending == 0 {
					finish()
				}
			}
		})
	}
	w.scheduleOn(n, askTimeout, finish)
}

// finishMoves runs all moves to completion once the faults have stopped.
func (w *world) finishMoves() {
	if w.profile.moveInterval == 0 || w.violation != "" {
		return
	}
	if len(w.profile.setSizes) > 1 {
		w.mutedNode = 0 // every node must answer now: in a set of two replicas, a majority needs both
	}
	finished, deadline := false, w.now+convergeTimeout
	var poll func()
	poll = func() {
		finished = true
		for part, s := range w.newestTable().Sets {
			finished = finished && len(s.Next) == 0 && slices.Equal(s.Current, w.target.Sets[part].Current)
		}
		for _, n := range w.nodes {
			finished = finished && n.tableEpoch == len(w.tables)
			for part, s := range w.tableOf(n).Sets {
				finished = finished && (s.Holds(n.id) || n.store.Generation(part) >= s.Epoch)
			}
		}
		if finished {
			return
		}
		if w.now > deadline {
			w.fail("moves did not finish within %v after the faults stopped: replica sets are %v, want %v", convergeTimeout, w.newestTable().Sets, w.target.Sets)
			return
		}
		for _, n := range w.nodes {
			w.scheduleOn(n, 0, func() { w.tickMoves(n) })
		}
		n := pick(w.rng, w.nodes...)
		w.scheduleOn(n, 0, func() { w.advanceRing(n) })
		w.after(reportTimeout, poll)
	}
	poll()
	w.runUntil(func() bool { return finished })
}

// tickMoves does a node's periodic work for moves.
func (w *world) tickMoves(n *node) {
	w.fetchTable(n)
	w.releasePartitions(n)
	w.startFills(n)
}
