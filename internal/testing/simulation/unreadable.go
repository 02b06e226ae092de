package simulation

import (
	"time"
)

// If too many copies of a key are damaged, the key cannot be read. To recover, a client sends an unconditional put or
// delete to any node.

// unreadable reports whether a key has too few intact copies to be repaired.
func (w *world) unreadable(c *checker) bool {
	sound := 0
	for _, id := range c.members {
		sound += count(!w.node(id).excluded && c.damaged&(1<<id) == 0)
	}
	return sound <= len(c.members)/2
}

// rewriteUnreadable runs after the faults have ended. It overwrites or deletes each unreadable key. The run fails if
// such a write does not succeed in time.
func (w *world) rewriteUnreadable() {
	if w.violation != "" {
		return
	}
	left, limit := 0, w.now+finalReadLimit
	for _, c := range w.checkers {
		if w.profile.tampering == 0 && w.unreadable(c) {
			left++
			w.counts.Rewrites++
			w.rewrite(c, limit, func() { left-- })
		}
	}
	w.runUntil(func() bool { return left == 0 })
}

func (w *world) rewrite(c *checker, limit time.Duration, then func()) {
	n := pick(w.rng, w.nodes...)
	for n.excluded || n.skewed {
		n = pick(w.rng, w.nodes...)
	}
	a := w.newOp(49, c, pick(w.rng, put, put, del), nil)
	a.then = func() {
		switch {
		case a.result == done: // require done: a delete that finds no value may leave damaged copies on disk
			then()
		case w.now > limit:
			w.fail("%s cannot be rewritten although all faults are over: %v", c.key, a)
		default:
			w.after(100*time.Millisecond, func() { w.rewrite(c, limit, then) })
		}
	}
	w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.begin(n, a) }})
}
