package simulation

import (
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// This file executes the decisions of package repair. It brings copies up to date, and purges tombstones that all
// replicas hold. A repair or purge may stall between gathering information and acting on it.
//
// The simulation picks the copies to repair at random. A real node finds them through hints (notes about missed writes)
// and through periodic comparisons between replicas. Hints and comparisons affect only how soon a copy is repaired, so
// they are tested in package virtual and not here.

const (
	backgroundMax = 150              // maximum number of background jobs of each kind in one run
	askTimeout    = 10 * time.Second // time limit for the answers of all replicas, as in package repair
)

// schedulePeriodicJobs schedules the recurring events of a run: new epochs, moves, repairs, purges, scrubs and damage.
func (w *world) schedulePeriodicJobs() {
	every := func(d time.Duration, fn func()) {
		if d == 0 {
			return
		}
		remaining := backgroundMax
		var loop func()
		loop = func() {
			if !w.healed && remaining > 0 {
				remaining--
				fn()
				w.after(d/2+w.randDuration(d), loop)
			}
		}
		w.after(w.randDuration(d), loop)
	}
	every(w.profile.epochInterval, w.bumpEpoch)
	if w.profile.moveInterval > 0 {
		w.newTarget()
		w.mutedNode = ring.NodeID(w.rng.IntN(len(w.nodes) + 1))
	}
	every(8*w.profile.moveInterval, w.newTarget)
	every(w.profile.moveInterval, func() {
		if n := pick(w.rng, w.nodes...); n.up && len(w.tables) < maxTables {
			w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.advanceRing(n) }})
		}
		for _, n := range w.nodes {
			if n.up {
				w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.tickMoves(n) }})
			}
		}
	})
	every(w.profile.repairInterval, func() {
		if n := pick(w.rng, w.nodes...); n.up {
			w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.repairRandomCopy(n) }})
		}
	})
	every(w.profile.roundInterval, func() {
		if n := pick(w.rng, w.nodes...); n.up {
			w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.compareAtRandom(n) }})
		}
	})
	every(w.profile.purgeInterval, func() {
		c := pick(w.rng, w.checkers...)
		if n := w.node(pick(w.rng, c.members...)); n.up {
			w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.proveTombstone(n, c) }})
		}
	})
	if w.profile.tamperRate > 0 {
		every(w.profile.mendInterval, func() {
			for _, n := range w.nodes {
				if n.up {
					w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.repairLeaves(n) }})
				}
			}
		})
		every(4*time.Second, func() {
			if n := pick(w.rng, w.nodes...); n.up {
				w.queue.push(event{at: w.now, node: n, incarnation: anyIncarnation, fn: func() { w.scrub(n) }})
			}
		})
	}
	if w.profile.damageRate > 0 || w.profile.tamperRate > 0 {
		every(w.profile.mendInterval, w.mendAll)
		every(30*time.Millisecond, func() {
			if w.chance(w.profile.damageRate) {
				c := pick(w.rng, w.checkers...)
				w.damageCopy(w.node(pick(w.rng, c.members...)), c)
			}
		})
	}
}

// repairRandomCopy makes node n repair a random copy.
func (w *world) repairRandomCopy(n *node) {
	c := pick(w.rng, w.checkers...)
	w.repairCopy(n, c, pick(w.rng, c.members...))
}

// repairCopy makes node n update the given holder's copy of a key. The holder may be n or another node. A real node
// repairs its own copy after a comparison, and another node's copy after a hint.
func (w *world) repairCopy(n *node, c *checker, holder ring.NodeID) {
	w.counts.Repairs++
	last := holder
	if holder == n.id {
		last = 0
	}
	w.stepCopyRepair(n, c, repair.NewCopyRepair(holder, last), func(repair.Result) {})
}

