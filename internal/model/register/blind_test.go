package register

import (
	"errors"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// beginDamaged starts a request for m and reports the copy as unreadable if the request tries to load it. It returns
// the request and its next step.
func (c *testCopy) beginDamaged(t *testing.T, m Message) (*Request, Step) {
	t.Helper()
	q := c.a.Begin("k", m)
	if s := q.Step(); s == LoadRecord {
		q.Unreadable()
	}
	return &q, q.Step()
}

// unconditionalPrepare returns the Prepare of an unconditional write, which even a damaged copy may answer. Such a
// write is called blind if it replaces a state that can no longer be read.
func unconditionalPrepare(b Stamp) Message {
	return Message{Phase: Prepare, Ballot: b, Unconditional: true}
}

// A damaged copy knows an upper bound of the ballots that it may have accepted. It promises only ballots above that
// bound, and reports the bound in Answer.Bound.
func TestDamagedCopyPromisesOnlyAboveItsBound(t *testing.T) {
	c := newCopy(100, Stamp{})
	for _, b := range []Stamp{bal(10, 1), bal(20, 2)} {
		c.ask(prepare(b))
		if a := c.ask(accept(b)); a.Reply != Accepted {
			t.Fatalf("accept %v: %+v", b, a)
		}
	}
	other := c.a.Begin("other", accept(bal(25, 1)))
	c.run(&other)
	for _, step := range []struct {
		name string
		m    Message
		want Answer
	}{
		{"a prepare below the accepted ballot", unconditionalPrepare(bal(15, 3)), Answer{Reply: Refused, Bound: bal(25, 1)}},
		{"a Learn, which may be older than the lost record", learn(bal(30, 1), 90), Answer{}},
		{"a prepare above all stored ballots", unconditionalPrepare(bal(30, 3)), Answer{Reply: Promised, Damaged: true, Bound: bal(25, 1)}},
		{"a prepare that needs the old record", prepare(bal(40, 1)), Answer{}},
		{"another promise", unconditionalPrepare(bal(31, 3)), Answer{Reply: Promised, Damaged: true, Bound: bal(25, 1)}},
		{"an accept below the promise", accept(bal(30, 3)), Answer{Reply: Refused, Bound: bal(31, 3)}},
	} {
		q, s := c.beginDamaged(t, step.m)
		if got := q.Answer(); s != Done || got.Reply != step.want.Reply || got.Damaged != step.want.Damaged || got.Bound != step.want.Bound {
			t.Errorf("%s: step %v, answer %+v, want %+v", step.name, s, got, step.want)
		}
	}
	q, s := c.beginDamaged(t, accept(bal(31, 3)))
	if s != StoreRecord {
		t.Fatalf("accept at the promised ballot: step %v, want StoreRecord", s)
	}
	q.Stored()
	if q.Step(); q.Answer().Reply != Accepted {
		t.Errorf("accept at the promised ballot: got %+v, want Accepted", q.Answer())
	}
	if q, _ := c.beginDamaged(t, unconditionalPrepare(bal(32, 1))); q.Answer().Bound != bal(31, 3) {
		t.Errorf("after being damaged again, the copy reports the bound %v, want 1f-3", q.Answer().Bound)
	}
}

// An acceptor keeps an upper limit for its ballots on disk (the ceiling). After a restart, a damaged copy uses that
// limit as its bound.
func TestBoundOfDamagedCopySurvivesRestart(t *testing.T) {
	c := &testCopy{a: NewAcceptor(50)}
	c.a.CeilingRaised(100)
	if q, _ := c.beginDamaged(t, unconditionalPrepare(bal(49, 1))); q.Answer().Reply != Refused {
		t.Errorf("prepare below the ceiling from before the restart: got %+v, want Refused", q.Answer())
	}
	if q, _ := c.beginDamaged(t, unconditionalPrepare(bal(60, 1))); q.Answer().Reply != Promised || q.Answer().Bound != (Stamp{Time: 50}) {
		t.Errorf("prepare above the old ceiling: got %+v, want a promise with that ceiling as its bound", q.Answer())
	}
}

// damagedPromise returns the promise of a damaged copy that may have held any ballot up to b.
func damagedPromise(b int) Answer {
	return Answer{Reply: Promised, Damaged: true, Bound: bal(b, 1), Floor: 5}
}

func intactPromise(r Record) Answer { return Answer{Reply: Promised, Record: r, Floor: 5} }

// Promises from damaged copies count when too few intact copies promise. If an intact copy is above the bounds
// of all damaged copies, it holds the newest state. Otherwise the newest state is unknown.
func TestBlindWriteReplacesDamagedCopies(t *testing.T) {
	value, tombstone, silent := makeRecord(Data, 0x21, 0x20, 0x10), makeRecord(Tombstone, 0x21, 0x20, 0x10), Answer{}
	takeover, first := Assignment{Operation: bal(40, 9), SentBefore: true}, Assignment{Operation: bal(40, 9)}
	for _, tc := range []struct {
		name        string
		change      Change
		assignment  Assignment
		seen        []Answer // answers of nodes 1 to 3; the zero Answer means that the node is unreachable
		want        string
		wantHistory []HistoryEntry
	}{
		{"intact copies are preferred", put, first, []Answer{damagedPromise(0x30), intactPromise(value), intactPromise(value)}, "propose value 50-9 then replaced 50-9", []HistoryEntry{{bal(0x20, 1), bal(0x1f, 1)}, {bal(0x10, 1), bal(0xf, 1)}}},
		{"the write waits for intact copies", put, first, []Answer{damagedPromise(0x30), intactPromise(value)}, "undecided", nil},
		{"a damaged copy and a possibly older intact copy", put, first, []Answer{damagedPromise(0x30), intactPromise(value), silent}, "propose value 50-9 then replaced 50-9", []HistoryEntry{{Version: bal(0x30, 1)}}},
		{"two damaged copies", put, first, []Answer{damagedPromise(0x30), damagedPromise(0x31)}, "propose value 50-9 then replaced 50-9", []HistoryEntry{{Version: bal(0x31, 1)}}},
		{"a delete writes a tombstone", del, first, []Answer{damagedPromise(0x30), damagedPromise(0x31)}, "propose tombstone 50-9 then replaced 50-9", []HistoryEntry{{Version: bal(0x31, 1)}}},
		{"a delete where there may be a value", del, first, []Answer{damagedPromise(0x30), intactPromise(tombstone), silent}, "propose tombstone 50-9 then replaced 50-9", []HistoryEntry{{Version: bal(0x30, 1)}}},
		{"the intact copy is newer", put, first, []Answer{damagedPromise(0x20), intactPromise(tombstone), silent}, "propose value 50-9 then done 50-9", []HistoryEntry{{bal(0x20, 1), bal(0x1f, 1)}, {bal(0x10, 1), bal(0xf, 1)}}},
		{"a delete only proposes a newer intact tombstone again", del, first, []Answer{damagedPromise(0x20), intactPromise(tombstone), silent}, "propose tombstone 20-1 then done 20-1", []HistoryEntry{{bal(0x10, 1), bal(0xf, 1)}}},
		{"one damaged copy is not a majority", put, first, []Answer{damagedPromise(0x30), silent, silent}, "no quorum for partition 0: 0 of 3 replicas answered; nothing was written: the node cannot be reached", nil},
		{"a damaged copy without a bound does not count", put, first, []Answer{{Reply: Promised, Damaged: true}, intactPromise(value), silent}, "no quorum for partition 0: 1 of 3 replicas answered; nothing was written: the node cannot be reached", nil},
		{"the lost record may be an earlier coordinator's attempt", put, takeover, []Answer{damagedPromise(0x45), damagedPromise(0x30)}, "unknown", nil},
		{"an earlier attempt is found, but a lost record may have replaced it", put, takeover, []Answer{damagedPromise(0x46), intactPromise(ownRecord(Data, 0x45, 0x45, 0x20)), silent}, "unknown", nil},
		{"an earlier attempt above the bound is completed", put, takeover, []Answer{damagedPromise(0x44), intactPromise(ownRecord(Data, 0x45, 0x45, 0x20)), silent}, "propose value 45-9 then replaced 45-9", []HistoryEntry{{bal(0x20, 1), bal(0x1f, 1)}}},
		{"the lost records are older than the operation", put, takeover, []Answer{damagedPromise(0x26), damagedPromise(0x27)}, "propose value 50-9 then replaced 50-9", []HistoryEntry{{Version: bal(0x27, 1)}}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewWrite(tc.change, Value{}, tc.assignment)
			o.Begin(threeReplicas, bal(0x50, 9))
			round := o.Outbox()[0].Round
			for i, a := range tc.seen {
				if a.Reply == 0 {
					o.Fail(ring.NodeID(i+1), round, ErrUnreachable)
					continue
				}
				o.Deliver(ring.NodeID(i+1), round, a)
			}
			if r := o.proposal.record; r != nil && !slices.Equal(r.History, tc.wantHistory) {
				t.Errorf("history %v, want %v", r.History, tc.wantHistory)
			}
			if got := acceptAndDescribe(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

// A blind write waits for intact copies until the round times out. After that, any majority of promises is enough, even
// if it includes damaged copies.
func TestBlindWriteWaitsForIntactCopies(t *testing.T) {
	o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	round := o.Outbox()[0].Round
	o.Deliver(1, round, damagedPromise(0x30))
	o.Deliver(2, round, intactPromise(makeRecord(Data, 0x21, 0x20, 0x10)))
	if o.Phase() != Prepare {
		t.Fatalf("the write moved on to %v; want it to wait while an intact majority is possible", o.Phase())
	}
	o.Timeout()
	if !o.IsOverwriting() || o.Quorums() != 1 {
		t.Errorf("after the timeout: phase %v, %d quorums, IsOverwriting() = %v; want 1 quorum and true", o.Phase(), o.Quorums(), o.IsOverwriting())
	}
	o = NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(ring.Set{Epoch: 1, Current: []ring.NodeID{1, 2, 3, 4, 5}}, bal(0x50, 9))
	o.Deliver(1, round, damagedPromise(0x30))
	o.Deliver(2, round, Answer{Reply: Refused, Bound: bal(0x60, 1)})
	o.Deliver(3, round, intactPromise(makeRecord(Data, 0x21, 0x20, 0x10)))
	o.Deliver(4, round, damagedPromise(0x31))
	if o.Timeout(); o.Phase() != 0 || o.IsOverwriting() {
		t.Errorf("the write moved on to %v after the timeout; want a retry, because an intact copy refused", o.Phase())
	}
}

// An intact copy that refused one ballot may still promise a higher one. So the write retries instead of relying on
// damaged copies.
func TestRefusingIntactCopyIsAskedAgain(t *testing.T) {
	refused, value := Answer{Reply: Refused, Bound: bal(0x60, 1)}, intactPromise(makeRecord(Data, 0x21, 0x20, 0x10))
	for name, seen := range map[string][]Answer{
		"refusal comes last":             {damagedPromise(0x30), value, refused},
		"refusal comes first":            {refused, damagedPromise(0x30), value},
		"refusal and two damaged copies": {refused, damagedPromise(0x30), damagedPromise(0x31)},
	} {
		o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
		o.Begin(threeReplicas, bal(0x50, 9))
		round := o.Outbox()[0].Round
		for i, a := range seen {
			o.Deliver(ring.NodeID(i+1), round, a)
		}
		if o.stage != idle || o.rounds.highestRefusal != bal(0x60, 1) {
			t.Errorf("%s: phase %v, ballot to exceed %v; want a retry above 60-1", name, o.Phase(), o.rounds.highestRefusal)
		}
	}
}

// Only unconditional writes may use damaged copies, because all other operations depend on the old state.
func TestOnlyUnconditionalWritesReplaceDamagedCopies(t *testing.T) {
	for name, o := range map[string]*Operation{
		"put if absent": NewWrite(putAbsent, Value{}, Assignment{Operation: bal(40, 9)}),
		"put over":      NewWrite(putIfMatch20, Value{}, Assignment{Operation: bal(40, 9)}),
		"settle":        NewSettle(),
		"mend":          NewMend(3),
	} {
		o.Begin(threeReplicas, bal(0x50, 9))
		if o.Outbox()[0].Unconditional {
			t.Errorf("%s: damaged copies are asked for a promise", name)
		}
	}
	o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	if !o.Outbox()[0].Unconditional {
		t.Error("put: damaged copies are not asked for a promise")
	}
}

// A blind write can be retried only if its earlier attempt is above the bounds of all damaged copies.
func TestBlindWriteFindsItsEarlierAttempt(t *testing.T) {
	for _, tc := range []struct {
		name  string
		bound int // bound that the damaged copy reports to the second attempt
		seen  Record
		want  string
	}{
		{"the attempt is the newest record", 0x30, ownRecord(Data, 0x50, 0x50), "propose value 50-9 then replaced 50-9"},
		{"the attempt is not found", 0x30, Record{}, "propose value 60-9 then replaced 60-9"},
		{"the attempt may be in the damaged copy", 0x51, Record{}, "unknown"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
			o.Begin(threeReplicas, bal(0x50, 9))
			round := o.Outbox()[0].Round
			o.Deliver(1, round, damagedPromise(0x30))
			o.Deliver(2, round, damagedPromise(0x30))
			o.Outbox()
			o.Timeout()
			o.Begin(threeReplicas, bal(0x60, 9))
			round = o.Outbox()[0].Round
			o.Fail(3, round, ErrUnreachable)
			o.Deliver(1, round, damagedPromise(tc.bound))
			o.Deliver(2, round, intactPromise(tc.seen))
			if got := acceptAndDescribe(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
			var unknown *UnknownError
			if _, err := o.Outcome(); errors.As(err, &unknown) != o.Report().Undeterminable {
				t.Errorf("error %v with Undeterminable = %v; want Undeterminable exactly if the outcome is unknown", err, o.Report().Undeterminable)
			}
		})
	}
}

// A write retries and finds the record of a blind write. That record's history holds only an upper bound of the ballots
// that it replaced. If the retrying write's first attempt is at or below that bound, its outcome is unknown. An attempt
// above the bound cannot have been replaced by the blind write.
func TestOutcomeOfWriteBelowBlindWriteIsUnknown(t *testing.T) {
	blind := makeRecord(Data, 0x58, 0x58)
	blind.History = []HistoryEntry{{Version: bal(0x50, 1)}}
	for _, tc := range []struct {
		name          string
		first, second int // ballots of the retrying write's two attempts
		want          string
	}{
		{"first attempt below the bound", 0x45, 0x60, "unknown"},
		{"first attempt between the bound and the blind write", 0x54, 0x60, "propose value 60-9 then replaced 60-9"},
		{"first attempt above the blind write", 0x59, 0x60, "propose value 60-9 then replaced 60-9"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			base := makeRecord(Data, 0x21, 0x20, 0x10)
			o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
			o.Begin(threeReplicas, bal(tc.first, 9))
			deliverPromises(o, 5, base, base)
			o.Outbox()
			o.Timeout()
			o.Begin(threeReplicas, bal(tc.second, 9))
			deliverPromises(o, 5, blind, base)
			if got := acceptAndDescribe(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}
