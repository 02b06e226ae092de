package register

import (
	"testing"
)

func tombstoneAt(b Stamp) Record { return Record{Ballot: b, Version: b, Kind: Tombstone} }

// purge returns a message with a proof: the statement that every replica holds the tombstone at ballot b. A replica may
// remove the proven tombstone once its floor (its lower limit for ballots) has passed proofTime.
func purge(b Stamp, epoch uint64, proofTime int) Message {
	return Message{Phase: Purge, Epoch: epoch, Ballot: b, Evidence: Time(proofTime)}
}

// newTombstoneCopy makes a copy that holds a tombstone of ballot 10.
func newTombstoneCopy() *testCopy {
	c := newCopy(1000, bal(10, 1))
	c.disk = tombstoneAt(bal(10, 1))
	return c
}

// runDuePurges runs the purge requests that are due, and fails those from another epoch. It returns the number of
// requests and the reply to the last one.
func (c *testCopy) runDuePurges(epoch uint64) (n int, last Reply) {
	for _, q := range c.a.DueUnlinks(10) {
		n++
		if q.Message.Epoch != epoch {
			q.Fail()
		}
		last = c.run(&q).Reply
	}
	return n, last
}

func TestTombstoneIsPurgedOnceProvenAndBelowFloor(t *testing.T) {
	for _, tc := range []struct {
		name     string
		messages []Message
		floor    int
		purged   bool
	}{
		{"there is no proof", nil, 60, false},
		{"the floor is at the proof's time", []Message{purge(bal(10, 1), 1, 50)}, 50, false},
		{"the floor has passed the proof's time", []Message{purge(bal(10, 1), 1, 50)}, 51, true},
		{"the proof is for another ballot", []Message{purge(bal(9, 1), 1, 50)}, 60, false},
		{"the proof is from another epoch", []Message{purge(bal(10, 1), 2, 50)}, 60, false},
		{"a newer record was accepted since", []Message{purge(bal(10, 1), 1, 50), accept(bal(20, 2))}, 60, false},
		{"a newer record was learned since", []Message{purge(bal(10, 1), 1, 50), learn(bal(20, 2), 30)}, 60, false},
		{"a later proof does not delay the purge", []Message{purge(bal(10, 1), 1, 50), purge(bal(10, 1), 1, 70)}, 60, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newTombstoneCopy()
			for _, m := range tc.messages {
				c.ask(m)
			}
			c.a.RaiseFloor(Time(tc.floor))
			c.runDuePurges(1)
			if purged := c.disk.Ballot.IsZero(); purged != tc.purged {
				t.Errorf("the disk holds %v; want purged = %v", c.disk.Ballot, tc.purged)
			}
			if n, _ := c.runDuePurges(1); n > 0 {
				t.Errorf("a purge is still due, want none")
			}
		})
	}
}

func TestProofMustNameHeldTombstone(t *testing.T) {
	c := newTombstoneCopy()
	if a := c.ask(purge(bal(9, 1), 1, 50)); a.Reply != Refused || a.Bound != bal(10, 1) {
		t.Errorf("proof for another ballot: got %+v, want a refusal that names the stored ballot", a)
	}
	if a := c.ask(purge(bal(10, 1), 1, 50)); a.Reply != Accepted {
		t.Errorf("proof for the stored tombstone: got %+v, want Accepted", a)
	}
	c.disk = Record{Ballot: bal(11, 1), Kind: Data}
	if a := c.ask(purge(bal(11, 1), 1, 50)); a.Reply != Refused {
		t.Errorf("proof for a record with a value: got %+v, want Refused", a)
	}
}

// A proof is valid only in its own epoch. In another epoch, the key may have other replicas that lack the tombstone.
func TestProofCountsOnlyInItsEpoch(t *testing.T) {
	c := newTombstoneCopy()
	look := Message{Phase: Look, Epoch: 1}
	if c.ask(look).Proven {
		t.Error("the tombstone is marked as proven before any proof has arrived")
	}
	c.ask(purge(bal(10, 1), 1, 50))
	if !c.ask(look).Proven {
		t.Error("a look does not report the tombstone as proven")
	}
	if a := c.ask(Message{Phase: Prepare, Epoch: 1, Ballot: bal(20, 2)}); a.Reply != Promised || !a.Proven {
		t.Errorf("a promise does not report the tombstone as proven: %+v", a)
	}
	if c.ask(Message{Phase: Look, Epoch: 2}).Proven {
		t.Error("the tombstone counts as proven in another epoch")
	}
	c.a.RaiseFloor(100)
	if n, _ := c.runDuePurges(2); n != 1 {
		t.Errorf("%d purges are due, want 1", n)
	}
	if c.disk.Ballot.IsZero() || c.a.Proven() != 0 {
		t.Error("the tombstone was purged or is still proven in the new epoch; want it kept and unproven")
	}
}

// After a purge, no Accept, Prepare or Learn can bring back an older record.
func TestPurgeKeepsOlderRecordsOut(t *testing.T) {
	c := newTombstoneCopy()
	c.ask(purge(bal(10, 1), 1, 50))
	c.a.RaiseFloor(51)
	if n, reply := c.runDuePurges(1); n != 1 || reply != Accepted {
		t.Fatalf("%d purged, reply %v", n, reply)
	}
	for name, m := range map[string]Message{
		"a late accept": accept(bal(9, 2)), "a prepare at the proof's time": prepare(bal(50, 2)), "a Learn from an old survey": learn(bal(9, 2), 50),
	} {
		if a := c.ask(m); a.Reply != Refused {
			t.Errorf("%s: got %+v, want Refused", name, a)
		}
	}
	if a := c.ask(prepare(bal(60, 2))); a.Reply != Promised || !a.Record.Ballot.IsZero() || a.Floor != 51 {
		t.Errorf("a later prepare: %+v; want a promise with no record and floor 51", a)
	}
}

// A write that is still queued in the store must not land after the purge.
func TestPurgeWaitsForPendingWrite(t *testing.T) {
	c := newTombstoneCopy()
	c.ask(purge(bal(10, 1), 1, 50))
	c.a.RaiseFloor(55)
	writing := c.a.Begin("k", accept(bal(60, 2)))
	if s := writing.Step(); s != LoadRecord {
		t.Fatalf("the write's first step is %d, want LoadRecord", s)
	}
	due := c.a.DueUnlinks(10)
	if len(due) != 1 {
		t.Fatalf("%d purges are due, want 1", len(due))
	}
	if s := due[0].Step(); s != AwaitTurn {
		t.Errorf("the purge's step is %d while a write holds the key's lock, want AwaitTurn", s)
	}
	writing.Loaded(c.disk)
	c.run(&writing)
	if c.run(&due[0]); c.disk.Kind != Data {
		t.Errorf("after the write the disk holds a %v, want a value", c.disk.Kind)
	}
}

// A survey's Look carries the survey's start time (Evidence). A replica answers only if that time is below its ceiling,
// the time from which its clock resumes after a restart. Without this rule, a restart could set the clock back before
// the survey's start. A later proof could then be dated before the survey, and would not block the survey's outdated
// Learn messages.
func TestEvidenceMustLieBelowCeiling(t *testing.T) {
	c := newCopy(100, bal(10, 1))
	if a := c.ask(Message{Phase: Look, Evidence: 100}); a.Reply != Stale {
		t.Errorf("Look with Evidence at the ceiling: got %+v, want it to wait for a higher ceiling", a)
	}
	if a := c.ask(Message{Phase: Look, Evidence: 99}); a.Reply != Shown {
		t.Errorf("Look with Evidence below the ceiling: got %+v, want Shown", a)
	}
}
