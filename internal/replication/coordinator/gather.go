package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	phaseTimeout = 1 * time.Second // how often a phase that has no quorum yet considers a new round
	slowPenalty  = 1 * time.Second // how long a replica counts as slow; slow replicas are asked last
)

// gather runs a phase that asks several replicas, or a single remote replica. It returns when the phase is over.
//
// A phase may ask just a majority at first, and hold back the other messages (the hedges). The phase has one timer.
// While there are hedges, the timer says when to send them. Once they are sent, the timer says when to consider a new
// round. The timer never fires later than the operation's deadline.
func (p *proposer) gather(ctx context.Context, out []register.Message, now time.Time) error {
	f := p.ensureFanout()
	round, phase := out[0].Round, out[0].Phase
	if phase == register.Accept && p.op.Rounds() == 1 && p.deadline.Sub(now) < p.timeout-phaseTimeout/2 && p.quorumSlowSync(p.set) > 0 {
		p.deadline = now.Add(p.timeout) // the promises have waited for slow disks, and the accept needs all its time there
	}
	localMsg, askInline := p.dispatch(ctx, out, now)
	timeout := phaseTimeout
	if len(f.hedges) > 0 {
		timeout = p.latency.hedgeDelay()
	}
	f.allOK, f.preempted = true, false
	p.setTimer(timeout)
	if askInline {
		p.askLocalInline(ctx, localMsg, now)
	}
	for p.op.Awaits(round) {
		select {
		case <-f.inbox.ready:
			p.handleReply(ctx, round, f.inbox.take())
		case <-f.timer.C:
			if !f.preempted || p.expired() {
				p.markLateReplicas(ctx, round)
			}
			switch {
			case p.expired():
				p.op.Expire()
			case len(f.hedges) == 0 && !f.preempted && p.worthWaiting(round, now):
				p.setTimer(phaseTimeout)
			case len(f.hedges) == 0:
				p.op.Timeout()
			default:
				p.sendHedges(ctx)
				p.setTimer(phaseTimeout - timeout)
			}
		case <-p.cancelled(ctx):
			return ctx.Err()
		}
	}
	if p.op.Idle() && phase == register.Look && f.allOK {
		// No replica failed, yet the round is undecided, so the replicas showed different records. More answers may
		// avoid another round.
		p.sendHedges(ctx)
	}
	f.hedges = f.hedges[:0]
	return nil
}

// worthWaiting reports whether a phase should wait on for replicas that are merely slow. A new round would ignore their
// answers, and be just as slow. It helps only if it might win a replica that this phase has lost.
func (p *proposer) worthWaiting(round uint32, began time.Time) bool {
	granted := p.set.Votes()
	for _, ex := range p.fanout.exchanges {
		switch {
		case ex.round != round:
		case time.Since(began) >= DefaultTimeout && p.link(ex.node).Older: // it relies on that limit to repair lost files
			return false
		case ex.granted:
			granted.Ack(ex.node)
		case ex.waiting, errors.Is(ex.err, register.ErrFull), errors.Is(ex.err, register.ErrFailed):
		case p.isUp(ex.node):
			return false
		}
	}
	return granted.Verdict() != ring.Won && p.fanout.hasPending(round)
}

// askLocalInline asks this node's replica on the calling goroutine. If the replica would have to wait, askLocalInline
// calls p.send instead, so that answers from other replicas are not held up.
func (p *proposer) askLocalInline(ctx context.Context, m register.Message, now time.Time) {
	resp := reply{message: m}
	resp.message.NoWait = true
	if p.opensLocalValue(&m) {
		resp.answer, resp.body, resp.err = p.local.Open(ctx, p.k, resp.message)
	} else {
		resp.answer, resp.err = p.local.Ask(context.WithoutCancel(ctx), p.k, resp.message)
	}
	if wouldWait := resp.err == nil && resp.answer.Reply == 0; wouldWait {
		p.send(ctx, m, now)
		return
	}
	p.handleReply(ctx, m.Round, &resp)
}

