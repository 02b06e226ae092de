package repair

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// movingTable returns a ring table in which partition 1 is moving between the given holders, and partition 0 is not
// moving.
func movingTable(epoch uint64, current, next []ring.NodeID) *ring.Table {
	return &ring.Table{Epoch: epoch, Sets: []ring.Set{{Epoch: 1, Current: current}, {Epoch: epoch, Current: current, Next: next}}}
}

func TestCopiesAreCompleteAfterComparisonWithMajority(t *testing.T) {
	for _, tc := range []struct {
		node ring.NodeID
		with int // number of other nodes that the node must compare its copies with
	}{{4, 2}, {2, 1}} {
		v := NewVerification(tc.node)
		v.UpdateMoves(movingTable(7, []ring.NodeID{1, 2, 3}, []ring.NodeID{4, 2, 3}))
		for range tc.with {
			if epoch, complete := v.Complete(1); epoch != 7 || complete {
				t.Errorf("%v: complete is %v in epoch %d; want false in epoch 7 until it has compared with %d nodes", tc.node, complete, epoch, tc.with)
			}
			with := ring.NodeID(1)
			for !v.needs(with, 1) {
				with++
			}
			v.Compared(with, 1, 6) // a comparison in an earlier epoch must not count
			v.Compared(with, 1, 7)
			v.Compared(with, 1, 7)
		}
		if _, complete := v.Complete(1); !complete {
			t.Errorf("%v is not complete after it has compared with %d nodes", tc.node, tc.with)
		}
		if v.needs(3, 1) {
			t.Errorf("%v compares with n3 although it is complete", tc.node)
		}
		v.UpdateMoves(movingTable(9, []ring.NodeID{1, 2, 3}, []ring.NodeID{4, 2, 3}))
		if epoch, complete := v.Complete(1); epoch != 9 || complete {
			t.Errorf("%v: complete is %v in epoch %d; want false in epoch 9, where earlier comparisons do not count", tc.node, complete, epoch)
		}
		v.UpdateMoves(&ring.Table{Epoch: 10, Sets: []ring.Set{{Epoch: 1, Current: []ring.NodeID{1}}, {Epoch: 10, Current: []ring.NodeID{1}}}})
		if epoch, _ := v.Complete(1); epoch != 0 {
			t.Errorf("%v still tracks a move in epoch %d; want none", tc.node, epoch)
		}
	}
}

// A floorClock is a fake Clock that implements only Floor and RaiseFloor. A node's floor is the time at or below which
// it refuses ballots.
type floorClock struct {
	Clock
	floor register.Time
	err   error
}

func (c *floorClock) Floor() register.Time { return c.floor }

func (c *floorClock) RaiseFloor(_ context.Context, floor register.Time) error {
	if c.err == nil {
		c.floor = max(c.floor, floor)
	}
	return c.err
}

// The other nodes may have purged tombstones below their floors. A joining node must adopt their floor, so that it also
// refuses late writes of the deleted values.
func TestCompleteNodeTakesOverTheFloor(t *testing.T) {
	table := movingTable(7, []ring.NodeID{1}, []ring.NodeID{2})
	for _, tc := range []struct {
		floor    register.Time
		err      error
		complete bool
	}{{5, nil, true}, {5, errors.New("the disk is full"), false}, {0, nil, false}} {
		clock := &floorClock{err: tc.err}
		r := New(Config{Node: 2, Clock: clock, Table: func() *ring.Table { return table }})
		r.filler.Update(table)
		fill, _ := r.filler.Next(time.Now(), allUp)
		c := NewComparison([]int{1}, nil)
		c.Compare([]uint64{3}, []uint64{3}, tc.floor)
		if err := r.recordComparison(t.Context(), fill, c); !errors.Is(err, tc.err) {
			t.Errorf("peer's floor %d: got error %v, want %v", tc.floor, err, tc.err)
		}
		if _, complete := r.Complete(1); complete != tc.complete || complete && clock.floor != tc.floor {
			t.Errorf("peer's floor %d, RaiseFloor error %v: got complete %v and floor %d; want complete exactly if the floor was adopted", tc.floor, tc.err, complete, clock.floor)
		}
	}
}

// An emptyPeer is a fake Peer that holds no keys. It answers only requests for the digests of whole partitions.
type emptyPeer struct{ Peer }

func (emptyPeer) Up() bool { return true }

func (emptyPeer) Digests(_ context.Context, req inventory.DigestRequest) (inventory.Digests, error) {
	return inventory.Digests{Epoch: req.Epoch, Values: make([]uint64, len(req.Indexes)), Floor: 5}, nil
}

// A move cannot finish until the joining node has adopted the floor. 'estorajed status' shows the node's obstacle.
func TestNodeThatCannotRaiseItsFloorSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := movingTable(7, []ring.NodeID{1}, []ring.NodeID{2})
		r := New(Config{
			Node: 2, Store: emptyStore{}, Clock: &floorClock{err: errors.New("the disk is full")},
			Peer: func(ring.NodeID) Peer { return emptyPeer{} }, Table: func() *ring.Table { return table },
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*pollInterval+pollInterval/2) // ends between two comparisons
		defer cancel()
		r.fillLoop(ctx)
		d := r.Digests(1, inventory.DigestRequest{})
		if len(d.Moves) != 1 || d.Moves[0].Complete || !strings.Contains(d.Obstacle, "the disk is full") {
			t.Errorf("the moves are %+v, and the obstacle is %q; want one incomplete move, and the disk's error", d.Moves, d.Obstacle)
		}
	})
}

// A partition must not count as complete while the node may still lack some of its keys.
func TestPartitionWithMissingKeysIsNotComplete(t *testing.T) {
	for name, lose := range map[string]func(c *Comparison){
		"a repair failed":     func(c *Comparison) { c.queueKeys(0, []key.Key{"k"}); c.Examined([]Result{Failed}) },
		"the leaf is suspect": func(c *Comparison) { c.queueLeaf(0, 1); c.Listed(entriesOf(1), markSuspect(entriesOf(1))) },
		"a copy is damaged":   func(c *Comparison) { c.queueLeaf(0, 1); c.Listed(entriesOf(1), markDamaged(entriesOf(2))) },
	} {
		c := NewComparison([]int{0, 1}, nil)
		c.Compare([]uint64{1, 1}, []uint64{2, 1}, 3)
		c.Awaited()
		lose(c)
		if parts, _ := c.Complete(); !slices.Equal(parts, []int{1}) {
			t.Errorf("%s: the complete partitions are %v, want only partition 1", name, parts)
		}
	}
}

func entriesOf(ballot uint64) inventory.Entries {
	return inventory.Entries{List: []inventory.Entry{{Key: "k", Ballot: register.Stamp{Time: register.Time(ballot)}}}}
}

func markSuspect(e inventory.Entries) inventory.Entries {
	e.Suspect = true
	return e
}

func markDamaged(e inventory.Entries) inventory.Entries {
	e.List[0].Damaged = true
	return e
}
