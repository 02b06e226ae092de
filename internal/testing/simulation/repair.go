package simulation

import (
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/ring"
)

// This file executes the decisions of package repair. It brings copies up to date, and purges tombstones that all
// replicas hold. Each job may stall between gathering information and acting on it.
//
// The simulation picks the copies to repair at random. The product finds them through hints (notes about missed writes)
// and comparison rounds. Hints and rounds affect only how soon a copy is repaired, so they are tested in package
// virtual and not here.

const (
	backgroundMax = 150              // maximum number of background jobs of each kind in one run
	askLimit      = 10 * time.Second // time limit for the answers of all replicas, as in package repair
)

// background schedules repairs, new epochs and damage.
func (w *world) background() {
	every := func(d time.Duration, do func()) {
		if d == 0 {
			return
		}
		left := backgroundMax
		var again func()
		again = func() {
			if !w.healed && left > 0 {
				left--
				do()
				w.after(d/2+w.upTo(d), again)
			}
		}
		w.after(w.upTo(d), again)
	}
	every(w.profile.epochs, w.newEpoch)
	if w.profile.moves > 0 {
		w.newTarget()
		w.mute = ring.NodeID(w.rng.IntN(len(w.nodes) + 1))
	}
	every(8*w.profile.moves, w.newTarget)
	every(w.profile.moves, func() {
		if n := pick(w.rng, w.nodes...); n.up && len(w.tables) < movesMax {
			w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.advance(n) }})
		}
		for _, n := range w.nodes {
			if n.up {
				w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.tickMoves(n) }})
			}
		}
	})
	every(w.profile.repairs, func() {
		if n := pick(w.rng, w.nodes...); n.up {
			w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.repairAny(n) }})
		}
	})
	every(w.profile.purges, func() {
		c := pick(w.rng, w.checkers...)
		if n := w.node(pick(w.rng, c.members...)); n.up {
			w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.purgeOne(n, c) }})
		}
	})
	if w.profile.tampering > 0 {
		every(w.profile.mends, func() {
			for _, n := range w.nodes {
				if n.up {
					w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.mendLeaves(n) }})
				}
			}
		})
		every(4*time.Second, func() {
			if n := pick(w.rng, w.nodes...); n.up {
				w.queue.push(event{at: w.now, node: n, life: anyLife, do: func() { w.scrub(n) }})
			}
		})
	}
	if w.profile.damages > 0 || w.profile.tampering > 0 {
		every(w.profile.mends, w.mendAll)
		every(30*time.Millisecond, func() {
			if w.chance(w.profile.damages) {
				c := pick(w.rng, w.checkers...)
				w.damageCopy(w.node(pick(w.rng, c.members...)), c)
			}
		})
	}
}

// repairAny makes node n repair a random copy.
func (w *world) repairAny(n *node) {
	c := pick(w.rng, w.checkers...)
	w.repair(n, c, pick(w.rng, c.members...))
}

// repair makes node n update the given holder's copy of a key. In the product, a node repairs its own copy after a
// comparison round, and another node's copy after a hint.
func (w *world) repair(n *node, c *checker, holder ring.NodeID) {
	w.counts.Repairs++
	last := holder
	if holder == n.id {
		last = 0
	}
	w.stepCopy(n, c, repair.NewCopyRepair(holder, last), func(repair.Result) {})
}

// stepCopy takes the repair of a copy through its steps. If an answer never comes, the repair ends there, without a
// result.
func (w *world) stepCopy(n *node, c *checker, r *repair.CopyRepair, then func(repair.Result)) {
	next := func() { w.stepCopy(n, c, r, then) }
	switch r.Step(w.elapsed()) {
	case repair.BeginSurvey:
		now := w.elapsed()
		w.stamp(n, 0, func(s register.Stamp, err error) {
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
		then(result)
	}
}

// purgeOne checks whether every replica holds the key's tombstone. If so, it tells the replicas that they may purge it.
func (w *world) purgeOne(n *node, c *checker) {
	s := register.NewSurvey(w.setOf(n, c), n.clock.Time(w.wallClock(n)))
	w.askAll(n, c, s.Outbox(), func(from ring.NodeID, a register.Answer) { s.Deliver(from, a) }, func() {
		proof := s.Proof()
		w.scheduleOn(n, w.repairDelay(), func() {
			for _, m := range proof {
				n.purgeRetries.Add(w.elapsed(), c.key, m)
				w.sendPurge(n, c, repair.PurgeRetry{Key: c.key, Message: m})
			}
		})
	})
}

// retryPurges resends the purge messages that replicas have not answered.
func (w *world) retryPurges(n *node) {
	for _, t := range n.purgeRetries.Due(w.elapsed(), func(k key.Key) uint64 { return w.setOf(n, w.checkerOf(string(k))).Epoch }) {
		n.purgeRetries.RecordAttempt(w.elapsed(), t, false)
		w.sendPurge(n, w.checkerOf(string(t.Key)), t)
	}
}

func (w *world) sendPurge(n *node, c *checker, t repair.PurgeRetry) {
	w.askReplica(n, c, t.Message, func(register.Answer, error) { n.purgeRetries.RecordAttempt(w.elapsed(), t, true) })
}

// repairDelay returns a random pause for a repair, between gathering information and acting on it.
func (w *world) repairDelay() time.Duration {
	if w.chance(w.profile.repairStall) {
		return w.upTo(2 * w.profile.stall)
	}
	return 0
}

// askAll sends messages to replicas, and passes each answer to onAnswer. One of the messages may be delayed. askAll
// calls onDone when all replicas have answered, or after a timeout.
func (w *world) askAll(n *node, c *checker, questions []register.Message, onAnswer func(from ring.NodeID, a register.Answer), onDone func()) {
	heard, over := make(map[ring.NodeID]bool), false
	end := func() {
		if !over {
			over = true
			onDone()
		}
	}
	limit := askLimit
	if w.percent(60) {
		limit = w.between(5*time.Millisecond, 100*time.Millisecond)
	}
	w.scheduleOn(n, limit, end)
	slow, stall := w.rng.IntN(len(questions)), w.repairDelay()
	for i, m := range questions {
		w.scheduleOn(n, stall*time.Duration(count(i == slow)), func() {
			w.askReplica(n, c, m, func(a register.Answer, err error) {
				if over {
					return
				}
				if err == nil {
					onAnswer(m.To, a)
				}
				if heard[m.To] = true; len(heard) == len(questions) {
					end()
				}
			})
		})
	}
}

// askReplica sends a message. The reply callback might never be called.
func (w *world) askReplica(n *node, c *checker, m register.Message, reply func(register.Answer, error)) {
	to, back := w.node(m.To), w.replyTo(n)
	w.send(n, to, func() {
		w.ask(to, c, m, func(a register.Answer, err error) {
			back(to, func() { reply(a, err) })
		})
	}, nil)
}
