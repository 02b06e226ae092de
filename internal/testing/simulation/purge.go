package simulation

import (
	"errors"

	"github.com/estorajed/estorajed/internal/model/register"
)

// This file purges tombstones that all replicas are known to hold. It also mends (replaces) damaged copies. The code
// mirrors packages replica and coordinator.

// purgeDue removes node n's tombstones that are ready to be purged (see register.Acceptor.DueUnlinks).
func (w *world) purgeDue(n *node) {
	for _, req := range n.acceptor.DueUnlinks(register.MaxProven) {
		c := w.checkerOf(req.Key)
		if w.epochOf(n, c.part) != req.Message.Epoch {
			w.failRequest(n, c, &req, errEpochChanged, ignoreReply)
			continue
		}
		w.stepRequest(n, c, &req, ignoreReply)
	}
}

var errEpochChanged = errors.New("the epoch has changed")

func ignoreReply(register.Answer, error) {}

func (w *world) unlinkTombstone(n *node, c *checker, req *register.Request, reply func(register.Answer, error)) {
	n.removing[c] = req.Message.Ballot
	n.store.Purge(c.key, req.Message.Ballot, func(err error) {
		if n.disk.Crashed() {
			return
		}
		if err != nil {
			w.failRequest(n, c, req, err, reply)
			return
		}
		w.logf("  %v has PURGED tombstone %v of key %s, floor %v", n.id, req.Message.Ballot, c.key, n.acceptor.Floor())
		w.counts.Purges++
		n.purged[c] = req.Message.Ballot
		req.Stored()
		w.stepRequest(n, c, req, reply)
	})
	w.scheduleBatch(n)
}

// mend replaces a node's copy if it is still damaged, and reports success or failure to the callback.
func (w *world) mend(n *node, c *checker, onDone func(ok bool)) {
	if len(c.members) == 1 {
		onDone(false)
		return
	}
	mend := func() {
		req := n.acceptor.Begin(string(c.key), register.Message{Phase: register.Mend})
		w.stepRequest(n, c, &req, func(a register.Answer, err error) {
			if err == nil && a.Reply == register.Accepted && c.damaged&(1<<n.id) != 0 {
				if _, _, err := w.readBytes(n, c); err == nil && !n.disk.Crashed() {
					c.damaged &^= 1 << n.id // the damaged copy has been replaced
				}
			}
			w.releaseTurn(n, c)
			onDone(err == nil && a.Reply == register.Accepted)
		})
	}
	w.takeTurn(n, c, &waiter{mend: mend, report: func(register.Report) { onDone(false) }})
}

// gatherForMend runs a Paxos round among the other replicas to find the key's state. After a random delay, node n
// replaces its damaged copy with that state.
func (w *world) gatherForMend(n *node, c *checker, req *register.Request, reply func(register.Answer, error)) {
	op := register.NewMend(n.id)
	var p *proposer
	p = w.runOperation(n, c, op, func() {
		state, err := op.State()
		if p != nil && p.ballotErr != nil {
			err = p.ballotErr
		}
		if err != nil {
			w.failRequest(n, c, req, err, reply)
			return
		}
		found := register.MendResult{Epoch: p.epoch, Record: state, Sources: c.members, Floor: op.Floor()}
		w.logf("%v is about to store %v in place of its damaged copy of %s", n.id, state.Ballot, c.key)
		d := w.randDuration(0)
		if w.chance(w.profile.repairStallRate) {
			d = w.randDuration(w.profile.maxStall)
		}
		w.scheduleOn(n, d, func() {
			switch err := n.clock.Merge(found.Floor, w.wallClock(n)); {
			case err != nil:
				w.failRequest(n, c, req, err, reply)
				return
			case w.epochOf(n, c.part) != found.Epoch:
				w.failRequest(n, c, req, errEpochChanged, reply)
				return
			}
			req.Gathered(found)
			w.stepRequest(n, c, req, reply)
		})
	})
}

func (w *world) clearCopy(n *node, c *checker, req *register.Request, reply func(register.Answer, error)) {
	n.removing[c] = n.durable[c]
	n.store.Clear(c.key, func(err error) {
		if n.disk.Crashed() {
			return
		}
		if err != nil {
			w.failRequest(n, c, req, err, reply)
			return
		}
		delete(n.durable, c)
		w.noteMended(n, c)
		req.Stored()
		w.stepRequest(n, c, req, reply)
	})
	w.scheduleBatch(n)
}

func (w *world) noteMended(n *node, c *checker) {
	w.logf("%v has MENDED %s", n.id, c.key)
	w.counts.Mends++
	c.damaged &^= 1 << n.id
}

// mendAll starts to replace each copy that the run has damaged, even if the copy's node has not noticed the damage. It
// skips nodes that are down.
func (w *world) mendAll() {
	for _, c := range w.checkers {
		for _, id := range c.members {
			if n := w.node(id); c.damaged&(1<<id) != 0 && n.up {
				w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.mend(n, c, func(bool) {}) }})
			}
		}
	}
}
