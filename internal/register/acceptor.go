package register

import (
	"maps"
	"slices"
	"time"
)

// Window is how long an acceptor remembers a promise that was not followed by an accept. Older ballots are refused.
const Window = 10 * time.Second

// MaxPromises limits the number of keys for which an acceptor remembers promises. At this limit, the acceptor forgets
// its older promises before Window has passed. From then on it refuses their ballots.
const MaxPromises = 1 << 16

// An Acceptor holds what one replica must remember to answer requests for its keys: its promises, and the accepts that
// are being made durable. The records themselves are on disk, and the acceptor does no I/O. Its caller, the runner,
// calls Request.Step, carries out each Step and reports the result. A request that changes a key's state first takes
// the key's turn, a per-key lock.
//
// Promises are not synced to disk. Instead, two timestamps let the acceptor honor promises that it has forgotten,
// deliberately or in a restart:
//   - The ceiling is durable. Every promise, every accept and every ballot that this node generates lies below it.
//   - The floor is in memory. It rises with time, but never above the ceiling. Nothing at or below the floor is
//     promised or accepted.
//
// So the acceptor can forget promises below the floor, which keeps its table small. After a restart, the floor begins
// at the ceiling, above everything that the node may have promised. The acceptor can also forget a promise once a
// record with the promised ballot is durable, because it can read that ballot from the disk. If that record is damaged
// later, the field Acceptor.top still provides an upper bound for the lost ballot.
//
// An Acceptor is not safe for concurrent use: the runner must serialize calls.
type Acceptor struct {
	floor   Time
	ceiling Time
	top     Stamp           // upper bound of all ballots that this replica has ever stored
	cells   map[string]cell // per-key state; at most Acceptor.limit entries, plus keys that are currently locked
	limit   int
	marks   map[string]mark // tombstones that every replica is known to hold, by key; at most MaxProven
	// mends holds, for each damaged key, the sequence number of the latest repair in progress. Storing a record removes
	// the key's entry.
	mends   map[string]uint64
	mendSeq uint64 // number of repairs started so far
}

// A cell is the acceptor's in-memory state for one key.
type cell struct {
	promised Stamp // an accept needs at least this ballot; a prepare needs a higher one
	accepted Stamp // ballot of the newest durable record, or zero if there is none; valid only if known is set
	known    bool
	// If the copy is damaged, the field lost is an upper bound of the ballots that the copy had accepted. The replica
	// treats this bound as a promised ballot. The field is zero if the copy is intact.
	lost    Stamp
	writing Stamp // ballot of the record that is being made durable, or zero
	turn    bool  // a request has locked the key for disk I/O
	forget  bool  // the copy was discarded while the key was locked; do not cache the lock holder's result
}

// NewAcceptor makes the acceptor of a node that has just started. The floor begins at the durable ceiling.
func NewAcceptor(ceiling Time) *Acceptor {
	return &Acceptor{floor: ceiling, ceiling: ceiling, top: Stamp{Time: ceiling}, cells: map[string]cell{}, limit: MaxPromises, marks: map[string]mark{}, mends: map[string]uint64{}}
}

// Floor is the time at or below which nothing is promised or accepted any more.
func (a *Acceptor) Floor() Time { return a.floor }

// Ceiling is the highest ceiling that the acceptor knows to be durable.
func (a *Acceptor) Ceiling() Time { return a.ceiling }

// Promises returns the number of keys that have an in-memory cell.
func (a *Acceptor) Promises() int { return len(a.cells) }

// Covers reports whether t lies below the durable ceiling. This node promises, accepts and issues only stamps below the
// ceiling.
func (a *Acceptor) Covers(t Time) bool { return t < a.ceiling }

// Free reports whether a prepare at time t can proceed at once, without waiting for the key's turn or a higher ceiling.
func (a *Acceptor) Free(k string, t Time) bool { return !a.cells[k].turn && a.Covers(t) }

// Promised is the highest ballot that the acceptor remembers as promised for k, or zero. A promise is forgotten once a
// record with its ballot is durable, or once the floor has passed that ballot.
func (a *Acceptor) Promised(k string) Stamp { return a.cells[k].promised }

// Raised records that a ceiling has become durable.
func (a *Acceptor) Raised(ceiling Time) { a.ceiling = max(a.ceiling, ceiling) }

// Tick raises the floor so that it trails the node's current hybrid time by Window.
func (a *Acceptor) Tick(now Time) {
	if now > Time(0).Add(Window) {
		a.Raise(now.Add(-Window))
	}
}

// Raise lifts the floor, at most to the ceiling, and forgets the promises at or below the new floor.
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

// under returns the floor as a ballot. No node generates a ballot equal to it.
func (a *Acceptor) under() Stamp { return Stamp{Time: a.floor} }

// markDamaged records that a key's copy is damaged. The disk no longer shows which ballots were accepted, but none of them
// exceeds a.top. So the replica treats a.top as a promised ballot, and from then on accepts only higher ballots. Like
// any promise, this one is forgotten once the floor has passed it. The next request then promises a.top again, which
// may be higher by then.
func (a *Acceptor) markDamaged(c cell) cell {
	c.lost, c.promised = a.top, highest(c.promised, a.top)
	c.accepted, c.known = Stamp{}, false
	return c
}

// lockKey locks the key for one request. If a.cells is full, it first raises the floor above the older half of
// the promises.
func (a *Acceptor) lockKey(k string, c cell) {
	if _, there := a.cells[k]; !there && len(a.cells) >= a.limit {
		a.Raise(a.median() + 1)
	}
	c.turn = true
	a.cells[k] = c
}

// unlockKey unlocks the key. It drops the cell if the cell's promise is redundant, that is, no higher than the
// floor or the ballot of the durable record.
func (a *Acceptor) unlockKey(k string, c cell) {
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

// Forget drops the cached record state of keys whose copies were discarded. It keeps the promises for those keys, which
// remain binding.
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
