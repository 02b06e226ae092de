package simulation

import (
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// A bulkScript lets one node copy one key in bulk, step by step. Random runs hardly ever reach its races.
type bulkScript struct {
	*script
	receiver, source, witness *node
	c                         *checker
	bulk                      *repair.BulkCopy
}

// newBulkScript writes a key that the receiver misses.
func newBulkScript(t *testing.T) *bulkScript {
	s := &bulkScript{script: newScript(t, 1, 0)}
	s.profile.gossipClocks = false
	s.receiver, s.source, s.witness, s.c = s.absentNode, s.others[0], s.others[1], s.checkers[0]
	s.without(s.receiver, func() { s.mustPut(s.source, 0, put) })
	return s
}

// without runs fn while a node is cut off.
func (s *bulkScript) without(n *node, fn func()) {
	n.away = true
	fn()
	s.runFor(50 * time.Millisecond)
	n.away = false
}

// await starts some work, and runs the simulation until the work calls done.
func (s *bulkScript) await(start func(done func())) {
	s.t.Helper()
	finished, deadline := false, s.now+time.Minute
	start(func() { finished = true })
	s.runUntil(func() bool { return finished || s.now > deadline })
	if s.checkInvariants(); !finished {
		s.t.Fatal("a step of the script did not end")
	}
}

// tell hands a message to a node, bypassing the network.
func (s *bulkScript) tell(n *node, m register.Message) (answer register.Answer) {
	s.t.Helper()
	s.await(func(done func()) {
		s.handleMessage(n, s.c, m, func(a register.Answer, _ error) {
			answer = a
			done()
		})
	})
	return answer
}

// list lists the key at the source, and asks the witness.
func (s *bulkScript) list() {
	rec := s.stored(s.source, 0)
	e := inventory.Entry{Key: s.c.key, Ballot: rec.Ballot, Kind: rec.Kind, Length: rec.Value.Length}
	l := repair.Listing{Epoch: 1, Partition: s.c.part, Entries: []inventory.Entry{e}, Lacking: []key.Key{e.Key}}
	l.Leaves = len(s.source.store.Digest(s.c.part))
	s.bulk = repair.NewBulkCopy(s.receiver.id, s.source.id, s.setOf(s.receiver, s.c), l, s.hashOf)
	if s.bulk.Step() == repair.AskWitnesses {
		s.await(func(done func()) { s.askWitnesses(s.receiver, s.bulk, done) })
	}
}

// fence draws the evidence and sends the fence. A source that ignores the evidence answers like any other Look.
func (s *bulkScript) fence(ignoresEvidence bool) {
	s.await(func(done func()) { s.beginBatch(s.receiver, s.bulk, done) })
	if s.bulk.Step() != repair.SendFence {
		return
	}
	_, m := s.bulk.Fence()
	if ignoresEvidence {
		m.Evidence = 0
	}
	s.bulk.Fenced(s.tell(s.source, m))
}

// read reads the source's record.
func (s *bulkScript) read() register.Record {
	bytes, rec, err := s.readBytes(s.source, s.c)
	if err != nil {
		s.t.Fatal(err)
	}
	rec.Value.Inline = bytes
	return rec
}

// update returns the update for a record that was read, if there is one.
func (s *bulkScript) update(rec register.Record) (register.Message, bool) {
	if s.bulk.Step() != repair.CopyBatch {
		return register.Message{}, false
	}
	return s.bulk.Update(s.monotonicNow(), s.bulk.Batch()[0], rec)
}

// survey starts a survey at the witness.
func (s *bulkScript) survey() (*register.Survey, func(n *node)) {
	survey := register.NewSurvey(s.setOf(s.witness, s.c), s.witness.clock.Time(s.wallClock(s.witness)))
	return survey, func(n *node) { survey.Deliver(n.id, s.tell(n, survey.Outbox()[0])) }
}

// purgeAtReceiver delivers a survey's proof to the receiver, whose floor then passes the proof's time.
func (s *bulkScript) purgeAtReceiver(survey *register.Survey) {
	s.t.Helper()
	proof := survey.Proof()
	if proof == nil {
		s.t.Fatal("the tombstone is not proven")
	}
	s.tell(s.receiver, proof[0])
	s.await(func(done func()) { s.raiseFloor(s.receiver, proof[0].Evidence+1, func(error) { done() }) })
	s.purgeDue(s.receiver)
	s.runFor(50 * time.Millisecond)
	s.checkReceiverIsEmpty()
}

func (s *bulkScript) checkReceiverIsEmpty() {
	s.t.Helper()
	if rec := s.stored(s.receiver, 0); !rec.Ballot.IsZero() {
		s.t.Fatalf("the receiver holds a %v at %v, want no record", rec.Kind, rec.Ballot)
	}
}

// The receiver shows a tombstone to a proof before it draws its evidence, and its clock then jumps ahead. The source
// gets the tombstone only after the read. So only the fence can lift the proof's time above the evidence.
func TestBulkCopyRevivesNoPurgedKey(t *testing.T) {
	for _, tc := range []struct {
		name                      string
		ignoresEvidence, restarts bool
		stalls                    bool // the receiver stalls between the read and the making of the update
	}{
		{name: "the update is late"},
		{name: "the receiver stalls after the read", stalls: true},
		{name: "the source ignores the evidence", ignoresEvidence: true},
		{name: "the source restarts after the read", restarts: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newBulkScript(t)
			s.list()
			s.without(s.source, func() { s.mustDelete(s.witness, 0) })
			survey, look := s.survey()
			look(s.receiver)
			look(s.witness)
			s.receiver.clockOffset += time.Hour
			s.fence(tc.ignoresEvidence)
			rec := s.read()
			m, ok := s.update(rec)
			if !rec.Present() || !ok && !tc.ignoresEvidence {
				t.Fatalf("the source holds a %v, and there is an update: %v; want both the value and its update", rec.Kind, ok)
			}
			if tc.restarts {
				s.crash(s.source)
				s.start(s.source)
			}
			tombstone := s.stored(s.witness, 0)
			s.tell(s.source, register.Message{Epoch: 1, Phase: register.Learn, Record: &tombstone, Evidence: s.source.acceptor.Floor()})
			look(s.source)
			s.purgeAtReceiver(survey)
			if tc.stalls {
				m, ok = s.update(rec)
			}
			if ok {
				s.tell(s.receiver, m)
			}
			s.checkReceiverIsEmpty()
		})
	}
}

func TestBulkCopyLearnsNoUnchosenRecord(t *testing.T) {
	s := newBulkScript(t)
	s.list()
	s.fence(false)
	rec := s.read()
	rec.Ballot.Time = s.source.clock.Time(s.wallClock(s.source)) + 1
	if a := s.tell(s.source, register.Message{Epoch: 1, Phase: register.Accept, Record: &rec}); a.Reply != register.Accepted {
		t.Fatalf("the source answers %v, want it to accept the higher ballot", a.Reply)
	}
	if m, ok := s.update(s.read()); ok {
		s.tell(s.receiver, m)
	}
	s.checkReceiverIsEmpty()
}

func TestBulkCopyBringsNoPurgedTombstoneBack(t *testing.T) {
	s := newBulkScript(t)
	s.mustDelete(s.witness, 0)
	s.repairAll()
	survey, look := s.survey()
	for _, n := range s.nodes {
		look(n)
	}
	s.purgeAtReceiver(survey)
	s.list()
	s.await(func(done func()) { s.stepBulkCopy(s.receiver, s.source, s.bulk, done) })
	s.checkReceiverIsEmpty()
}
