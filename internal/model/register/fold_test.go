package register

import (
	"slices"
	"strings"
	"testing"
)

// hotRecord returns a record whose version and full history all come from node 9. Its version is 0x20.
func hotRecord(kind Kind) Record {
	r := Record{Ballot: bal(0x21, 9), Version: bal(0x20, 9), Operation: bal(0x1f, 9), Kind: kind}
	for i := range HistoryDepth {
		r.History = append(r.History, HistoryEntry{bal(0x1e-2*i, 9), bal(0x1d-2*i, 9)})
	}
	return r
}

// foldedWrites gives the changes IDs from 0x30 on, and versions from 0x40 on.
func foldedWrites(changes ...Change) (writes []Folded) {
	for i, c := range changes {
		writes = append(writes, Folded{
			Order:   Order{Assignment: Assignment{Operation: bal(0x30+i, 2)}, Change: c, Value: Value{Length: int64(i)}},
			Version: bal(0x40+i, 9),
		})
	}
	return writes
}

func beginFold(writes []Folded) *Fold {
	f := NewFold(writes)
	f.op.Begin(threeReplicas, bal(0x50, 9))
	return f
}

func ifMatch(kind Kind, version int) Change {
	return Change{Kind: kind, Condition: Condition{IfMatch: Tags{Sent: true, Versions: []Stamp{bal(version, 9)}}}}
}

func describeEach(ops []*Operation) string {
	var results []string
	for _, o := range ops {
		results = append(results, acceptAndDescribe(o))
	}
	return strings.Join(results, ", ")
}

