package simulation

import (
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/register"
)

// client runs a client's remaining operations, one after the other.
func (w *world) client(id, remaining int) {
	if remaining == 0 {
		w.activeClients--
		return
	}
	w.after(w.upTo(w.profile.think), func() {
		n := pick(w.rng, w.nodes...)
		for i := 0; i < 20 && !n.up; i++ {
			n = pick(w.rng, w.nodes...)
		}
		c := w.checkers[w.rng.IntN(w.profile.keys)]
		k := pick(w.rng, w.profile.kinds...)
		if !n.up {
			w.counts.NoNode++
			w.after(20*time.Millisecond, func() { w.client(id, remaining) })
			return
		}
		waits := true
		a := w.newOp(id, c, k, func() {
			if waits {
				waits = false
				w.client(id, remaining-1)
			}
		})
		w.after(w.profile.patience+w.upTo(time.Second), func() { // the client disconnects; the write may go on
			if waits {
				waits = false
				a.late = true
				w.counts.Disconnected++
				w.client(id, remaining-1)
			}
		})
		w.begin(n, a)
	})
}

// newOp records that a client begins an operation. The callback runs as soon as the client has its answer.
func (w *world) newOp(client int, c *checker, k kind, then func()) *clientOp {
	a := &clientOp{client: client, checker: c, kind: k, began: w.tick(), before: c.newestReturned, then: then}
	w.history = append(w.history, a)
	return a
}

// begin sends a client's operation to a node.
func (w *world) begin(n *node, a *clientOp) {
	c := a.checker
	if a.kind == read {
		w.get(n, c, func(s readResult) { w.finishRead(a, s) })
		return
	}
	change, content := register.Change{Kind: register.Data}, ""
	if a.kind == del || a.kind == delIfMatch {
		change.Kind = register.Tombstone
	} else {
		a.value, content = c.newValue(w)
	}
	switch a.kind {
	case putIfAbsent:
		change.Condition.IfNoneMatch = register.Tags{Sent: true, Any: true}
	case putIfMatch, delIfMatch:
		change.Condition.IfMatch = w.pickIfMatch(a)
	}
	w.startWrite(n, a, change, content)
}

// pickIfMatch picks the version for If-Match: usually the newest that any client knows.
func (w *world) pickIfMatch(a *clientOp) register.Tags {
	c := a.checker
	if len(c.knownVersions) == 0 || w.percent(5) {
		a.expected = -1
		return register.Tags{Sent: true, Versions: []register.Stamp{{Time: 1, Node: 1}}}
	}
	i := len(c.knownVersions) - 1
	if w.percent(20) {
		i = w.rng.IntN(i + 1)
	}
	v := c.knownVersions[i]
	a.expected = w.writes[c.records[v].Operation].value
	return register.Tags{Sent: true, Versions: []register.Stamp{v}}
}

// noteVersion records the version that a client received with a value. All clients must see the same version for that
// value.
func (w *world) noteVersion(a *clientOp, version register.Stamp, value int32) {
	c := a.checker
	if other, ok := c.versions[value]; ok && other != version {
		w.fail("%s: value %d was returned with two different versions, %v and %v", c.key, value, other, version)
	}
	c.versions[value] = version
	if !slices.Contains(c.knownVersions, version) {
		c.knownVersions = append(c.knownVersions, version)
	}
}

// end records what the client was told.
func (a *clientOp) end(w *world, r result) {
	a.ended, a.result = w.tick(), r
	w.logf("client %d: %v, version %v", a.client, a, a.version)
	w.counts.answered(w, a)
	a.then()
}

// endWithoutEffect ends an operation and reports 'no effect' to the client.
func (a *clientOp) endWithoutEffect(w *world, why string) {
	w.logf("client %d is told that the operation had no effect: %s", a.client, why)
	a.end(w, noEffect)
}

