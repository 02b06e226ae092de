package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A proposer runs one operation, round by round, until the outcome is known.
type proposer struct {
	*Coordinator
	k          key.Key
	op         *register.Operation
	until      time.Time // deadline; it applies only if other nodes are asked
	opensValue bool      // set for a read that opens the local value together with its record
	all        bool      // ask all replicas at once, because the newest state may exist on just one of them

	set ring.Set // replica set of the current round
	fan *fan     // made when other nodes are first asked
}

// run drives the operation until it is decided. An error means that no accept was sent: ctx ended, no ballot could be
// generated, or the ring table is outdated. All other failures are recorded in r.op.
func (r *proposer) run(ctx context.Context) error {
	for !r.op.Decided() {
		if err := r.begin(ctx); err != nil {
			if !r.op.Sent() {
				return err
			}
			r.op.Expire() // end the operation; r.op.Outcome then tells whether the result is known
		}
		if err := r.exchange(ctx); err != nil {
			return err
		}
	}
	r.annotateQuorumError()
	return nil
}

// exchange runs the phases of a round until the round is over. It stops early if ctx ends before an accept was sent.
func (r *proposer) exchange(ctx context.Context) error {
	for !r.op.Decided() && !r.op.Idle() {
		if !r.op.Sent() && ctx.Err() != nil {
			return ctx.Err()
		}
		if err := r.phase(ctx, r.op.Outbox()); err != nil {
			return err
		}
	}
	return nil
}

var errOutdated = errors.New("this node cannot write the newest ring table to its disk, so another node must coordinate")

// begin starts a round if one is due. It pauses before every round except the first. It gives up with errOutdated if
// the previous round may have failed because of an outdated table.
func (r *proposer) begin(ctx context.Context) error {
	if !r.op.Idle() {
		return nil
	}
	if r.op.Rounds() > 0 && r.outdated() {
		return r.newQuorumError(r.k, r.set, errOutdated, r.exchanges())
	}
	if pause := r.jitter(r.op.Pause()); r.op.Rounds() > 0 {
		if r.events.Retry != nil {
			r.events.Retry(ctx, r.op.Rounds()+1, pause)
		}
		if err := r.pause(ctx, pause); err != nil || !r.op.Idle() {
			return err
		}
	}
	// Each round uses one ring table, the newest. If a replica finds that table outdated, the next round can use a
	// newer table.
	_, r.set = r.place(r.k)
	var ballot register.Stamp
	if r.op.NeedsBallot() {
		var err error
		if ballot, err = r.clock.Stamp(ctx, r.op.Rests().Time); err != nil {
			return err
		}
	}
	r.op.Begin(r.set, ballot)
	return nil
}

// pause waits for d. It ends early when a late answer decides the operation.
func (r *proposer) pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for r.op.Idle() {
		select {
		case <-timer.C:
			return nil
		case answered := <-r.replies():
			r.deliver(ctx, answered)
		case <-r.expired():
			r.op.Expire()
		case <-r.cancelled(ctx):
			return ctx.Err()
		}
	}
	return nil
}

// phase sends the messages of a phase and delivers the answers until the phase is over.
func (r *proposer) phase(ctx context.Context, out []register.Message) error {
	began, phase, quorums := time.Now(), r.op.Phase(), r.op.Quorums()
	if r.op.Settles() && r.events.Settle != nil {
		r.events.Settle(ctx, out[0].Record.Version)
	}
	if r.op.Overwrites() && r.events.Overwrote != nil {
		r.events.Overwrote(ctx, r.k, out[0].Record.Version)
	}
	if m := out[0]; len(out) == 1 && m.To == r.node && !r.opensValue {
		answer, err := r.local.Ask(ctx, r.k, m)
		r.deliver(ctx, reply{message: m, answer: answer, err: err})
		if r.op.Awaits(m.Round) {
			r.op.Timeout() // the reply is not valid for this phase
		}
	} else if err := r.gather(ctx, out, began); err != nil {
		return err
	}
	if r.op.Quorums() > quorums && r.events.Quorum != nil {
		r.events.Quorum(ctx, phase, time.Since(began))
	}
	return nil
}

// deliver passes a replica's answer, or its failure to answer, to the operation.
func (r *proposer) deliver(ctx context.Context, d reply) {
	m := &d.message
	if m.To != r.node && d.err == nil {
		// Merge fails if a time is too far in the future. For a record's ballot, ignore that error: the record is valid
		// even if its writer's clock was wrong. For a refusal, treat the error as a missing answer, because this node
		// cannot generate a ballot high enough for that replica.
		_ = r.clock.Merge(d.answer.Record.Ballot.Time)
		if d.answer.Reply == register.Refused {
			d.err = r.clock.Merge(d.answer.Rests.Time)
		}
	}
	r.record(&d)
	if d.err != nil {
		if r.events.Silent != nil {
			r.events.Silent(ctx, m.To, m.Phase, d.err)
		}
		r.op.Fail(m.To, m.Round, d.err)
		return
	}
	switch {
	case d.answer.Reply == register.Refused && r.events.Conflict != nil:
		r.events.Conflict(ctx, m.To, m.Phase, d.answer.Rests)
	case d.answer.Reply == register.Stale && d.answer.Epoch > m.Epoch:
		r.behind(d.answer.Epoch)
	}
	r.op.Deliver(m.To, m.Round, d.answer)
}

// cancelled returns ctx.Done(), or nil once an accept has been sent. From that point on, the operation ignores
// cancellation and waits for its outcome.
func (r *proposer) cancelled(ctx context.Context) <-chan struct{} {
	if r.op.Sent() {
		return nil
	}
	return ctx.Done()
}
