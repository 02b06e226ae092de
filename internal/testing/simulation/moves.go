package simulation

import (
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/ring"
)

// Partitions move between nodes. ring.Advance computes each new ring table, and repair.Verification decides when a node
// has caught up. The functions below execute these decisions, as packages node and repair do.

const (
	movesMax   = 60                     // limit on the number of tables while faults are injected
	reportWait = 300 * time.Millisecond // the longest wait for the nodes' progress reports
	atOnce     = 4                      // maximum number of concurrent moves per node
)

// newTarget picks a random target set of nodes for each partition.
func (w *world) newTarget() {
	w.target = &ring.Table{Sets: make([]ring.Set, partCount)}
	for part := range w.target.Sets {
		for _, i := range w.rng.Perm(len(w.nodes))[:pick(w.rng, w.profile.sizes...)] {
			w.target.Sets[part].Current = append(w.target.Sets[part].Current, ring.NodeID(i+1))
		}
	}
	w.logf("the target sets are %v", w.target.Sets)
}

// advance makes a node collect the progress reports of all nodes and publish the next table. Several nodes may do so at
// the same time.
func (w *world) advance(n *node) {
	now, target, reports, impatient := w.tableOf(n), w.target, map[ring.NodeID]bool{}, w.percent(20)
	p := &ring.Progress{Up: func(id ring.NodeID) bool { return reports[id] }, Gone: func(id ring.NodeID) bool { return !reports[id] && impatient }}
	back := w.replyTo(n)
	for _, other := range w.nodes {
		w.send(n, other, func() {
			other.moves.UpdateMoves(w.tableOf(other))
			var epochs [partCount]uint64
			var complete [partCount]bool
			for part := range partCount {
				epochs[part], complete[part] = other.moves.Complete(part)
			}
			back(other, func() {
				reports[other.id] = true
				for part, epoch := range epochs {
					if epoch > 0 {
						p.Report(other.id, part, epoch, complete[part])
					}
				}
			})
		}, nil)
	}
	w.scheduleOn(n, w.upTo(reportWait), func() {
		next := ring.Advance(now, target, p, atOnce)
		if next == now || w.newest() != now { // only one successor of a table is ever published
			w.learn(n)
			return
		}
		w.counts.Moves++
		for part, s := range now.Sets {
			if len(s.Next) > 0 && slices.Equal(next.Sets[part].Current, s.Next) {
				w.checkTakeover(part, s)
			}
		}
		w.publish(next)
	})
}

