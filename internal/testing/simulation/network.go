package simulation

import (
	"errors"
	"time"
)

// nodesMax is the largest number of nodes in a run.
const nodesMax = 7

var errUnreachable = errors.New("the node cannot be reached")

// send simulates a message: onArrival runs at the receiver when the message arrives. The message may be lost, late,
// duplicated or reordered. If the receiver is down and onRefused is not nil, the connection may be refused. In that
// case onRefused runs at the sender instead.
func (w *world) send(from, to *node, onArrival, onRefused func()) {
	if from == to {
		w.scheduleOn(from, w.randDuration(50*time.Microsecond), onArrival)
		return
	}
	if onRefused != nil && !to.up && w.percent(60) {
		w.counts.addFault(connRefused)
		w.scheduleOn(from, w.randDuration(time.Millisecond), onRefused)
		return
	}
	if from.cutTo[to.id] || from.away || to.away {
		w.counts.addFault(messageCut)
		return
	}
	if w.chance(w.profile.dropRate) {
		w.counts.addFault(messageLost)
		return
	}
	w.deliver(from, to, onArrival)
	if w.chance(w.profile.duplicateRate) {
		w.counts.addFault(messageDuplicated)
		w.deliver(from, to, onArrival)
	}
}

// replyTo returns a function that sends an answer to a node. The answer is dropped if that node has restarted since the
// call of replyTo, because a restarted node has forgotten its requests.
func (w *world) replyTo(to *node) func(from *node, fn func()) {
	incarnation := to.incarnation
	return func(from *node, fn func()) {
		w.send(from, to, func() {
			if to.incarnation == incarnation {
				fn()
			}
		}, nil)
	}
}

func (w *world) deliver(from, to *node, fn func()) {
	d := 100*time.Microsecond + w.randDuration(2*time.Millisecond)
	if from.slowTo[to.id] && !w.healed {
		d += w.randDuration(150 * time.Millisecond)
	}
	if from.slowUntil > w.now || to.slowUntil > w.now {
		d += w.randDuration(100 * time.Millisecond)
	}
	if w.chance(w.profile.lateRate) {
		w.counts.addFault(messageLate)
		d += w.randDuration(w.profile.maxLateDelay)
	}
	if w.profile.gossipClocks {
		senderTime, onArrival := from.clock.Time(w.wallClock(from)), fn
		fn = func() {
			// The message also carries the sender's time, although the protocol does not need it. If that time is too
			// far ahead, ignore it and deliver the message anyway. Only the protocol's own timestamps can cause a
			// message to be refused.
			_ = to.clock.Merge(senderTime, w.wallClock(to))
			onArrival()
		}
	}
	w.queue.push(event{at: w.now + d, node: to, incarnation: anyIncarnation, fn: fn})
}
