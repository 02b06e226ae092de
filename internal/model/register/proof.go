package register

import (
	"maps"
	"slices"
)

// MaxProven is how many proven tombstones an acceptor remembers. A tombstone is proven once every replica is known to
// hold it. Repair announces that fact in a Purge message, called a proof. An acceptor that holds MaxProven proofs
// refuses those for further keys, and repair sends them again later.
const MaxProven = 1 << 16

// A tombstoneProof records that every replica of the key durably held a tombstone. The acceptor must keep the
// tombstone as long as a late message could bring back the deleted value. Such a message has a time at or before
// provenAt, the time of the proof. The acceptor refuses all ballots and Learn messages that are older than its floor, a
// time that only rises. So the tombstone is due for removal once the floor has passed provenAt.
type tombstoneProof struct {
	ballot    Stamp
	epoch     uint64 // the proof holds in this epoch only; other epochs may have other replicas
	provenAt  Time
	unlinking bool // a request to remove the tombstone is in progress
}

func (p tombstoneProof) due(floor Time) bool { return p.provenAt < floor }

// isProven reports whether r is a tombstone that is proven in the given epoch.
func (a *Acceptor) isProven(k string, r *Record, epoch uint64) bool {
	if len(a.proofs) == 0 || r.Kind != Tombstone {
		return false
	}
	p, ok := a.proofs[k]
	return ok && p.ballot == r.Ballot && p.epoch == epoch
}

func (a *Acceptor) dropProof(k string, ballot Stamp) {
	if a.proofs[k].ballot == ballot {
		delete(a.proofs, k)
	}
}

// Proven returns the number of proven tombstones that this acceptor has not removed yet.
func (a *Acceptor) Proven() int { return len(a.proofs) }

// DueUnlinks returns up to maxCount Unlink requests, one for each tombstone that is due for removal. The caller must
// carry out each request or call its Fail method. For example, the caller must call Fail if the key's epoch no longer
// matches the request's epoch.
func (a *Acceptor) DueUnlinks(maxCount int) []Request {
	var due []Request
	if len(a.proofs) == 0 {
		return nil
	}
	for _, k := range slices.Sorted(maps.Keys(a.proofs)) { // sorted, so that a simulation is repeatable
		p := a.proofs[k]
		if len(due) == maxCount {
			break
		}
		if p.unlinking || !p.due(a.floor) {
			continue
		}
		p.unlinking = true
		a.proofs[k] = p
		due = append(due, a.Begin(k, Message{Phase: Unlink, Epoch: p.epoch, Ballot: p.ballot}))
	}
	return due
}

// markProven handles a Purge message. It marks the tombstone with the message's ballot as proven, if that tombstone is
// still the newest state here.
func (q *Request) markProven(ks keyState) Step {
	q.unlock(ks)
	newest := &q.answer.Record
	_, hasProof := q.acceptor.proofs[q.Key]
	switch {
	case newest.Ballot != q.Message.Ballot || newest.Kind != Tombstone || !hasProof && len(q.acceptor.proofs) >= MaxProven:
		return q.refuse(newest.Ballot)
	case !q.acceptor.isProven(q.Key, newest, q.Message.Epoch): // keep an existing proof: it is due sooner
		q.acceptor.proofs[q.Key] = tombstoneProof{ballot: newest.Ballot, epoch: q.Message.Epoch, provenAt: q.Message.Evidence}
	}
	return q.acknowledge()
}

// unlink handles an Unlink request. It tells the caller to remove a proven tombstone from the disk, if that tombstone
// is due. The request holds the key's lock. So no write of the key is queued in the store, and none can arrive before
// the tombstone is gone.
func (q *Request) unlink(ks keyState) Step {
	p, newest := q.acceptor.proofs[q.Key], &q.answer.Record
	if !q.acceptor.isProven(q.Key, newest, q.Message.Epoch) || newest.Ballot != q.Message.Ballot || !p.due(q.acceptor.floor) {
		q.unlock(ks)
		return q.refuse(newest.Ballot)
	}
	return q.await(UnlinkRecord)
}
