package simulation

import (
	"errors"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// This file drives a node's acceptor. It stands in for the goroutines of package replica and the messages of package
// peer.

// Limits of a replica.
const (
	fetchTimeout = 500 * time.Millisecond // time limit for fetching a value from one other replica
	waitingMax   = 16                     // maximum number of requests that wait for a key's turn (its lock)
)

// handleMessage makes a node answer a message. The reply callback might never run. In particular, it does not run after
// the node has crashed.
func (w *world) handleMessage(n *node, c *checker, m register.Message, reply func(register.Answer, error)) {
	if w.answerStale(n, c, m.Epoch, reply) {
		return
	}
	if err := n.clock.Merge(m.Time(), w.wallClock(n)); err != nil {
		w.counts.addFault(skewRefused)
		reply(register.Answer{}, err)
		return
	}
	req := n.acceptor.Begin(string(c.key), m)
	w.stepRequest(n, c, &req, func(a register.Answer, err error) {
		if err == nil && w.answerStale(n, c, m.Epoch, reply) {
			return
		}
		if err == nil && a.Reply == register.Accepted {
			w.checkAccepted(n, c, &m)
		}
		if a.Reply == register.Shown && m.Evidence != 0 {
			a.Clock = n.clock.Time(w.wallClock(n))
		}
		reply(a, err)
	})
}

// answerStale replies Stale if sender and receiver know different epochs (versions) of the key's replica set. It
// reports whether it has replied.
func (w *world) answerStale(n *node, c *checker, epoch uint64, reply func(register.Answer, error)) bool {
	have := w.epochOf(n, c.part)
	w.checkEpoch(n, c.part, have)
	if epoch == have {
		return false
	}
	w.counts.Stale++
	if have > 0 && epoch > have {
		w.fetchTable(n)
	}
	reply(register.Answer{Reply: register.Stale, Epoch: have}, nil)
	return true
}

// stepRequest takes a request through its steps.
func (w *world) stepRequest(n *node, c *checker, req *register.Request, reply func(register.Answer, error)) {
	next := func() { w.stepRequest(n, c, req, reply) }
	switch req.Step() {
	case register.Done:
		answer := req.Answer()
		if answer.Reply == register.Promised {
			w.maybeCrashSoon(n)
		}
		w.noteProof(n, c, req, &answer)
		w.logf("  %v: %v of %s at ballot %v: reply %v, record ballot %v", n.id, req.Message.Phase, c.key, ballotOf(&req.Message), answer.Reply, answer.Record.Ballot)
		reply(answer, nil)
		w.wakeWaiters(n, c)
	case register.AwaitTurn:
		if len(n.awaitingTurn[c]) >= waitingMax {
			w.failRequest(n, c, req, &register.NotWrittenError{Cause: register.ErrOverload}, reply)
			return
		}
		n.awaitingTurn[c] = append(n.awaitingTurn[c], next)
	case register.RaiseCeiling:
		w.raise(n, req.Message.Time(), func(err error) {
			if err != nil {
				w.failRequest(n, c, req, &register.NotWrittenError{Cause: err}, reply)
				return
			}
			next()
		})
	case register.LoadRecord:
		if w.rng.IntN(4) > 0 {
			w.loadRecord(n, c, req, reply)
			return
		}
		w.scheduleOn(n, w.randDuration(time.Millisecond), func() { w.loadRecord(n, c, req, reply) })
	case register.StoreRecord:
		w.storeRecord(n, c, req, *req.Message.Record, reply)
		w.maybeCrashSoon(n)
	case register.UnlinkRecord:
		w.unlinkTombstone(n, c, req, reply)
		w.maybeCrashSoon(n)
	case register.GatherRecord:
		w.wakeWaiters(n, c)
		w.gatherForMend(n, c, req, reply)
	case register.ClearRecord:
		w.clearCopy(n, c, req, reply)
		w.maybeCrashSoon(n)
	}
}

func ballotOf(m *register.Message) register.Stamp {
	if m.Record != nil {
		return m.Record.Ballot
	}
	return m.Ballot
}

// wakeWaiters retries the requests that are waiting for a key's lock.
func (w *world) wakeWaiters(n *node, c *checker) {
	waiting := n.awaitingTurn[c]
	delete(n.awaitingTurn, c)
	for _, retry := range waiting {
		retry()
	}
}

// failRequest ends a request with an error.
func (w *world) failRequest(n *node, c *checker, req *register.Request, err error, reply func(register.Answer, error)) {
	if n.disk.Crashed() {
		return
	}
	w.logf("  %v: %v request for %s failed: %v", n.id, req.Message.Phase, c.key, err)
	req.Fail()
	reply(register.Answer{}, err)
	w.wakeWaiters(n, c)
}

func (w *world) loadRecord(n *node, c *checker, req *register.Request, reply func(register.Answer, error)) {
	if n.unscrubbed[c] {
		n.awaitingScrub[c] = append(n.awaitingScrub[c], func() { w.loadRecord(n, c, req, reply) })
		return
	}
	newest, err := n.store.Head(c.key)
	if n.disk.Crashed() {
		return
	}
	if err == nil {
		w.checkStoreRecord(n, c, &newest)
		req.Loaded(newest)
		w.stepRequest(n, c, req, reply)
		return
	}
	if damage, ok := errors.AsType[*register.DamageError](err); ok {
		w.counts.DamagedReads++
		w.checkDamage(n, c, damage)
		w.scheduleBackground(n)
		if !req.Unreadable() {
			reply(register.Answer{}, err)
			w.wakeWaiters(n, c)
			return
		}
		w.stepRequest(n, c, req, reply)
		return
	}
	w.failRequest(n, c, req, &register.NotWrittenError{Cause: err}, reply)
}

// storeRecord gives a record to the store. If this node lacks the value's bytes, storeRecord fetches them from another
// replica and tries again.
func (w *world) storeRecord(n *node, c *checker, req *register.Request, rec register.Record, reply func(register.Answer, error)) {
	w.checkSubmitted(n, c, &rec)
	n.store.Put(c.key, req.Message.Epoch, rec, func(err error) {
		if n.disk.Crashed() {
			return
		}
		if err == nil {
			w.noteDiscards(n)
			if req.Message.Epoch >= n.generation[c.part] {
				w.noteDurable(n, c, req.Message.Record)
			} else {
				w.checkDiscarded(n, c, req.Message.Record)
			}
			w.tamperSoon(n, c)
			if req.Message.Phase == register.Mend {
				w.noteMended(n, c)
			}
			c.damaged &^= 1 << n.id // the damaged copy has been replaced
			req.Stored()
			w.stepRequest(n, c, req, reply)
			return
		}
		nothingErr, ok := errors.AsType[*register.NotWrittenError](err)
		if ok && rec.Present() && rec.Value.Inline == nil && len(req.Message.Sources) > 0 {
			w.fetch(n, c, req.Message.Sources, rec.Version, func(bytes []byte) {
				if bytes == nil {
					w.failRequest(n, c, req, &register.NotWrittenError{Cause: register.ErrNoBytes}, reply)
					return
				}
				rec.Value.Inline, rec.Value.Stage = bytes, register.Stamp{}
				w.storeRecord(n, c, req, rec, reply)
			})
			return
		}
		if ok {
			w.failRequest(n, c, req, nothingErr, reply)
			return
		}
		w.failRequest(n, c, req, errDisk, reply)
	})
	w.scheduleBatch(n)
}

// fetch asks the sources, one after the other, for the bytes of a version. The callback gets nil if no source has the
// bytes.
func (w *world) fetch(n *node, c *checker, sources []ring.NodeID, version register.Stamp, onDone func([]byte)) {
	if len(sources) == 0 {
		onDone(nil)
		return
	}
	w.counts.Fetches++
	source, finished := w.node(sources[0]), false
	finish := func(bytes []byte) {
		if finished {
			return
		}
		finished = true
		if bytes == nil {
			w.fetch(n, c, sources[1:], version, onDone)
			return
		}
		onDone(bytes)
	}
	reply := w.replyTo(n)
	w.scheduleOn(n, fetchTimeout, func() { finish(nil) })
	w.send(n, source, func() {
		bytes, rec, err := w.readBytes(source, c)
		if source.disk.Crashed() {
			return
		}
		if err != nil || rec.Version != version {
			bytes = nil
		}
		reply(source, func() { finish(bytes) })
	}, func() { finish(nil) })
}

// readBytes reads a node's own copy. An empty value is returned as an empty, non-nil slice.
func (w *world) readBytes(n *node, c *checker) ([]byte, register.Record, error) {
	if n.unscrubbed[c] {
		return nil, register.Record{}, errUnscrubbed
	}
	rec, body, err := n.store.Read(c.key)
	if err != nil || body == nil {
		if damage, ok := errors.AsType[*register.DamageError](err); ok && !n.disk.Crashed() {
			w.checkDamage(n, c, damage)
			w.scheduleBackground(n)
		}
		if err == nil && !n.disk.Crashed() {
			w.checkStoreRecord(n, c, &rec)
		}
		return nil, rec, err
	}
	bytes, err := io.ReadAll(body)
	body.Close()
	if err != nil {
		return nil, rec, err
	}
	if !n.disk.Crashed() {
		w.checkStoreValue(n, c, &rec, bytes)
	}
	return bytes, rec, nil
}
