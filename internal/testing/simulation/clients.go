package simulation

import (
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// runClient runs a client's remaining operations, one after the other.
func (w *world) runClient(id, remaining int) {
	if remaining == 0 {
		w.activeClients--
		return
	}
	w.after(w.randDuration(w.profile.thinkTime), func() {
		n := pick(w.rng, w.nodes...)
		for i := 0; i < 20 && !n.up; i++ {
			n = pick(w.rng, w.nodes...)
		}
		c := w.checkers[w.rng.IntN(w.profile.keys)]
		k := pick(w.rng, w.profile.kinds...)
		if !n.up {
			w.counts.NoNode++
			w.after(20*time.Millisecond, func() { w.runClient(id, remaining) })
			return
		}
		waiting := true
		op := w.newOp(id, c, k, func() {
			if waiting {
				waiting = false
				w.runClient(id, remaining-1)
			}
		})
		w.after(w.profile.clientTimeout+w.randDuration(time.Second), func() { // the client disconnects; the write may go on
			if waiting {
				waiting = false
				op.disconnected = true
				w.counts.Disconnected++
				w.runClient(id, remaining-1)
			}
		})
		w.beginOp(n, op)
	})
}

// newOp records that a client begins an operation. The callback runs as soon as the client has its answer.
func (w *world) newOp(client int, c *checker, k opKind, onDone func()) *clientOp {
	op := &clientOp{client: client, checker: c, kind: k, began: w.tick(), newestSeen: c.newestReturned, onDone: onDone}
	w.history = append(w.history, op)
	return op
}

// beginOp sends a client's operation to a node.
func (w *world) beginOp(n *node, op *clientOp) {
	c := op.checker
	if op.kind == read {
		w.get(n, c, func(res readResult) { w.finishRead(op, res) })
		return
	}
	change, content := register.Change{Kind: register.Data}, ""
	if op.kind == del || op.kind == delIfMatch {
		change.Kind = register.Tombstone
	} else {
		op.value, content = c.newValue(w)
	}
	switch op.kind {
	case putIfAbsent:
		change.Condition.IfNoneMatch = register.Tags{Sent: true, Any: true}
	case putIfMatch, delIfMatch:
		change.Condition.IfMatch = w.pickIfMatch(op)
	}
	w.startWrite(n, op, change, content)
}

// pickIfMatch picks the version for If-Match: usually the one that clients learned of most recently.
func (w *world) pickIfMatch(op *clientOp) register.Tags {
	c := op.checker
	if len(c.knownVersions) == 0 || w.percent(5) {
		op.expected = -1
		return register.Tags{Sent: true, Versions: []register.Stamp{{Time: 1, Node: 1}}}
	}
	i := len(c.knownVersions) - 1
	if w.percent(20) {
		i = w.rng.IntN(i + 1)
	}
	v := c.knownVersions[i]
	op.expected = w.writes[c.records[v].Operation].value
	return register.Tags{Sent: true, Versions: []register.Stamp{v}}
}

// noteVersion records that a client was told a value's version. All clients must see the same version for that value.
func (w *world) noteVersion(op *clientOp, version register.Stamp, value int32) {
	c := op.checker
	if other, ok := c.versions[value]; ok && other != version {
		w.fail("%s: value %d was returned with two different versions, %v and %v", c.key, value, other, version)
	}
	c.versions[value] = version
	if !slices.Contains(c.knownVersions, version) {
		c.knownVersions = append(c.knownVersions, version)
	}
}

// end records what the client was told.
func (op *clientOp) end(w *world, r opResult) {
	op.ended, op.result = w.tick(), r
	w.logf("client %d: %v, version %v", op.client, op, op.version)
	w.counts.addAnswer(w, op)
	op.onDone()
}

// endWithoutEffect ends an operation and reports 'no effect' to the client.
func (op *clientOp) endWithoutEffect(w *world, reason string) {
	w.logf("client %d is told that the operation had no effect: %s", op.client, reason)
	op.end(w, noEffect)
}

func (w *world) finishRead(op *clientOp, res readResult) {
	if !res.ok {
		op.end(w, noEffect)
		return
	}
	op.version = op.checker.resolveVersion(op.newestSeen, res.version)
	w.checkReturned(op.checker, op.newestSeen, op.version, "read")
	if res.present {
		op.got = w.writes[op.checker.records[res.version].Operation].value
		if res.content != op.checker.values[op.got] {
			w.fail("%s: a read of version %v returned the bytes of another version", op.checker.key, res.version)
		}
		w.noteVersion(op, res.version, op.got)
	}
	op.end(w, done)
}

// finishWrite ends a write with the outcome that its entry node reported. The entry node is the one that the client
// contacted.
func (w *world) finishWrite(e *entryWrite, r register.Report) {
	op, c := e.op, e.checker
	op.version = c.resolveVersion(op.newestSeen, r.Outcome.Version)
	_, unknown := errors.AsType[*register.UnknownError](r.Err)
	switch {
	case unknown:
		w.counts.Undeterminable += boolToInt(r.Undeterminable)
		op.end(w, unknownOutcome)
	case r.Err == nil && r.Changed:
		w.finishAppliedWrite(e, r)
	case r.Err == nil:
		w.noteNoEffect(c, e.id, "nothing to delete")
		w.checkReturned(c, op.newestSeen, op.version, "delete of a missing key")
		op.end(w, absent)
	case errors.Is(r.Err, register.ErrPrecondition):
		w.noteNoEffect(c, e.id, "refused")
		w.checkReturned(c, op.newestSeen, op.version, "refusal")
		op.end(w, refused)
	default:
		w.noteNoEffect(c, e.id, r.Err.Error())
		op.endWithoutEffect(w, r.Err.Error())
	}
}

func (w *world) finishAppliedWrite(e *entryWrite, r register.Report) {
	op, c := e.op, e.checker
	if rec := c.records[op.version]; rec == nil || rec.Operation != e.id {
		w.fail("%s: operation %v returned version %v, which belongs to another operation", c.key, e.id, op.version)
		return
	}
	w.checkReturned(c, op.newestSeen, op.version, op.kind.String())
	// Outcome.Replaced is unreliable if a second coordinator took over, or if the old value was unreadable.
	op.replaced, op.replacedKnown = r.Outcome.Replaced, e.delegation.Assignments() == 1 && !c.blindWrites[op.version]
	if op.kind != del && op.kind != delIfMatch {
		w.noteVersion(op, op.version, op.value)
	}
	op.end(w, done)
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// writeColdKeys writes the cold keys once, before any fault. Cold keys are those that the regular clients never use.
func (w *world) writeColdKeys() {
	w.healed = true
	pending := w.profile.coldKeys
	for _, c := range w.checkers {
		if c.cold {
			w.beginOp(pick(w.rng, w.nodes...), w.newOp(50, c, put, func() { pending-- }))
		}
	}
	w.runUntil(func() bool { return pending == 0 })
	w.healed = false
}

// readEverywhere reads every key at every node. Each read must succeed, unless the node's clock is too far ahead.
func (w *world) readEverywhere(phase string) {
	if w.violation != "" {
		return
	}
	pending, deadline := 0, w.now+finalReadTimeout
	for _, c := range w.checkers {
		for _, n := range w.nodes {
			if n.excluded {
				continue
			}
			pending++
			op := w.newOp(51+int(n.id), c, read, func() { pending-- })
			op.final = true
			w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.readUntilAnswered(n, op, deadline) }})
		}
	}
	w.runUntil(func() bool { return pending == 0 || w.now > deadline+forwardTimeout*maxForwards*2 })
	if pending > 0 {
		w.fail("%s, %d of %d reads did not finish", phase, pending, len(w.checkers)*len(w.nodes))
	}
}

// readUntilAnswered retries a read until it succeeds or the deadline passes.
func (w *world) readUntilAnswered(n *node, op *clientOp, deadline time.Duration) {
	w.get(n, op.checker, func(res readResult) {
		if !res.ok && w.now < deadline {
			w.counts.FinalRetries++
			w.scheduleOn(n, 100*time.Millisecond, func() { w.readUntilAnswered(n, op, deadline) })
			return
		}
		if !res.ok && !n.skewed {
			w.logReplicaTrust(op.checker)
			w.fail("%v cannot read %s though all faults are over", n.id, op.checker.key)
		}
		w.finishRead(op, res)
	})
}