// checkTakeover runs when s.Next replaces s.Current as a partition's replica set. A majority of s.Next must hold the
// newest chosen record of each key. Also, each new holder must have discarded any copies that it had before it joined.
func (w *world) checkTakeover(part int, s ring.Set) {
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

// discardOld makes a node discard its leftover copies of the partitions that it is joining. The node answers no
// requests for these partitions until it uses the new table.
func (w *world) discardOld(n *node, t *ring.Table, then func(error)) {
	left, failed := 1, error(nil)
	end := func(err error) {
		failed = errors.Join(failed, err)
		if left--; left == 0 {
			then(failed)
		}
	}
	for part, s := range t.Sets {
		if s.Joins(n.id) && n.store.Generation(part) < s.Epoch {
			left++
			n.closed[part] = true
			w.discard(n, part, s.Epoch, end)
		}
	}
	end(nil)
}

func (w *world) discard(n *node, part int, epoch uint64, then func(error)) {
	n.store.Discard(part, epoch, func(err error) {
		if n.disk.Crashed() {
			return
		}
		if err == nil {
			n.acceptor.Forget(func(k string) bool { return w.checkerOf(k).part == part })
			w.noteDiscards(n)
		}
		then(err)
	})
	w.journal(n)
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

// release makes a node discard a partition that it has left, once every node knows of the move.
func (w *world) release(n *node) {
	for part, s := range w.tableOf(n).Sets {
		behind := slices.ContainsFunc(w.nodes, func(o *node) bool { return w.tableOf(o).Epoch < s.Epoch })
		if !s.Holds(n.id) && n.store.Generation(part) < s.Epoch && !behind {
			w.discard(n, part, s.Epoch, func(error) {})
		}
	}
}

// verify makes a node compare its copies of moving partitions with those of another node.
func (w *world) verify(n *node) {
	if n.verifying {
		return
	}
	t := w.tableOf(n)
	n.moves.UpdateMoves(t)
	id, parts := n.moves.Next(func(ring.NodeID) bool { return true })
	if id == 0 {
		return
	}
	n.verifying = true
	c, over := repair.NewComparison(parts, nil), false
	end := func() {
		if !over {
			over, n.verifying = true, false
		}
	}
	w.scheduleOn(n, w.between(100*time.Millisecond, 2*time.Second), end)
	w.stepComparison(n, w.node(id), c, func() bool { return over }, func() {
		parts, floor := c.Complete()
		w.raiseFloor(n, floor, func(err error) {
			if err == nil && !over {
				for _, part := range parts {
					n.moves.Compared(id, part, t.Sets[part].Epoch)
					w.logf("%v has caught up on partition %d with %v in epoch %d", n.id, part, id, t.Sets[part].Epoch)
				}
			}
			end()
		})
	})
}

// stepComparison takes a comparison through its steps. If an answer never comes, the comparison ends there.
func (w *world) stepComparison(n, other *node, c *repair.Comparison, over func() bool, then func()) {
	if over() || other.id == w.mute {
		return
	}
	next := func() { w.scheduleOn(n, w.repairDelay(), func() { w.stepComparison(n, other, c, over, then) }) }
	reply, answered := w.replyTo(n), false
	back := func(from *node, do func()) { // the answer may come twice
		reply(from, func() {
			if !answered {
				answered = true
				do()
			}
		})
	}
	switch c.Step() {
	case repair.AskDigests:
		i := c.Inquiry()
		i.Epoch = repair.MaxSetEpoch(w.tableOf(n), i)
		w.send(n, other, func() {
			theirs := repair.AnswerInquiry(w.tableOf(other), other.store.Digest, i)
			theirs.Floor = max(other.acceptor.Floor(), 1)
			back(other, func() {
				if own := repair.AnswerInquiry(w.tableOf(n), n.store.Digest, i); !over() && own.Epoch == i.Epoch && theirs.Epoch == i.Epoch {
					c.Compare(own.Values, theirs.Values, theirs.Floor)
					next()
				}
			})
		}, nil)
	case repair.AwaitWrites:
		w.scheduleOn(n, w.upTo(20*time.Millisecond), func() {
			c.Awaited()
			next()
		})
	case repair.AskEntries:
		l := c.Listing()
		l.Epoch = w.tableOf(n).Sets[l.Partition].Epoch
		w.send(n, other, func() {
			w.list(other, l, func(theirs inventory.Entries) {
				back(other, func() {
					w.list(n, l, func(own inventory.Entries) {
						if !over() && own.Epoch == l.Epoch && theirs.Epoch == l.Epoch {
							c.Listed(own, theirs)
							next()
						}
					})
				})
			})
		}, nil)
	case repair.ExamineKeys:
		w.pull(n, c.Keys(), func(results []repair.Result) {
			if !over() {
				c.Examined(results)
				next()
			}
		})
	case repair.ComparisonDone:
		then()
	}
}

// pull repairs a node's own copies of keys. A repair that exceeds askLimit is reported as repair.Failed.
func (w *world) pull(n *node, keys []key.Key, then func([]repair.Result)) {
	results, left, over := make([]repair.Result, len(keys)), len(keys), false
	end := func() {
		if !over {
			over = true
			then(results)
		}
	}
	for i, k := range keys {
		results[i] = repair.Failed
		w.counts.Repairs++
		w.stepCopy(n, w.checkerOf(string(k)), repair.NewCopyRepair(n.id, 0), func(r repair.Result) {
			if !over {
				results[i] = r
				if left--; left == 0 {
					end()
				}
			}
		})
	}
	w.scheduleOn(n, askLimit, end)
}

// finishMoves runs all moves to completion after the faults.
func (w *world) finishMoves() {
	if w.profile.moves == 0 || w.violation != "" {
		return
	}
	if len(w.profile.sizes) > 1 {
		w.mute = 0 // every node must answer now: with two replicas, a majority needs both
	}
	over, limit := false, w.now+settleLimit
	var again func()
	again = func() {
		over = true
		for part, s := range w.newest().Sets {
			over = over && len(s.Next) == 0 && slices.Equal(s.Current, w.target.Sets[part].Current)
		}
		for _, n := range w.nodes {
			over = over && n.table == len(w.tables)
			for part, s := range w.tableOf(n).Sets {
				over = over && (s.Holds(n.id) || n.store.Generation(part) >= s.Epoch)
			}
		}
		if over {
			return
		}
		if w.now > limit {
			w.fail("moves did not finish within %v after the faults stopped: replica sets are %v, want %v", settleLimit, w.newest().Sets, w.target.Sets)
			return
		}
		for _, n := range w.nodes {
			w.scheduleOn(n, 0, func() { w.tickMoves(n) })
		}
		n := pick(w.rng, w.nodes...)
		w.scheduleOn(n, 0, func() { w.advance(n) })
		w.after(reportWait, again)
	}
	again()
	w.runUntil(func() bool { return over })
}

// tickMoves does a node's periodic work for moves.
func (w *world) tickMoves(n *node) {
	w.learn(n)
	w.release(n)
	w.verify(n)
}
