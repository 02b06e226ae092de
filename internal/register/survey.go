package register

import (
	"slices"

	"github.com/estorajed/estorajed/internal/ring"
)

// A Survey compares all copies of a key, in one epoch, for repair. A state that is known to be chosen may be sent to
// replicas that lack it. A tombstone that all replicas hold may be purged. The runner sends Outbox, delivers the
// answers, and sends what CatchUp and Proof return. It may stop or stall at any point.
//
// Old evidence must not bring back a deleted value. So each question carries the hybrid time at which the survey began,
// and the replica merges that time before it reads its copy. Suppose that the replica shows a state older than some
// tombstone. Then it stores that tombstone later, after its clock has passed the survey's beginning. A proof of the
// tombstone is dated at or above that clock. So wherever the tombstone has been purged, the floor has passed the
// survey's beginning, and the acceptor refuses the older evidence.
type Survey struct {
	set       ring.Set
	began     Time
	responses []response
	clock     Time // latest clock among the answers
}

// NewSurvey begins a survey of the given replica set. now is the asker's hybrid time, and must not be 0.
func NewSurvey(set ring.Set, now Time) *Survey { return &Survey{set: set, began: now} }

// Outbox returns one question for each replica.
func (s *Survey) Outbox() []Message {
	var out []Message
	for node := range s.set.Members() {
		out = append(out, Message{To: node, Epoch: s.set.Epoch, Phase: Look, Evidence: s.began})
	}
	return out
}

// Deliver takes in an answer and tells whether it counts. Only the first answer of a replica counts. Its clock must not
// lie below the survey's beginning. Otherwise the replica did not merge that time, or does not report its clock, and a
// proof would be dated too early.
func (s *Survey) Deliver(from ring.NodeID, a Answer) bool {
	if a.Reply != Shown || a.Clock < s.began || s.response(from) != nil || !s.set.Holds(from) {
		return false
	}
	a.Record.Value.Inline, a.Record.Value.Stage = nil, Stamp{}
	s.responses = append(s.responses, response{from, a})
	s.clock = max(s.clock, a.Clock)
	return true
}

// Complete tells whether every replica has answered.
func (s *Survey) Complete() bool {
	for node := range s.set.Members() {
		if s.response(node) == nil {
			return false
		}
	}
	return true
}

func (s *Survey) response(node ring.NodeID) *response {
	i := slices.IndexFunc(s.responses, func(t response) bool { return t.from == node })
	if i < 0 {
		return nil
	}
	return &s.responses[i]
}

// Verdict tells whether the newest state among the answers is known to be chosen. Won means chosen. Lost means that the
// state should be settled. Open means that too few replicas have answered. If the key has no record, or only a proven
// tombstone, the state is the zero Record.
func (s *Survey) Verdict() (ring.Verdict, Record) {
	all, none := s.set.Votes(), s.set.Votes()
	var newest Record
	for i := range s.responses {
		t := &s.responses[i]
		all.Ack(t.from)
		if t.Record.Ballot.IsZero() || t.Proven {
			none.Ack(t.from)
		}
		if newest.Ballot.Less(t.Record.Ballot) {
			newest = t.Record
		}
	}
	if all.Verdict() != ring.Won {
		return ring.Open, Record{}
	}
	if none.Verdict() == ring.Won && (newest.Ballot.IsZero() || s.proven(newest.Ballot)) {
		return ring.Won, Record{}
	}
	if s.holders(newest.Ballot) {
		return ring.Won, newest
	}
	return ring.Lost, newest
}

// holders tells whether a quorum showed that ballot.
func (s *Survey) holders(ballot Stamp) bool {
	same := s.set.Votes()
	for i := range s.responses {
		if s.responses[i].Record.Ballot == ballot {
			same.Ack(s.responses[i].from)
		}
	}
	return same.Verdict() == ring.Won
}

func (s *Survey) proven(ballot Stamp) bool {
	return slices.ContainsFunc(s.responses, func(t response) bool { return t.Proven && t.Record.Ballot == ballot })
}

// CatchUp returns the message by which a replica learns the chosen state. The replica need not have answered. The
// result behind is false if the replica showed the chosen state, or if no state is known to be chosen. The runner may
// fill in Record.Value.Inline.
func (s *Survey) CatchUp(node ring.NodeID) (m Message, behind bool) {
	v, chosen := s.Verdict()
	if t := s.response(node); v != ring.Won || chosen.Ballot.IsZero() || t != nil && t.Record.Ballot == chosen.Ballot {
		return Message{}, false
	}
	m = Message{To: node, Epoch: s.set.Epoch, Phase: Learn, Record: &chosen, Evidence: s.began}
	for i := range s.responses {
		if s.responses[i].Record.Version == chosen.Version {
			m.Sources = append(m.Sources, s.responses[i].from)
		}
	}
	return m, true
}

// Proof returns the messages that tell every replica that all of them hold the key's tombstone. It returns none unless
// all replicas showed a tombstone at the same ballot, in an epoch in which the partition does not move. A majority
// would not be enough: a replica without the tombstone may still hold the deleted value.
func (s *Survey) Proof() []Message {
	if len(s.set.Next) > 0 || len(s.responses) == 0 || !s.Complete() {
		return nil
	}
	tombstone := &s.responses[0].Record
	for i := range s.responses {
		if r := &s.responses[i].Record; r.Kind != Tombstone || r.Ballot != tombstone.Ballot {
			return nil
		}
	}
	var out []Message
	for node := range s.set.Members() {
		out = append(out, Message{To: node, Epoch: s.set.Epoch, Phase: Purge, Ballot: tombstone.Ballot, Evidence: max(s.clock, tombstone.Ballot.Time)})
	}
	return out
}
