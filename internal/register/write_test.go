package register

import (
	"errors"
	"testing"

	"github.com/estorajed/estorajed/internal/ring"
)

var three = ring.Set{Epoch: 1, Current: []ring.NodeID{1, 2, 3}}

// state makes a record that was accepted at ballot time b. Node 1 drew its version, and its operation one tick before.
func state(kind Kind, b, version int, past ...int) Record {
	r := Record{Ballot: bal(b, 1), Version: bal(version, 1), Operation: bal(version-1, 1), Kind: kind}
	for _, v := range past {
		r.History = append(r.History, Past{bal(v, 1), bal(v-1, 1)})
	}
	return r
}

// mine is like state, but the record belongs to the operation under test.
func mine(kind Kind, b, version int, past ...int) Record {
	r := state(kind, b, version, past...)
	r.Version, r.Operation = bal(version, 9), bal(40, 9)
	return r
}

// promise delivers promises that show these states, beginning with node 1. All have the given floor.
func promise(o *Operation, floor int, seen ...Record) {
	out := o.Outbox()
	for i, r := range seen {
		o.Deliver(out[i].To, out[i].Round, Answer{Reply: Promised, Record: r, Floor: Time(floor)})
	}
}

// verdict summarizes what the operation proposes now, if anything, and its outcome once the proposal is accepted.
func verdict(o *Operation) string {
	s := ""
	if o.Phase() == Accept {
		r := o.Outbox()[0].Record
		s = "propose " + r.Kind.String() + " " + r.Version.String() + " then "
		for node := range o.set.Members() {
			o.Deliver(node, o.round, Answer{Reply: Accepted})
		}
	}
	if !o.Decided() {
		return s + "undecided"
	}
	outcome, err := o.Outcome()
	var unknown *UnknownError
	switch {
	case errors.As(err, &unknown):
		return s + "unknown"
	case errors.Is(err, ErrPrecondition):
		return s + "refused " + outcome.Version.String()
	case err != nil:
		return s + err.Error()
	case outcome.Replaced:
		return s + "replaced " + outcome.Version.String()
	}
	return s + "done " + outcome.Version.String()
}

var (
	put       = Change{Kind: Data}
	del       = Change{Kind: Tombstone}
	putAbsent = Change{Kind: Data, Condition: Condition{IfNoneMatch: Tags{Sent: true, Any: true}}}
	putOver20 = Change{Kind: Data, Condition: Condition{IfMatch: Tags{Sent: true, Versions: []Stamp{bal(0x20, 1)}}}}
)

