package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/register"
)

// Limits of reads, as in package coordinator.
const (
	fetchesMax = 4               // maximum read attempts; a read is retried if its value cannot be fetched
	forwards   = 3               // maximum attempts to forward a read to a replica
	getLimit   = 2 * time.Second // time limit for one forwarded read
)

// A readResult is the result of a read. The field ok is false if the read failed.
type readResult struct {
	version register.Stamp
	present bool
	content string
	ok      bool
}

// get reads a key. Node n coordinates the read if it has a copy, and otherwise forwards the read to a replica.
func (w *world) get(n *node, c *checker, then func(readResult)) {
	if slices.Contains(w.setOf(n, c).Current, n.id) {
		w.readAt(n, c, fetchesMax, then)
		return
	}
	w.forward(n, c, forwards, then)
}

func (w *world) forward(n *node, c *checker, left int, then func(readResult)) {
	if left == 0 {
		then(readResult{})
		return
	}
	to := w.node(pick(w.rng, c.members...))
	for range len(c.members) {
		if to.up {
			break
		}
		to = w.node(pick(w.rng, c.members...))
	}
	over := false
	end := func(s readResult) {
		if over {
			return
		}
		over = true
		if !s.ok {
			w.forward(n, c, left-1, then)
			return
		}
		then(s)
	}
	back := w.replyTo(n)
	w.scheduleOn(n, getLimit, func() { end(readResult{}) })
	w.send(n, to, func() {
		w.readAt(to, c, fetchesMax, func(s readResult) { back(to, func() { end(s) }) })
	}, func() { end(readResult{}) })
}

// readAt coordinates a read at a replica.
func (w *world) readAt(n *node, c *checker, left int, then func(readResult)) {
	if register.HasSingleReplica(w.setOf(n, c)) && w.setOf(n, c).Current[0] == n.id { // with a single replica, every durable record is chosen
		bytes, rec, err := w.readBytes(n, c)
		if n.disk.Crashed() {
			return
		}
		then(readResult{rec.Version, rec.Present(), string(bytes), err == nil})
		return
	}
	if left == 0 {
		then(readResult{})
		return
	}
	op := register.NewRead()
	var p *proposer
	p = w.runOperation(n, c, op, func() {
		state, err := op.State()
		if err != nil || p != nil && p.failed != nil {
			then(readResult{})
			return
		}
		if !state.Present() {
			then(readResult{version: state.Version, ok: true})
			return
		}
		sources := append(c.members[:0:0], c.members...)
		for i := range sources {
			if sources[i] == n.id {
				sources[0], sources[i] = sources[i], sources[0]
			}
		}
		w.fetch(n, c, sources, state.Version, func(bytes []byte) {
			if bytes == nil {
				w.readAt(n, c, left-1, then) // the state was replaced meanwhile
				return
			}
			then(readResult{state.Version, true, string(bytes), true})
		})
	})
}
