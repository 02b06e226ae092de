package register

import (
	"maps"
	"slices"
	"time"
)

// Window is how long an acceptor remembers a promise that no accept followed. Older ballots are refused.
const Window = 10 * time.Second

// MaxPromises is how many keys an acceptor remembers promises for. Beyond that, the floor rises early.
const MaxPromises = 1 << 16

// An Acceptor holds what one replica must remember to answer for its keys: its promises, and the accepts that are being
// made durable. The records themselves are on disk, and a runner reports them to the acceptor. The acceptor only
// decides. The runner steps each request (Request) and carries out each Step.
//
// Promises cost no sync. Two timestamps cover the promises that were lost in a restart or forgotten:
//   - The ceiling is durable. Every promise, every accept and every ballot that this node draws lies below it.
//   - The floor is in memory. It rises with time, but never above the ceiling. Nothing at or below the floor is
//     promised or accepted.
//
// So the acceptor can forget promises below the floor, which keeps its table small. After a restart, the floor begins
// at the ceiling, above everything that the node may have promised. The acceptor can also forget a promise at the
// ballot of the durable record, since the disk shows that ballot. If this copy is damaged later, the field top still
// bounds the ballots that were accepted.
//
// An Acceptor is not safe for concurrent use: the runner guards it.
type Acceptor struct {
	floor   Time
	ceiling Time
	top     Stamp           // upper bound of all ballots stored here, including those before the last restart
	cells   map[string]cell // per-key state; only keys whose turn is taken may exceed the limit on their number
	limit   int
	marks   map[string]mark   // proven tombstones, by key; at most MaxProven
	mends   map[string]uint64 // number of each key's latest running mend; storing a record removes the key
	mended  uint64            // number of mends begun
}

// A cell is what the acceptor knows of one key beyond what the disk shows.
type cell struct {
	promised Stamp // lower ballots are not accepted; only higher ones are promised
	accepted Stamp // ballot of the newest durable record, if known; zero: there is none
	known    bool
	lost     Stamp // promised upper bound of the ballots that a damaged copy had accepted; zero if the copy is sound
	writing  Stamp // ballot of the record that is being made durable, or zero
	turn     bool  // a request holds the key's turn: it reads or writes the disk
	forget   bool  // the copy was discarded during this turn, so the request's result must not be cached
}

// NewAcceptor makes the acceptor of a node that has just started: floor and clock begin at the durable ceiling.
func NewAcceptor(ceiling Time) *Acceptor {
	return &Acceptor{floor: ceiling, ceiling: ceiling, top: Stamp{Time: ceiling}, cells: map[string]cell{}, limit: MaxPromises, marks: map[string]mark{}, mends: map[string]uint64{}}
}

// Floor is the time at or below which nothing is promised or accepted any more.
func (a *Acceptor) Floor() Time { return a.floor }

// Ceiling is the highest ceiling that the acceptor knows to be durable.
func (a *Acceptor) Ceiling() Time { return a.ceiling }

// Promises is how many keys have state held only in memory.
func (a *Acceptor) Promises() int { return len(a.cells) }

// Covers tells whether t lies below the durable ceiling. This node promises, accepts and issues only stamps below the
// ceiling.
func (a *Acceptor) Covers(t Time) bool { return t < a.ceiling }

// Free tells whether a prepare at time t can proceed at once, without waiting for the key's turn or a higher ceiling.
func (a *Acceptor) Free(k string, t Time) bool { return !a.cells[k].turn && a.Covers(t) }

// Promised is the highest ballot that the acceptor remembers as promised for k, or zero. Promises are forgotten once a
// record at their ballot is durable, or the floor has passed them.
func (a *Acceptor) Promised(k string) Stamp { return a.cells[k].promised }

// Raised notes that a ceiling has become durable.
func (a *Acceptor) Raised(ceiling Time) { a.ceiling = max(a.ceiling, ceiling) }

// Tick raises the floor to Window before now, the node's hybrid time.
func (a *Acceptor) Tick(now Time) {
	if now > Time(0).Add(Window) {
		a.Raise(now.Add(-Window))
	}
}

// Raise lifts the floor, at most to the ceiling, and forgets the promises that the floor now covers.
func (a *Acceptor) Raise(floor Time) {
	floor = min(floor, a.ceiling)
	if floor <= a.floor {
		return
	}
	a.floor = floor
	for k, c := range a.cells {
		if !c.turn && !a.under().Less(c.promised) {
			delete(a.cells, k)
		}
	}
}

// under is the floor as a ballot. No node draws a ballot equal to it.
func (a *Acceptor) under() Stamp { return Stamp{Time: a.floor} }

// miss notes that a key's copy is damaged. The disk no longer shows what was accepted, but all of it lies at or below
// a.top. So the replica promises a.top, and from then on takes only higher ballots. Like any promise, this one is
// forgotten once the floor has passed it. The next request then promises a.top again, which may be higher by then.
func (a *Acceptor) miss(c cell) cell {
	c.lost, c.promised = a.top, highest(c.promised, a.top)
	c.accepted, c.known = Stamp{}, false
	return c
}

// give takes the key's turn for one request. If too many keys are remembered, the floor rises above the older half of
// the promises.
func (a *Acceptor) give(k string, c cell) {
	if _, there := a.cells[k]; !there && len(a.cells) >= a.limit {
		a.Raise(a.median() + 1)
	}
	c.turn = true
	a.cells[k] = c
}

// back releases the key's turn. It drops the cell if the disk and the floor make the cell redundant.
func (a *Acceptor) back(k string, c cell) {
	if a.cells[k].forget {
		c.accepted, c.known, c.lost = Stamp{}, false, Stamp{}
	}
	c.forget = false
	c.turn, c.writing = false, Stamp{}
	if !a.under().Less(c.promised) || c.known && !c.accepted.Less(c.promised) {
		delete(a.cells, k)
		return
	}
	a.cells[k] = c
}

// Forget drops the cached record state of keys whose copies were discarded. Their promises remain binding, so it keeps
// them.
func (a *Acceptor) Forget(discarded func(k string) bool) {
	for k, c := range a.cells {
		if discarded(k) {
			c.accepted, c.known, c.lost, c.forget = Stamp{}, false, Stamp{}, c.turn
			a.cells[k] = c
		}
	}
	maps.DeleteFunc(a.marks, func(k string, _ mark) bool { return discarded(k) })
	maps.DeleteFunc(a.mends, func(k string, _ uint64) bool { return discarded(k) })
}

// median is the median time of the remembered promises.
func (a *Acceptor) median() Time {
	times := make([]Time, 0, len(a.cells))
	for _, c := range a.cells {
		times = append(times, c.promised.Time)
	}
	slices.Sort(times)
	return times[len(times)/2]
}
