package simulation

import (
	"errors"

	"github.com/estorajed/estorajed/internal/register"
)

// This file purges tombstones that all replicas are known to hold, and replaces damaged copies (a 'mend'). It mirrors
// packages replica and coordinator.

// purge removes node n's tombstones that are ready to be purged (see register.Acceptor.Due).
func (w *world) purge(n *node) {
	for _, q := range n.acceptor.DueUnlinks(register.MaxProven) {
		c := w.checkerOf(q.Key)
		if w.epochOf(n, c.part) != q.Message.Epoch {
			w.failRequest(n, c, &q, errEpoch, ignore)
			continue
		}
		w.stepRequest(n, c, &q, ignore)
	}
}

var errEpoch = errors.New("the epoch has changed")

func ignore(register.Answer, error) {}

func (w *world) unlinkTombstone(n *node, c *checker, q *register.Request, reply func(register.Answer, error)) {
	n.removing[c] = q.Message.Ballot
	n.store.Purge(c.key, q.Message.Ballot, func(err error) {
		if n.disk.Crashed() {
			return
		}
		if err != nil {
			w.failRequest(n, c, q, err, reply)
			return
		}
		w.logf("  %v has PURGED tombstone %v of key %s, floor %v", n.id, q.Message.Ballot, c.key, n.acceptor.Floor())
		w.counts.Purges++
		n.purged[c] = q.Message.Ballot
		q.Stored()
		w.stepRequest(n, c, q, reply)
	})
	w.journal(n)
}

// mend replaces a node's copy if it is still damaged, and reports success or failure to the callback.
func (w *world) mend(n *node, c *checker, then func(ok bool)) {
	if len(c.members) == 1 {
		then(false)
		return
	}
	w.takeTurn(n, c, func(leave func()) {
		q := n.acceptor.Begin(string(c.key), register.Message{Phase: register.Mend})
		w.stepRequest(n, c, &q, func(a register.Answer, err error) {
			if err == nil && a.Reply == register.Accepted && c.damaged&(1<<n.id) != 0 {
				if _, _, err := w.readBytes(n, c); err == nil && !n.disk.Crashed() {
					c.damaged &^= 1 << n.id // the damaged copy has been replaced
				}
			}
			leave()
			then(err == nil && a.Reply == register.Accepted)
		})
	}, func() { then(false) })
}

// gatherForMend runs a Paxos round among the other replicas to find the key's state. The node then replaces its damaged
// copy with that state, but may stall first.
func (w *world) gatherForMend(n *node, c *checker, q *register.Request, reply func(register.Answer, error)) {
	op := register.NewMend(n.id)
	var p *proposer
	p = w.runOperation(n, c, op, func() {
		state, err := op.State()
		if p != nil && p.failed != nil {
			err = p.failed
		}
		if err != nil {
			w.failRequest(n, c, q, err, reply)
			return
		}
		found := register.MendResult{Epoch: p.round, Record: state, Sources: c.members, Floor: op.Floor()}
		w.logf("%v is about to store %v in place of its damaged copy of %s", n.id, state.Ballot, c.key)
		d := w.upTo(0)
		if w.chance(w.profile.repairStall) {
			d = w.upTo(w.profile.stall)
		}
		w.scheduleOn(n, d, func() {
			switch err := n.clock.Merge(found.Floor, w.wallClock(n)); {
			case err != nil:
				w.failRequest(n, c, q, err, reply)
				return
			case w.epochOf(n, c.part) != found.Epoch:
				w.failRequest(n, c, q, errEpoch, reply)
				return
			}
			q.Gathered(found)
			w.stepRequest(n, c, q, reply)
		})
	})
}

func (w *world) clearCopy(n *node, c *checker, q *register.Request, reply func(register.Answer, error)) {
	n.removing[c] = n.durable[c]
	n.store.Clear(c.key, func(err error) {
		if n.disk.Crashed() {
			return
		}
		if err != nil {
			w.failRequest(n, c, q, err, reply)
			return
		}
		delete(n.durable, c)
		w.noteMended(n, c)
		q.Stored()
		w.stepRequest(n, c, q, reply)
	})
	w.journal(n)
}

func (w *world) noteMended(n *node, c *checker) {
	w.logf("%v has MENDED %s", n.id, c.key)
	w.counts.Mends++
	c.damaged &^= 1 << n.id
}

// mendAll starts to repair all copies that are known to be damaged.
func (w *world) mendAll() {
	for _, c := range w.checkers {
		for _, id := range c.members {
			if n := w.node(id); c.damaged&(1<<id) != 0 && n.up {
				w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.mend(n, c, func(bool) {}) }})
			}
		}
	}
}