// handleReply delivers an answer to the operation. If the round is still undecided, handleReply may also send the
// hedges. The hedges go out if a replica has failed, refused or reported damage, or if all replicas asked so far have
// answered.
func (p *proposer) handleReply(ctx context.Context, round uint32, resp *reply) {
	f, prevRefusal := p.fanout, p.op.HighestRefusal()
	p.deliver(ctx, resp)
	f.allOK = f.allOK && resp.isOK(round)
	if len(f.hedges) > 0 && p.op.Awaits(round) && (!f.allOK || !f.hasPending(round)) {
		p.sendHedges(ctx)
		p.setTimer(phaseTimeout)
	}
	if p.op.HighestRefusal() != prevRefusal && p.op.Awaits(round) {
		// A replica has refused this ballot, so a quorum may now need the answer of the slowest replica. Shorten the
		// timeout, because a new round is quicker than waiting for that answer. The shortened timeout grows with each
		// round, so that one of the competing proposers eventually finishes, even if all disks are slow.
		f.preempted = true
		p.setTimer(min(p.latency.hedgeDelay()*time.Duration(p.op.Rounds()), phaseTimeout))
	}
}

// markLateReplicas marks a replica as slow if it has not yet answered in the given round. Slow replicas are asked last.
func (p *proposer) markLateReplicas(ctx context.Context, round uint32) {
	for i := range p.fanout.exchanges {
		if ex := &p.fanout.exchanges[i]; ex.waiting && ex.round == round {
			ex.late = true
			p.slow.mark(ex.node, time.Now().Add(slowPenalty))
			if report := p.events.Late; report != nil {
				report(ctx, ex.node)
			}
		}
	}
}

// dispatch sends the messages of a phase. In the first round, a Look (a request for the replica's record) or a Prepare
// goes to just enough replicas for a majority, unless p.askAll is set. The other messages are held back as hedges.
// Messages to replicas that are known to be down fail at once. If the local replica can answer promptly, dispatch
// returns its message unsent and sets askInline. The caller then asks that replica while the other messages are in
// flight.
func (p *proposer) dispatch(ctx context.Context, out []register.Message, now time.Time) (localMsg register.Message, askInline bool) {
	var order, down [membersMax]uint8
	n, numDown := p.rank(out, now, &order, &down)
	round, accept := out[0].Round, out[0].Phase == register.Accept
	if numDown > 0 && !accept {
		if p.failUnreachable(ctx, out, down[:numDown]); !p.op.Awaits(round) {
			return localMsg, false // the remaining replicas cannot make up a quorum
		}
	}
	votes := p.set.Votes()
	majorityOnly := p.op.Rounds() == 1 && !accept && !p.askAll
	for _, i := range order[:n] {
		if majorityOnly && votes.Verdict() == ring.Won {
			p.fanout.hedges = append(p.fanout.hedges, out[i])
			continue
		}
		m := out[i]
		if m.To == p.node && p.local.CanAnswerNow(p.k, m, p.opensValue) {
			votes.Ack(m.To)
			p.track(exchange{node: m.To, round: m.Round, waiting: true})
			localMsg, askInline = m, true
			continue
		}
		if m.To != p.node || !p.slow.isSlow(m.To, now) { // do not count on a slow local disk
			votes.Ack(m.To)
		}
		p.send(ctx, m, now)
	}
	if numDown > 0 && accept { // done last, so that live replicas get the Accept even if no quorum is possible
		p.failUnreachable(ctx, out, down[:numDown])
	}
	return localMsg, askInline
}

// failUnreachable tells the operation that the messages at the given indexes cannot be delivered, because their
// replicas are down. It copies these messages first: out belongs to the operation, which may overwrite it while
// handling a failure.
func (p *proposer) failUnreachable(ctx context.Context, out []register.Message, down []uint8) {
	undeliverable := make([]register.Message, len(down))
	for j, i := range down {
		undeliverable[j] = out[i]
	}
	for _, m := range undeliverable {
		if m.Phase == register.Accept {
			p.onMissedWrite(m.To, p.k)
		}
		p.track(exchange{node: m.To, round: m.Round, waiting: true})
		p.deliver(ctx, &reply{message: m, err: register.ErrUnreachable})
	}
}

