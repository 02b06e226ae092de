package register

import (
	"errors"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// runLook starts a read-only round (a Look) and delivers the given answers, one per replica in order.
func runLook(o *Operation, set ring.Set, answers ...Answer) {
	o.Begin(set, Stamp{})
	for i, m := range o.Outbox() {
		if i < len(answers) {
			answers[i].Reply = Shown
			o.Deliver(m.To, m.Round, answers[i])
		}
	}
}

func TestReadNeedsMajorityWithOneBallot(t *testing.T) {
	fiveReplicas := ring.Set{Epoch: 1, Current: []ring.NodeID{1, 2, 3, 4, 5}}
	moving := ring.Set{Epoch: 2, Current: []ring.NodeID{1, 2, 3}, Next: []ring.NodeID{3, 4, 5}}
	oneReplica := ring.Set{Epoch: 1, Current: []ring.NodeID{1}}
	none, old, recent := Answer{}, Answer{Record: makeRecord(Data, 0x20, 0x20)}, Answer{Record: makeRecord(Data, 0x30, 0x30)}
	raised := Answer{Record: makeRecord(Data, 0x25, 0x20)}
	tombstone := Answer{Record: makeRecord(Tombstone, 0x30, 0x30)}
	proven := Answer{Record: tombstone.Record, Proven: true}
	for _, tc := range []struct {
		name    string
		set     ring.Set
		answers []Answer
		want    string // the version that was read, or what the operation does next
	}{
		{"two of three agree", threeReplicas, []Answer{old, old}, "20-1"},
		{"a single replica", oneReplica, []Answer{recent}, "30-1"},
		{"one of three proves nothing", threeReplicas, []Answer{old}, "waits"},
		{"two that differ prove nothing", threeReplicas, []Answer{old, recent}, "again"},
		{"the same version at different ballots does not agree", threeReplicas, []Answer{old, raised}, "again"},
		{"two agree, whatever the third holds", threeReplicas, []Answer{old, recent, old}, "20-1"},
		{"the key is absent if a majority has no record", threeReplicas, []Answer{none, none}, "0-0"},
		{"no record and a tombstone are different answers", threeReplicas, []Answer{none, tombstone}, "again"},
		{"no record equals a tombstone that all replicas are known to have held", threeReplicas, []Answer{none, proven}, "0-0"},
		{"two tombstones agree", threeReplicas, []Answer{tombstone, tombstone}, "30-1"},
		{"three of five", fiveReplicas, []Answer{old, recent, old, recent, old}, "20-1"},
		{"a majority of the old set alone", moving, []Answer{old, old, recent}, "waits"},
		{"a majority of each set", moving, []Answer{old, recent, old, old}, "20-1"},
		{"a majority of each set answered, but no ballot has both", moving, []Answer{old, old, recent, recent}, "again"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewRead()
			if o.NeedsBallot() {
				t.Error("NeedsBallot() = true for a new read, want false")
			}
			runLook(o, tc.set, tc.answers...)
			got := "waits"
			if o.Idle() {
				got = "again"
			}
			if o.Decided() {
				r, err := o.State()
				if err != nil {
					t.Fatal(err)
				}
				got = r.Version.String()
			}
			if got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

// If replicas disagree, a read first asks them again. If they still disagree, it settles the newest state: it proposes
// that state again at a new ballot.
func TestReadDuringWriteRetriesThenSettles(t *testing.T) {
	old, recent := Answer{Record: makeRecord(Data, 0x20, 0x20)}, Answer{Record: makeRecord(Data, 0x30, 0x30)}
	o := NewRead()
	for range looksMax + 1 {
		if o.NeedsBallot() {
			t.Fatal("the read started to settle before it had used up its retries")
		}
		runLook(o, threeReplicas, old, recent)
	}
	if !o.Idle() || !o.NeedsBallot() {
		t.Fatal("the read did not start to settle after its last retry")
	}
	o.Begin(threeReplicas, bal(0x50, 9))
	deliverPromises(o, 0, old.Record, recent.Record)
	if !o.IsSettling() {
		t.Fatal("the read proposed nothing, want it to settle the newest state")
	}
	r := o.Outbox()[0].Record
	if r.Version != recent.Record.Version || r.Ballot != bal(0x50, 9) || r.Operation != recent.Record.Operation {
		t.Errorf("the read proposed %+v, want the newest state at its own ballot", r)
	}
	o.Deliver(1, o.phaseID, Answer{Reply: Refused, Bound: bal(0x60, 8)})
	if o.Idle() {
		t.Error("the round ended after only one of three replicas refused")
	}
	o.Deliver(2, o.phaseID, Answer{Reply: Refused, Bound: bal(0x58, 8)})
	if !o.Idle() || o.NeedsBallot() {
		t.Error("the read did not return to a Look after its proposal was refused")
	}
	if o.HighestRefusal() != bal(0x60, 8) {
		t.Errorf("HighestRefusal() = %v, want the highest ballot among the refusals", o.HighestRefusal())
	}
	if o.Sent() {
		t.Error("Sent() = true, want false: a read has no record of its own")
	}
}

func TestLateAnswerCompletesRead(t *testing.T) {
	old, recent := Answer{Record: makeRecord(Data, 0x20, 0x20)}, Answer{Record: makeRecord(Data, 0x30, 0x30)}
	o := NewRead()
	runLook(o, threeReplicas, old, recent)
	if !o.Idle() {
		t.Fatal("the read is not idle after two different answers")
	}
	recent.Reply = Shown
	o.Deliver(3, o.phaseID, recent)
	if r, err := o.State(); !o.Decided() || err != nil || r.Version != bal(0x30, 1) {
		t.Errorf("got version %v, %v; want 30-1 and no error", r.Version, err)
	}
}

func TestAnswersToEarlierRoundsAreIgnored(t *testing.T) {
	o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	oldRound := o.Outbox()[0].Round
	o.Timeout()
	if !o.Idle() {
		t.Fatal("the write is not ready for a new round after a timeout")
	}
	o.Deliver(1, oldRound, Answer{Reply: Promised})
	o.Begin(threeReplicas, bal(0x51, 9))
	o.Deliver(1, oldRound, Answer{Reply: Promised})
	o.Deliver(2, oldRound, Answer{Reply: Refused})
	o.Deliver(3, oldRound, Answer{Reply: Promised})
	if o.Phase() != Prepare {
		t.Error("promises to an earlier ballot were counted")
	}
	currentRound := o.Outbox()[0].Round
	o.Deliver(1, currentRound, Answer{Reply: Promised})
	o.Deliver(1, currentRound, Answer{Reply: Promised})
	if o.Phase() != Prepare {
		t.Error("one replica was counted twice")
	}
}

func TestFailedOperationReportsPossibleWrite(t *testing.T) {
	cause := errors.New("not reached")
	beginWrite := func(change Change) *Operation {
		o := NewWrite(change, Value{}, Assignment{Operation: bal(40, 9)})
		o.Begin(threeReplicas, bal(0x50, 9))
		return o
	}
	for _, tc := range []struct {
		name    string
		o       func() *Operation
		unknown bool
		answers int
	}{
		{"before any answer", func() *Operation { return beginWrite(put) }, false, 0},
		{"one promise short of a majority", func() *Operation {
			o := beginWrite(put)
			deliverPromises(o, 0, Record{})
			return o
		}, false, 1},
		{"after the accepts were sent", func() *Operation {
			o := beginWrite(put)
			deliverPromises(o, 0, Record{}, Record{})
			o.Outbox()
			return o
		}, true, 0},
		{"with the accepts still in the outbox", func() *Operation {
			o := beginWrite(put)
			deliverPromises(o, 0, Record{}, Record{})
			return o
		}, false, 2},
		{"while settling the state that failed the condition", func() *Operation {
			o := beginWrite(putAbsent)
			deliverPromises(o, 0, makeRecord(Data, 0x20, 0x20), Record{})
			o.Outbox()
			return o
		}, false, 2},
		{"a read that settles", func() *Operation {
			o := NewRead()
			o.lookNext = false
			o.Begin(threeReplicas, bal(0x50, 9))
			deliverPromises(o, 0, makeRecord(Data, 0x20, 0x20), Record{})
			o.Outbox()
			return o
		}, false, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := tc.o()
			o.Fail(3, o.phaseID, cause)
			o.Expire()
			_, err := o.Outcome()
			var unknown *UnknownError
			var quorumErr *QuorumError
			if errors.As(err, &unknown) != tc.unknown || errors.As(err, &quorumErr) == tc.unknown || !errors.Is(err, cause) {
				t.Fatalf("error %v", err)
			}
			if quorumErr != nil && (quorumErr.Answered != tc.answers || quorumErr.Replicas != 3) {
				t.Errorf("%+v, want %d of 3 answers", quorumErr, tc.answers)
			}
		})
	}
}

// An operation fails at once if a majority is down. After a refusal it retries instead, because a higher ballot may get
// a quorum. The number of rounds is bounded.
func TestOperationWithoutQuorumFailsAtOnce(t *testing.T) {
	o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	o.Fail(1, o.phaseID, errors.New("down"))
	if o.Decided() {
		t.Fatal("the write gave up although a majority could still answer")
	}
	o.Fail(2, o.phaseID, errors.New("down"))
	if !o.Decided() {
		t.Error("the write continues although a majority is down")
	}
	o = NewRead()
	o.Begin(threeReplicas, Stamp{})
	o.Fail(1, o.phaseID, errors.New("down"))
	o.Fail(3, o.phaseID, errors.New("down"))
	if !o.Decided() {
		t.Error("the read continues although a majority is down")
	}
	o = NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	for range roundsMax {
		o.Begin(threeReplicas, bal(0x50, 9))
		o.Deliver(1, o.phaseID, Answer{Reply: Refused, Bound: bal(0x60, 1)})
		o.Fail(2, o.phaseID, errors.New("down"))
		if !o.Idle() {
			t.Fatal("the write does not retry at a higher ballot")
		}
	}
	o.Begin(threeReplicas, bal(0x50, 9))
	if !o.Decided() {
		t.Errorf("the write continues after %d rounds, want it to give up", roundsMax)
	}
}

func TestOutdatedEpochEndsTheRound(t *testing.T) {
	o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	o.Deliver(1, o.phaseID, Answer{Reply: Stale, Epoch: 2})
	if !o.Idle() {
		t.Fatal("the round continues with the outdated replica set")
	}
	o.Begin(ring.Set{Epoch: 2, Current: []ring.NodeID{4}}, bal(0x51, 9))
	if out := o.Outbox(); len(out) != 1 || out[0].To != 4 || out[0].Epoch != 2 {
		t.Errorf("messages %+v, want one to n4 in epoch 2", out)
	}
}

func TestReplicaWithAnOlderRingTableEndsNoRound(t *testing.T) {
	newer := ring.Set{Epoch: 5, Current: []ring.NodeID{1, 2, 3}}
	outdated := Answer{Reply: Stale, Epoch: 4}
	o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(newer, bal(0x50, 9))
	for _, reply := range []Reply{Promised, Accepted} {
		o.Outbox()
		round := o.phaseID
		o.Deliver(1, round, outdated)
		o.Deliver(2, round, Answer{Reply: reply})
		o.Deliver(3, round, Answer{Reply: reply})
	}
	if _, err := o.Outcome(); !o.Decided() || err != nil {
		t.Errorf("decided %v, %v, though two of three replicas have accepted", o.Decided(), err)
	}

	o = NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
	o.Begin(newer, bal(0x50, 9))
	o.Deliver(1, o.phaseID, outdated)
	o.Deliver(2, o.phaseID, outdated)
	if !o.Idle() {
		t.Error("the write does not retry, though two of three replicas may soon have the new table")
	}
	for o.Rounds() < staleTableRoundsMax {
		o.Begin(newer, bal(0x51, 9))
		o.Deliver(1, o.phaseID, outdated)
		o.Deliver(2, o.phaseID, outdated)
	}
	if _, err := o.Outcome(); !o.Decided() || !errors.Is(err, errOlderTable) {
		t.Errorf("after %d rounds, decided %v: %v", o.Rounds(), o.Decided(), err)
	}
}

func TestErrorOfOnlyReplicaIsReturned(t *testing.T) {
	oneReplica := ring.Set{Epoch: 1, Current: []ring.NodeID{1}}
	begin := func() *Operation {
		o := NewWrite(put, Value{}, Assignment{Operation: bal(40, 9)})
		o.Begin(oneReplica, bal(0x50, 9))
		if !o.Outbox()[0].Unconditional {
			t.Error("the Prepare of an unconditional write does not have Unconditional set")
		}
		return o
	}
	for _, tc := range []struct {
		name    string
		fail    func(o *Operation)
		unknown bool
	}{
		{"no promise", func(o *Operation) { o.Fail(1, o.phaseID, ErrStopped) }, false},
		{"a record that was surely not written", func(o *Operation) {
			promiseAndSendAccept(o)
			o.Fail(1, o.phaseID, &NotWrittenError{ErrStopped})
		}, false},
		{"a record that may have been written", func(o *Operation) {
			promiseAndSendAccept(o)
			o.Fail(1, o.phaseID, ErrStopped)
		}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := begin()
			tc.fail(o)
			_, err := o.Outcome()
			var unknown *UnknownError
			var quorumErr *QuorumError
			if !o.Decided() || !errors.Is(err, ErrStopped) || errors.As(err, &unknown) != tc.unknown || errors.As(err, &quorumErr) {
				t.Errorf("error %v", err)
			}
			if o.Sent() != tc.unknown {
				t.Errorf("Sent() = %v, want the opposite", o.Sent())
			}
		})
	}
}

// promiseAndSendAccept lets the only replica promise, and takes the accept from the outbox.
func promiseAndSendAccept(o *Operation) {
	o.Deliver(1, o.phaseID, Answer{Reply: Promised})
	o.Outbox()
}

func TestDamagedOnlyCopyIsReplaced(t *testing.T) {
	oneReplica := ring.Set{Epoch: 1, Current: []ring.NodeID{1}}
	for _, tc := range []struct {
		name              string
		change            Change
		wantUnconditional bool
		want              string
	}{
		{"put", put, true, "propose value 50-9 then replaced 50-9"},
		{"delete", del, true, "propose tombstone 50-9 then replaced 50-9"},
		{"a conditional put needs the old record", putIfMatch20, false, "undecided"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewWrite(tc.change, Value{}, Assignment{Operation: bal(40, 9)})
			o.Begin(oneReplica, bal(0x50, 9))
			m := o.Outbox()[0]
			if m.Unconditional != tc.wantUnconditional {
				t.Errorf("Unconditional = %v, want the opposite", m.Unconditional)
			}
			if m.Unconditional {
				o.Deliver(1, m.Round, Answer{Reply: Promised, Damaged: true, Bound: bal(0x30, 1), Floor: 5})
				if h := o.proposal.record.History; len(h) != 1 || h[0] != (HistoryEntry{Version: bal(0x30, 1)}) {
					t.Errorf("history %v, want only the upper bound that the damaged copy reported", h)
				}
			}
			if got := acceptAndDescribe(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}
