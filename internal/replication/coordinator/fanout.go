package coordinator

import (
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// membersMax is the maximum size of a replica set. While a partition moves, its set has both the old and the new
// replicas.
const membersMax = 2 * ring.ReplicasMax

// A fanout holds the state that an operation needs to fan out messages to other nodes and collect their answers.
type fanout struct {
	inbox     inbox              // incoming answers, including late ones from earlier rounds
	timer     *time.Timer        // times the current phase; see proposer.gather
	allOK     bool               // no answer in this phase has been an error, a refusal or a damaged copy
	preempted bool               // a replica has refused the ballot of this phase
	hedges    []register.Message // unsent messages; sent only if the replicas asked first do not suffice
	exchanges []exchange         // the latest message to each replica, and what came of it
	cancels   []func()           // one for each Look or Prepare that was sent; proposer.close calls them
	localCopy openRecord         // this node's record and value, from its latest answer to a read (Look)

	exchangesBuf [membersMax / 2]exchange // backing array for exchanges, to save an allocation
}

// A reply holds the answer to one message, or the error that prevented an answer.
type reply struct {
	message register.Message
	answer  register.Answer
	body    io.ReadSeekCloser // the local copy's value, if a Look opened it
	err     error

	answered bool // see lateAccepts
}

// An exchange is the latest message to one replica, and what came of it.
type exchange struct {
	node    ring.NodeID
	round   uint32
	waiting bool           // the answer is still to come
	sentAt  time.Time      // when the message was sent
	took    time.Duration  // from then until its answer
	late    bool           // no answer came in time
	granted bool           // the replica's answer counts towards the quorum
	version register.Stamp // the version that the replica reported or accepted
	accept  *reply         // set if the message is an accept
	err     error
}

// openRecord holds a record together with an open reader for its value.
type openRecord struct {
	record register.Record
	body   io.ReadSeekCloser // nil unless the record is Present
}

func (o *openRecord) close() {
	if o.body != nil {
		o.body.Close()
		o.body = nil
	}
}

// ensureFanout returns p.fanout, creating it on first use.
func (p *proposer) ensureFanout() *fanout {
	if p.fanout == nil {
		f := &fanout{}
		f.exchanges = f.exchangesBuf[:0]
		f.inbox.init()
		p.fanout = f
	}
	return p.fanout
}

// close releases the operation's timer and open values, and cancels its unanswered Look and Prepare messages. Accepts
// are not cancelled, but their answers are dropped.
func (p *proposer) close() {
	if f := p.fanout; f != nil {
		f.inbox.close()
		for _, cancel := range f.cancels {
			cancel()
		}
		for i := range f.exchanges {
			if ex := &f.exchanges[i]; ex.waiting && ex.accept != nil {
				p.late.add(ex.accept)
			}
		}
		f.localCopy.close()
		if f.timer != nil {
			f.timer.Stop()
		}
	}
}

// isOK reports whether the replica granted a Look or a Prepare, and has an undamaged copy. A late reply from an earlier
// round always counts as OK, so that it does not clear fanout.allOK.
func (resp *reply) isOK(round uint32) bool {
	return resp.message.Round != round || resp.err == nil && !resp.answer.Damaged && (resp.answer.Reply == register.Shown || resp.answer.Reply == register.Promised)
}

// hasPending reports whether an answer to the given round is still outstanding.
func (f *fanout) hasPending(round uint32) bool {
	for i := range f.exchanges {
		if f.exchanges[i].waiting && f.exchanges[i].round == round {
			return true
		}
	}
	return false
}

// setTimer makes the fanout's timer fire after d, or at the operation's deadline if that is earlier.
func (p *proposer) setTimer(d time.Duration) {
	d = min(d, time.Until(p.deadline))
	if f := p.fanout; f.timer == nil {
		f.timer = time.NewTimer(d)
	} else {
		f.timer.Reset(d)
	}
}

// track records ex as the latest exchange with its replica.
func (p *proposer) track(ex exchange) {
	for i := range p.fanout.exchanges {
		if p.fanout.exchanges[i].node == ex.node {
			p.fanout.exchanges[i] = ex
			return
		}
	}
	p.fanout.exchanges = append(p.fanout.exchanges, ex)
}

// recordReply updates the replica's exchange with a reply. If the reply carries this node's opened copy, the copy is
// kept in fanout.localCopy.
func (p *proposer) recordReply(resp *reply) {
	f := p.fanout
	if f == nil {
		return
	}
	if resp.body != nil {
		f.localCopy.close()
		f.localCopy = openRecord{resp.answer.Record, resp.body}
	}
	for i := range f.exchanges {
		if ex := &f.exchanges[i]; ex.node == resp.message.To && ex.round == resp.message.Round {
			if !ex.sentAt.IsZero() {
				ex.took = time.Since(ex.sentAt)
			}
			if resp.err == nil && ex.node != p.node && resp.message.Phase != register.Accept {
				p.latency.observe(ex.took)
			}
			ex.waiting, ex.late, ex.err = false, false, resp.err
			ex.granted = resp.isOK(ex.round) || resp.err == nil && resp.answer.Reply == register.Accepted
			ex.version = resp.answer.Record.Version
			if resp.answer.Reply == register.Accepted {
				ex.version = resp.message.Record.Version
			}
		}
	}
}

// expired reports whether the operation's deadline has passed. No deadline applies to an operation that has asked only
// this node.
func (p *proposer) expired() bool { return p.fanout != nil && !time.Now().Before(p.deadline) }