func TestFoldJudgesEachWriteOnTheStateBeforeIt(t *testing.T) {
	for _, tc := range []struct {
		name    string
		changes []Change
		want    string
	}{
		{"each put has its own version", []Change{put, put}, "replaced 40-9, replaced 41-9"},
		{"If-Match wins once", []Change{ifMatch(Data, 0x20), ifMatch(Data, 0x20)}, "replaced 40-9, refused 40-9"},
		{"an expiry loses to a renewal before it", []Change{ifMatch(Data, 0x20), ifMatch(Tombstone, 0x20)}, "replaced 40-9, refused 40-9"},
		{"a renewal loses to an expiry before it", []Change{ifMatch(Tombstone, 0x20), ifMatch(Data, 0x20)}, "replaced 40-9, refused 40-9"},
		{"a freed lock is taken once", []Change{putAbsent, del, putAbsent, putAbsent}, "refused 20-9, replaced 41-9, done 42-9, refused 42-9"},
		{"a second delete finds nothing", []Change{del, del}, "replaced 40-9, done 40-9"},
		{"all writes may be refused", []Change{putAbsent, putAbsent}, "refused 20-9, refused 20-9"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := beginFold(foldedWrites(tc.changes...))
			deliverPromises(&f.op, 5, hotRecord(Data), hotRecord(Data))
			acceptAndDescribe(&f.op)
			if got := describeEach(f.Split()); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

func TestFoldStoresTheLastStateAndNamesTheOthers(t *testing.T) {
	writes := foldedWrites(append(slices.Repeat([]Change{put}, FoldMax-1), putAbsent)...)
	for i := range writes {
		writes[i].Order.Change.Metadata = []Field{{"n", string(rune('0' + i))}}
	}
	base, last := hotRecord(Data), writes[FoldMax-2]
	f := beginFold(writes)
	deliverPromises(&f.op, 5, base, base)
	r := f.op.Outbox()[0].Record
	if r.Version != last.Version || r.Value.Length != last.Order.Value.Length || !slices.Equal(r.Metadata, last.Order.Change.Metadata) {
		t.Errorf("proposed %+v, want the state of the last applied write", r)
	}
	var want []HistoryEntry
	for _, w := range slices.Backward(writes[:FoldMax-2]) {
		want = append(want, HistoryEntry{w.Version, w.Order.Assignment.Operation})
	}
	if want = append(want, HistoryEntry{base.Version, base.Operation}, base.History[0]); !slices.Equal(r.History, want) {
		t.Errorf("the history is %v, want %v", r.History, want)
	}
}

func TestFoldProposesNothingIfARuleForbidsIt(t *testing.T) {
	for name, spoil := range map[string]func(w []Folded, newest *Record, floor *int){
		"a version below the newest ballot":  func(_ []Folded, r *Record, _ *int) { r.Ballot = bal(0x41, 1) },
		"a version below the floor":          func(_ []Folded, _ *Record, floor *int) { *floor = 0x41 },
		"a version below its write's ID":     func(w []Folded, _ *Record, _ *int) { w[1].Order.Assignment.Operation = bal(0x48, 2) },
		"a version above the ballot":         func(w []Folded, _ *Record, _ *int) { w[1].Version = bal(0x51, 9) },
		"versions out of order":              func(w []Folded, _ *Record, _ *int) { w[0].Version = bal(0x42, 9) },
		"another node made the newest state": func(_ []Folded, r *Record, _ *int) { r.Version.Node = 1 },
		"another node is in the history":     func(_ []Folded, r *Record, _ *int) { r.History[HistoryDepth-1].Version.Node = 1 },
		"the history is short":               func(_ []Folded, r *Record, _ *int) { r.History = r.History[:3] },
		"the key has no record":              func(_ []Folded, r *Record, _ *int) { *r = Record{} },
	} {
		t.Run(name, func(t *testing.T) {
			writes, newest, floor := foldedWrites(put, put), hotRecord(Data), 5
			spoil(writes, &newest, &floor)
			f := beginFold(writes)
			deliverPromises(&f.op, floor, newest, newest)
			expectNoProposal(t, f)
		})
	}
	t.Run("the ballot is above one write's limit", func(t *testing.T) {
		writes := foldedWrites(put, put, put)
		writes[0].Order.Assignment.MaxBallot, writes[1].Order.Assignment.MaxBallot = LastBallot(0x60), LastBallot(0x4f)
		expectNoProposal(t, beginFold(writes))
	})
	t.Run("the quorum needs a damaged copy", func(t *testing.T) {
		f := beginFold(foldedWrites(put, put))
		round := f.op.Outbox()[0].Round
		f.op.Deliver(1, round, intactPromise(hotRecord(Data)))
		f.op.Deliver(2, round, damagedPromise(0x30))
		f.op.Deliver(3, round, damagedPromise(0x30))
		expectNoProposal(t, f)
	})
}

func expectNoProposal(t *testing.T, f *Fold) {
	t.Helper()
	if !f.op.Decided() || f.States() != nil {
		t.Fatalf("the fold goes on, in phase %v", f.op.Phase())
	}
	for i, o := range f.Split() {
		if !o.Idle() || o.Sent() {
			t.Errorf("write %d does not start afresh: %+v", i, o.Report())
		}
	}
}

func TestOnlyFreshShortWritesAreFolded(t *testing.T) {
	for name, o := range map[string]Order{
		"an earlier attempt": {Change: put, Assignment: Assignment{SentBefore: true}},
		"a staged value":     {Change: put, Value: Value{Stage: bal(1, 1)}},
		"no write":           {},
	} {
		if o.CanFold() {
			t.Errorf("an order with %s can be folded", name)
		}
	}
}

// The fold's accept gets no answer. Its record may or may not have reached a replica.
func TestWritesOfAFailedFoldAreAppliedOnce(t *testing.T) {
	for _, tc := range []struct {
		name    string
		arrived bool
		want    []string
	}{
		{"the proposal is completed", true, []string{
			"propose value 42-9 then replaced 40-9", "propose value 42-9 then refused 42-9", "propose value 42-9 then done 42-9",
		}},
		{"the proposal is lost", false, []string{
			"propose tombstone 40-9 then replaced 40-9", "propose value 60-9 then replaced 60-9", "propose value 20-9 then refused 20-9",
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			base := hotRecord(Data)
			f := beginFold(foldedWrites(del, ifMatch(Data, 0x20), putAbsent))
			deliverPromises(&f.op, 5, base, base)
			seen := *f.op.Outbox()[0].Record
			f.op.Timeout()
			if states := f.States(); !f.op.Decided() || len(states) != 2 || states[0].Version != base.Version || states[1].Version != seen.Version {
				t.Fatalf("after the timeout: decided %v, states for the lineage %v", f.op.Decided(), states)
			}
			if !tc.arrived {
				seen = base
			}
			for i, o := range f.Split() {
				if o.Decided() || o.Sent() != (i != 1) {
					t.Fatalf("write %d: decided %v, sent %v", i, o.Decided(), o.Sent())
				}
				o.Begin(threeReplicas, bal(0x60, 9))
				deliverPromises(o, 5, seen, base)
				if got := acceptAndDescribe(o); got != tc.want[i] {
					t.Errorf("write %d: %s, want %s", i, got, tc.want[i])
				}
			}
		})
	}
}
