package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// patience is how long a coordinator works on an operation, as in package coordinator.
const patience = 5 * time.Second

// A proposer runs one operation at the coordinating node. In the product, package coordinator does this on the caller's
// goroutine.
type proposer struct {
	*world
	n         *node
	checker   *checker
	op        *register.Operation
	scheduled bool // the next round is scheduled
	over      bool
	failed    error  // why no ballot could be issued; the operation had no effect
	round     uint64 // epoch of the replica set in this round
	done      func()
}

// runOperation runs an operation until it is decided or given up. Then it calls onDone, unless the node crashes first.
func (w *world) runOperation(n *node, c *checker, op *register.Operation, onDone func()) *proposer {
	p := &proposer{world: w, n: n, checker: c, op: op, done: onDone}
	w.scheduleOn(n, patience, p.expire)
	p.step()
	return p
}

// expire gives up an operation that is not decided.
func (p *proposer) expire() {
	if !p.over {
		p.op.Expire()
		p.step()
	}
}

// step does what the operation asks for next.
func (p *proposer) step() {
	if p.over {
		return
	}
	if p.op.Decided() {
		p.over = true
		p.done()
		return
	}
	if p.op.Idle() && !p.scheduled {
		p.scheduled = true
		p.scheduleOn(p.n, p.upTo(p.op.MaxPause()), p.begin)
	}
	if out := p.op.Outbox(); len(out) > 0 {
		p.sendPhase(out)
	}
}

// begin starts a round, unless a late answer has decided the operation meanwhile.
func (p *proposer) begin() {
	p.scheduled = false
	if p.over || p.op.Decided() || !p.op.Idle() {
		p.step()
		return
	}
	if !p.op.NeedsBallot() {
		set := p.set()
		p.round = set.Epoch
		p.op.Begin(set, register.Stamp{})
		p.step()
		return
	}
	p.scheduled = true
	p.stamp(p.n, p.op.HighestRefusal().Time, func(ballot register.Stamp, err error) {
		p.scheduled = false
		switch {
		case p.over || p.op.Decided() || !p.op.Idle():
		case err != nil && !p.op.Sent():
			p.failed = err
			p.over = true
			p.done()
			return
		case err != nil:
			p.op.Expire()
		default:
			set := p.set()
			p.round = set.Epoch
			p.op.Begin(set, ballot)
		}
		p.step()
	})
}

// set returns the key's replicas according to the coordinator's table.
func (p *proposer) set() ring.Set {
	return p.setOf(p.n, p.checker)
}

// sendPhase sends the messages of one phase.
func (p *proposer) sendPhase(out []register.Message) {
	round := out[0].Round
	p.scheduleOn(p.n, p.profile.roundLimit, func() {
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
		if p.chance(p.profile.interrupts) {
			out = p.interrupt(out)
		}
	}
	for _, m := range out {
		p.ask(m)
	}
}

// interrupt makes the coordinator crash or stall while it sends accepts. Some accepts are sent at once, the others much
// later or never.
func (p *proposer) interrupt(out []register.Message) []register.Message {
	p.rng.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	now := p.rng.IntN(len(out))
	if p.percent(50) {
		p.scheduleOn(p.n, 0, func() {
			if !p.healed {
				p.counts.fault(crashInProposal)
				p.crashAndRestart(p.n)
			}
		})
		return out[:now]
	}
	p.counts.fault(stallInProposal)
	p.stallFor(p.n, p.between(p.profile.stall/4, p.profile.stall))
	for _, m := range out[now:] {
		p.scheduleOn(p.n, 0, func() { p.ask(m) }) // sent after the stall
	}
	return out[:now]
}

// ask sends one message and delivers its answer.
func (p *proposer) ask(m register.Message) {
	to, back := p.node(m.To), p.replyTo(p.n)
	p.send(p.n, to, func() {
		p.world.ask(to, p.checker, m, func(a register.Answer, err error) {
			if to != p.n {
				stripForWire(&m, &a)
			}
			back(to, func() { p.deliver(m, a, err) })
		})
	}, func() { p.deliver(m, register.Answer{}, errUnreachable) })
}

// stripForWire strips an answer down to what is sent over the network. The value's bytes are always removed. The answer to
// a Look keeps only the record's ballot, version and kind.
func stripForWire(m *register.Message, a *register.Answer) {
	a.Record.Value.Inline, a.Record.Value.Stage = nil, register.Stamp{}
	if m.Phase == register.Look {
		a.Record = register.Record{Ballot: a.Record.Ballot, Version: a.Record.Version, Kind: a.Record.Kind}
	}
}

func (p *proposer) deliver(m register.Message, a register.Answer, err error) {
	if p.over {
		return
	}
	if err == nil && a.Reply == register.Refused {
		p.counts.Conflicts++
		// Treat the refusal as an error if a.Rests.Time is too far ahead for this node to issue a higher ballot.
		err = p.n.clock.Merge(a.Rests.Time, p.wallClock(p.n))
	}
	if a.Reply == register.Stale && a.Epoch > p.set().Epoch {
		p.learn(p.n)
	}
	if err != nil {
		p.op.Fail(m.To, m.Round, err)
	} else {
		p.op.Deliver(m.To, m.Round, a)
	}
	p.step()
}
