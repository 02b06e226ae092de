package replica

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Scanner answers lists from this node's index. It votes exactly where Replica.Ask would answer a Look:
//
//   - Ask needs the message's epoch to be the key's epoch before and after the read. A Scanner checks that for the whole
//     table, and abstains in each partition that has another epoch here.
//   - Ask gives no answer for a damaged copy, a suspect leaf or a write of unknown outcome. The index reports those as
//     suspect leaves and as entries without a ballot.
//
// The floor restricts only promises and accepts. A new replica votes while it is being filled, because a quorum then
// also needs a majority of the old replicas. A Scanner has no state, clock or goroutine, so simulations can use it.
type Scanner struct {
	Node  ring.NodeID
	Table func() *ring.Table
	// Epoch is Config.Epoch for the keys of a partition.
	Epoch func(partition int) uint64
	Index func(inventory.ScanRequest) (inventory.Scan, error)
	// OnNewerEpoch is as in Config, and may be nil.
	OnNewerEpoch func(epoch uint64)
}

// Scan answers a list that uses the ring table of the given epoch. Its errors are those of the index.
func (s *Scanner) Scan(epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	table := s.Table()
	if table.Epoch != epoch {
		if epoch > table.Epoch && s.OnNewerEpoch != nil {
			s.OnNewerEpoch(epoch)
		}
		return inventory.ScanAnswer{Epoch: table.Epoch}, nil
	}
	abstains := s.abstentions(table)
	scan, err := s.Index(r)
	if err != nil {
		return inventory.ScanAnswer{}, err
	}
	// The node may have discarded a partition during the scan. The scan would then show its keys as absent.
	abstains = append(abstains, s.abstentions(table)...)
	if after := s.Table().Epoch; after != epoch {
		return inventory.ScanAnswer{Epoch: after}, nil
	}
	slices.Sort(abstains)
	return inventory.ScanAnswer{Epoch: epoch, Abstains: slices.Compact(abstains), Scan: scan}, nil
}

// abstentions returns the partitions that this node holds, but for which it refuses messages with the table's epoch.
func (s *Scanner) abstentions(table *ring.Table) (partitions []int) {
	for p, set := range table.Sets {
		if set.Holds(s.Node) && s.Epoch(p) != set.Epoch {
			partitions = append(partitions, p)
		}
	}
	return partitions
}
