package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// operationTimeout is how long a coordinator works on an operation, as in package coordinator.
const operationTimeout = 5 * time.Second

// A proposer runs one operation at the coordinating node. It stands in for package coordinator, which runs each
// operation on the caller's goroutine.
type proposer struct {
	*world
	n         *node
	checker   *checker
	op        *register.Operation
	scheduled bool // the next round is scheduled
	finished  bool
	ballotErr error  // why no ballot could be issued; the operation had no effect
	epoch     uint64 // epoch of the replica set in this round
	onDone    func()
}

// runOperation runs an operation until it is decided or given up. Then it calls onDone, unless the node crashes first.
func (w *world) runOperation(n *node, c *checker, op *register.Operation, onDone func()) *proposer {
	p := &proposer{world: w, n: n, checker: c, op: op, onDone: onDone}
	w.scheduleOn(n, operationTimeout, p.expire)
	p.step()
	return p
}

// expire ends the operation if it is still undecided.
func (p *proposer) expire() {
	if !p.finished {
		p.op.Expire()
		p.step()
	}
}

// step does what the operation asks for next.
func (p *proposer) step() {
	if p.finished {
		return
	}
	if p.op.Decided() {
		p.finished = true
		p.onDone()
		return
	}
	if p.op.Idle() && !p.scheduled {
		p.scheduled = true
		p.scheduleOn(p.n, p.randDuration(p.op.MaxPause()), p.beginRound)
	}
	if out := p.op.Outbox(); len(out) > 0 {
		p.sendPhase(out)
	}
}

// beginRound starts a round, unless a late answer has decided the operation meanwhile.
func (p *proposer) beginRound() {
	p.scheduled = false
	if p.finished || p.op.Decided() || !p.op.Idle() {
		p.step()
		return
	}
	if !p.op.NeedsBallot() {
		set := p.replicaSet()
		p.epoch = set.Epoch
		p.op.Begin(set, register.Stamp{})
		p.step()
		return
	}
	p.scheduled = true
	p.newStamp(p.n, p.op.HighestRefusal().Time, func(ballot register.Stamp, err error) {
		p.scheduled = false
		switch {
		case p.finished || p.op.Decided() || !p.op.Idle():
		case err != nil && !p.op.Sent():
			p.ballotErr = err
			p.finished = true
			p.onDone()
			return
		case err != nil:
			p.op.Expire()
		default:
			set := p.replicaSet()
			p.epoch = set.Epoch
			p.op.Begin(set, ballot)
		}
		p.step()
	})
}

// replicaSet returns the key's replicas according to the coordinator's table.
func (p *proposer) replicaSet() ring.Set {
	return p.setOf(p.n, p.checker)
}

// sendPhase sends the messages of one phase.
func (p *proposer) sendPhase(out []register.Message) {
	round := out[0].Round
	p.scheduleOn(p.n, p.profile.roundTimeout, func() {
		if p.op.Awaits(round) {
			p.op.Timeout()
			p.step()
		}
	})
	if p.op.IsSettling() {
		p.counts.Settles++
	}
	if p.op.IsOverwriting() {
		p.counts.Overwrites++
		p.checker.blindWrites[out[0].Record.Version] = true
	}
	out = slices.Clone(out)
	if out[0].Phase == register.Accept {
		p.logf("%v proposes a record for %s: ballot %v, version %v, kind %v, operation %v", p.n.id, p.checker.key, out[0].Record.Ballot, out[0].Record.Version, out[0].Record.Kind, out[0].Record.Operation)
		p.maybeCrashSoon(p.n)
		if p.chance(p.profile.interruptRate) {
			out = p.interrupt(out)
		}
	}
	for _, m := range out {
		p.sendMessage(m)
	}
}

// interrupt makes the coordinator crash or stall while it sends accepts. Some accepts are sent at once, the others much
// later or never.
func (p *proposer) interrupt(out []register.Message) []register.Message {
	p.rng.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	immediate := p.rng.IntN(len(out))
	if p.percent(50) {
		p.scheduleOn(p.n, 0, func() {
			if !p.healed {
				p.counts.addFault(crashInProposal)
				p.crashAndRestart(p.n)
			}
		})
		return out[:immediate]
	}
	p.counts.addFault(stallInProposal)
	p.stallFor(p.n, p.randBetween(p.profile.maxStall/4, p.profile.maxStall))
	for _, m := range out[immediate:] {
		p.scheduleOn(p.n, 0, func() { p.sendMessage(m) }) // sent after the stall
	}
	return out[:immediate]
}

// sendMessage sends one message and delivers its answer.
func (p *proposer) sendMessage(m register.Message) {
	to, reply := p.node(m.To), p.replyTo(p.n)
	p.send(p.n, to, func() {
		p.world.handleMessage(to, p.checker, m, func(a register.Answer, err error) {
			if to != p.n {
				stripForWire(&m, &a)
			}
			reply(to, func() { p.deliver(m, a, err) })
		})
	}, func() { p.deliver(m, register.Answer{}, errUnreachable) })
}

// stripForWire strips an answer down to what is sent over the network. The value's bytes are always removed. The answer
// to a Look (a query that asks for no promise) keeps only the record's ballot, version and kind.
func stripForWire(m *register.Message, a *register.Answer) {
	a.Record.Value.Inline, a.Record.Value.Stage = nil, register.Stamp{}
	if m.Phase == register.Look {
		a.Record = register.Record{Ballot: a.Record.Ballot, Version: a.Record.Version, Kind: a.Record.Kind}
	}
}

func (p *proposer) deliver(m register.Message, a register.Answer, err error) {
	if p.finished {
		return
	}
	if err == nil && a.Reply == register.Refused {
		p.counts.Conflicts++
		// The replica refuses ballots up to a.Bound. Ballots come from the clock, so advance the clock to that time. If
		// the time is too far ahead, Merge fails, and the refusal is treated as an error.
		err = p.n.clock.Merge(a.Bound.Time, p.wallClock(p.n))
	}
	if a.Reply == register.Stale && a.Epoch > p.replicaSet().Epoch {
		p.fetchTable(p.n)
	}
	if err != nil {
		p.op.Fail(m.To, m.Round, err)
	} else {
		p.op.Deliver(m.To, m.Round, a)
	}
	p.step()
}
