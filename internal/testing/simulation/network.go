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
		w.scheduleOn(from, w.upTo(50*time.Microsecond), onArrival)
		return
	}
	if onRefused != nil && !to.up && w.percent(60) {
		w.counts.fault(unreachable)
		w.scheduleOn(from, w.upTo(time.Millisecond), onRefused)
		return
	}
	if from.cut[to.id] || from.away || to.away {
		w.counts.fault(messageCut)
		return
	}
	if w.chance(w.profile.drop) {
		w.counts.fault(messageLost)
		return
	}
	w.deliver(from, to, onArrival)
	if w.chance(w.profile.duplicate) {
		w.counts.fault(messageDuplicated)
		w.deliver(from, to, onArrival)
	}
}

// replyTo returns a function that sends an answer to a node. The answer is dropped if the node has restarted in the
// meantime, because a restarted node has forgotten its requests.
func (w *world) replyTo(to *node) func(from *node, do func()) {
	life := to.life
	return func(from *node, do func()) {
		w.send(from, to, func() {
			if to.life == life {
				do()
			}
		}, nil)
	}
}

func (w *world) deliver(from, to *node, do func()) {
	d := 100*time.Microsecond + w.upTo(2*time.Millisecond)
	if from.slow[to.id] && !w.healed {
		d += w.upTo(150 * time.Millisecond)
	}
	if from.slowUntil > w.now || to.slowUntil > w.now {
		d += w.upTo(100 * time.Millisecond)
	}
	if w.chance(w.profile.late) {
		w.counts.fault(messageLate)
		d += w.upTo(w.profile.lateMax)
	}
	if w.profile.gossip {
		heard, tell := from.clock.Time(w.wallClock(from)), do
		do = func() {
			// If the sender's clock is too far ahead, ignore that clock and deliver the message anyway. Only the
			// protocol's own timestamps can cause a message to be refused.
			_ = to.clock.Merge(heard, w.wallClock(to))
			tell()
		}
	}
	w.queue.push(event{at: w.now + d, node: to, life: anyLife, do: do})
}
