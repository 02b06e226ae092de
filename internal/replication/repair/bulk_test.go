package repair

import (
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// letterHash puts keys with the same first letter into the same leaf.
func letterHash(k key.Key) uint64 { return uint64(len(k))<<32 | uint64(k[0]) }

func entryAt(k key.Key, ballot register.Time) inventory.Entry {
	return inventory.Entry{Key: k, Ballot: register.Stamp{Time: ballot, Node: 9}, Kind: register.Data}
}

func digestsOf(epoch uint64, entries ...inventory.Entry) inventory.Digests {
	d := inventory.Digests{Epoch: epoch, Values: make([]uint64, leavesPerPartition)}
	for _, e := range entries {
		d.Values[inventory.LeafOf(letterHash(e.Key), leavesPerPartition)] ^= inventory.RecordHash(letterHash(e.Key), e.Ballot)
	}
	return d
}

// witnessed returns node 1's BulkCopy from node 2 in epoch 7, after the witnesses have answered.
func witnessed(set ring.Set, entries []inventory.Entry, answers map[ring.NodeID]inventory.Digests) *BulkCopy {
	lacking, _, _ := differences(nil, entries)
	b := NewBulkCopy(1, 2, set, Listing{Epoch: 7, Leaves: leavesPerPartition, Entries: entries, Lacking: lacking}, letterHash)
	if b.Step() == AskWitnesses {
		for _, node := range b.Witnesses() {
			all, ok := answers[node]
			if !ok {
				continue
			}
			d := ComputeDigests(&ring.Table{Epoch: 7, Sets: []ring.Set{set}}, func(int) []uint64 { return all.Values }, b.DigestRequest())
			d.Epoch = all.Epoch
			b.Witnessed(node, d)
		}
		b.Asked()
	}
	return b
}

func TestBulkCopyTakesOnlyChosenRecords(t *testing.T) {
	type (
		entries = []inventory.Entry
		answers = map[ring.NodeID]inventory.Digests
	)
	a, aa, b := entryAt("a", 1), entryAt("aa", 2), entryAt("b", 3)
	long, damaged, tombstone := a, a, a
	long.Length, damaged.Damaged, tombstone.Kind = register.InlineMax+1, true, register.Tombstone
	set := func(current, next string) ring.Set { return tableOf(7, current, next).Sets[0] }
	three := set("123", "")
	for _, tc := range []struct {
		name    string
		set     ring.Set
		listed  entries
		answers answers
		want    []key.Key
	}{
		{"a witness agrees", three, entries{a, aa, b}, answers{3: digestsOf(7, a, aa, b)}, []key.Key{"a", "aa", "b"}},
		{"one key spoils its leaf only", three, entries{a, aa, b}, answers{3: digestsOf(7, a, b)}, []key.Key{"b"}},
		{"the source alone is no quorum", three, entries{a}, nil, nil},
		{"five replicas need two witnesses", set("12345", ""), entries{a, b}, answers{3: digestsOf(7, a, b), 5: digestsOf(7, b)}, []key.Key{"b"}},
		{"a move needs a majority of the next set too", set("234", "123"), entries{a, b}, answers{3: digestsOf(7, b), 4: digestsOf(7, a)}, []key.Key{"b"}},
		{"a digest of another epoch has no vote", three, entries{a}, answers{3: digestsOf(8, a)}, nil},
		{"a listing of another epoch is not copied", tableOf(8, "123", "").Sets[0], entries{a}, answers{3: digestsOf(8, a)}, nil},
		{"a key that is listed twice does not cancel out", three, entries{a, aa, aa}, answers{3: digestsOf(7, a)}, nil},
		{"the newer of two entries counts", three, entries{aa, entryAt("aa", 1)}, answers{3: digestsOf(7, aa)}, []key.Key{"aa"}},
		{"a long value is left out", three, entries{long, aa}, answers{3: digestsOf(7, a, aa)}, []key.Key{"aa"}},
		{"a damaged copy is left out", three, entries{a, damaged, aa}, answers{3: digestsOf(7, a, aa)}, []key.Key{"aa"}},
		{"a tombstone is left out", three, entries{tombstone}, answers{3: digestsOf(7, a)}, nil},
		{"a tombstone is copied during a move", set("234", "123"), entries{tombstone}, answers{3: digestsOf(7, a)}, []key.Key{"a"}},
	} {
		var got []key.Key
		if b := witnessed(tc.set, tc.listed, tc.answers); b.Step() == BeginBatch {
			for _, e := range b.NextBatch(batchKeysMax) {
				got = append(got, e.Key)
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: %q are copied, want %q", tc.name, got, tc.want)
		}
	}
}

func TestEachBatchHasFreshEvidence(t *testing.T) {
	entries, now := []inventory.Entry{entryAt("a", 1), entryAt("b", 2)}, time.Unix(1000, 0)
	b := witnessed(tableOf(7, "123", "").Sets[0], entries, map[ring.NodeID]inventory.Digests{3: digestsOf(7, entries...)})
	for i, reply := range []register.Reply{register.Refused, register.Accepted} {
		e, evidence := b.NextBatch(1)[0], register.Time(100+i)
		b.Begin(now, register.Stamp{Time: evidence})
		if _, m := b.Fence(); b.Step() != SendFence || m.To != 2 || m.Evidence != evidence {
			t.Fatalf("the step is %v, and the fence %+v; want a fence for the source with evidence %d", b.Step(), m, evidence)
		}
		b.Fenced(register.Answer{Reply: register.Shown, Clock: evidence})
		if m, ok := b.Update(now.Add(surveyAgeMax), e, register.Record{Ballot: e.Ballot}); !ok || m.To != 1 || m.Evidence != evidence {
			t.Errorf("the update is %+v, %v; want one for this node with evidence %d", m, ok, evidence)
		}
		if _, ok := b.Update(now.Add(surveyAgeMax+1), e, register.Record{Ballot: e.Ballot}); ok {
			t.Error("an update was made with expired evidence")
		}
		b.Answered([]register.Answer{{Reply: reply}})
	}
	if b.Step() != BulkDone || !slices.Equal(b.Learned(), []key.Key{"b"}) {
		t.Errorf("the step is %v, and %q were learned; want the end, and only the key that was accepted", b.Step(), b.Learned())
	}
}

func TestOnlyWholeSoundLeavesAreCopiedInBulk(t *testing.T) {
	for _, tc := range []struct {
		name          string
		slices        uint32
		local, remote inventory.Entries
		want          ComparisonStep
	}{
		{"a sound leaf", 0, entriesOf(1), entriesOf(2), CopyLeaves},
		{"a slice of a leaf", 2, entriesOf(1), entriesOf(2), ExamineKeys},
		{"a leaf that is suspect here", 0, markSuspect(entriesOf(1)), entriesOf(2), ExamineKeys},
		{"a leaf that is suspect at the source", 0, entriesOf(1), markSuspect(entriesOf(2)), ExamineKeys},
	} {
		c := NewComparison(nil, nil)
		c.Compare(nil, nil, 1)
		c.listings = []inventory.ListRequest{{Leaves: []int{1}, Slices: tc.slices}}
		if c.Listed(tc.local, tc.remote); c.Step() != tc.want {
			t.Errorf("%s: the step is %v, want %v", tc.name, c.Step(), tc.want)
		}
	}
}

func TestBulkCopyLeavesNoCopyAtANodeThatHasLeft(t *testing.T) {
	a := entryAt("a", 1)
	b := witnessed(tableOf(7, "234", "").Sets[0], []inventory.Entry{a}, map[ring.NodeID]inventory.Digests{3: digestsOf(7, a), 4: digestsOf(7, a)})
	if b.Step() != BulkDone {
		t.Errorf("the copy goes on with step %d", b.Step())
	}
}
