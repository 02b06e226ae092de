package coordinator

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/stack"
)

// gather runs a phase that asks several replicas, or a single remote replica. It returns when the phase is over.
func (r *proposer) gather(ctx context.Context, out []register.Message, now time.Time) error {
	f := r.open(ctx)
	round, phase := out[0].Round, out[0].Phase
	own, prompt := r.dispatch(ctx, out, now)
	limit := roundLimit
	if len(f.held) > 0 {
		limit = r.latency.hedgeDelay()
	}
	f.agreed, f.preempted = true, false
	f.setTimer(limit)
	if prompt {
		own.Now = true
		answered := r.ask(ctx, f.asking, r.k, own, r.opensValue && own.Phase == register.Look)
		if own.Now = false; answered.err == nil && answered.answer.Reply == 0 {
			r.send(ctx, own, now) // the local replica would have blocked, so ask it from a goroutine
		} else {
			r.take(ctx, round, answered)
		}
	}
	for r.op.Awaits(round) {
		select {
		case answered := <-f.replies:
			r.take(ctx, round, answered)
		case <-f.timer.C:
			if !f.preempted {
				r.markLateReplicas(ctx, round, now)
			}
			if len(f.held) == 0 {
				r.op.Timeout()
				continue
			}
			r.sendHedges(ctx)
			f.setTimer(roundLimit - limit)
		case <-r.expired():
			r.markLateReplicas(ctx, round, now)
			r.op.Expire()
		case <-r.cancelled(ctx):
			return ctx.Err()
		}
	}
	if r.op.Idle() && phase == register.Look && f.agreed {
		r.sendHedges(ctx) // the records differ; answers from more replicas may make another round unnecessary
	}
	f.held = f.held[:0]
	return nil
}

// take delivers an answer to the operation. If the round is still undecided, take may also send the messages that
// dispatch held back. It does so if a replica has failed, refused or reported damage, or if no answer is outstanding.
func (r *proposer) take(ctx context.Context, round uint32, answered reply) {
	f, rests := r.fan, r.op.Rests()
	r.deliver(ctx, answered)
	f.agreed = f.agreed && answered.agrees(round)
	if len(f.held) > 0 && r.op.Awaits(round) && (!f.agreed || !f.hasPending(round)) {
		r.sendHedges(ctx)
		f.setTimer(roundLimit)
	}
	if r.op.Rests() != rests && r.op.Awaits(round) {
		// A replica has refused this ballot, so a quorum may now need the answer of the slowest replica. Starting a new
		// round is quicker, so shorten the timeout. The timeout grows with each round, so that one of the competing
		// rounds eventually completes, even if all disks are slow.
		f.preempted = true
		f.setTimer(min(r.latency.hedgeDelay()*time.Duration(r.op.Rounds()), roundLimit))
	}
}

// markLateReplicas marks a replica as slow if it has not yet answered in the given round. Operations ask such a replica
// last until roundStart + slowPenalty.
func (r *proposer) markLateReplicas(ctx context.Context, round uint32, roundStart time.Time) {
	for i := range r.fan.exchanges {
		if h := &r.fan.exchanges[i]; h.waiting && h.round == round {
			h.late = true
			r.slow.mark(h.node, roundStart.Add(slowPenalty))
			if report := r.events.Late; report != nil {
				report(ctx, h.node)
			}
		}
	}
}

// dispatch sends the messages of a phase. In the first round, it may send only enough messages for a majority, and hold
// back the rest. Messages to replicas that are known to be down fail at once. If the local replica is expected to
// answer promptly, dispatch returns that replica's message unsent, with prompt set to true. The caller then asks the
// local replica while the other messages are in flight.
func (r *proposer) dispatch(ctx context.Context, out []register.Message, now time.Time) (own register.Message, prompt bool) {
	var order, down [membersMax]uint8
	n, downs := r.rank(out, now, &order, &down)
	round, accept := out[0].Round, out[0].Phase == register.Accept
	if downs > 0 && !accept {
		if r.fail(ctx, out, down[:downs]); !r.op.Awaits(round) {
			return own, false // the remaining replicas cannot make up a quorum
		}
	}
	votes := r.set.Votes()
	first := r.op.Rounds() == 1 && !accept && !r.all
	for _, i := range order[:n] {
		if first && votes.Verdict() == ring.Won {
			r.fan.held = append(r.fan.held, out[i])
			continue
		}
		votes.Ack(out[i].To)
		if m := out[i]; m.To == r.node && r.local.Prompt(r.k, m, r.opensValue) {
			r.track(exchange{node: m.To, round: m.Round, waiting: true})
			own, prompt = m, true
			continue
		}
		r.send(ctx, out[i], now)
	}
	if downs > 0 && accept { // live replicas get the accept first, even if a quorum is out of reach
		r.fail(ctx, out, down[:downs])
	}
	return own, prompt
}

