package register

// A Step is what must happen before a request can be answered.
type Step uint8

// The steps. The caller carries out a step as its comment below describes, and then calls Request.Step again. It
// repeats this until the step is Done.
//
// A key's turn is a per-key lock. The ceiling is a time, kept on disk, that lies above every ballot promised or
// accepted here. The floor is a time at or below which the acceptor refuses all ballots.
const (
	Done         Step = iota // the request is over
	AwaitTurn                // another request has the key's turn: wait until that request is over
	RaiseCeiling             // persist a ceiling above the message's Time, then call Acceptor.CeilingRaised
	LoadRecord               // read the key's newest durable record, then call Loaded, Unreadable or Fail
	StoreRecord              // make the message's record durable, then call Stored or Fail
	UnlinkRecord             // durably remove the tombstone at Message.Ballot, then call Stored or Fail
	GatherRecord             // run a repair round (NewMend) for the key, then call Gathered or Fail
	ClearRecord              // durably discard the damaged copy, which leaves no record, then call Stored or Fail
)

// A Request tracks one message while an acceptor processes it. Requests for the same key run one at a time: while one
// request reads the key's record or makes an accept durable, the others wait. So promises and acknowledgements are
// always based on the newest durable state. Only a Look, which just reads the record, does not wait for the others.
//
// Requests and the Acceptor exist only in memory. A crash loses them, but not the stored records or the ceiling.
type Request struct {
	Key     string
	Message Message

	acceptor  *Acceptor
	holdsTurn bool // the request has the key's turn
	pending   Step // the step whose result the caller has yet to report, or Done
	loaded    bool // answer.Record is what the disk holds
	stored    bool
	mendSeq   uint64 // for a Mend (repair of a damaged copy): its number in Acceptor.mends; 0 before GatherRecord
	gathered  bool   // the caller has passed the repair round's result to Request.Gathered
	done      bool
	answer    Answer
}

// Begin creates the request for a message about key k. It changes nothing yet.
func (a *Acceptor) Begin(k string, m Message) Request {
	return Request{Key: k, Message: m, acceptor: a}
}

// Step returns what must happen next. It keeps returning the same step until the caller has carried it out. A finished
// request always returns Done.
func (q *Request) Step() Step {
	step := q.next()
	if q.Message.NoWait && (step == AwaitTurn || step == RaiseCeiling) {
		q.Fail()
		return Done
	}
	return step
}

func (q *Request) next() Step {
	switch {
	case q.done:
		return Done
	case q.pending != Done:
		return q.pending
	case q.stored:
		return q.finishStored()
	case q.loaded:
		return q.evaluate(q.acceptor.keys[q.Key])
	case q.Message.Phase == Look && q.Message.Evidence != 0 && !q.acceptor.Covers(q.Message.Evidence):
		// This Look belongs to a Survey (a comparison of all copies), and Evidence is the Survey's start time. From now
		// on, the replica's clock must never fall below Evidence (Survey explains why). After a restart, the clock
		// begins at the ceiling, so the ceiling must lie above Evidence.
		return RaiseCeiling
	case q.Message.Phase == Look:
		return q.await(LoadRecord)
	default:
		return q.tryLock()
	}
}

// Answer is the reply once the request is Done. Its Reply is 0 if there is no answer.
func (q *Request) Answer() Answer { return q.answer }

// Loaded gives the request the key's newest durable record, or the zero Record if there is none.
func (q *Request) Loaded(newest Record) {
	q.answer.Record, q.loaded, q.pending = newest, true, Done
}

// Unreadable reports that the key's copy is damaged, and returns whether the request continues. Most requests end here
// without an answer, because a damaged copy must never be reported as absent. Only these requests continue:
//   - A Mend, which repairs the copy.
//   - A prepare for a change that does not depend on the old state (Unconditional). The accepted ballot is unreadable,
//     but the replica knows an upper bound for it, and can promise ballots above that bound.
//   - An accept after such a promise.
func (q *Request) Unreadable() bool {
	proceed := q.Message.Phase == Mend
	switch q.Message.Phase {
	case Prepare:
		proceed = q.Message.Unconditional
	case Accept:
		proceed = !q.acceptor.keys[q.Key].lostBound.IsZero()
	}
	if !proceed {
		q.Fail()
		return false
	}
	q.answer.Damaged, q.loaded, q.pending = true, true, Done
	return true
}

