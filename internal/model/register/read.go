package register

import "github.com/estorajed/estorajed/internal/model/ring"

// NewRead begins a read. The read starts with a Look phase: it asks a majority of the replicas for their states,
// without requesting promises. If all of them show the same ballot, the state is chosen, and the read ends without
// generating a ballot or writing anything. If the ballots differ, a write is probably in flight, so the read repeats
// the Look phase. If the ballots still differ, the read settles the newest state: it proposes that state again at a new
// ballot, to make it chosen. If that round is refused, the read returns to the Look phase. It does not simply propose
// again, because concurrent readers could then preempt each other forever.
func NewRead() *Operation { return &Operation{lookNext: true} }

// NewSettle begins an operation that settles the newest state, even if that state is already known to be chosen.
// Afterwards all replicas that accepted the proposal hold the same record. If the operation finds no record, it writes
// nothing.
func NewSettle() *Operation { return &Operation{task: task{waitForRecord: true}} }

// awaitsRecord reports whether an operation from NewSettle must wait for more promises even if it has a quorum. It
// waits until a replica shows a record, or until every replica has answered or failed. Without this wait, the operation
// would never find a record held only by the slowest replica.
func (o *Operation) awaitsRecord() bool {
	if !o.task.waitForRecord || o.stage != preparing {
		return false
	}
	newest, _ := o.tally.newest()
	return newest.Ballot.IsZero() && len(o.tally.responses)+o.tally.failed < o.tally.replicaCount()
}

// compareLooks continues the read once a quorum of replicas have shown their states.
func (o *Operation) compareLooks() {
	if o.stage == idle {
		o.compareLateLook()
		return
	}
	if !o.checkQuorum() {
		return
	}
	if i, ok := o.tally.findAgreed(); ok {
		o.finish(result{record: o.tally.recordAt(i)})
		return
	}
	o.stage = idle
	o.failedLooks++
	if o.failedLooks > looksMax {
		o.failedLooks, o.lookNext = 0, false
	}
}

// compareLateLook handles an answer that arrives during the pause between two rounds. If a quorum now agrees, the next
// round is unnecessary.
func (o *Operation) compareLateLook() {
	if i, ok := o.tally.findAgreed(); ok {
		o.finish(result{record: o.tally.recordAt(i)})
	}
}

// settle proposes the newest state again, at this operation's ballot. If the proposal is accepted, res is the outcome.
func (o *Operation) settle(newest *Record, res result) {
	rec := *newest
	rec.Ballot = o.rounds.ballot
	o.propose(rec, o.tally.holders(newest), res)
	o.proposal.settling = true
}

// propose starts this round's accept phase for r. If r is accepted, res is the outcome. Replicas that lack
// the value's bytes fetch them from sources.
func (o *Operation) propose(r Record, sources []ring.NodeID, res result) {
	if o.proposal.record == nil {
		o.proposal.record = &o.proposal.buf
	} else {
		o.proposal.record = new(Record) // messages in flight may still point to the previous proposal
	}
	*o.proposal.record, o.proposal.settling, o.proposal.blind = r, false, false
	o.proposal.count++
	res.record = o.proposal.record
	o.proposal.onAccept = res
	o.beginPhase(accepting, Message{Phase: Accept, Record: o.proposal.record, Sources: sources})
}
