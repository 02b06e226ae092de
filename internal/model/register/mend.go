package register

import (
	"github.com/estorajed/estorajed/internal/model/ring"
)

// NewMend starts a mend: the Paxos round that decides what replaces a damaged copy on this node (self). It asks only
// the other replicas, since this node cannot read its own record. Any majority of the others overlaps every quorum,
// even a quorum that included this node. With three replicas, for example, the mend needs both others, and every quorum
// contains one of them. While the key's partition moves to other nodes, the overlap with every quorum holds for both
// the current and the next replica set.
//
// Consider a proposal with a lower ballot than the mend. Its quorum shares a replica with the mend's majority. If the
// proposal reaches that replica first, the replica shows the accepted record to the mend. If the mend's prepare arrives
// first, the replica refuses the proposal. So if the proposal ever succeeds, the mend has seen its record.
//
// Merely reading the other copies would not be enough. This node may have acknowledged an accept and then lost the
// record, while the same accept is still on its way to another replica. If that replica accepts after the read, the
// write may reach a quorum that counts this node. But this node's repaired copy would lack the record.
//
// Once the operation is decided, State returns the record to install. That record carries the mend's ballot. Each
// replica also reports its floor: the time up to which it may have purged tombstones. If the mend finds no record,
// Floor returns the highest floor among the replicas that promised.
func NewMend(self ring.NodeID) *Operation { return &Operation{task: task{damagedNode: self}} }

// Floor is the highest floor among the answers that decided the operation. It is 0 if the operation found a record.
func (o *Operation) Floor() Time { return o.result.floor }

// A MendResult is the outcome of a mend's round.
type MendResult struct {
	Epoch   uint64 // epoch of the replica set that the round used
	Record  Record // the record to install; zero if the key has none
	Sources []ring.NodeID
	Floor   Time // see Operation.Floor
}

// Gathered passes the outcome of a mend's round to the Mend request that asked for the round.
func (q *Request) Gathered(res MendResult) {
	q.Message.Epoch, q.Message.Sources, q.gathered, q.pending = res.Epoch, res.Sources, true, Done
	if res.Record.Ballot.IsZero() {
		q.Message.Evidence = res.Floor
		return
	}
	q.Message.Record = &res.Record
}

// install replaces a damaged copy, in two steps. First it notes the mend in Acceptor.mends, unlocks the key and asks
// the caller to run the round. The caller then takes a new ballot from this node's clock, which is never behind any
// ballot that the node has stored. So the round's ballot exceeds the lost record's ballot.
//
// Second, install stores the round's outcome, but only if nothing else was stored meanwhile. A record stored meanwhile
// may be newer than the outcome. Even if that record has been damaged in turn, the outcome must not replace it.
func (q *Request) install(ks keyState) Step {
	switch {
	case !q.answer.Damaged: // the copy is no longer damaged
		q.unlock(ks)
		return q.acknowledge()
	case !q.gathered:
		q.acceptor.mendSeq++
		q.mendSeq = q.acceptor.mendSeq
		q.acceptor.mends[q.Key] = q.mendSeq
		q.unlock(ks)
		q.loaded, q.answer = false, Answer{}
		return q.await(GatherRecord)
	case q.acceptor.mends[q.Key] != q.mendSeq:
		q.unlock(ks)
		return q.refuse(ks.accepted)
	case q.Message.Record == nil: // adopt the other replicas' highest floor, which covers every tombstone they purged
		q.acceptor.RaiseFloor(q.Message.Evidence)
		return q.await(ClearRecord)
	}
	return q.write(ks)
}
