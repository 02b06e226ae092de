package simulation

import (
	"time"
)

// If too many copies of a key are damaged, the key cannot be read. To recover, a client sends an unconditional put or
// delete to any node.

// isUnreadable reports whether a key has too few intact copies to be repaired.
func (w *world) isUnreadable(c *checker) bool {
	intact := 0
	for _, id := range c.members {
		intact += boolToInt(!w.node(id).excluded && c.damaged&(1<<id) == 0)
	}
	return intact <= len(c.members)/2
}

// rewriteUnreadable runs after the faults have ended. It overwrites or deletes each unreadable key. The run fails if
// such a write does not succeed in time.
func (w *world) rewriteUnreadable() {
	if w.violation != "" {
		return
	}
	pending, deadline := 0, w.now+finalReadTimeout
	for _, c := range w.checkers {
		if w.profile.tamperRate == 0 && w.isUnreadable(c) {
			pending++
			w.counts.Rewrites++
			w.rewrite(c, deadline, func() { pending-- })
		}
	}
	w.runUntil(func() bool { return pending == 0 })
}

func (w *world) rewrite(c *checker, deadline time.Duration, onDone func()) {
	n := pick(w.rng, w.nodes...)
	for n.excluded || n.skewed {
		n = pick(w.rng, w.nodes...)
	}
	op := w.newOp(49, c, pick(w.rng, put, put, del), nil)
	op.onDone = func() {
		// Retry unless the result is done. Even a delete that found no value is retried, because it may have left
		// damaged copies behind.
		switch {
		case op.result == done:
			onDone()
		case w.now > deadline:
			w.fail("%s cannot be rewritten although all faults are over: %v", c.key, op)
		default:
			w.after(100*time.Millisecond, func() { w.rewrite(c, deadline, onDone) })
		}
	}
	w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.beginOp(n, op) }})
}
