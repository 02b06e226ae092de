package repair

import (
	"context"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// laggingPeer is a peer whose ring table may be out of date. It returns no digests for epochs later than its own, and
// holds no copies.
type laggingPeer struct {
	Peer
	epoch uint64
}

func (l laggingPeer) Digests(_ context.Context, i inventory.DigestRequest) (inventory.Digests, error) {
	if i.Epoch > l.epoch {
		return inventory.Digests{Epoch: l.epoch}, nil
	}
	return inventory.Digests{Epoch: i.Epoch, Values: make([]uint64, len(i.Indexes))}, nil
}

type emptyStore struct{ Store }

func (emptyStore) Digest(int) []uint64 { return make([]uint64, inventory.Fanout) }

func TestPartitionsThatChangedLatelyDoNotHinderTheOthers(t *testing.T) {
	both := []ring.NodeID{1, 2}
	table := &ring.Table{Epoch: 5, Sets: []ring.Set{{Epoch: 5, Current: both}, {Epoch: 3, Current: both}, {Epoch: 4, Current: both}, {Epoch: 1, Current: both}}}
	for epoch, want := range map[uint64][]int{5: {0, 1, 2, 3}, 3: {1, 3}, 0: nil} {
		r := New(Config{Node: 1, Store: emptyStore{}, Table: func() *ring.Table { return table }, Peer: func(ring.NodeID) Peer { return laggingPeer{epoch: epoch} }})
		c := NewComparison([]int{0, 1, 2, 3}, nil)
		err := r.runRound(t.Context(), 2, c)
		if (err == nil) != (want != nil) || !slices.Equal(c.parts, want) {
			t.Errorf("with a peer at epoch %d, partitions %v were compared, want %v: %v", epoch, c.parts, want, err)
		}
	}
}