func (w *world) finishRead(a *clientOp, s readResult) {
	if !s.ok {
		a.end(w, noEffect)
		return
	}
	a.version = a.checker.resolve(a.before, s.version)
	w.checkReturned(a.checker, a.before, a.version, "read")
	if s.present {
		a.got = w.writes[a.checker.records[s.version].Operation].value
		if s.content != a.checker.values[a.got] {
			w.fail("%s: a read of version %v returned the bytes of another version", a.checker.key, s.version)
		}
		w.noteVersion(a, s.version, a.got)
	}
	a.end(w, done)
}

// finishWrite ends a write with the outcome that its entry node reported. The entry node is the one that the client
// contacted.
func (w *world) finishWrite(e *entry, r register.Report) {
	a, c := e.a, e.checker
	a.version = c.resolve(a.before, r.Outcome.Version)
	_, unknown := errors.AsType[*register.UnknownError](r.Err)
	switch {
	case unknown:
		w.counts.Lost += count(r.Lost)
		a.end(w, unknownOutcome)
	case r.Err == nil && r.Changed:
		w.succeeded(e, r)
	case r.Err == nil:
		w.noteNoEffect(c, e.id, "nothing to delete")
		w.checkReturned(c, a.before, a.version, "delete of a missing key")
		a.end(w, absent)
	case errors.Is(r.Err, register.ErrPrecondition):
		w.noteNoEffect(c, e.id, "refused")
		w.checkReturned(c, a.before, a.version, "refusal")
		a.end(w, refused)
	default:
		w.noteNoEffect(c, e.id, r.Err.Error())
		a.endWithoutEffect(w, r.Err.Error())
	}
}

func (w *world) succeeded(e *entry, r register.Report) {
	a, c := e.a, e.checker
	if m := c.records[a.version]; m == nil || m.Operation != e.id {
		w.fail("%s: operation %v returned version %v, which belongs to another operation", c.key, e.id, a.version)
		return
	}
	w.checkReturned(c, a.before, a.version, a.kind.String())
	a.replaced, a.exact = r.Outcome.Replaced, e.delegation.Assignments() == 1 && !c.blindWrites[a.version] // a.replaced is unreliable after a takeover, or if the old value was unreadable
	if a.kind != del && a.kind != delIfMatch {
		w.noteVersion(a, a.version, a.value)
	}
	a.end(w, done)
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// coldWrites writes the cold keys once, before any fault. Cold keys are those that the regular clients never use.
func (w *world) coldWrites() {
	w.healed = true
	left := w.profile.cold
	for _, c := range w.checkers {
		if c.cold {
			w.begin(pick(w.rng, w.nodes...), w.newOp(50, c, put, func() { left-- }))
		}
	}
	w.runUntil(func() bool { return left == 0 })
	w.healed = false
}

// readEverywhere reads every key at every node. All reads must succeed.
func (w *world) readEverywhere(when string) {
	if w.violation != "" {
		return
	}
	left, limit := 0, w.now+finalReadLimit
	for _, c := range w.checkers {
		for _, n := range w.nodes {
			if n.excluded {
				continue
			}
			left++
			a := w.newOp(51+int(n.id), c, read, func() { left-- })
			a.final = true
			w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.readUntilAnswered(n, a, limit) }})
		}
	}
	w.runUntil(func() bool { return left == 0 || w.now > limit+getLimit*forwards*2 })
	if left > 0 {
		w.fail("%s, %d of %d reads did not finish", when, left, len(w.checkers)*len(w.nodes))
	}
}

// readUntilAnswered reads a key until the read succeeds.
func (w *world) readUntilAnswered(n *node, a *clientOp, limit time.Duration) {
	w.get(n, a.checker, func(s readResult) {
		if !s.ok && w.now < limit {
			w.counts.FinalRetries++
			w.scheduleOn(n, 100*time.Millisecond, func() { w.readUntilAnswered(n, a, limit) })
			return
		}
		if !s.ok && !n.skewed {
			w.logDoubts(a.checker)
			w.fail("%v cannot read %s though all faults are over", n.id, a.checker.key)
		}
		w.finishRead(a, s)
	})
}