// fail tells the operation that the messages at the given indexes cannot be delivered, because their replicas are down.
// It copies these messages first, because the operation may overwrite its outbox as it handles each failure.
func (r *proposer) fail(ctx context.Context, out []register.Message, down []uint8) {
	gone := make([]register.Message, len(down))
	for j, i := range down {
		gone[j] = out[i]
	}
	for _, m := range gone {
		if m.Phase == register.Accept {
			r.missed(m.To, r.k)
		}
		r.track(exchange{node: m.To, round: m.Round, waiting: true})
		r.deliver(ctx, reply{message: m, err: register.ErrUnreachable})
	}
}

// rank sorts the messages into sending order: this node first, then replicas that have not been slow recently, then the
// others. It writes each message's index to sendOrder, or to downIndexes if the message's replica is down. It returns
// the number of indexes in each array.
func (r *proposer) rank(out []register.Message, now time.Time, sendOrder, downIndexes *[membersMax]uint8) (n, downs int) {
	var tardy [membersMax]uint8
	slow := 0
	for i := range out {
		switch node := out[i].To; {
		case node == r.node:
			copy(sendOrder[1:n+1], sendOrder[:n])
			sendOrder[0] = uint8(i)
			n++
		case !r.up(node):
			downIndexes[downs] = uint8(i)
			downs++
		case r.slow.isSlow(node, now):
			tardy[slow] = uint8(i)
			slow++
		default:
			sendOrder[n] = uint8(i)
			n++
		}
	}
	copy(sendOrder[n:], tardy[:slow])
	return n + slow, downs
}

// sendHedges sends the messages that were held back.
func (r *proposer) sendHedges(ctx context.Context) {
	if len(r.fan.held) == 0 {
		return
	}
	now := time.Now()
	for _, m := range r.fan.held {
		if r.events.Hedged != nil {
			r.events.Hedged(ctx, m.To)
		}
		r.send(ctx, m, now)
	}
	r.fan.held = r.fan.held[:0]
}

// send sends a message from a goroutine of its own. It does so even for this node's replica, because the local disk may
// be the slowest.
func (r *proposer) send(ctx context.Context, m register.Message, now time.Time) {
	r.track(exchange{node: m.To, round: m.Round, waiting: true, asked: now})
	c, k, f, opens := r.Coordinator, r.k, r.fan, r.opensValue && m.To == r.node && m.Phase == register.Look
	c.stragglers.Go(func() {
		stack.Grow()
		c.askAndDeliver(ctx, k, m, f, opens)
	})
}

// askAndDeliver sends one message and hands the answer to the operation. An accept goes to its replica even if other
// replicas have decided the operation meanwhile.
func (c *Coordinator) askAndDeliver(ctx context.Context, k key.Key, m register.Message, f *fan, opens bool) {
	asking := f.asking
	if m.Phase == register.Accept {
		var enough context.CancelFunc
		asking, enough = context.WithTimeout(context.WithoutCancel(ctx), c.patience)
		defer enough()
	}
	answered := c.ask(ctx, asking, k, m, opens)
	select {
	case f.replies <- answered:
	case <-f.asking.Done():
		if answered.body != nil {
			answered.body.Close()
		}
	}
}

// ask sends one message and waits for the answer until askCtx ends. A local value is opened under ctx instead, so that
// its body stays readable after askCtx has ended.
func (c *Coordinator) ask(ctx, askCtx context.Context, k key.Key, m register.Message, opens bool) reply {
	answered := reply{message: m, err: register.ErrUnreachable}
	if opens {
		answered.answer, answered.body, answered.err = c.local.Open(ctx, k, m)
	} else if replica := c.at(m.To); replica != nil {
		answered.answer, answered.err = replica.Ask(askCtx, k, m)
	}
	if m.Phase == register.Accept && (answered.err != nil || answered.answer.Reply == register.Stale) {
		c.missed(m.To, k)
	}
	return answered
}
