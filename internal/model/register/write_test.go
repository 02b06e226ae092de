package register

import (
	"errors"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

var threeReplicas = ring.Set{Epoch: 1, Current: []ring.NodeID{1, 2, 3}}

// makeRecord returns a record written by node 1 and accepted at ballot time b. Its operation ID is one tick before its
// version. Any further arguments are the versions in its history.
func makeRecord(kind Kind, b, version int, history ...int) Record {
	r := Record{Ballot: bal(b, 1), Version: bal(version, 1), Operation: bal(version-1, 1), Kind: kind}
	for _, v := range history {
		r.History = append(r.History, HistoryEntry{bal(v, 1), bal(v-1, 1)})
	}
	return r
}

// ownRecord is like makeRecord, but the record belongs to the operation under test.
func ownRecord(kind Kind, b, version int, history ...int) Record {
	r := makeRecord(kind, b, version, history...)
	r.Version, r.Operation = bal(version, 9), bal(40, 9)
	return r
}

// deliverPromises delivers one promise for each given record, starting with node 1. Each promise reports the given
// floor, which is the replica's lower limit for ballots.
func deliverPromises(o *Operation, floor int, seen ...Record) {
	out := o.Outbox()
	for i, r := range seen {
		o.Deliver(out[i].To, out[i].Round, Answer{Reply: Promised, Record: r, Floor: Time(floor)})
	}
}

// acceptAndDescribe lets all replicas accept the operation's current proposal, if there is one. It returns a summary of
// that proposal and of the outcome.
func acceptAndDescribe(o *Operation) string {
	s := ""
	if o.Phase() == Accept {
		r := o.Outbox()[0].Record
		s = "propose " + r.Kind.String() + " " + r.Version.String() + " then "
		for node := range o.tally.set.Members() {
			o.Deliver(node, o.phaseID, Answer{Reply: Accepted})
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
	put          = Change{Kind: Data}
	del          = Change{Kind: Tombstone}
	putAbsent    = Change{Kind: Data, Condition: Condition{IfNoneMatch: Tags{Sent: true, Any: true}}}
	putIfMatch20 = Change{Kind: Data, Condition: Condition{IfMatch: Tags{Sent: true, Versions: []Stamp{bal(0x20, 1)}}}}
)

// In the names of these cases, to settle a state is to propose it again unchanged, so that it is known to be chosen.
func TestFirstAttemptEvaluatesNewestState(t *testing.T) {
	none, value, tombstone := Record{}, makeRecord(Data, 0x21, 0x20, 0x10), makeRecord(Tombstone, 0x21, 0x20, 0x10)
	older := makeRecord(Data, 0x15, 0x15, 0x10)
	for _, tc := range []struct {
		name   string
		change Change
		seen   []Record
		want   string
	}{
		{"the key is absent if a majority has no record", put, []Record{none, none}, "propose value 50-9 then done 50-9"},
		{"a put replaces the newest state", put, []Record{older, value}, "propose value 50-9 then replaced 50-9"},
		{"a put over a tombstone replaces nothing", put, []Record{tombstone, tombstone}, "propose value 50-9 then done 50-9"},
		{"a delete leaves a tombstone", del, []Record{value, value}, "propose tombstone 50-9 then replaced 50-9"},
		{"deleting a missing key succeeds without a write", del, []Record{none, none}, "done 0-0"},
		{"deleting a tombstone succeeds without a write", del, []Record{tombstone, tombstone}, "done 20-1"},
		{"a tombstone at one replica is settled first", del, []Record{tombstone, older}, "propose tombstone 20-1 then done 20-1"},
		{"a tombstone that another replica lacks is settled first", del, []Record{tombstone, none}, "propose tombstone 20-1 then done 20-1"},
		{"If-None-Match: * on a value is refused", putAbsent, []Record{value, value}, "refused 20-1"},
		{"the newest state is settled before the write is refused", putAbsent, []Record{value, older}, "propose value 20-1 then refused 20-1"},
		{"If-None-Match: * on a tombstone holds", putAbsent, []Record{tombstone, older}, "propose value 50-9 then done 50-9"},
		{"If-None-Match: * on no record holds", putAbsent, []Record{none, none}, "propose value 50-9 then done 50-9"},
		{"If-Match on the current version holds", putIfMatch20, []Record{value, older}, "propose value 50-9 then replaced 50-9"},
		{"If-Match on another version is refused", putIfMatch20, []Record{older, older}, "refused 15-1"},
		{"If-Match on a missing key is refused", putIfMatch20, []Record{none, none}, "refused 0-0"},
		{"a failed condition takes precedence over 'nothing to delete'", Change{Kind: Tombstone, Condition: putIfMatch20.Condition}, []Record{none, none}, "refused 0-0"},
		{"one promise is not a majority", put, []Record{value}, "undecided"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := NewWrite(tc.change, Value{}, Assignment{Operation: bal(0x40, 9)})
			o.Begin(threeReplicas, bal(0x50, 9))
			deliverPromises(o, 5, tc.seen...)
			if got := acceptAndDescribe(o); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

func TestProvenTombstoneCountsAsNoRecord(t *testing.T) {
	tombstone := makeRecord(Tombstone, 0x21, 0x20, 0x10)
	o := NewWrite(del, Value{}, Assignment{Operation: bal(0x40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	out := o.Outbox()
	o.Deliver(1, out[0].Round, Answer{Reply: Promised, Record: tombstone, Proven: true})
	o.Deliver(2, out[0].Round, Answer{Reply: Promised})
	if got, want := acceptAndDescribe(o), "done 20-1"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestHistoryKeepsTheLastStates(t *testing.T) {
	r := Record{}
	for i := range 12 {
		next := makeRecord(Data, 0x10+i, 0x10+i)
		next.History = r.successorHistory(bal(7, 0))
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
	o := NewWrite(put, Value{}, Assignment{Operation: bal(0x40, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	out := o.Outbox()
	o.Deliver(1, out[0].Round, Answer{Reply: Promised, Floor: 0x30})
	o.Deliver(2, out[0].Round, Answer{Reply: Promised, Floor: 0x20})
	h := o.Outbox()[0].Record.History
	if len(h) != 1 || h[0] != (HistoryEntry{Version: bal(0x30, 0)}) {
		t.Errorf("history %v, want the highest floor, 30-0", h)
	}
}

func TestWriteStopsAtItsLastBallot(t *testing.T) {
	o := NewWrite(put, Value{}, Assignment{Operation: bal(0x40, 9), MaxBallot: bal(0x50, 9)})
	o.Begin(threeReplicas, bal(0x50, 9))
	if o.Decided() {
		t.Fatal("the write gave up at Assignment.MaxBallot; want that ballot to be allowed")
	}
	deliverPromises(o, 5, Record{}, Record{})
	if o.Sent() {
		t.Error("an accept counts as sent before the outbox was read")
	}
	o.Outbox()
	o.Timeout()
	o.Begin(threeReplicas, bal(0x50, 10))
	if got := acceptAndDescribe(o); got != "unknown" || !o.Sent() {
		t.Errorf("%s, sent %v; want it to give up and to say that it sent an accept", got, o.Sent())
	}
	o = NewWrite(put, Value{}, Assignment{Operation: bal(0x40, 9), MaxBallot: bal(0x50, 9)})
	o.Begin(threeReplicas, bal(0x51, 9))
	var quorumErr *QuorumError
	if _, err := o.Outcome(); !errors.As(err, &quorumErr) || o.Sent() {
		t.Errorf("error %v, sent %v; want it to give up and to say that it sent nothing", err, o.Sent())
	}
}

func TestConditionsAreEvaluatedByTheRFC(t *testing.T) {
	value, tombstone, none := makeRecord(Data, 0x20, 0x20), makeRecord(Tombstone, 0x20, 0x20), Record{}
	wildcard, current, other := Tags{Sent: true, Any: true}, Tags{Sent: true, Versions: []Stamp{bal(0x10, 1), bal(0x20, 1)}}, Tags{Sent: true, Versions: []Stamp{bal(0x10, 1)}}
	empty := Tags{Sent: true}
	for _, tc := range []struct {
		name                   string
		match, noneMatch       Tags
		value, tombstone, none bool // whether the condition holds for a value, a tombstone and no record
	}{
		{"no condition", Tags{}, Tags{}, true, true, true},
		{"If-Match: *", wildcard, Tags{}, true, false, false},
		{"If-Match with the current version", current, Tags{}, true, false, false},
		{"If-Match with another version", other, Tags{}, false, false, false},
		{"If-Match with no valid version", empty, Tags{}, false, false, false},
		{"If-None-Match: *", Tags{}, wildcard, false, true, true},
		{"If-None-Match with the current version", Tags{}, current, false, true, true},
		{"If-None-Match with another version", Tags{}, other, true, true, true},
		{"If-None-Match with no valid version", Tags{}, empty, true, true, true},
		{"both, one of which does not hold", current, wildcard, false, false, false},
		{"both hold", current, other, true, false, false},
	} {
		c := Condition{IfMatch: tc.match, IfNoneMatch: tc.noneMatch}
		for _, s := range []struct {
			r    *Record
			want bool
		}{{&value, tc.value}, {&tombstone, tc.tombstone}, {&none, tc.none}} {
			if got := c.Holds(s.r); got != s.want {
				t.Errorf("%s on %v: Holds = %v, want the opposite", tc.name, s.r.Kind, got)
			}
		}
	}
}
