package repair

import (
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// A schedule decides which peer to compare copies with next. One such comparison is called a round. A schedule reads no
// clock, and is not safe for concurrent use.
type schedule struct {
	turns  map[ring.NodeID]*turn
	jitter func(time.Duration) time.Duration
	// catchUpStart is the time when this node began to catch up with the others, or zero if it has caught up.
	// Catching up begins when the node starts, and restarts whenever the node cannot reach a majority. It ends when the
	// copies agree with those of all other nodes that are up. Meanwhile the others postpone their rounds with this
	// node, because it has nothing that they lack. If two nodes are catching up, the one that came back later fetches
	// its missing keys first.
	catchUpStart time.Time
	begun        bool // schedule.updatePeers has been called
}

// A turn holds the scheduling state for one peer that shares partitions with this node.
type turn struct {
	up          bool
	due         time.Time     // time of the next round; meaningless while the peer is down
	wait        time.Duration // current backoff; grows while rounds fail or repair nothing
	postponedAt time.Time     // when the round was first postponed; zero if it is not postponed
	agreed      time.Time     // when a round last found no difference; reset to zero when the peer reconnects
	differing   int           // partitions that differed in the latest round
	settled     bool          // the latest round ran Paxos for some keys, but copied none
	// nothingToPull holds the partitions that differed in the latest round although this node lacked nothing. Either
	// the other node has yet to fetch its missing keys, or this node holds newer states that were never chosen. The
	// next round examines the keys that are newer here.
	nothingToPull map[int]bool
}

func newSchedule(jitter func(time.Duration) time.Duration) schedule {
	return schedule{turns: map[ring.NodeID]*turn{}, jitter: jitter}
}

// updatePeers updates the schedule's list of peers. The map has an entry for each peer, which is true if the peer is
// reachable.
func (o *schedule) updatePeers(now time.Time, up map[ring.NodeID]bool) {
	if !o.begun {
		o.begun, o.catchUpStart = true, now
	}
	for node, is := range up {
		t := o.turns[node]
		if t == nil {
			t = &turn{nothingToPull: map[int]bool{}}
			o.turns[node] = t
		}
		if is && !t.up {
			*t = turn{up: true, due: now.Add(o.jitter(roundFirst)), nothingToPull: map[int]bool{}}
			if o.catchUpStart.IsZero() {
				t.due = now.Add(roundUp)
			}
		}
		t.up = is
	}
	reached := 1
	for node, t := range o.turns {
		if _, known := up[node]; !known {
			delete(o.turns, node)
			continue
		}
		if t.up {
			reached++
		}
	}
	switch {
	case len(o.turns) == 0:
		o.catchUpStart = time.Time{} // there is no other holder, so this node lacks nothing
	case 2*reached <= len(o.turns)+1:
		o.catchUpStart = now
	}
}

// catchUpDuration returns how long this node has been catching up, or 0 if it has caught up.
func (o *schedule) catchUpDuration(now time.Time) time.Duration {
	switch {
	case !o.begun:
		return time.Millisecond // assume that the node is behind until o.updatePeers has run
	case o.catchUpStart.IsZero():
		return 0
	}
	return max(now.Sub(o.catchUpStart), time.Millisecond)
}

// next returns the peer whose round is most overdue, or 0 if no round is due.
func (o *schedule) next(now time.Time) ring.NodeID {
	first := ring.NodeID(0)
	for node, t := range o.turns {
		if t.up && !t.due.After(now) && (first == 0 || t.due.Before(o.turns[first].due)) {
			first = node
		}
	}
	return first
}

// postpone delays the round with the given node if other work is probably repairing the differences. That is the case
// if hints (missed writes) are waiting to be replayed to either node. It is also the case if the other node is catching
// up, because that node should run its round first. If both are catching up, the node that returned later goes first.
// peerBehind is how long the other node has been catching up. No round is put off for longer than maxPostponement.
func (o *schedule) postpone(now time.Time, node ring.NodeID, hints bool, peerBehind time.Duration) bool {
	t, own := o.turns[node], o.catchUpDuration(now)
	if !hints && (peerBehind == 0 || own > 0 && own <= peerBehind) {
		t.postponedAt = time.Time{}
		return false
	}
	if t.postponedAt.IsZero() {
		t.postponedAt = now
	}
	if now.Sub(t.postponedAt) >= maxPostponement {
		return false
	}
	t.due = now.Add(roundRetry)
	return true
}

// ended records the result of a round, and schedules the next one.
func (o *schedule) ended(now time.Time, node ring.NodeID, r *Round, nothingToPull map[int]bool) {
	t := o.turns[node]
	if t == nil {
		return
	}
	t.postponedAt = time.Time{}
	defer func() { t.settled = r.Settled > 0 && r.Taught == 0 }()
	if r.Err == nil {
		t.differing, t.nothingToPull = r.Divergent, nothingToPull
	}
	switch {
	case r.Err == nil && r.Divergent == 0:
		t.agreed, t.wait = now, 0
		t.due = now.Add(roundPeriod/2 + o.jitter(roundPeriod))
		o.caughtUp()
	// Retry soon after progress. A round that ran Paxos but copied nothing counts as progress, but not twice in a row.
	case r.Err == nil && (r.Taught > 0 || r.Settled > 0 && !t.settled):
		t.wait = 0
		t.due = now.Add(roundSoon)
	default:
		t.wait = min(max(2*t.wait, roundLater), roundPeriod)
		t.due = now.Add(t.wait/2 + o.jitter(t.wait))
	}
}

// caughtUp marks this node as caught up once its copies agree with those of all reachable peers. Those peers and this
// node together must form a majority.
func (o *schedule) caughtUp() {
	reached := 1
	for _, t := range o.turns {
		if t.up && t.agreed.IsZero() {
			return
		}
		if t.up {
			reached++
		}
	}
	if 2*reached > len(o.turns)+1 {
		o.catchUpStart = time.Time{}
	}
}
