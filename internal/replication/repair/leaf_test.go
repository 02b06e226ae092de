package repair

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A oneKeyPeer is a node that returns the same key for every listing.
type oneKeyPeer struct {
	Peer
	Store
}

func (oneKeyPeer) Up() bool { return true }

func (oneKeyPeer) List(_ context.Context, l inventory.ListRequest) (inventory.Entries, error) {
	return inventory.Entries{Epoch: l.Epoch, List: []inventory.Entry{{Key: "k"}}}, nil
}

// oneKeyStore is a store that lists one key.
type oneKeyStore struct{ Store }

func (oneKeyStore) IsSuspect(inventory.LeafID) bool { return true }

func (oneKeyStore) List(_ context.Context, _ int, _ func(int) bool, yield func(inventory.Entry) error) error {
	return yield(inventory.Entry{Key: "own"})
}

// A node returns no entries when it is asked for a listing in the wrong epoch. Leaf repair must not conclude that the
// node has no keys.
func TestLeafRepairIgnoresListingOfOtherEpoch(t *testing.T) {
	set := ring.Set{Epoch: 3, Current: []ring.NodeID{1, 2, 3}}
	table := &ring.Table{Epoch: 4, Sets: []ring.Set{set}}
	r := New(Config{
		Node: 1, Store: oneKeyStore{}, Table: func() *ring.Table { return table }, Peer: func(ring.NodeID) Peer { return oneKeyPeer{} },
		Hash: func(key.Key) uint64 { return 0 }, Clock: &fakeClock{},
	})
	for epoch, want := range map[uint64]error{2: errStaleEpoch, 3: nil} {
		set.Epoch = epoch
		l := NewLeafRepair(inventory.LeafID{}, 1, set, time.Time{})
		if err := r.listKeys(t.Context(), set, l); !errors.Is(err, want) || l.Enough() != (want == nil) || want == nil && len(l.union.keys) != 2 {
			t.Errorf("epoch %d: got keys %+v, error %v; want errStaleEpoch in epoch 2, and both keys in epoch 3", epoch, l.union, err)
		}
	}
}

// A fakeClock stores only a floor: the time at or below which a node refuses ballots and may have
// purged tombstones.
type fakeClock struct {
	Clock
	floor register.Time
}

func (f *fakeClock) Floor() register.Time { return f.floor }

func (f *fakeClock) RaiseFloor(_ context.Context, floor register.Time) error {
	f.floor = max(f.floor, floor)
	return nil
}

// purgedPeer is a peer with an empty leaf. It acts as if all keys of the leaf were deleted and purged below its floor.
type purgedPeer struct {
	Peer
	floor register.Time
}

func (purgedPeer) Up() bool { return true }

func (e purgedPeer) List(_ context.Context, l inventory.ListRequest) (inventory.Entries, error) {
	return inventory.Entries{Epoch: l.Epoch, Floor: e.floor}, nil
}

// A listing includes the node's floor, which the node reads after it has collected the entries.
func TestListingCarriesTheFloor(t *testing.T) {
	table := &ring.Table{Epoch: 4, Sets: []ring.Set{{Epoch: 3, Current: []ring.NodeID{1, 2, 3}}}}
	r := New(Config{
		Node: 1, Store: oneKeyStore{}, Table: func() *ring.Table { return table }, Hash: func(key.Key) uint64 { return 0 }, Clock: &fakeClock{floor: 7},
	})
	if e, err := r.List(t.Context(), inventory.ListRequest{Epoch: 4, Leaves: []int{0}}); err != nil || e.Floor != 7 || len(e.List) != 1 {
		t.Errorf("List = %+v, %v; want one entry and floor 7", e, err)
	}
}

// suspectStore is a store with an empty, suspect leaf. It records how high the floor was when the leaf was cleared.
type suspectStore struct {
	Store
	clock        *fakeClock
	floorAtClear register.Time
}

func (*suspectStore) IsSuspect(inventory.LeafID) bool { return true }

func (*suspectStore) List(context.Context, int, func(int) bool, func(inventory.Entry) error) error {
	return nil
}

func (s *suspectStore) ClearSuspect(context.Context, inventory.LeafID, time.Time) error {
	s.floorAtClear = s.clock.floor
	return nil
}

// The other nodes have purged keys below their floors. Once its leaf is repaired, this node also answers 'no record'
// for those keys, so it must refuse the same old ballots. Its floor must therefore be as high as theirs.
func TestLeafRepairRaisesFloorToThatOfOtherReplicas(t *testing.T) {
	set := ring.Set{Epoch: 3, Current: []ring.NodeID{1, 2, 3}}
	table := &ring.Table{Epoch: 4, Sets: []ring.Set{set}}
	clock := &fakeClock{floor: 5}
	disk := &suspectStore{clock: clock}
	r := New(Config{
		Node: 1, Store: disk, Table: func() *ring.Table { return table }, Hash: func(key.Key) uint64 { return 0 }, Clock: clock,
		Peer: func(id ring.NodeID) Peer { return purgedPeer{floor: register.Time(10 * id)} },
	})
	if err := r.repairLeaf(t.Context(), &damagePass{}, inventory.LeafID{}); err != nil || disk.floorAtClear != 30 {
		t.Errorf("the leaf was cleared at floor %v, error %v; want floor 30", disk.floorAtClear, err)
	}
}

// A listing from a node whose own leaf is suspect must not count towards the majority. Suppose that two of five nodes
// have lost the same key. Each needs listings from three other nodes. If suspect listings counted, these could be the
// other node that lost the key and the two nodes that never held it. Then no listing would name the key.
func TestKeyUnionIgnoresReplicasWhoseLeafIsSuspectToo(t *testing.T) {
	set := ring.Set{Epoch: 1, Current: []ring.NodeID{1, 2, 3, 4, 5}}
	for _, tc := range []struct {
		name    string
		trusted []ring.NodeID
		suspect []ring.NodeID
		enough  bool
	}{
		{"three trusted listings", []ring.NodeID{3, 4, 5}, nil, true},
		{"two trusted listings and a suspect one", []ring.NodeID{4, 5}, []ring.NodeID{2}, false},
		{"listings from all other nodes", []ring.NodeID{3, 5}, []ring.NodeID{2, 4}, true},
		{"three trusted listings and a suspect one", []ring.NodeID{3, 4, 5}, []ring.NodeID{2}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			u := NewKeyUnion(set, 1)
			list := func(suspect bool, nodes ...ring.NodeID) {
				for _, n := range nodes {
					e := inventory.Entries{Epoch: 1, Suspect: suspect}
					if suspect && n != 1 {
						e.List = []inventory.Entry{{Key: "what is left"}}
					}
					if err := u.AddListing(n, e); err != nil {
						t.Error(err)
					}
				}
			}
			list(true, tc.suspect...)
			list(true, 1)
			list(false, tc.trusted...)
			keys, _, enough := u.Keys()
			if enough != tc.enough || enough && (len(keys) > 0) != (len(tc.suspect) > 0) {
				t.Errorf("enough: %v, want %v; keys %q", enough, tc.enough, keys)
			}
		})
	}
}
