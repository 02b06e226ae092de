package register

import (
	"maps"
	"slices"
	"time"
)

// PromiseWindow is how long an acceptor remembers a promise that was not followed by an accept. Ballots older than this
// window are refused.
const PromiseWindow = 10 * time.Second

// MaxPromises limits the number of keys for which an acceptor remembers promises. At this limit, the acceptor forgets
// its older promises before PromiseWindow has passed. From then on it refuses the ballots of the forgotten promises.
const MaxPromises = 1 << 16

// An Acceptor holds what one replica must remember to answer requests for its keys: its promises, and the accepts that
// are being made durable. The records themselves are on disk, and the acceptor does no I/O. The code that drives the
// acceptor is called the runner. It gets each Step from Request.Step, carries it out and reports the result. A request
// that changes a key's state first takes the key's turn, a per-key lock.
//
// Promises are not synced to disk. Instead, two timestamps keep a promise in force after it was dropped from memory or
// lost in a restart:
//   - The ceiling is durable. This node promises, accepts and generates only ballots below the ceiling.
//   - The floor is in memory. It rises with time, but never above the ceiling. Nothing at or below the floor is
//     promised or accepted.
//
// A promise below the floor is redundant, since the floor alone rules out all lower ballots. So the acceptor forgets
// such promises, which saves memory. After a restart, the floor begins at the ceiling, above everything that the node
// may have promised. The acceptor can also forget a promise once a record with the promised ballot is durable, because
// it can read that ballot from the disk. If that record is damaged later, the field Acceptor.maxStored still provides
// an upper bound for the lost ballot.
//
// An Acceptor is not safe for concurrent use: the runner must serialize calls.
type Acceptor struct {
	floor     Time
	ceiling   Time
	maxStored Stamp               // upper bound of all ballots that this replica has ever stored
	keys      map[string]keyState // at most maxKeys entries, plus keys that are currently locked
	maxKeys   int
	proofs    map[string]tombstoneProof // tombstones that every replica is known to hold, by key; at most MaxProven
	// mends holds, for each damaged key, the sequence number of the latest mend in progress. A mend is a Paxos round
	// that replaces a damaged copy. Storing a record removes the key's entry, which cancels the mend.
	mends   map[string]uint64
	mendSeq uint64 // number of mends started so far
}

// A keyState is the acceptor's in-memory state for one key.
type keyState struct {
	promised      Stamp // an accept needs at least this ballot; a prepare needs a higher one
	accepted      Stamp // ballot of the newest durable record, or zero if there is none; valid only if acceptedKnown
	acceptedKnown bool
	// If the copy is damaged, lostBound is an upper bound of the ballots that the copy had accepted. The replica
	// treats this bound as a promised ballot. The field is zero if the copy is intact.
	lostBound Stamp
	writing   Stamp // ballot of the record that is being made durable, or zero
	locked    bool  // a request has locked the key (holds its turn) for disk I/O
	discarded bool  // Forget ran while the key was locked, so what the lock holder read or wrote is gone
}

// NewAcceptor makes the acceptor of a node that has just started. The floor begins at the durable ceiling.
func NewAcceptor(ceiling Time) *Acceptor {
	return &Acceptor{floor: ceiling, ceiling: ceiling, maxStored: Stamp{Time: ceiling}, keys: map[string]keyState{}, maxKeys: MaxPromises, proofs: map[string]tombstoneProof{}, mends: map[string]uint64{}}
}

// Floor is the time at or below which nothing is promised or accepted any more.
func (a *Acceptor) Floor() Time { return a.floor }

// Ceiling is the highest ceiling that the acceptor knows to be durable.
func (a *Acceptor) Ceiling() Time { return a.ceiling }

// Promises returns the number of keys that have a keyState in memory.
func (a *Acceptor) Promises() int { return len(a.keys) }

// Covers reports whether t lies below the durable ceiling. This node promises, accepts and issues only stamps below the
// ceiling.
func (a *Acceptor) Covers(t Time) bool { return t < a.ceiling }

// CanPrepareNow reports whether a prepare at time t can proceed at once, without waiting for the key's turn or a higher
// ceiling.
func (a *Acceptor) CanPrepareNow(k string, t Time) bool { return !a.keys[k].locked && a.Covers(t) }

