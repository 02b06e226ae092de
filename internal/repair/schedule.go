package repair

import (
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// A schedule decides which peer to compare copies with next. It reads no clock, and is not safe for concurrent use.
type schedule struct {
	turns  map[ring.NodeID]*turn
	jitter func(time.Duration) time.Duration
	// catching is when this node began to catch up with the others, or zero if it has caught up. Catching up begins when
	// the node starts, and anew while the node cannot reach a majority. It ends when the copies agree with those of all
	// other nodes that are up. Meanwhile the others postpone their rounds with this node, because it has nothing that
	// they lack. If two nodes are catching up, the one that came back later pulls first.
	catching time.Time
	begun    bool // the method see was called
}

// A turn is the schedule of rounds with one other holder of this node's partitions.
type turn struct {
	up        bool
	due       time.Time     // time of the next round; meaningless while the node is down
	wait      time.Duration // latest pause after a round that found differences and could repair none
	putOff    time.Time     // when the round was first postponed; zero if it is not postponed
	agreed    time.Time     // when a round last found no difference; zero if none has since the node came up
	differing int           // partitions that differed in the latest round
	settled   bool          // the latest round settled keys, and updated none
	// nothingToPull are the partitions that differed in the latest round although this node lacked nothing. Either the
	// other node has yet to pull, or this node holds newer states that were never chosen. The next round examines them.
	nothingToPull map[int]bool
}

func newSchedule(jitter func(time.Duration) time.Duration) schedule {
	return schedule{turns: map[ring.NodeID]*turn{}, jitter: jitter}
}

// see updates the schedule with the other holders. The map up tells for each holder whether it can be reached.
func (o *schedule) see(now time.Time, up map[ring.NodeID]bool) {
	if !o.begun {
		o.begun, o.catching = true, now
	}
	for node, is := range up {
		t := o.turns[node]
		if t == nil {
			t = &turn{nothingToPull: map[int]bool{}}
			o.turns[node] = t
		}
		if is && !t.up {
			*t = turn{up: true, due: now.Add(o.jitter(roundFirst)), nothingToPull: map[int]bool{}}
			if o.catching.IsZero() {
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
		o.catching = time.Time{} // there is no other holder, so this node lacks nothing
	case 2*reached <= len(o.turns)+1:
		o.catching = now
	}
}

// behind returns how long this node has been catching up, or 0 if it has caught up.
func (o *schedule) behind(now time.Time) time.Duration {
	switch {
	case !o.begun:
		return time.Millisecond // unknown before the first call of the method see
	case o.catching.IsZero():
		return 0
	}
	return max(now.Sub(o.catching), time.Millisecond)
}

// next returns the node whose round has been due for longest, or 0 if none is due.
func (o *schedule) next(now time.Time) ring.NodeID {
	first := ring.NodeID(0)
	for node, t := range o.turns {
		if t.up && !t.due.After(now) && (first == 0 || t.due.Before(o.turns[first].due)) {
			first = node
		}
	}
	return first
}

// postpone delays the round with node if other work is probably repairing the differences. There are two such cases.
// Either hints wait to be replayed to one of the two nodes. Or the other node is catching up and pulls first. If both
// are catching up, the node that returned later pulls first. The parameter theirs is how long the other node has been
// catching up. No round is put off for longer than putOffMax.
func (o *schedule) postpone(now time.Time, node ring.NodeID, hints bool, theirs time.Duration) bool {
	t, own := o.turns[node], o.behind(now)
	if !hints && (theirs == 0 || own > 0 && own <= theirs) {
		t.putOff = time.Time{}
		return false
	}
	if t.putOff.IsZero() {
		t.putOff = now
	}
	if now.Sub(t.putOff) >= putOffMax {
		return false
	}
	t.due = now.Add(roundRetry)
	return true
}

// ended takes in the result of a round, and schedules the next one.
func (o *schedule) ended(now time.Time, node ring.NodeID, r *Round, nothingToPull map[int]bool) {
	t := o.turns[node]
	if t == nil {
		return
	}
	t.putOff = time.Time{}
	defer func() { t.settled = r.Settled > 0 && r.Taught == 0 }()
	if r.Err == nil {
		t.differing, t.nothingToPull = r.Divergent, nothingToPull
	}
	switch {
	case r.Err == nil && r.Divergent == 0:
		t.agreed, t.wait = now, 0
		t.due = now.Add(roundPeriod/2 + o.jitter(roundPeriod))
		o.caughtUp()
	case r.Err == nil && (r.Taught > 0 || r.Settled > 0 && !t.settled): // back off if two rounds in a row only settled keys
		t.wait = 0
		t.due = now.Add(roundSoon)
	default:
		t.wait = min(max(2*t.wait, roundLater), roundPeriod)
		t.due = now.Add(t.wait/2 + o.jitter(t.wait))
	}
}

// caughtUp ends the catching up once the copies agree with those of all nodes that are up, and these are a majority.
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
		o.catching = time.Time{}
	}
}
