package simulation

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A turn is a coordinator's lock on a key that it is writing, with the queue of writes that wait for the lock.
type turn struct {
	queue []*waiter
}

// A waiter is a write at its coordinator, or a mend.
type waiter struct {
	order    register.Order
	report   func(register.Report)
	mend     func() // runs a mend, which must release the turn; nil for a write
	finished bool   // the write has the turn, or has given up
	folded   bool   // a fold has taken the write, which can no longer be cancelled
	op       *register.Operation
	proposer *proposer // set once the write runs rounds of its own
}

// coordinate runs a write at node n, after the earlier writes of its key.
func (w *world) coordinate(n *node, c *checker, order register.Order, report func(register.Report)) *waiter {
	self := &waiter{order: order, report: report}
	w.takeTurn(n, c, self)
	return self
}

func (w *world) takeTurn(n *node, c *checker, self *waiter) {
	t := n.turns[c]
	if t == nil {
		n.turns[c] = &turn{}
		w.beginTurn(n, c, self)
		return
	}
	t.queue = append(t.queue, self)
	w.scheduleOn(n, operationTimeout, self.expire)
}

// expire ends a write whose time is up. A write that a fold has taken waits for its outcome.
func (wt *waiter) expire() {
	switch {
	case wt.proposer != nil:
		wt.proposer.expire()
	case !wt.finished && !wt.folded:
		wt.finished = true
		wt.report(register.Report{Err: register.ErrOverload})
	}
}

// beginTurn runs the write that has just got the turn, together with those behind it if they can share a round.
func (w *world) beginTurn(n *node, c *checker, first *waiter) {
	first.finished = true
	if first.mend != nil {
		first.mend()
		return
	}
	t, batch := n.turns[c], []*waiter{first}
	t.queue = slices.DeleteFunc(t.queue, func(wt *waiter) bool { return wt.finished })
	for first.canFold() && len(batch) < register.FoldMax && len(t.queue) > 0 && t.queue[0].canFold() {
		batch, t.queue = append(batch, t.queue[0]), t.queue[1:]
	}
	if len(batch) == 1 {
		w.writeAlone(n, c, first)
		return
	}
	for _, wt := range batch {
		wt.folded = true
	}
	w.fold(n, c, batch, nil)
}

func (wt *waiter) canFold() bool {
	return !wt.folded && !wt.order.Assignment.Optimistic && wt.order.CanFold()
}

// fold draws a version for each write of the batch that is not yet in writes. Then it runs their common round.
func (w *world) fold(n *node, c *checker, batch []*waiter, writes []register.Folded) {
	if len(writes) < len(batch) {
		order := batch[len(writes)].order
		w.newStamp(n, order.Assignment.Operation.Time, func(version register.Stamp, err error) {
			if err != nil {
				w.goOnAlone(n, c, batch)
				return
			}
			w.fold(n, c, batch, append(writes, register.Folded{Order: order, Version: version}))
		})
		return
	}
	f := register.NewFold(writes)
	w.logf("%v folds %d writes of %s", n.id, len(writes), c.key)
	w.runOperation(n, c, f.Operation(), func() {
		for _, r := range f.States() {
			n.lineage.Remember(r)
		}
		for i, op := range f.Split() {
			batch[i].op = op
		}
		if !batch[0].op.Decided() {
			w.counts.BrokenFolds += boolToInt(f.Operation().Sent())
			w.goOnAlone(n, c, batch)
			return
		}
		w.counts.FoldedWrites += len(batch)
		w.releaseTurn(n, c)
		for _, wt := range batch {
			wt.report(wt.op.Report())
		}
	})
}

// goOnAlone runs the writes of a failed fold one by one, before all others.
func (w *world) goOnAlone(n *node, c *checker, batch []*waiter) {
	t := n.turns[c]
	t.queue = slices.Insert(t.queue, 0, batch[1:]...)
	w.writeAlone(n, c, batch[0])
}

// writeAlone runs the rounds of one write, which holds the turn.
func (w *world) writeAlone(n *node, c *checker, wt *waiter) {
	if wt.op == nil {
		wt.op = register.NewWrite(wt.order.Change, wt.order.Value, wt.order.Assignment)
	}
	wt.op.UseLineage(n.lineage)
	wt.proposer = w.runOperation(n, c, wt.op, func() {
		report := wt.op.Report()
		if wt.proposer != nil && wt.proposer.ballotErr != nil {
			report = register.Report{Err: wt.proposer.ballotErr}
		} else if chosen, err := wt.op.State(); err == nil {
			n.lineage.Note(&chosen)
		}
		w.releaseTurn(n, c)
		wt.report(report)
	})
}

func (w *world) releaseTurn(n *node, c *checker) {
	t := n.turns[c]
	for len(t.queue) > 0 {
		next := t.queue[0]
		t.queue = t.queue[1:]
		if !next.finished {
			w.beginTurn(n, c, next)
			return
		}
	}
	delete(n.turns, c)
}