// Promised is the highest ballot that the acceptor remembers as promised for k, or zero. A promise is forgotten once a
// record with its ballot is durable, or once the floor has passed that ballot.
func (a *Acceptor) Promised(k string) Stamp { return a.keys[k].promised }

// CeilingRaised records that a ceiling has become durable.
func (a *Acceptor) CeilingRaised(ceiling Time) { a.ceiling = max(a.ceiling, ceiling) }

// Rewind lowers the floor and the ceiling to at most t. No ballot above t may have been stored here, or been promised
// to a proposer that can still use it.
func (a *Acceptor) Rewind(t Time) {
	a.floor, a.ceiling = min(a.floor, t), min(a.ceiling, t)
	if a.maxStored.Time > t {
		a.maxStored = Stamp{Time: t}
	}
}

// Tick raises the floor so that it trails the node's current hybrid time by PromiseWindow.
func (a *Acceptor) Tick(now Time) {
	if now > Time(0).Add(PromiseWindow) {
		a.RaiseFloor(now.Add(-PromiseWindow))
	}
}

// RaiseFloor lifts the floor, at most to the ceiling, and forgets the promises at or below the new floor.
func (a *Acceptor) RaiseFloor(floor Time) {
	floor = min(floor, a.ceiling)
	if floor <= a.floor {
		return
	}
	a.floor = floor
	for k, ks := range a.keys {
		if !ks.locked && !a.floorBallot().Less(ks.promised) {
			delete(a.keys, k)
		}
	}
}

// floorBallot returns the floor as a ballot. Its node number is 0, so no node generates a ballot equal to it.
func (a *Acceptor) floorBallot() Stamp { return Stamp{Time: a.floor} }

// markDamaged records that a key's copy is damaged. The disk no longer shows which ballots were accepted, but none of
// them exceeds a.maxStored. So the replica treats a.maxStored as a promised ballot, and from then on accepts only
// higher ballots. Like any promise, this one is forgotten once the floor has passed it. If the copy is still damaged,
// the next prepare calls markDamaged again and gets a new bound, which may be higher.
func (a *Acceptor) markDamaged(ks keyState) keyState {
	ks.lostBound, ks.promised = a.maxStored, highest(ks.promised, a.maxStored)
	ks.accepted, ks.acceptedKnown = Stamp{}, false
	return ks
}

// lockKey locks the key for one request. If a.keys is full, lockKey first makes room: it raises the floor until the
// older half of the promises is forgotten.
func (a *Acceptor) lockKey(k string, ks keyState) {
	if _, ok := a.keys[k]; !ok && len(a.keys) >= a.maxKeys {
		a.RaiseFloor(a.medianPromiseTime() + 1)
	}
	ks.locked = true
	a.keys[k] = ks
}

// unlockKey unlocks the key. It drops the keyState if the key's promise is redundant. A promise is redundant once the
// floor or the durable record's ballot has reached it.
func (a *Acceptor) unlockKey(k string, ks keyState) {
	if a.keys[k].discarded {
		ks.accepted, ks.acceptedKnown, ks.lostBound = Stamp{}, false, Stamp{}
	}
	ks.discarded = false
	ks.locked, ks.writing = false, Stamp{}
	if !a.floorBallot().Less(ks.promised) || ks.acceptedKnown && !ks.accepted.Less(ks.promised) {
		delete(a.keys, k)
		return
	}
	a.keys[k] = ks
}

// Forget is called when the copies of some keys were discarded from the disk. It drops what the acceptor knows about
// those copies. It keeps the promises for those keys, because they remain binding.
func (a *Acceptor) Forget(discarded func(k string) bool) {
	for k, ks := range a.keys {
		if discarded(k) {
			ks.accepted, ks.acceptedKnown, ks.lostBound, ks.discarded = Stamp{}, false, Stamp{}, ks.locked
			a.keys[k] = ks
		}
	}
	maps.DeleteFunc(a.proofs, func(k string, _ tombstoneProof) bool { return discarded(k) })
	maps.DeleteFunc(a.mends, func(k string, _ uint64) bool { return discarded(k) })
}

// medianPromiseTime is the median time of the remembered promises.
func (a *Acceptor) medianPromiseTime() Time {
	times := make([]Time, 0, len(a.keys))
	for _, ks := range a.keys {
		times = append(times, ks.promised.Time)
	}
	slices.Sort(times)
	return times[len(times)/2]
}
