package register

import (
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Phase is what a message asks a replica to do.
type Phase uint8

// The phases:
//   - Look asks for the accepted state; the replica promises nothing.
//   - Prepare and Accept are the two phases of a Paxos round.
//   - Learn delivers a record that is known to be chosen.
//   - Purge announces that every replica holds the key's tombstone, so the tombstone may be removed later.
//   - Unlink removes a tombstone named by an earlier Purge.
//   - Mend replaces a damaged copy.
//
// A node sends Unlink and Mend only to itself.
const (
	Look Phase = iota + 1
	Prepare
	Accept
	Learn
	Purge
	Unlink
	Mend
)

func (p Phase) String() string {
	return [...]string{"none", "look", "prepare", "accept", "learn", "purge", "unlink", "mend"}[p]
}

// A Message is a request from an operation to one replica. The key is not part of it; the caller passes the key
// separately.
type Message struct {
	To    ring.NodeID
	Epoch uint64 // epoch of the replica set that the operation uses
	Round uint32 // rises with each phase of the operation, so that late answers can be ignored
	Phase Phase
	// Unconditional is set in the Prepare of an unconditional write. A replica answers such a Prepare even if its copy
	// is damaged, so that the key can be overwritten.
	Unconditional bool
	// If NoWait is set, the request does not block. It ends without an answer if the key is locked, or if the replica
	// must first raise its ceiling on disk. The ceiling is the upper bound of the replica's ballots. NoWait is never
	// sent to another node.
	NoWait bool
	Ballot Stamp   // the ballot to promise (Prepare), or the tombstone's ballot (Purge, Unlink)
	Record *Record // the record to store, including its ballot (Accept, Learn); read-only
	// Evidence is a time of the hybrid logical clock (see type Time). Its meaning depends on the phase:
	//   - Learn, or a Look sent by a Survey: Evidence is the Survey's start time. (A Survey compares the key's copies.)
	//   - Purge: the tombstone may be removed once the replica's floor (see Answer.Floor) has passed this time.
	//   - Mend: Evidence is set only if the mend's round found no record. It is the highest floor that the other
	//     replicas reported. The mended replica raises its own floor to this time.
	Evidence Time
	// Sources lists the replicas that hold the record's version (Accept, Learn). A receiver that lacks the value's
	// bytes fetches them from a source.
	Sources []ring.NodeID
}

// ballot is the ballot of the proposal that the message belongs to.
func (m *Message) ballot() Stamp {
	if m.Record != nil {
		return m.Record.Ballot
	}
	return m.Ballot
}

// Time is the latest hybrid time in the message. The receiver advances its clock to that time.
func (m *Message) Time() Time { return max(m.ballot().Time, m.Evidence) }

// Reply is how a replica answers a message.
type Reply uint8

// The replies. Shown answers a Look and promises nothing. After Refused, nothing has changed at the replica. After
// Stale, the replica may have stored the message's record, because the epoch can change while the replica processes the
// message.
const (
	Refused  Reply = iota + 1 // rejected because of a higher ballot or the replica's floor
	Stale                     // the message's epoch differs from the replica's epoch
	Shown                     // Record is the newest durable state
	Promised                  // like Shown, and the replica refuses lower ballots from now on
	Accepted                  // the record, or one at least as new, is durable at the replica
)

func (r Reply) String() string {
	return [...]string{"none", "refused", "stale", "shown", "promised", "accepted"}[r]
}

// Answers reports whether r can answer a message of phase p.
func (r Reply) Answers(p Phase) bool {
	switch r {
	case Refused, Stale:
		return true
	case Shown:
		return p == Look
	case Promised:
		return p == Prepare
	default:
		return r == Accepted && p > Prepare
	}
}

// An Answer is one replica's answer to one message. The replica shows and acknowledges only what is on its stable
// storage.
type Answer struct {
	Reply Reply
	// Bound has two uses. In a Refused reply, it is the ballot that the sender's next ballot must exceed. If
	// Damaged is set, it is an upper bound of the ballots that the replica has accepted.
	Bound Stamp
	Epoch uint64 // the replica's epoch; set in Stale
	Floor Time   // the replica refuses ballots at or below this time; set in Shown and Promised
	// Record is set in Shown and Promised. A replica on another node may send only some of the record's fields. Ballot,
	// Version and Kind are always present. History and Metadata are guaranteed only in answers to a Prepare or to a
	// Survey's Look.
	Record Record
	Proven bool // Record is a tombstone that every replica is known to hold; set in Shown and Promised
	// Clock is the replica's hybrid time after it read the record. It is set only in answers to a Survey's Look.
	Clock   Time
	Damaged bool // the replica's copy is unreadable and may be overwritten; set in Promised
}