func TestFirstAttemptEvaluatesNewestState(t *testing.T) {
	none, value, tombstone := Record{}, state(Data, 0x21, 0x20, 0x10), state(Tombstone, 0x21, 0x20, 0x10)
	older := state(Data, 0x15, 0x15, 0x10)
	for _, tc := range []struct {
		name   string
		change Change
		seen   []Record
		want   string
	}{
		{"no record at a majority is absent", put, []Record{none, none}, "propose value 50-9 then done 50-9"},
		{"a put replaces the newest state", put, []Record{older, value}, "propose value 50-9 then replaced 50-9"},
		{"a put upon a tombstone replaces nothing", put, []Record{tombstone, tombstone}, "propose value 50-9 then done 50-9"},
		{"a delete leaves a tombstone", del, []Record{value, value}, "propose tombstone 50-9 then replaced 50-9"},
		{"deleting nothing is success without a write", del, []Record{none, none}, "done 0-0"},
		{"deleting a tombstone is success without a write", del, []Record{tombstone, tombstone}, "done 20-1"},
		{"a tombstone at one replica is settled first", del, []Record{tombstone, older}, "propose tombstone 20-1 then done 20-1"},
		{"a tombstone beside no record is settled first", del, []Record{tombstone, none}, "propose tombstone 20-1 then done 20-1"},
		{"If-None-Match: * on a value is refused", putAbsent, []Record{value, value}, "refused 20-1"},
		{"a refusal rests on the newest state, settled first", putAbsent, []Record{value, older}, "propose value 20-1 then refused 20-1"},
		{"If-None-Match: * on a tombstone holds", putAbsent, []Record{tombstone, older}, "propose value 50-9 then done 50-9"},
		{"If-None-Match: * on no record holds", putAbsent, []Record{none, none}, "propose value 50-9 then done 50-9"},
		{"If-Match on its version holds", putOver20, []Record{value, older}, "propose value 50-9 then replaced 50-9"},
		{"If-Match on another version is refused", putOver20, []Record{older, older}, "refused 15-1"},
		{"If-Match on nothing is refused", putOver20, []Record{none, none}, "refused 0-0"},
		{"a condition comes before 'nothing to delete'", Change{Kind: Tombstone, Condition: putOver20.Condition}, []Record{none, none}, "refused 0-0"},
		{"one promise is no majority", put, []Record{value}, "undecided"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewWrite(tc.change, Value{}, Entry{Operation: bal(0x40, 9)})
			o.Begin(three, bal(0x50, 9))
			promise(o, 5, tc.seen...)
			if got := verdict(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

func TestProvenTombstoneCountsAsNoRecord(t *testing.T) {
	tombstone := state(Tombstone, 0x21, 0x20, 0x10)
	o := NewWrite(del, Value{}, Entry{Operation: bal(0x40, 9)})
	o.Begin(three, bal(0x50, 9))
	out := o.Outbox()
	o.Deliver(1, out[0].Round, Answer{Reply: Promised, Record: tombstone, Proven: true})
	o.Deliver(2, out[0].Round, Answer{Reply: Promised})
	if got, want := verdict(o), "done 20-1"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestHistoryKeepsTheLastStates(t *testing.T) {
	r := Record{}
	for i := range 12 {
		next := state(Data, 0x10+i, 0x10+i)
		next.History = r.extend(bal(7, 0))
		r = next
	}
	if len(r.History) != HistoryDepth {
		t.Fatalf("history of %d states, want %d", len(r.History), HistoryDepth)
	}
	for i, p := range r.History {
		if want := bal(0x10+10-i, 1); p.Version != want || p.Operation != bal(0x10+9-i, 1) {
			t.Errorf("history[%d] = %v, want version %v", i, p, want)
		}
	}
}

func TestHistoryWithoutRecordStartsAtFloor(t *testing.T) {
	o := NewWrite(put, Value{}, Entry{Operation: bal(0x40, 9)})
	o.Begin(three, bal(0x50, 9))
	out := o.Outbox()
	o.Deliver(1, out[0].Round, Answer{Reply: Promised, Floor: 0x30})
	o.Deliver(2, out[0].Round, Answer{Reply: Promised, Floor: 0x20})
	h := o.Outbox()[0].Record.History
	if len(h) != 1 || h[0] != (Past{Version: bal(0x30, 0)}) {
		t.Errorf("history %v, want the highest floor, 30-0", h)
	}
}

func TestWriteStopsAtItsLastBallot(t *testing.T) {
	o := NewWrite(put, Value{}, Entry{Operation: bal(0x40, 9), Last: bal(0x50, 9)})
	o.Begin(three, bal(0x50, 9))
	if o.Decided() {
		t.Fatal("the last ballot itself is not used")
	}
	promise(o, 5, Record{}, Record{})
	if o.Sent() {
		t.Error("an accept counts as sent before the outbox was read")
	}
	o.Outbox()
	o.Timeout()
	o.Begin(three, bal(0x50, 10))
	if got := verdict(o); got != "unknown" || !o.Sent() {
		t.Errorf("%s, sent %v; want it to give up and to say that it sent an accept", got, o.Sent())
	}
	o = NewWrite(put, Value{}, Entry{Operation: bal(0x40, 9), Last: bal(0x50, 9)})
	o.Begin(three, bal(0x51, 9))
	var quorum *QuorumError
	if _, err := o.Outcome(); !errors.As(err, &quorum) || o.Sent() {
		t.Errorf("error %v, sent %v; want it to give up and to say that it sent nothing", err, o.Sent())
	}
}

func TestConditionsAreEvaluatedByTheRFC(t *testing.T) {
	value, grave, none := state(Data, 0x20, 0x20), state(Tombstone, 0x20, 0x20), Record{}
	any, this, other := Tags{Sent: true, Any: true}, Tags{Sent: true, Versions: []Stamp{bal(0x10, 1), bal(0x20, 1)}}, Tags{Sent: true, Versions: []Stamp{bal(0x10, 1)}}
	empty := Tags{Sent: true}
	for _, tc := range []struct {
		name               string
		match, noneMatch   Tags
		value, grave, none bool // whether the condition holds
	}{
		{"no condition", Tags{}, Tags{}, true, true, true},
		{"If-Match: *", any, Tags{}, true, false, false},
		{"If-Match with its version", this, Tags{}, true, false, false},
		{"If-Match with another", other, Tags{}, false, false, false},
		{"If-Match with nothing of ours", empty, Tags{}, false, false, false},
		{"If-None-Match: *", Tags{}, any, false, true, true},
		{"If-None-Match with its version", Tags{}, this, false, true, true},
		{"If-None-Match with another", Tags{}, other, true, true, true},
		{"If-None-Match with nothing of ours", Tags{}, empty, true, true, true},
		{"both, one of which does not hold", this, any, false, false, false},
		{"both hold", this, other, true, false, false},
	} {
		c := Condition{IfMatch: tc.match, IfNoneMatch: tc.noneMatch}
		for _, s := range []struct {
			r    *Record
			want bool
		}{{&value, tc.value}, {&grave, tc.grave}, {&none, tc.none}} {
			if got := c.Holds(s.r); got != s.want {
				t.Errorf("%s on %v holds: %v", tc.name, s.r.Kind, got)
			}
		}
	}
}
