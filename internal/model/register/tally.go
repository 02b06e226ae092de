package register

import "github.com/estorajed/estorajed/internal/model/ring"

// A tally collects the answers of one phase, and determines whether they form a quorum and agree on a state.
type tally struct {
	set       ring.Set
	votes     ring.Votes
	promises  ring.Votes // like tally.votes, but also counts promises from damaged copies
	lostBound Stamp      // upper bound of the ballots that the damaged copies had accepted
	responses []response // the states that undamaged copies showed
	failed    int        // replicas that refused, or gave no answer
	noRecord  Record     // always zero; a pointer to it represents 'no record'

	responsesBuf [1]response // backing array for responses; saves an allocation if there is one replica
}

// A response is one replica's answer.
type response struct {
	from ring.NodeID
	Answer
}

// reset clears the tally for the next phase.
func (t *tally) reset() {
	t.votes = t.set.Votes()
	t.promises, t.lostBound, t.failed = t.votes, Stamp{}, 0
	if t.responses == nil {
		t.responses = t.responsesBuf[:0]
	}
	t.responses = t.responses[:0]
}

// add records the state that an undamaged copy showed.
func (t *tally) add(from ring.NodeID, answer Answer) {
	t.responses = append(t.responses, response{from, answer})
	t.ack(from)
}

// addDamaged records the promise of a damaged copy. The promise counts towards a quorum only if there are too few
// undamaged copies.
func (t *tally) addDamaged(from ring.NodeID, answer Answer) {
	if !answer.Bound.IsZero() {
		t.promises.Ack(from)
		t.lostBound = highest(t.lostBound, answer.Bound, Stamp{Time: answer.Floor})
	}
}

func (t *tally) ack(from ring.NodeID) {
	t.votes.Ack(from)
	t.promises.Ack(from)
}

func (t *tally) refuseVote(from ring.NodeID) {
	t.votes.Refuse(from)
	t.promises.Refuse(from)
	t.failed++
}

// replicaCount is how many replicas the phase asks.
func (t *tally) replicaCount() (n int) {
	for range t.set.Members() {
		n++
	}
	return n
}

// verdict reports whether the phase has its quorum. It includes promises from damaged copies only if the undamaged
// copies can no longer form a quorum.
func (t *tally) verdict() ring.Verdict {
	if v := t.votes.Verdict(); v != ring.Lost {
		return v
	}
	return t.promises.Verdict()
}

// seen reports whether the replica has shown its state.
func (t *tally) seen(from ring.NodeID) bool {
	for i := range t.responses {
		if t.responses[i].from == from {
			return true
		}
	}
	return false
}

// findAgreed finds a state on which a quorum of the replicas agrees. It returns the state's index in responses, or -1
// for 'no record'. A tombstone that every replica is known to hold (Answer.Proven) counts as 'no record'. Any other
// tombstone is a separate state.
func (t *tally) findAgreed() (int, bool) {
	noRecord := t.set.Votes()
	for i := range t.responses {
		if t.responses[i].Record.Ballot.IsZero() || t.responses[i].Proven {
			noRecord.Ack(t.responses[i].from)
		}
	}
	if noRecord.Verdict() == ring.Won {
		return -1, true
	}
	for i := range t.responses {
		same := t.set.Votes()
		for j := range t.responses {
			if t.responses[i].Record.Ballot == t.responses[j].Record.Ballot {
				same.Ack(t.responses[j].from)
			}
		}
		if same.Verdict() == ring.Won {
			return i, true
		}
	}
	return 0, false
}

func (t *tally) recordAt(i int) *Record {
	if i < 0 {
		return &t.noRecord
	}
	return &t.responses[i].Record
}

// newest returns the record with the highest ballot among the answers, or the zero Record. It also returns the highest
// Answer.Floor among the answers, an upper bound of the versions that those replicas have purged.
func (t *tally) newest() (newest *Record, floor Stamp) {
	newest = &t.noRecord
	for i := range t.responses {
		r := &t.responses[i]
		if newest.Ballot.Less(r.Record.Ballot) {
			newest = &r.Record
		}
		floor = highest(floor, Stamp{Time: r.Floor})
	}
	return newest, floor
}

// isKnownChosen reports whether the collected responses prove that the newest state is chosen. It returns false if a
// quorum agrees only on an older state.
func (t *tally) isKnownChosen(newest *Record) bool {
	i, ok := t.findAgreed()
	if !ok {
		return false
	}
	if i >= 0 {
		return t.responses[i].Record.Ballot == newest.Ballot
	}
	if newest.Ballot.IsZero() {
		return true
	}
	for j := range t.responses {
		if t.responses[j].Proven && t.responses[j].Record.Ballot == newest.Ballot {
			return true
		}
	}
	return false
}

// holders returns the replicas whose record has the same version as the newest record. It returns nil if the record
// carries the value's bytes, or if the value is empty. Nobody needs to fetch the bytes then.
func (t *tally) holders(newest *Record) (nodes []ring.NodeID) {
	if newest.Value.Inline != nil || newest.Value.Length == 0 {
		return nil
	}
	for i := range t.responses {
		if r := &t.responses[i]; r.Record.Version == newest.Version {
			nodes = append(nodes, r.from)
		}
	}
	return nodes
}
