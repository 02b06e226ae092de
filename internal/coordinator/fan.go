package coordinator

import (
	"context"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// membersMax is the maximum size of a replica set. While a partition moves, its set has both the old and the new
// replicas.
const membersMax = 2 * ring.ReplicasMax

// A fan holds the state that an operation needs to fan out messages to other nodes and collect their answers.
type fan struct {
	replies        chan reply         // incoming answers, including late ones from earlier rounds
	asking         context.Context    // context of Look and Prepare requests; ends with the operation
	cancelRequests context.CancelFunc // cancels fan.asking
	expire         *time.Timer        // fires at the operation's deadline
	timer          *time.Timer        // fires when held-back messages are due, and again when the round times out
	agreed         bool               // no answer in this phase has been an error, a refusal or a damaged copy
	preempted      bool               // a replica has refused the ballot of this phase
	held           []register.Message // messages held back; sent only if the replicas asked first do not suffice
	exchanges      []exchange         // the latest message to each replica, and what came of it
	own            openRecord         // this node's copy, as opened by the latest Look

	fewExchanges [membersMax / 2]exchange // backing array for exchanges, to save an allocation
}

// A reply holds the answer to one message, or the error that prevented an answer.
type reply struct {
	message register.Message
	answer  register.Answer
	body    io.ReadSeekCloser // the local copy's value, if a Look opened it
	err     error
}

// An exchange is the latest message to one replica, and what came of it.
type exchange struct {
	node    ring.NodeID
	round   uint32
	waiting bool           // the answer is still to come
	asked   time.Time      // when the message was sent
	late    bool           // no answer came in time
	version register.Stamp // the version that the replica reported or accepted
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

// open returns r.fan, creating it on first use.
func (r *proposer) open(ctx context.Context) *fan {
	if r.fan == nil {
		f := &fan{replies: make(chan reply), expire: time.NewTimer(time.Until(r.until))}
		f.exchanges = f.fewExchanges[:0]
		f.asking, f.cancelRequests = context.WithCancel(context.WithoutCancel(ctx))
		r.fan = f
	}
	return r.fan
}

// close cancels the Look and Prepare requests that are still in flight. Accepts are not cancelled.
func (r *proposer) close() {
	if f := r.fan; f != nil {
		f.cancelRequests()
		f.expire.Stop()
		f.own.close()
		if f.timer != nil {
			f.timer.Stop()
		}
	}
}

// agrees reports whether the reply is a Shown or Promised answer from an undamaged copy. It also returns true for
// replies to other rounds, so that they do not affect the given round.
func (d *reply) agrees(round uint32) bool {
	return d.message.Round != round || d.err == nil && !d.answer.Damaged && (d.answer.Reply == register.Shown || d.answer.Reply == register.Promised)
}

// hasPending reports whether an answer to the given round is still outstanding.
func (f *fan) hasPending(round uint32) bool {
	for i := range f.exchanges {
		if f.exchanges[i].waiting && f.exchanges[i].round == round {
			return true
		}
	}
	return false
}

// setTimer makes the phase's timer fire after d.
func (f *fan) setTimer(d time.Duration) {
	if f.timer == nil {
		f.timer = time.NewTimer(d)
	} else {
		f.timer.Reset(d)
	}
}

// track records h as the latest exchange with its replica.
func (r *proposer) track(h exchange) {
	for i := range r.fan.exchanges {
		if r.fan.exchanges[i].node == h.node {
			r.fan.exchanges[i] = h
			return
		}
	}
	r.fan.exchanges = append(r.fan.exchanges, h)
}

// record updates the replica's exchange with a reply. If the reply carries this node's opened copy, the copy is kept in
// fan.own.
func (r *proposer) record(d *reply) {
	f := r.fan
	if f == nil {
		return
	}
	if d.body != nil {
		f.own.close()
		f.own = openRecord{d.answer.Record, d.body}
	}
	for i := range f.exchanges {
		if h := &f.exchanges[i]; h.node == d.message.To && h.round == d.message.Round {
			if d.err == nil && h.node != r.node && d.message.Phase != register.Accept {
				r.latency.note(time.Since(h.asked))
			}
			h.waiting, h.late, h.err = false, false, d.err
			h.version = d.answer.Record.Version
			if d.answer.Reply == register.Accepted {
				h.version = d.message.Record.Version
			}
		}
	}
}

// replies returns the channel of incoming answers. It is nil if the operation has asked only this node.
func (r *proposer) replies() <-chan reply {
	if r.fan == nil {
		return nil
	}
	return r.fan.replies
}

// expired returns a channel that fires at the operation's deadline. The channel is nil, so no deadline applies, if the
// operation has asked only this node.
func (r *proposer) expired() <-chan time.Time {
	if r.fan == nil {
		return nil
	}
	return r.fan.expire.C
}
