package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// Limits of reads, as in package coordinator.
const (
	maxReadAttempts = 4               // maximum read attempts; a read is retried if its value cannot be fetched
	maxForwards     = 3               // maximum attempts to forward a read to a replica
	forwardTimeout  = 2 * time.Second // time limit for one forwarded read
)

// A readResult is the result of a read. If the read failed, ok is false.
type readResult struct {
	version register.Stamp
	present bool
	content string
	ok      bool
}

// get reads a key. Node n coordinates the read if it has a copy, and otherwise forwards the read to a replica.
func (w *world) get(n *node, c *checker, onDone func(readResult)) {
	if slices.Contains(w.setOf(n, c).Current, n.id) {
		w.coordinateRead(n, c, maxReadAttempts, onDone)
		return
	}
	w.forwardRead(n, c, maxForwards, onDone)
}

func (w *world) forwardRead(n *node, c *checker, attempts int, onDone func(readResult)) {
	if attempts == 0 {
		onDone(readResult{})
		return
	}
	to := w.node(pick(w.rng, c.members...))
	for range len(c.members) {
		if to.up {
			break
		}
		to = w.node(pick(w.rng, c.members...))
	}
	finished := false
	finish := func(res readResult) {
		if finished {
			return
		}
		finished = true
		if !res.ok {
			w.forwardRead(n, c, attempts-1, onDone)
			return
		}
		onDone(res)
	}
	reply := w.replyTo(n)
	w.scheduleOn(n, forwardTimeout, func() { finish(readResult{}) })
	w.send(n, to, func() {
		w.coordinateRead(to, c, maxReadAttempts, func(res readResult) { reply(to, func() { finish(res) }) })
	}, func() { finish(readResult{}) })
}

// coordinateRead coordinates a read at a replica.
func (w *world) coordinateRead(n *node, c *checker, attempts int, onDone func(readResult)) {
	// A single replica is its own quorum, so it can answer from its own copy.
	if register.HasSingleReplica(w.setOf(n, c)) && w.setOf(n, c).Current[0] == n.id {
		bytes, rec, err := w.readBytes(n, c)
		if n.disk.Crashed() {
			return
		}
		onDone(readResult{rec.Version, rec.Present(), string(bytes), err == nil})
		return
	}
	if attempts == 0 {
		onDone(readResult{})
		return
	}
	op := register.NewRead()
	var p *proposer
	p = w.runOperation(n, c, op, func() {
		state, err := op.State()
		if err != nil || p != nil && p.ballotErr != nil {
			onDone(readResult{})
			return
		}
		if !state.Present() {
			onDone(readResult{version: state.Version, ok: true})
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
				w.coordinateRead(n, c, attempts-1, onDone) // a newer write may have replaced this version, so read again
				return
			}
			onDone(readResult{state.Version, true, string(bytes), true})
		})
	})
}