// stepCopyRepair takes the repair of a copy through its steps. If an answer never comes, the repair ends there, without
// a result.
func (w *world) stepCopyRepair(n *node, c *checker, r *repair.CopyRepair, onDone func(repair.Result)) {
	next := func() { w.stepCopyRepair(n, c, r, onDone) }
	switch r.Step(w.monotonicNow()) {
	case repair.BeginSurvey:
		now := w.monotonicNow()
		w.newStamp(n, 0, func(s register.Stamp, err error) {
			if err == nil {
				r.Begin(now, w.setOf(n, c), s)
				next()
			}
		})
	case repair.AskReplicas:
		w.askAll(n, c, r.Requests(), func(from ring.NodeID, a register.Answer) { r.Deliver(from, a) }, func() {
			r.Asked()
			next()
		})
	case repair.SettleKey:
		op := register.NewSettle()
		w.runOperation(n, c, op, func() {
			_, err := op.State()
			r.Settled(err)
			next()
		})
	case repair.ReserveBytes:
		r.Reserved()
		next()
	case repair.ReadValue:
		m := r.Update()
		w.fetch(n, c, m.Sources, m.Record.Version, func(bytes []byte) {
			if bytes != nil {
				r.SetValue(bytes)
				next()
			}
		})
	case repair.SendUpdate:
		m := r.Update()
		w.scheduleOn(n, w.repairDelay(), func() {
			w.counts.Updates++
			w.askReplica(n, c, m, func(a register.Answer, err error) {
				r.Answered(a, err)
				next()
			})
		})
	case repair.CopyDone:
		result, _, _ := r.Result()
		onDone(result)
	}
}

// proveTombstone checks whether every replica holds the key's tombstone. If so, it tells the replicas that they may
// purge the tombstone.
func (w *world) proveTombstone(n *node, c *checker) {
	s := register.NewSurvey(w.setOf(n, c), n.clock.Time(w.wallClock(n)))
	w.askAll(n, c, s.Outbox(), func(from ring.NodeID, a register.Answer) { s.Deliver(from, a) }, func() {
		proof := s.Proof()
		w.scheduleOn(n, w.repairDelay(), func() {
			for _, m := range proof {
				w.askReplica(n, c, m, func(register.Answer, error) {})
			}
		})
	})
}

// repairDelay returns a random pause for a repair, between gathering information and acting on it.
func (w *world) repairDelay() time.Duration {
	if w.chance(w.profile.repairStallRate) {
		return w.randDuration(2 * w.profile.maxStall)
	}
	return 0
}

// askAll sends messages to replicas, and passes each answer to onAnswer. One of the messages may be delayed. askAll
// calls onDone when all replicas have answered, or after a timeout.
func (w *world) askAll(n *node, c *checker, msgs []register.Message, onAnswer func(from ring.NodeID, a register.Answer), onDone func()) {
	answered, finished := make(map[ring.NodeID]bool), false
	finish := func() {
		if !finished {
			finished = true
			onDone()
		}
	}
	timeout := askTimeout
	if w.percent(60) {
		timeout = w.randBetween(5*time.Millisecond, 100*time.Millisecond)
	}
	w.scheduleOn(n, timeout, finish)
	slowIndex, stall := w.rng.IntN(len(msgs)), w.repairDelay()
	for i, m := range msgs {
		w.scheduleOn(n, stall*time.Duration(boolToInt(i == slowIndex)), func() {
			w.askReplica(n, c, m, func(a register.Answer, err error) {
				if finished {
					return
				}
				if err == nil {
					onAnswer(m.To, a)
				}
				if answered[m.To] = true; len(answered) == len(msgs) {
					finish()
				}
			})
		})
	}
}

// askReplica sends a message. The reply callback might never be called.
func (w *world) askReplica(n *node, c *checker, m register.Message, reply func(register.Answer, error)) {
	to, sendReply := w.node(m.To), w.replyTo(n)
	w.send(n, to, func() {
		w.handleMessage(to, c, m, func(a register.Answer, err error) {
			sendReply(to, func() { reply(a, err) })
		})
	}, nil)
}
