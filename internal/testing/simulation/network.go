package simulation

import (
	"errors"
	"time"
)

// nodesMax is the largest number of nodes in a run.
const nodesMax = 7

var errUnreachable = errors.New("the node cannot be reached")

// send sends a message, which runs the callback do at another node. The message may be lost, late, duplicated or
// overtaken. If the other node is down, the sender may learn that. Then the callback named refused runs at the sender
// instead, unless that callback is nil.
func (w *world) send(from, to *node, do, refused func()) {
	if from == to {
		w.on(from, w.upTo(50*time.Microsecond), do)
		return
	}
	if refused != nil && !to.up && w.percent(60) {
		w.counts.fault(unreachable)
		w.on(from, w.upTo(time.Millisecond), refused)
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
	w.deliver(from, to, do)
	if w.chance(w.profile.duplicate) {
		w.counts.fault(messageDuplicated)
		w.deliver(from, to, do)
	}
}

// replyTo returns a function that answers a node in its present life. A later life knows nothing of the question, so
// the answer is dropped.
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
			_ = to.clock.Merge(heard, w.wallClock(to)) // an error does not matter: only the times in the message itself count
			tell()
		}
	}
	w.queue.push(event{at: w.now + d, node: to, life: anyLife, do: do})
}