// Stored reports that the requested write or removal is durable.
func (q *Request) Stored() { q.stored, q.pending = true, Done }

// Fail reports that the step failed or was given up. The request is over without an answer. If a record was being
// stored, it may or may not be durable. The next request reads the disk to find out. If the store cannot determine the
// outcome either, that request gets no answer (ErrStateUnknown).
func (q *Request) Fail() {
	writing := q.pending >= StoreRecord && q.pending != GatherRecord
	q.done, q.answer = true, Answer{}
	q.unregister()
	if !q.holdsTurn {
		return
	}
	ks := q.acceptor.keys[q.Key]
	if writing {
		ks.acceptedKnown = false
	}
	q.unlock(ks)
}

// tryLock refuses the request if the state in memory already rules it out. Otherwise it tries to take the key's turn.
func (q *Request) tryLock() Step {
	ks, b := q.acceptor.keys[q.Key], q.Message.ballot()
	if bound := q.minBallot(ks); b.Less(bound) || b == bound && q.Message.Phase == Prepare {
		return q.refuse(bound)
	}
	if ks.locked {
		return AwaitTurn
	}
	if !q.belowCeiling() {
		return RaiseCeiling
	}
	q.acceptor.lockKey(q.Key, ks)
	q.holdsTurn = true
	if ks.acceptedKnown && (q.Message.Phase == Accept || q.Message.Phase == Learn) {
		return q.evaluate(q.acceptor.keys[q.Key])
	}
	return q.await(LoadRecord)
}

// minBallot returns the lower bound for the message's ballot. The ballot of an Accept may equal the bound. The
// ballot of a Prepare must exceed it.
func (q *Request) minBallot(ks keyState) Stamp {
	if q.Message.Phase != Prepare && q.Message.Phase != Accept {
		return Stamp{} // a chosen record may be stored regardless of the replica's promises
	}
	return highest(q.acceptor.floorBallot(), ks.promised, ks.writing, ks.accepted)
}

// belowCeiling reports whether the durable ceiling lies above the ballot that the request will promise or store. The
// ballot of a Mend needs no check, because this node generated it below the ceiling. But a Mend may raise the floor to
// Message.Evidence, so the ceiling must lie above that time.
func (q *Request) belowCeiling() bool {
	switch q.Message.Phase {
	case Prepare, Accept, Learn: // after a restart, the floor begins at the ceiling, above all stored ballots
		return q.acceptor.Covers(q.Message.ballot().Time)
	case Mend:
		return q.acceptor.Covers(q.Message.Evidence)
	default:
		return true
	}
}

// evaluate decides a request once the accepted state is known. Every request but a Look has the key's turn by now.
func (q *Request) evaluate(ks keyState) Step {
	if q.loaded && !q.answer.Damaged {
		ks.accepted, ks.acceptedKnown, ks.lostBound = q.answer.Record.Ballot, true, Stamp{}
	}
	switch q.Message.Phase {
	case Look:
		return q.replyWithRecord(Shown)
	case Prepare:
		if q.answer.Damaged && ks.lostBound.IsZero() {
			ks = q.acceptor.markDamaged(ks)
		}
		return q.promise(ks)
	case Learn:
		return q.learn(ks)
	case Purge:
		return q.markProven(ks)
	case Unlink:
		return q.unlink(ks)
	case Mend:
		return q.install(ks)
	default:
		return q.accept(ks)
	}
}

// promise is the prepare step of an acceptor: "Returns a conflict if it already saw a greater ballot number ...
// persists the ballot number as a promise" (Rystsov 2018, 2.2). This acceptor persists only the ceiling, not each
// promise.
func (q *Request) promise(ks keyState) Step {
	if bound := q.minBallot(ks); !bound.Less(q.Message.Ballot) {
		q.unlock(ks)
		return q.refuse(bound)
	}
	ks.promised = q.Message.Ballot
	q.unlock(ks)
	q.answer.Bound = ks.lostBound
	return q.replyWithRecord(Promised)
}

