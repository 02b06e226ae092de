package register

import (
	"maps"
	"slices"
)

// MaxProven is how many proven tombstones an acceptor remembers. A tombstone is proven once every replica is known to
// hold it. A proof is the Purge message that announces this. At the limit, the acceptor refuses proofs for other keys,
// and repair sends them again later.
const MaxProven = 1 << 16

// A mark records that every replica of the key durably held a tombstone. The tombstone is due for removal once
// Acceptor.Floor has passed the time of the proof (the field mark.after). From then on, the acceptor refuses all
// ballots and survey results that predate the proof.
type mark struct {
	ballot    Stamp
	epoch     uint64 // the proof holds in this epoch only; other epochs may have other replicas
	after     Time
	unlinking bool // a request to remove the tombstone is in progress
}

func (m mark) due(floor Time) bool { return m.after < floor }

// proves reports whether r is a tombstone that is proven in the given epoch.
func (a *Acceptor) proves(k string, r *Record, epoch uint64) bool {
	if len(a.marks) == 0 || r.Kind != Tombstone {
		return false
	}
	m, marked := a.marks[k]
	return marked && m.ballot == r.Ballot && m.epoch == epoch
}

func (a *Acceptor) unmark(k string, ballot Stamp) {
	if a.marks[k].ballot == ballot {
		delete(a.marks, k)
	}
}

// Proven returns the number of proven tombstones that this acceptor has not removed yet.
func (a *Acceptor) Proven() int { return len(a.marks) }

// Due returns up to maxCount Unlink requests, one for each tombstone that is due for removal. The caller must carry out
// each request or call its Fail method. It calls Fail, for example, if the key's epoch no longer matches the epoch in
// the request.
func (a *Acceptor) Due(maxCount int) []Request {
	var due []Request
	if len(a.marks) == 0 {
		return nil
	}
	for _, k := range slices.Sorted(maps.Keys(a.marks)) { // sorted, so that a simulation is repeatable
		m := a.marks[k]
		if len(due) == maxCount {
			break
		}
		if m.unlinking || !m.due(a.floor) {
			continue
		}
		m.unlinking = true
		a.marks[k] = m
		due = append(due, a.Begin(k, Message{Phase: Unlink, Epoch: m.epoch, Ballot: m.ballot}))
	}
	return due
}

// prove handles a Purge message. It marks the tombstone with the message's ballot as proven, if that tombstone is still
// the newest state here.
func (q *Request) prove(c cell) Step {
	q.leave(c)
	newest := &q.answer.Record
	_, marked := q.a.marks[q.Key]
	switch {
	case newest.Ballot != q.Message.Ballot || newest.Kind != Tombstone || !marked && len(q.a.marks) >= MaxProven:
		return q.refuse(newest.Ballot)
	case !q.a.proves(q.Key, newest, q.Message.Epoch): // keep an existing mark: it is due sooner
		q.a.marks[q.Key] = mark{ballot: newest.Ballot, epoch: q.Message.Epoch, after: q.Message.Evidence}
	}
	return q.acknowledge()
}

// unlink requests the removal of a proven tombstone once the floor has passed mark.after. The request holds the key's
// lock. So no write of the key is queued in the store, and none can arrive before the tombstone is gone.
func (q *Request) unlink(c cell) Step {
	m, newest := q.a.marks[q.Key], &q.answer.Record
	if !q.a.proves(q.Key, newest, q.Message.Epoch) || newest.Ballot != q.Message.Ballot || !m.due(q.a.floor) {
		q.leave(c)
		return q.refuse(newest.Ballot)
	}
	return q.await(UnlinkRecord)
}
