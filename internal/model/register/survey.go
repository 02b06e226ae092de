package register

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Survey compares all copies of a key, in one epoch, for repair. A state that is known to be chosen may be sent to
// replicas that lack it. A tombstone that all replicas hold may be purged. The caller sends the messages from Outbox,
// delivers the answers, and sends the messages from CatchUp and Proof. The caller may stop or stall at any point.
//
// The result of an old survey must not bring back a deleted value. To prevent this, each request carries the survey's
// start time, and the replica advances its clock to that time before it reads its copy.
//
// Suppose that a replica answers the survey with a value, and that the key is then deleted. The survey has advanced
// that replica's clock. So the clock is past the survey's start when the replica stores the tombstone. Before the
// tombstone is purged, every replica must confirm that it holds the tombstone. These confirmations are the proof (see
// Proof). Each confirmation carries its sender's clock. The proof gets a time that is no earlier than any of these
// clocks. So the proof's time is also past the survey's start.
//
// Each replica keeps a time called the floor (Acceptor.Floor). It refuses the result of any survey that started before
// the floor. A replica purges the tombstone only after its floor has passed the proof's time. So a replica that has
// purged the tombstone has a floor above the survey's start, and refuses the survey's result. The deleted value cannot
// come back.
type Survey struct {
	set       ring.Set
	began     Time
	responses []response
	maxClock  Time // latest clock among the answers
}

// NewSurvey begins a survey of the given replica set. The start time is the caller's current hybrid time, which must
// not be 0.
func NewSurvey(set ring.Set, now Time) *Survey { return &Survey{set: set, began: now} }

// Outbox returns one Look message for each replica.
func (s *Survey) Outbox() []Message {
	var out []Message
	for node := range s.set.Members() {
		out = append(out, Message{To: node, Epoch: s.set.Epoch, Phase: Look, Evidence: s.began})
	}
	return out
}

// Deliver records an answer and returns false if the answer was ignored. Only the first valid answer from each replica
// is used. An answer is invalid if Answer.Clock lies below the survey's start time: the replica did not advance its
// clock, or did not report it. A proof based on such an answer could let a tombstone be purged too early.
func (s *Survey) Deliver(from ring.NodeID, a Answer) bool {
	if a.Reply != Shown || a.Clock < s.began || s.response(from) != nil || !s.set.Holds(from) {
		return false
	}
	a.Record.Value.Inline, a.Record.Value.Stage = nil, Stamp{}
	s.responses = append(s.responses, response{from, a})
	s.maxClock = max(s.maxClock, a.Clock)
	return true
}

// Complete reports whether every replica has answered.
func (s *Survey) Complete() bool {
	for node := range s.set.Members() {
		if s.response(node) == nil {
			return false
		}
	}
	return true
}

func (s *Survey) response(node ring.NodeID) *response {
	i := slices.IndexFunc(s.responses, func(resp response) bool { return resp.from == node })
	if i < 0 {
		return nil
	}
	return &s.responses[i]
}

// Verdict reports whether the newest state among the answers is known to be chosen. Won means chosen. Lost means that
// the state should be proposed again (NewSettle). Open means that too few replicas have answered. Verdict also returns
// the newest state, which is the zero Record if the key has no record.
//
// A replica may show a tombstone with Answer.Proven set. That tombstone is about to be purged, so Verdict treats the
// answer as if it showed no record.
func (s *Survey) Verdict() (ring.Verdict, Record) {
	answered, noRecord := s.set.Votes(), s.set.Votes()
	var newest Record
	for i := range s.responses {
		resp := &s.responses[i]
		answered.Ack(resp.from)
		if resp.Record.Ballot.IsZero() || resp.Proven {
			noRecord.Ack(resp.from)
		}
		if newest.Ballot.Less(resp.Record.Ballot) {
			newest = resp.Record
		}
	}
	if answered.Verdict() != ring.Won {
		return ring.Open, Record{}
	}
	if noRecord.Verdict() == ring.Won && (newest.Ballot.IsZero() || s.isProven(newest.Ballot)) {
		return ring.Won, Record{}
	}
	if s.quorumHolds(newest.Ballot) {
		return ring.Won, newest
	}
	return ring.Lost, newest
}

// quorumHolds reports whether a quorum showed the given ballot.
func (s *Survey) quorumHolds(ballot Stamp) bool {
	same := s.set.Votes()
	for i := range s.responses {
		if s.responses[i].Record.Ballot == ballot {
			same.Ack(s.responses[i].from)
		}
	}
	return same.Verdict() == ring.Won
}

func (s *Survey) isProven(ballot Stamp) bool {
	return slices.ContainsFunc(s.responses, func(resp response) bool { return resp.Proven && resp.Record.Ballot == ballot })
}

// CatchUp returns a Learn message that carries the chosen state to the given replica. That replica need not have
// answered the survey. isBehind is false if the replica showed the chosen state, or if no state is known to be chosen.
// The caller may fill in Record.Value.Inline.
func (s *Survey) CatchUp(node ring.NodeID) (m Message, isBehind bool) {
	v, chosen := s.Verdict()
	if resp := s.response(node); v != ring.Won || chosen.Ballot.IsZero() || resp != nil && resp.Record.Ballot == chosen.Ballot {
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

// Proof returns one Purge message per replica, announcing that all replicas hold the key's tombstone. It returns nil
// while the partition is moving. It also returns nil unless all replicas showed a tombstone at the same ballot. A
// majority would not be enough: a replica without the tombstone may still hold the deleted value.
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
		out = append(out, Message{To: node, Epoch: s.set.Epoch, Phase: Purge, Ballot: tombstone.Ballot, Evidence: max(s.maxClock, tombstone.Ballot.Time)})
	}
	return out
}
