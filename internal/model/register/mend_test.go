package register

import (
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// beginMend starts a Mend request, which repairs a damaged copy. It returns once the request asks for a Paxos round
// among the other replicas.
func beginMend(t *testing.T, a *Acceptor) *Request {
	t.Helper()
	q := a.Begin("k", Message{Phase: Mend})
	if s := q.Step(); s != LoadRecord || !q.Unreadable() {
		t.Fatalf("step %d", s)
	}
	if s := q.Step(); s != GatherRecord {
		t.Fatalf("step %d, want GatherRecord", s)
	}
	return &q
}

// resumeMend resumes q after the Paxos round, reports that the copy is still damaged, and returns the next step.
func resumeMend(t *testing.T, q *Request) Step {
	t.Helper()
	if s := q.Step(); s != LoadRecord || !q.Unreadable() {
		t.Fatalf("step %d after the round", s)
	}
	return q.Step()
}

func TestMendedCopyTakesRecordOfTheOthers(t *testing.T) {
	a := NewAcceptor(0)
	a.CeilingRaised(100)
	q := beginMend(t, a)
	q.Gathered(MendResult{Epoch: 1, Record: Record{Ballot: bal(20, 1), Kind: Data}})
	if s := resumeMend(t, q); s != StoreRecord || q.Message.Record.Ballot != bal(20, 1) {
		t.Fatalf("step %d", s)
	}
	q.Stored()
	if q.Step() != Done || q.Answer().Reply != Accepted {
		t.Errorf("answer %+v, want Accepted", q.Answer())
	}
	c := testCopy{a: a, disk: *q.Message.Record}
	if late := c.ask(accept(bal(19, 2))); late.Reply != Refused {
		t.Errorf("accept below the repaired record's ballot: got %+v, want Refused", late)
	}
}

// A replica refuses ballots at or below its floor, and purges only records below it. The repaired replica must adopt
// the highest floor of the other replicas, so that purged records cannot come back.
func TestMendWithoutRecordRaisesFloor(t *testing.T) {
	a := NewAcceptor(0)
	a.CeilingRaised(100)
	q := beginMend(t, a)
	q.Gathered(MendResult{Epoch: 1, Floor: 150})
	if s := q.Step(); s != RaiseCeiling || q.Message.Time() != 150 {
		t.Fatalf("step %d with time %d, want RaiseCeiling with the other replicas' floor, 150", s, q.Message.Time())
	}
	a.CeilingRaised(200)
	if s := resumeMend(t, q); s != ClearRecord || a.Floor() != 150 {
		t.Fatalf("step %d with floor %d, want ClearRecord with floor 150", s, a.Floor())
	}
	q.Stored()
	if q.Step() != Done || q.Answer().Reply != Accepted {
		t.Errorf("answer %+v, want Accepted", q.Answer())
	}
}

// If the copy is rewritten and damaged again during a repair, the repair must fail. Its result may be older than the
// record that was lost the second time.
func TestMendDoesNotCoverLaterDamage(t *testing.T) {
	a := NewAcceptor(0)
	a.CeilingRaised(100)
	q := beginMend(t, a)
	c := testCopy{a: a}
	c.ask(accept(bal(30, 2))) // a record is stored during the round, and is damaged later
	q.Gathered(MendResult{Epoch: 1, Record: Record{Ballot: bal(20, 1), Kind: Data}})
	if s := resumeMend(t, q); s != Done || q.Answer().Reply != Refused {
		t.Errorf("step %d, answer %+v; want Done and Refused", s, q.Answer())
	}
	if len(a.mends) > 0 {
		t.Error("the acceptor still tracks the refused repair")
	}
}

func TestIntactCopyIsNotMended(t *testing.T) {
	c := newCopy(100, bal(10, 1))
	if a := c.ask(Message{Phase: Mend}); a.Reply != Accepted || c.disk.Ballot != bal(10, 1) {
		t.Errorf("repair of an undamaged copy: got %+v with %v on disk; want Accepted and no change", a, c.disk.Ballot)
	}
	q := beginMend(t, c.a)
	q.Fail()
	if len(c.a.mends) > 0 || c.a.Promises() > 0 {
		t.Error("the acceptor still tracks the abandoned repair")
	}
}

// A repair needs a majority of the other replicas. While a partition moves, it needs such a majority in both the
// current and the next set.
func TestMendNeedsMajorityOfTheOthers(t *testing.T) {
	promised := func(b Stamp, floor int) Answer {
		return Answer{Reply: Promised, Record: Record{Ballot: b, Version: b, Kind: Data}, Floor: Time(floor)}
	}
	for _, tc := range []struct {
		name      string
		set       ring.Set
		promises  []ring.NodeID
		hasQuorum bool
	}{
		{"one of two others", ring.Set{Current: []ring.NodeID{1, 2, 3}}, []ring.NodeID{2}, false},
		{"both others", ring.Set{Current: []ring.NodeID{1, 2, 3}}, []ring.NodeID{2, 3}, true},
		{"two of four others", ring.Set{Current: []ring.NodeID{1, 2, 3, 4, 5}}, []ring.NodeID{2, 3}, false},
		{"three of four others", ring.Set{Current: []ring.NodeID{1, 2, 3, 4, 5}}, []ring.NodeID{2, 3, 4}, true},
		{"two of three others", ring.Set{Current: []ring.NodeID{1, 2, 3, 4}}, []ring.NodeID{2, 3}, true},
		{"the only other replica", ring.Set{Current: []ring.NodeID{1, 2}}, []ring.NodeID{2}, true},
		{"a majority in the current set only", ring.Set{Current: []ring.NodeID{1, 2, 3}, Next: []ring.NodeID{1, 4, 5}}, []ring.NodeID{2, 3}, false},
		{"a majority in both sets", ring.Set{Current: []ring.NodeID{1, 2, 3}, Next: []ring.NodeID{1, 2, 4}}, []ring.NodeID{2, 3, 4}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewMend(1)
			o.Begin(tc.set, bal(50, 1))
			round := uint32(0)
			for _, m := range o.Outbox() {
				if m.To == 1 || m.Phase != Prepare {
					t.Fatalf("the repair sent %v to %v, want only prepares to other replicas", m.Phase, m.To)
				}
				round = m.Round
			}
			for i, from := range tc.promises {
				o.Deliver(from, round, promised(bal(10+i, 2), i))
			}
			out := o.Outbox()
			if hasQuorum := len(out) > 0; hasQuorum != tc.hasQuorum {
				t.Fatalf("the repair sent %d messages; want accepts exactly if a majority has promised", len(out))
			}
			if !tc.hasQuorum {
				return
			}
			for _, m := range out {
				if m.Phase != Accept || m.Record.Ballot != bal(50, 1) || m.Record.Version != bal(9+len(tc.promises), 2) {
					t.Errorf("the repair proposed %+v, want the newest version at the repair's ballot", m.Record)
				}
				o.Deliver(m.To, m.Round, Answer{Reply: Accepted})
			}
			if rec, err := o.State(); !o.Decided() || err != nil || rec.Ballot != bal(50, 1) {
				t.Errorf("State() returned ballot %v, %v; want the repair's ballot and no error", rec.Ballot, err)
			}
		})
	}
}

func TestMendWithoutRecordReturnsHighestFloor(t *testing.T) {
	o := NewMend(1)
	o.Begin(ring.Set{Current: []ring.NodeID{1, 2, 3}}, bal(50, 1))
	for _, m := range o.Outbox() {
		o.Deliver(m.To, m.Round, Answer{Reply: Promised, Floor: Time(10 * m.To)})
	}
	if rec, err := o.State(); !o.Decided() || err != nil || rec.Kind != None || o.Floor() != 30 {
		t.Errorf("got %v, %v, floor %d; want no record, no error, floor 30", rec, err, o.Floor())
	}
}
