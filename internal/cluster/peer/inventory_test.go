package peer

import (
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func TestDigestsOfTheLargestRing(t *testing.T) {
	const currentEpoch, oldEpoch, lastPartition = 2, 1, ring.PartitionsMax - 1
	network := newNetwork(t)
	server := network.start(network.config(2, 1))
	server.local.digests = func(_ ring.NodeID, i inventory.DigestRequest) (inventory.Digests, error) {
		if i.Epoch == oldEpoch && slices.Contains(i.Indexes, ring.PartitionsMax/2) { // this partition has moved since
			return inventory.Digests{Epoch: currentEpoch}, nil
		}
		d := inventory.Digests{Epoch: i.Epoch, Floor: register.Time(slices.Max(i.Indexes))}
		for _, index := range i.Indexes {
			d.Values = append(d.Values, uint64(index))
		}
		return d, nil
	}
	peer := waitUp(t, network.start(network.config(1, 1)).To(2))
	var indexes []int
	var want []uint64
	for p := range ring.PartitionsMax {
		indexes, want = append(indexes, p), append(want, uint64(p))
	}

	got, err := peer.Digests(t.Context(), inventory.DigestRequest{Epoch: currentEpoch, Indexes: indexes})
	if err != nil || !slices.Equal(got.Values, want) || got.Floor != lastPartition {
		t.Errorf("%d digests, floor %d, %v; want all digests in order, and the highest floor", len(got.Values), got.Floor, err)
	}
	got, err = peer.Digests(t.Context(), inventory.DigestRequest{Epoch: oldEpoch, Indexes: indexes})
	if err != nil || len(got.Values) != 0 || got.Epoch != currentEpoch {
		t.Errorf("%d digests, epoch %d, %v; want the whole request rejected", len(got.Values), got.Epoch, err)
	}
}
