package repair

import (
	"context"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/ring"
)

// lagging is a peer whose ring table may be out of date. It returns no digests for epochs later than its own, and holds
// no copies.
type lagging struct {
	Peer
	epoch uint64
}

func (l lagging) Digests(_ context.Context, i inventory.Inquiry) (inventory.Digests, error) {
	if i.Epoch > l.epoch {
		return inventory.Digests{Epoch: l.epoch}, nil
	}
	return inventory.Digests{Epoch: i.Epoch, Values: make([]uint64, len(i.Places))}, nil
}

type empty struct{ Store }

func (empty) Digest(int) []uint64 { return make([]uint64, inventory.Fan) }

func TestPartitionsThatChangedLatelyDoNotHinderTheOthers(t *testing.T) {
	both := []ring.NodeID{1, 2}
	table := &ring.Table{Epoch: 5, Sets: []ring.Set{{Epoch: 5, Current: both}, {Epoch: 3, Current: both}, {Epoch: 4, Current: both}, {Epoch: 1, Current: both}}}
	for epoch, want := range map[uint64][]int{5: {0, 1, 2, 3}, 3: {1, 3}, 0: nil} {
		r := New(Config{Node: 1, Store: empty{}, Table: func() *ring.Table { return table }, Peer: func(ring.NodeID) Peer { return lagging{epoch: epoch} }})
		rd := NewComparison([]int{0, 1, 2, 3}, nil)
		err := r.runRound(t.Context(), 2, rd)
		if (err == nil) != (want != nil) || !slices.Equal(rd.parts, want) {
			t.Errorf("with a peer at epoch %d, partitions %v were compared, want %v: %v", epoch, rd.parts, want, err)
		}
	}
}
