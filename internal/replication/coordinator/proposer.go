package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// A proposer runs one operation, round by round, until the outcome is known.
type proposer struct {
	*Coordinator
	k          key.Key
	op         *register.Operation
	deadline   time.Time // applies only if other nodes are asked
	opensValue bool      // for reads: the local replica also opens the value when it answers a Look
	askAll     bool      // ask all replicas at once, because the newest state may exist on just one of them

	set    ring.Set // replica set of the current round
	fanout *fanout  // made when other nodes are first asked
}

// run drives the operation until it is decided. Once a write has sent its new record in an accept, run always returns
// nil. Before that, an error means that ctx ended, that no ballot could be generated, or that the ring table is
// outdated. All other failures are recorded in p.op.
func (p *proposer) run(ctx context.Context) error {
	for !p.op.Decided() {
		if err := p.beginRound(ctx); err != nil {
			if !p.op.Sent() {
				return err
			}
			p.op.Expire() // end the operation; p.op.Outcome then tells whether the result is known
		}
		if err := p.runRound(ctx); err != nil {
			return err
		}
	}
	p.annotateQuorumError()
	return nil
}

// runRound runs the phases of a round until the round is over. It stops early if ctx ends before an accept was sent.
func (p *proposer) runRound(ctx context.Context) error {
	for !p.op.Decided() && !p.op.Idle() {
		if !p.op.Sent() && ctx.Err() != nil {
			return ctx.Err()
		}
		if err := p.runPhase(ctx, p.op.Outbox()); err != nil {
			return err
		}
	}
	return nil
}

var errOutdated = errors.New("this node cannot write the newest ring table to its disk, so another node must coordinate")

// beginRound starts a round if one is due. It pauses before every round except the first. If this node's ring table is
// outdated, a retry would probably fail too, so beginRound returns errOutdated instead.
func (p *proposer) beginRound(ctx context.Context) error {
	if !p.op.Idle() {
		return nil
	}
	if p.op.Rounds() > 0 && p.tableOutdated() {
		return p.newQuorumError(p.k, p.set, errOutdated, p.exchanges())
	}
	if pause := p.jitter(p.op.MaxPause()); p.op.Rounds() > 0 {
		if p.events.Retry != nil {
			p.events.Retry(ctx, p.op.Rounds()+1, pause)
		}
		if err := p.pause(ctx, pause); err != nil || !p.op.Idle() {
			return err
		}
	}
	// A round uses one ring table throughout: the newest that this node has now. If a replica reports a newer table,
	// only a later round can use it.
	_, p.set = p.locate(p.k)
	var ballot register.Stamp
	if p.op.NeedsBallot() {
		var err error
		if ballot, err = p.clock.Stamp(ctx, p.op.HighestRefusal().Time); err != nil {
			return err
		}
	}
	p.op.Begin(p.set, ballot)
	return nil
}

// pause waits for d. It ends early when a late answer decides the operation, or at the operation's deadline.
func (p *proposer) pause(ctx context.Context, d time.Duration) error {
	var replies <-chan struct{} // stays nil if the operation has asked only this node
	if p.fanout != nil {
		replies, d = p.fanout.inbox.ready, min(d, time.Until(p.deadline))
	}
	defer timing.Begin(ctx).End(timing.Backoff)
	timer := time.NewTimer(d)
	defer timer.Stop()
	for p.op.Idle() {
		select {
		case <-timer.C:
			if p.expired() {
				p.op.Expire()
			}
			return nil
		case <-replies:
			p.deliver(ctx, p.fanout.inbox.take())
		case <-p.cancelled(ctx):
			return ctx.Err()
		}
	}
	return nil
}

// runPhase sends the messages of a phase and delivers the answers until the phase is over.
func (p *proposer) runPhase(ctx context.Context, out []register.Message) error {
	began, phase, quorums := time.Now(), p.op.Phase(), p.op.Quorums()
	defer p.timePhase(ctx, phase, began)
	if p.op.IsSettling() && p.events.Settle != nil {
		p.events.Settle(ctx, out[0].Record.Version)
	}
	if p.op.IsOverwriting() && p.events.Overwrote != nil {
		p.events.Overwrote(ctx, p.k, out[0].Record.Version)
	}
	if m := out[0]; len(out) == 1 && m.To == p.node && !p.opensValue {
		answer, err := p.local.Ask(ctx, p.k, m)
		p.deliver(ctx, &reply{message: m, answer: answer, err: err})
		if p.op.Awaits(m.Round) {
			p.op.Timeout() // the reply is not valid for this phase
		}
	} else if err := p.gather(ctx, out, began); err != nil {
		return err
	}
	if p.op.Quorums() == quorums {
		return nil
	}
	took := time.Since(began)
	if phase == register.Accept {
		p.acceptTime.Store(int64(took))
	}
	if p.events.Quorum != nil {
		p.events.Quorum(ctx, phase, took)
	}
	return nil
}

// deliver passes a replica's answer, or its failure to answer, to the operation.
func (p *proposer) deliver(ctx context.Context, resp *reply) {
	m := &resp.message
	if m.To != p.node && resp.err == nil {
		// Advance this node's clock to the times in the answer. Merge fails if a time is too far in the future. For a
		// record's ballot, ignore that error: the record is valid even if its writer's clock was wrong. For a refusal,
		// treat the error as a missing answer, because this node cannot generate a ballot high enough for that replica.
		_ = p.clock.Merge(resp.answer.Record.Ballot.Time)
		if resp.answer.Reply == register.Refused {
			resp.err = p.clock.Merge(resp.answer.Bound.Time)
		}
	}
	p.recordReply(resp)
	if resp.err != nil {
		if p.events.Silent != nil {
			p.events.Silent(ctx, m.To, m.Phase, resp.err)
		}
		p.op.Fail(m.To, m.Round, resp.err)
		return
	}
	switch {
	case resp.answer.Reply == register.Refused && p.events.Conflict != nil:
		p.events.Conflict(ctx, m.To, m.Phase, resp.answer.Bound)
	case resp.answer.Reply == register.Stale && resp.answer.Epoch > m.Epoch:
		p.onNewerEpoch(resp.answer.Epoch)
	}
	p.op.Deliver(m.To, m.Round, resp.answer)
}

// cancelled returns ctx.Done(), or nil once a write has sent its new record in an accept. From that point on, the
// operation ignores cancellation and waits for its outcome.
func (p *proposer) cancelled(ctx context.Context) <-chan struct{} {
	if p.op.Sent() {
		return nil
	}
	return ctx.Done()
}