// accept is the accept step of an acceptor: "Returns a conflict if it already saw a greater ballot number, ... marks
// the received tuple (ballot, value) as the accepted value" (Rystsov 2018, 2.2).
func (q *Request) accept(ks keyState) Step {
	b := q.Message.ballot()
	if bound := q.minBallot(ks); b.Less(bound) {
		q.unlock(ks)
		return q.refuse(bound)
	}
	if b == ks.accepted {
		q.unlock(ks)
		return q.acknowledge()
	}
	ks.promised = b
	return q.write(ks)
}

// write asks the caller to make the message's record durable. The record replaces whatever is here, even a damaged copy
// or a tombstone that is about to be purged.
func (q *Request) write(ks keyState) Step {
	delete(q.acceptor.proofs, q.Key)
	delete(q.acceptor.mends, q.Key)
	ks.writing, ks.lostBound = q.Message.ballot(), Stamp{}
	q.acceptor.maxStored = highest(q.acceptor.maxStored, ks.writing)
	q.acceptor.keys[q.Key] = ks
	return q.await(StoreRecord)
}

// learn stores a record that is known to be chosen, regardless of the replica's promises. Message.Evidence is the start
// time of the Survey (a comparison of all copies) that found the record. If that time is below the floor, learn
// refuses, because a newer tombstone may have been purged here in the meantime. Storing the record could then bring
// back a deleted value.
//
// The start time is checked only once, while the request has the key's turn. Storing the record may be slow, because
// the value's bytes may come from another replica. So the floor may pass the start time before the record is durable.
// That is safe:
//   - Before the check, no newer tombstone was purged here. Such a purge requires a floor above the start time (Survey
//     explains why), so the check would have failed.
//   - After the check, the turn is kept until the record is durable. Until then, this replica cannot store a newer
//     tombstone, and so cannot show one to a Look. A tombstone is purged only after all replicas have shown it. So no
//     replica can purge a newer tombstone meanwhile. A purge at this replica would also have to wait for the turn.
func (q *Request) learn(ks keyState) Step {
	if q.Message.Evidence < q.acceptor.floor {
		q.unlock(ks)
		return q.refuse(q.acceptor.floorBallot())
	}
	if !ks.accepted.Less(q.Message.ballot()) {
		q.unlock(ks)
		return q.acknowledge()
	}
	return q.write(ks)
}

// finishStored answers once the record, or its removal, is durable.
func (q *Request) finishStored() Step {
	ks := q.acceptor.keys[q.Key]
	ks.accepted, ks.acceptedKnown, ks.lostBound = ks.writing, true, Stamp{}
	q.unregister()
	q.unlock(ks)
	return q.acknowledge()
}

func (q *Request) await(step Step) Step {
	q.pending = step
	return step
}

func (q *Request) unlock(ks keyState) {
	q.holdsTurn = false
	q.acceptor.unlockKey(q.Key, ks)
}

// unregister removes this request's entry, if any, from Acceptor.proofs or Acceptor.mends.
func (q *Request) unregister() {
	if q.Message.Phase == Unlink {
		q.acceptor.dropProof(q.Key, q.Message.Ballot)
	}
	if q.mendSeq != 0 && q.acceptor.mends[q.Key] == q.mendSeq {
		delete(q.acceptor.mends, q.Key)
	}
}

func (q *Request) refuse(bound Stamp) Step {
	q.unregister()
	q.answer = Answer{Reply: Refused, Bound: bound}
	q.done = true
	return Done
}

func (q *Request) acknowledge() Step {
	q.unregister()
	q.answer = Answer{Reply: Accepted}
	q.done = true
	return Done
}

// replyWithRecord answers with the record. It also reports the floor. The coordinator assumes that no version purged
// here lies above that floor. So the floor must be read after the record. A floor read earlier might not cover a purge
// between the two reads.
func (q *Request) replyWithRecord(r Reply) Step {
	q.answer.Reply, q.answer.Floor = r, q.acceptor.floor
	q.answer.Proven = q.acceptor.isProven(q.Key, &q.answer.Record, q.Message.Epoch)
	q.done = true
	return Done
}

func highest(s ...Stamp) Stamp {
	top := s[0]
	for _, x := range s[1:] {
		if top.Less(x) {
			top = x
		}
	}
	return top
}
