package register

import (
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A write's first attempt, at ballot 0x50, times out, so any of the replicas may have accepted it. The cases differ in
// what the second attempt finds. The base is the state that the first attempt tried to replace. To settle a state is to
// propose it again at a new ballot. Records at or below a replica's floor may have been purged.
func TestRetryLooksForEarlierAttempt(t *testing.T) {
	base := makeRecord(Data, 0x21, 0x20, 0x10)
	for _, tc := range []struct {
		name   string
		change Change
		first  Record // the state that the first attempt replaces
		floor  int    // the replicas' floor during the second attempt
		seen   []Record
		want   string
	}{
		{
			"the first attempt is the newest record: complete it", put, base, 5,
			[]Record{ownRecord(Data, 0x50, 0x50, 0x20), base},
			"propose value 50-9 then replaced 50-9",
		},
		{
			"the first attempt was replaced: success, once the newer one is settled", put, base, 5,
			[]Record{withOwnAttempt(makeRecord(Data, 0x58, 0x58, 0x50, 0x20), 0), base},
			"propose value 58-1 then replaced 50-9",
		},
		{
			"the first attempt was replaced by a chosen one: success", put, base, 5,
			[]Record{withOwnAttempt(makeRecord(Data, 0x58, 0x58, 0x57, 0x50), 1), withOwnAttempt(makeRecord(Data, 0x58, 0x58, 0x57, 0x50), 1)},
			"replaced 50-9",
		},
		{
			"the base is still the newest: propose the same version again", put, base, 5,
			[]Record{base, base},
			"propose value 50-9 then replaced 50-9",
		},
		{
			"the base has a higher ballot now: propose the same version again", put, base, 5,
			[]Record{makeRecord(Data, 0x55, 0x20, 0x10), base},
			"propose value 50-9 then replaced 50-9",
		},
		{
			"the newest version is older than the first attempt: propose a new version", put, base, 5,
			[]Record{makeRecord(Data, 0x55, 0x48, 0x20), base},
			"propose value 60-9 then replaced 60-9",
		},
		{
			"the history reaches back before the first attempt: propose a new version", put, base, 5,
			[]Record{makeRecord(Data, 0x58, 0x58, 0x57, 0x48), base},
			"propose value 60-9 then replaced 60-9",
		},
		{
			"the history does not reach back to the first attempt", put, base, 5,
			[]Record{makeRecord(Data, 0x5a, 0x5a, 0x59, 0x58, 0x57, 0x56, 0x55, 0x54, 0x53, 0x52), base},
			"unknown",
		},
		{
			"no record in either attempt: propose the same version again", put,
			Record{},
			0x4f,
			[]Record{{}, {}},
			"propose value 50-9 then done 50-9",
		},
		{
			"no record, but the floor has passed the first attempt", put,
			Record{},
			0x51,
			[]Record{{}, {}},
			"unknown",
		},
		{
			"the base was purged, and the floor has not passed the first attempt", put, base, 0x4f,
			[]Record{{}, {}},
			"propose value 60-9 then done 60-9",
		},
		{
			"the condition fails: settle the state although it is already chosen", putAbsent,
			Record{},
			5,
			[]Record{base, base},
			"propose value 20-1 then refused 20-1",
		},
		{
			"nothing is left to delete: settle the tombstone", del, base, 5,
			[]Record{makeRecord(Tombstone, 0x48, 0x48, 0x20), makeRecord(Tombstone, 0x48, 0x48, 0x20)},
			"propose tombstone 48-1 then done 48-1",
		},
		{
			"the condition fails, but there is no record to settle", putIfMatch20, base, 5,
			[]Record{{}, {}},
			"unknown",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewWrite(tc.change, Value{}, Assignment{Operation: bal(40, 9)})
			o.Begin(threeReplicas, bal(0x50, 9))
			deliverPromises(o, 5, tc.first, tc.first)
			if out := o.Outbox(); o.Phase() != Accept || len(out) != 3 {
				t.Fatalf("the first attempt was not sent: %s", acceptAndDescribe(o))
			}
			o.Timeout()
			o.Begin(threeReplicas, bal(0x60, 9))
			deliverPromises(o, tc.floor, tc.seen...)
			if got := acceptAndDescribe(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

func TestThirdAttemptLooksForTheFirst(t *testing.T) {
	o := NewWrite(put, Value{}, Assignment{Operation: bal(0x40, 9)})
	attempt := func(ballot int, seen Record) {
		o.Begin(threeReplicas, bal(ballot, 9))
		deliverPromises(o, 5, seen, seen)
		if o.Outbox(); o.Phase() == Accept {
			o.Timeout()
		}
	}
	attempt(0x50, makeRecord(Data, 0x21, 0x20, 0x10))
	attempt(0x60, makeRecord(Data, 0x55, 0x48, 0x20)) // a new proposal: the first was not applied
	attempt(0x70, makeRecord(Data, 0x65, 0x58, 0x57))
	if got := acceptAndDescribe(o); got != "unknown" {
		t.Errorf("%s, want unknown: the attempt at 50 may be an ancestor of version 57", got)
	}
}

// withOwnAttempt replaces entry i of r's history with the first attempt of the write under test.
func withOwnAttempt(r Record, i int) Record {
	r.History[i] = HistoryEntry{Version: bal(0x50, 9), Operation: bal(40, 9)}
	return r
}

func TestTakeoverAssumesAnEarlierAccept(t *testing.T) {
	base := makeRecord(Data, 0x21, 0x20, 0x10)
	for _, tc := range []struct {
		name   string
		change Change
		floor  int
		seen   []Record
		want   string
	}{
		{"an earlier attempt is found: complete it", put, 5, []Record{ownRecord(Data, 0x30, 0x30, 0x20), base}, "propose value 30-9 then replaced 30-9"},
		{"a state from before the operation: propose a new version", put, 5, []Record{base, base}, "propose value 50-9 then replaced 50-9"},
		{
			"the history reaches back before the operation: propose a new version", put, 5,
			[]Record{makeRecord(Data, 0x49, 0x49, 0x20), base},
			"propose value 50-9 then replaced 50-9",
		},
		{"the history does not reach back to the operation", put, 5, []Record{makeRecord(Data, 0x49, 0x49, 0x48), base}, "unknown"},
		{"the condition fails: settle the state", putAbsent, 5, []Record{base, base}, "propose value 20-1 then refused 20-1"},
		{"no record, and the floor is below the operation: propose a new version", put, 0x1f, []Record{{}, {}}, "propose value 50-9 then done 50-9"},
		{"no record, but the floor has passed the operation", put, 0x2f, []Record{{}, {}}, "unknown"},
		{"'no record' cannot be settled: the delete writes a tombstone", del, 0x1f, []Record{{}, {}}, "propose tombstone 50-9 then done 50-9"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewWrite(tc.change, Value{}, Assignment{Operation: bal(40, 9), SentBefore: true})
			o.Begin(threeReplicas, bal(0x50, 9))
			deliverPromises(o, tc.floor, tc.seen...)
			if got := acceptAndDescribe(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

// The first attempt replaces a value and is interrupted. A delete follows. The second attempt replaces the tombstone
// and is interrupted, too. Then it turns out that another round has completed the first attempt. So the outcome must be
// that of the first attempt.
func TestOutcomeIsThatOfTheChosenAttempt(t *testing.T) {
	value, tombstone := makeRecord(Data, 0x21, 0x20, 0x10), makeRecord(Tombstone, 0x30, 0x30, 0x20)
	o := NewWrite(put, Value{}, Assignment{Operation: bal(0x40, 9)})
	for i, seen := range []Record{value, tombstone} {
		o.Begin(threeReplicas, bal(0x50+0x10*i, 9))
		deliverPromises(o, 5, seen, seen)
		if m := o.Outbox(); m[0].Phase != Accept || m[0].Record.Version != bal(0x50+0x10*i, 9) {
			t.Fatalf("attempt %d: %+v", i, m)
		}
		o.Timeout()
	}
	o.Begin(threeReplicas, bal(0x70, 9))
	first := makeRecord(Data, 0x50, 0x50, 0x20)
	first.Version, first.Operation = bal(0x50, 9), bal(0x40, 9)
	deliverPromises(o, 5, tombstone, first)
	if got, want := acceptAndDescribe(o), "propose value 50-9 then replaced 50-9"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestTakeoverProposesTheValueItWasGiven(t *testing.T) {
	stage, inline := bal(39, 9), []byte("value")
	for _, tc := range []struct {
		name  string
		value Value
	}{
		{"inline", Value{Length: 5, Sum: 7, Inline: inline}},
		{"staged", Value{Length: InlineMax + 1, Sum: 7, Stage: stage}},
	} {
		o := NewWrite(put, tc.value, Assignment{Operation: bal(40, 9), SentBefore: true})
		o.Begin(threeReplicas, bal(100, 9))
		found := ownRecord(Data, 60, 60)
		found.Value = Value{Length: tc.value.Length, Sum: tc.value.Sum}
		deliverPromises(o, 0, Record{}, found)
		m := o.Outbox()[0]
		if v := m.Record.Value; string(v.Inline) != string(tc.value.Inline) || v.Stage != tc.value.Stage || v.Length != tc.value.Length {
			t.Errorf("%s: the proposal holds %+v, want the value passed to NewWrite", tc.name, v)
		}
		if staged := tc.value.Inline == nil; len(m.Sources) > 0 != staged {
			t.Errorf("%s: sources %v; want sources only for a staged value", tc.name, m.Sources)
		}
		if m.Record.Version != found.Version || m.Record.Ballot != bal(100, 9) || !o.IsSettling() {
			t.Errorf("%s: proposed %+v, want the earlier attempt's version at the new ballot", tc.name, m.Record)
		}
	}
}

// A put-if-absent sees a tombstone that is not chosen, and its accept reaches only replica 3. Its second attempt finds
// the chosen value at replicas 1 and 2, so the condition fails. The write must not answer 412 yet, because a round that
// includes replica 3 could still complete the first attempt. To rule that out, the write first settles the chosen value
// at a higher ballot.
func TestRefusedWriteHasNoLaterEffect(t *testing.T) {
	replicas := map[ring.NodeID]*testCopy{1: newCopy(1<<20, Stamp{}), 2: newCopy(1<<20, Stamp{}), 3: newCopy(1<<20, Stamp{})}
	value, tombstone := makeRecord(Data, 0x20, 0x20, 0x10), makeRecord(Tombstone, 0x25, 0x25, 0x20)
	replicas[1].disk, replicas[2].disk, replicas[3].disk = value, value, tombstone
	exchange := func(o *Operation, nodes ...ring.NodeID) {
		for out := o.Outbox(); len(out) > 0; out = o.Outbox() {
			for _, m := range out {
				if slices.Contains(nodes, m.To) {
					o.Deliver(m.To, m.Round, replicas[m.To].ask(m))
				}
			}
		}
	}
	o := NewWrite(putAbsent, Value{Sum: 9}, Assignment{Operation: bal(0x40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	for _, m := range o.Outbox() {
		if m.To != 2 {
			o.Deliver(m.To, m.Round, replicas[m.To].ask(m))
		}
	}
	exchange(o, 3)
	o.Timeout()
	o.Begin(threeReplicas, bal(0x60, 9))
	exchange(o, 1, 2)
	if got, want := acceptAndDescribe(o), "refused 20-1"; got != want {
		t.Fatalf("%s, want %s", got, want)
	}
	read := NewRead()
	for !read.Decided() {
		read.Begin(threeReplicas, bal(0x70, 8))
		exchange(read, 1, 3)
	}
	if got, err := read.State(); err != nil || got.Version != value.Version {
		t.Errorf("a later read returned version %v (%v), want %v", got.Version, err, value.Version)
	}
}
