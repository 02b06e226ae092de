package simulation

import (
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// This file executes the decisions of repair.BulkCopy, which copies whole leaves without a survey of each key.

const (
	batchKeysMax = 2                      // keys in one batch; small, so that a listing needs several fences
	bulkTimeout  = 300 * time.Millisecond // time limit for the answers of one step
)

// compareAtRandom makes a node compare a partition with another holder, as a round or a fill after a restart does.
func (w *world) compareAtRandom(n *node) {
	c := pick(w.rng, w.checkers...)
	if other := w.node(pick(w.rng, c.members...)); other != n && w.setOf(n, c).Holds(n.id) {
		comparison := repair.NewComparison([]int{c.part}, nil)
		comparison.Awaited()
		w.stepComparison(n, other, comparison, func() bool { return w.healed }, func() {})
	}
}

// stepBulkCopy takes a BulkCopy through its steps. It may stall between any two of them.
func (w *world) stepBulkCopy(n, source *node, b *repair.BulkCopy, onDone func()) {
	next := func() { w.scheduleOn(n, w.repairDelay(), func() { w.stepBulkCopy(n, source, b, onDone) }) }
	switch b.Step() {
	case repair.AskWitnesses:
		w.askWitnesses(n, b, next)
	case repair.BeginBatch:
		w.beginBatch(n, b, next)
	case repair.SendFence:
		w.sendFence(n, b, next)
	case repair.CopyBatch:
		w.copyBatch(n, source, b, next)
	case repair.BulkDone:
		onDone()
	}
}

// gather waits for some answers, numbered from 0, or for bulkTimeout. Then it calls onDone. The function that it returns
// runs fn for the first answer with each number, unless the wait is over.
func (w *world) gather(n *node, answers int, onDone func()) (answer func(i int, fn func())) {
	answered, finished := map[int]bool{}, false
	finish := func() {
		if !finished {
			finished = true
			onDone()
		}
	}
	w.scheduleOn(n, bulkTimeout*time.Duration(boolToInt(answers > 0)), finish)
	return func(i int, fn func()) {
		if finished || answered[i] {
			return
		}
		fn()
		if answered[i] = true; len(answered) == answers {
			finish()
		}
	}
}

func (w *world) askWitnesses(n *node, b *repair.BulkCopy, onDone func()) {
	req, witnesses, reply := b.DigestRequest(), b.Witnesses(), w.replyTo(n)
	answer := w.gather(n, len(witnesses), func() {
		b.Asked()
		onDone()
	})
	for i, id := range witnesses {
		witness := w.node(id)
		w.send(n, witness, func() {
			d := repair.ComputeDigests(w.tableOf(witness), witness.store.Digest, req)
			reply(witness, func() { answer(i, func() { b.Witnessed(id, d) }) })
		}, nil)
	}
}

func (w *world) beginBatch(n *node, b *repair.BulkCopy, onDone func()) {
	b.NextBatch(batchKeysMax)
	now := w.monotonicNow()
	w.newStamp(n, 0, func(s register.Stamp, err error) {
		if err == nil {
			b.Begin(now, s)
			onDone()
		}
	})
}

func (w *world) sendFence(n *node, b *repair.BulkCopy, onDone func()) {
	var fenced register.Answer
	answer := w.gather(n, 1, func() {
		b.Fenced(fenced)
		onDone()
	})
	k, m := b.Fence()
	w.askReplica(n, w.checkerOf(string(k)), m, func(a register.Answer, _ error) { answer(0, func() { fenced = a }) })
}

// copyBatch reads the batch's records at the source, and stores them. An update may stall after it was made.
func (w *world) copyBatch(n, source *node, b *repair.BulkCopy, onDone func()) {
	answers, over := make([]register.Answer, len(b.Batch())), false
	answer := w.gather(n, len(answers), func() {
		over = true
		b.Answered(answers)
		onDone()
	})
	for i, e := range b.Batch() {
		c := w.checkerOf(string(e.Key))
		w.readAt(n, source, c, func(rec register.Record) {
			if over {
				return // b may have gone on to the evidence of the next batch
			}
			m, ok := b.Update(w.monotonicNow(), e, rec)
			if !ok {
				answer(i, func() {})
				return
			}
			w.checkBulkUpdate(c, &m)
			w.scheduleOn(n, w.repairDelay(), func() {
				w.askReplica(n, c, m, func(a register.Answer, _ error) { answer(i, func() { answers[i] = a }) })
			})
		})
	}
}

// readAt reads a source's record with its value. The callback might never be called.
func (w *world) readAt(n, source *node, c *checker, onDone func(register.Record)) {
	reply := w.replyTo(n)
	w.send(n, source, func() {
		if bytes, rec, err := w.readBytes(source, c); err == nil && !source.disk.Crashed() {
			rec.Value.Inline = bytes
			reply(source, func() { onDone(rec) })
		}
	}, nil)
}

// checkBulkUpdate fails the run unless a quorum has held the record that a BulkCopy is about to store.
func (w *world) checkBulkUpdate(c *checker, m *register.Message) {
	w.counts.BulkUpdates++
	if !w.isQuorum(c, m.Epoch, c.everHeld[m.Record.Ballot]) {
		w.fail("%v copies ballot %v of %s in bulk, but no quorum of epoch %d has held it", m.To, m.Record.Ballot, c.key, m.Epoch)
	}
}

func (w *world) hashOf(k key.Key) uint64 { return w.checkerOf(string(k)).hash }
