package register

import (
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A survey compares all copies of a key. If every replica holds the same tombstone, the survey produces a proof: Purge
// messages that allow the replicas to remove the tombstone.
func TestSurveyProvesTombstoneHeldByAll(t *testing.T) {
	threeReplicas := ring.Set{Epoch: 4, Current: []ring.NodeID{1, 2, 3}}
	held := Answer{Reply: Shown, Record: tombstoneAt(bal(10, 1))}
	shownAt := func(clock int) Answer { a := held; a.Clock = Time(clock); return a }
	for _, tc := range []struct {
		name          string
		set           ring.Set
		answers       []Answer
		wantProofTime Time // expected time in the Purge messages, or 0 if there must be none
	}{
		{"all replicas hold the tombstone", threeReplicas, []Answer{shownAt(30), shownAt(50), shownAt(40)}, 50},
		{"all clocks are behind the tombstone's ballot", threeReplicas, []Answer{shownAt(7), shownAt(9), shownAt(8)}, 10},
		{"one replica does not report its clock", threeReplicas, []Answer{shownAt(30), shownAt(50), shownAt(0)}, 0},
		{"one clock is behind the start of the survey", threeReplicas, []Answer{shownAt(30), shownAt(50), shownAt(6)}, 0},
		{"one replica has not answered", threeReplicas, []Answer{shownAt(30), shownAt(50)}, 0},
		{"one replica is in another epoch", threeReplicas, []Answer{shownAt(30), shownAt(50), {Reply: Stale}}, 0},
		{"one replica holds another ballot", threeReplicas, []Answer{shownAt(30), shownAt(50), {Reply: Shown, Clock: 40, Record: tombstoneAt(bal(9, 1))}}, 0},
		{"one replica holds a value", threeReplicas, []Answer{shownAt(30), shownAt(50), {Reply: Shown, Clock: 40, Record: Record{Ballot: bal(10, 1), Kind: Data}}}, 0},
		{"one replica holds nothing", threeReplicas, []Answer{shownAt(30), shownAt(50), {Reply: Shown, Clock: 40}}, 0},
		{"the partition moves", ring.Set{Epoch: 4, Current: threeReplicas.Current, Next: []ring.NodeID{1, 2}}, []Answer{shownAt(30), shownAt(50), shownAt(40)}, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := NewSurvey(tc.set, 7)
			for _, m := range s.Outbox() {
				if m.Phase != Look || m.Epoch != 4 || m.Evidence != 7 {
					t.Errorf("the survey sent %+v, want a Look with epoch 4 and Evidence 7", m)
				}
			}
			for i, a := range tc.answers {
				s.Deliver(ring.NodeID(i+1), a)
			}
			proof := s.Proof()
			if (len(proof) > 0) != (tc.wantProofTime > 0) {
				t.Fatalf("Proof returned %d messages; want messages exactly if the tombstone is proven", len(proof))
			}
			for _, m := range proof {
				if m.Phase != Purge || m.Epoch != 4 || m.Ballot != bal(10, 1) || m.Evidence != tc.wantProofTime {
					t.Errorf("Proof returned %+v, want a Purge with the expected epoch, ballot and time", m)
				}
			}
		})
	}
}

func TestSurveySendsOnlyChosenRecords(t *testing.T) {
	value := func(b int) Answer {
		return Answer{Reply: Shown, Clock: 40, Record: Record{Ballot: bal(b, 1), Version: bal(b, 1), Kind: Data}}
	}
	tombstone := func(proven bool) Answer {
		return Answer{Reply: Shown, Clock: 40, Record: tombstoneAt(bal(9, 1)), Proven: proven}
	}
	noRecord := Answer{Reply: Shown, Clock: 40}
	for _, tc := range []struct {
		name    string
		answers []Answer
		want    ring.Verdict
		behind  []ring.NodeID
	}{
		{"one answer", []Answer{value(10)}, ring.Open, nil},
		{"two answers, one without a clock reading", []Answer{value(10), {Reply: Shown, Record: value(10).Record}}, ring.Open, nil},
		{"two agree, one lags", []Answer{value(10), value(8), value(10)}, ring.Won, []ring.NodeID{2}},
		{"two agree, one has nothing", []Answer{value(10), value(10), noRecord}, ring.Won, []ring.NodeID{3}},
		{"two agree, but the third is newer", []Answer{value(10), value(10), value(11)}, ring.Lost, nil},
		{"all differ", []Answer{value(10), value(11), value(12)}, ring.Lost, nil},
		{"nothing anywhere", []Answer{noRecord, noRecord}, ring.Won, nil},
		{"a proven tombstone equals no record", []Answer{noRecord, tombstone(true)}, ring.Won, nil},
		{"an unproven tombstone differs from no record", []Answer{noRecord, tombstone(false)}, ring.Lost, nil},
		{"two have no record, one has a value", []Answer{noRecord, noRecord, value(10)}, ring.Lost, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := NewSurvey(ring.Set{Epoch: 4, Current: []ring.NodeID{1, 2, 3}}, 7)
			for i, a := range tc.answers {
				s.Deliver(ring.NodeID(i+1), a)
			}
			if v, _ := s.Verdict(); v != tc.want {
				t.Errorf("verdict %v, want %v", v, tc.want)
			}
			for i := range tc.answers {
				node := ring.NodeID(i + 1)
				m, behind := s.CatchUp(node)
				if behind != slices.Contains(tc.behind, node) {
					t.Errorf("CatchUp(%v) reports behind = %v, want the opposite", node, behind)
				}
				if behind && (m.To != node || m.Phase != Learn || m.Epoch != 4 || m.Evidence != 7 || m.Record.Ballot != bal(10, 1) || len(m.Sources) != 2) {
					t.Errorf("CatchUp(%v) = %+v, want a Learn of the chosen record with two sources", node, m)
				}
			}
		})
	}
}