// rank sorts the messages into sending order: this node first, then replicas that have not been slow recently, the
// nearest first, then the others. It writes each message's index to sendOrder, or to downIndexes if the message's replica is down. It returns
// the number of indexes in each array.
func (p *proposer) rank(out []register.Message, now time.Time, sendOrder, downIndexes *[membersMax]uint8) (n, numDown int) {
	var slowIndexes [membersMax]uint8
	numSlow := 0
	for i := range out {
		switch node := out[i].To; {
		case node == p.node:
			copy(sendOrder[1:n+1], sendOrder[:n])
			sendOrder[0] = uint8(i)
			n++
		case !p.isUp(node):
			downIndexes[numDown] = uint8(i)
			numDown++
		case p.slow.isSlow(node, now):
			slowIndexes[numSlow] = uint8(i)
			numSlow++
		default:
			sendOrder[n] = uint8(i)
			n++
		}
	}
	if out[0].Phase != register.Accept {
		slices.SortStableFunc(sendOrder[:n], func(a, b uint8) int { return p.nearer(out[a].To, out[b].To) })
	}
	copy(sendOrder[n:], slowIndexes[:numSlow])
	return n + numSlow, numDown
}

// sendHedges sends the messages that were held back.
func (p *proposer) sendHedges(ctx context.Context) {
	if len(p.fanout.hedges) == 0 {
		return
	}
	now := time.Now()
	for _, m := range p.fanout.hedges {
		if p.events.Hedged != nil {
			p.events.Hedged(ctx, m.To)
		}
		p.send(ctx, m, now)
	}
	p.fanout.hedges = p.fanout.hedges[:0]
}

// send sends a message without waiting for the answer, which later arrives in the fanout's inbox. An unanswered Look or
// Prepare is cancelled when the operation ends. An Accept is not: a slow replica should store the record even after the
// others have decided the write. It may also wait there for an upload that trails behind.
func (p *proposer) send(ctx context.Context, m register.Message, now time.Time) {
	limit, lifetime, end := p.lifetimeOf(&m)
	c, k, inbox, resp, deadline := p.Coordinator, p.k, &p.fanout.inbox, &reply{message: m}, now.Add(limit)
	ex := exchange{node: m.To, round: m.Round, waiting: true, sentAt: now}
	if m.Phase == register.Accept {
		ex.accept = resp
	}
	p.track(ex)
	c.stragglers.Add(1)
	finish := func(a register.Answer, err error) {
		end()
		resp.answer, resp.err = a, err
		// A late refusal may come from the replica's floor, and not from a newer write.
		if resp.message.Phase == register.Accept && (err != nil || a.Reply == register.Stale || a.Reply == register.Refused && time.Since(now) > phaseTimeout) {
			c.onMissedWrite(resp.message.To, k)
		}
		if resp.message.Phase == register.Accept {
			c.late.remove(resp)
		}
		inbox.put(resp)
		c.stragglers.Done()
	}
	var cancel func()
	if m.To == p.node {
		cancel = p.askLocalAsync(ctx, resp, deadline, finish)
	} else if peer := c.peer(m.To); peer != nil {
		if len(m.Sources) > 0 {
			finish = c.withRelay(ctx, k, peer, m, deadline, finish)
		}
		cancel = peer.AskAsync(ctx, k, m, deadline, finish)
	} else {
		finish(register.Answer{}, register.ErrUnreachable)
		return
	}
	if m.Phase != register.Accept {
		p.fanout.cancels = append(p.fanout.cancels, cancel)
	} else if lifetime != nil {
		context.AfterFunc(lifetime, cancel)
	}
}

// askLocalAsync is like Peer.AskAsync, but sends resp.message to this node's replica. It uses another goroutine,
// because the local disk may be slower than the other replicas. For a read, it also opens the local value as resp.body.
func (p *proposer) askLocalAsync(ctx context.Context, resp *reply, deadline time.Time, done func(register.Answer, error)) (cancel func()) {
	local, k, openValue := p.local, p.k, p.opensLocalValue(&resp.message)
	askCtx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	p.pool.Go(func() {
		defer cancel()
		if !openValue {
			done(local.Ask(askCtx, k, resp.message))
			return
		}
		a, body, err := local.Open(ctx, k, resp.message) // not askCtx, because body must stay readable afterwards
		resp.body = body
		done(a, err)
	})
	return cancel
}

// opensLocalValue reports whether this node's replica should also open its value for reading when it answers m.
func (p *proposer) opensLocalValue(m *register.Message) bool {
	return p.opensValue && m.Phase == register.Look
}
