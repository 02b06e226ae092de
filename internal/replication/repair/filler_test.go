package repair

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func allUp(ring.NodeID) bool { return true }

// tableOf returns a ring table with one partition. Each digit of current and next is a node.
func tableOf(epoch uint64, current, next string) *ring.Table {
	nodes := func(digits string) (list []ring.NodeID) {
		for _, d := range digits {
			list = append(list, ring.NodeID(d-'0'))
		}
		return list
	}
	return &ring.Table{Epoch: epoch, Sets: []ring.Set{{Epoch: epoch, Current: nodes(current), Next: nodes(next)}}}
}

// endFill ends a fill that found equal digests at a source with the given floor.
func endFill(f *Filler, fill Fill, floor register.Time) {
	c := NewComparison(fill.Parts, nil)
	c.Compare(make([]uint64, len(fill.Parts)), make([]uint64, len(fill.Parts)), floor)
	f.Compared(fill, c)
	f.Ended(time.Time{}, fill, nil)
}

// fillAll runs fills until none is due, and returns their number.
func fillAll(f *Filler, floor register.Time) (n int) {
	for fill, ok := f.Next(time.Time{}, allUp); ok; fill, ok = f.Next(time.Time{}, allUp) {
		endFill(f, fill, floor)
		n++
	}
	return n
}

func TestWhenACopyIsComplete(t *testing.T) {
	type stage struct {
		current, next string
		incomplete    bool // as soon as node 1 has the table
		fills         int  // until nothing is left to do; -1 runs none
	}
	for name, stages := range map[string][]stage{
		"a lone holder is complete at once":        {{"1", "", false, 0}},
		"a node that holds nothing lacks nothing":  {{"234", "", false, 0}},
		"a restarted node counts itself":           {{"123", "", true, 1}},
		"five holders need two comparisons":        {{"12345", "", true, 2}},
		"a joiner needs a majority of the others":  {{"234", "123", true, 2}, {"123", "", false, 0}},
		"a move may end before the joiner is full": {{"234", "123", true, -1}, {"123", "", true, 1}},
		"a node that stays remains complete":       {{"123", "", true, 1}, {"123", "124", false, 1}, {"124", "", false, 0}},
		"a node that joins again begins anew":      {{"234", "123", true, 2}, {"234", "123", true, 2}},
	} {
		f := NewFiller(1)
		for i, s := range stages {
			f.Update(tableOf(uint64(i+1), s.current, s.next))
			if got := len(f.copies.incomplete()) > 0; got != s.incomplete {
				t.Errorf("%s: table %d: incomplete is %v, want %v", name, i+1, got, s.incomplete)
			}
			if s.fills < 0 {
				continue
			}
			if got := fillAll(f, 5); got != s.fills || len(f.copies.incomplete()) > 0 {
				t.Errorf("%s: table %d: %v are incomplete after %d fills; want none after %d", name, i+1, f.copies.incomplete(), got, s.fills)
			}
		}
	}
}

func TestComparisonFromBeforeACutOffDoesNotCount(t *testing.T) {
	f := NewFiller(1)
	f.Update(tableOf(1, "123", ""))
	fill, _ := f.Next(time.Time{}, allUp)
	f.copies.noteCutOff(func(ring.NodeID) bool { return false })
	endFill(f, fill, 5)
	if !f.copies.catchingUp() {
		t.Fatal("the copy is complete, although the others may have written since the comparison began")
	}
	f.copies.noteCutOff(allUp)
	fillAll(f, 5)
	if f.copies.noteCutOff(func(n ring.NodeID) bool { return n == 2 }) || f.copies.catchingUp() {
		t.Error("the copy is incomplete, although the node reaches a majority")
	}
	if !f.copies.noteCutOff(func(ring.NodeID) bool { return false }) || !f.copies.catchingUp() {
		t.Error("the copy is complete, although the node is cut off")
	}
}

// Each comparison would be discarded at once, so the node would repeat it without a pause.
func TestMinorityRunsNoFills(t *testing.T) {
	f, onlySecond := NewFiller(1), func(n ring.NodeID) bool { return n == 2 }
	f.Update(tableOf(1, "12345", ""))
	f.copies.noteCutOff(onlySecond)
	if fill, ok := f.Next(time.Time{}, onlySecond); ok {
		t.Errorf("got the fill %+v, want none until a majority is back", fill)
	}
}

func TestFirstReleaseCompletesACopyButNoMove(t *testing.T) {
	f := NewFiller(1)
	f.Update(tableOf(1, "234", "123"))
	fillAll(f, 0)
	if _, complete := f.Complete(0); complete || len(f.copies.incomplete()) > 0 {
		t.Errorf("the move is complete: %v; the incomplete copies are %v; want false and none", complete, f.copies.incomplete())
	}
}

func TestFillsShareNoPartitionAndBackOff(t *testing.T) {
	f, now := NewFiller(1), time.Unix(1000, 0)
	f.Update(tableOf(1, "123", ""))
	var sources []ring.NodeID
	for fill, ok := f.Next(now, allUp); ok; fill, ok = f.Next(now, allUp) {
		if _, ok := f.Next(now, allUp); ok || !f.pending(0, allUp) {
			t.Fatal("the partition is free during its fill")
		}
		sources = append(sources, fill.Source)
		f.Ended(now, fill, errors.New("no luck"))
	}
	if !slices.Equal(sources, []ring.NodeID{2, 3}) || f.obstacle() != "no luck" || f.pending(0, allUp) {
		t.Errorf("tried %v, the obstacle is %q; want each source once, the error, and the partition left to rounds", sources, f.obstacle())
	}
	fill, ok := f.Next(now.Add(fillBackoffMin), allUp)
	if endFill(f, fill, 5); !ok || f.obstacle() != "" {
		t.Errorf("retried: %v, the obstacle is %q; want a retry that removes the obstacle", ok, f.obstacle())
	}
}

// A copy that began empty took no part in earlier purges. So it needs its source's floor, even if its move has ended.
func TestFillOfAJoinedCopyNeedsTheFloorAfterTheMove(t *testing.T) {
	for _, joined := range []bool{false, true} {
		f := NewFiller(1)
		if joined {
			f.Update(tableOf(7, "234", "123"))
		}
		f.Update(tableOf(8, "123", ""))
		if fill, ok := f.Next(time.Unix(1, 0), func(ring.NodeID) bool { return true }); !ok || fill.NeedsFloor != joined {
			t.Errorf("joined: %v; there is a fill: %v, and it needs the floor: %v", joined, ok, fill.NeedsFloor)
		}
	}
}
