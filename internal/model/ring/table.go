package ring

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
)

// A NodeID is a node's number in its cluster. The number is assigned when the node joins, and no other node ever gets
// the same number. The zero value means no node.
type NodeID uint32

// String formats the number as "node #1". No node's name has that form. Where the name is known, messages use the name.
func (n NodeID) String() string { return "node #" + strconv.FormatUint(uint64(n), 10) }

// Limits of a table. They keep its encoded form below the 1.5 MiB that etcd accepts as one value.
const (
	PartitionsMax = 1 << 16
	NodesMax      = 1 << 12 // distinct nodes in one table
	PlacesMax     = 1 << 19 // total length of Current and Next over all partitions
)

// A Table says which nodes hold which partitions. A Table never changes once it is made, so it may be shared freely.
type Table struct {
	Epoch uint64 // the table's version: grows with each change; 0 before the first table
	Sets  []Set  // the holders of each partition; the length is a power of two
}

// UnchangedSince reports whether a partition's holders are unchanged since the given epoch. It returns false if t is
// older than that epoch, since t cannot show later changes.
func (t *Table) UnchangedSince(partition int, epoch uint64) bool {
	return t.Sets[partition].Epoch <= epoch && epoch <= t.Epoch
}

// HasNode reports whether the node is a current or future holder of any partition.
func (t *Table) HasNode(node NodeID) bool {
	return slices.ContainsFunc(t.Sets, func(s Set) bool { return s.Holds(node) })
}

// New returns an empty table, whose partitions have no holders. A new cluster passes it to Plan to get its first real
// table.
func New(partitions int) (*Table, error) {
	t := &Table{Sets: make([]Set, max(partitions, 0))}
	if err := t.checkSize(); err != nil {
		return nil, err
	}
	return t, nil
}

// Partition returns the top bits of hash as a partition number. partitions must be a power of two.
func Partition(hash uint64, partitions int) int {
	top, _ := bits.Mul64(hash, uint64(partitions))
	return int(top)
}

// checkSize returns an error if the number of partitions is not allowed.
func (t *Table) checkSize() error {
	if q := len(t.Sets); q < 1 || q > PartitionsMax || q&(q-1) != 0 {
		return fmt.Errorf("a ring of %d partitions is not possible: use a power of two from 1 to %d", q, PartitionsMax)
	}
	return nil
}

// check returns an error if nodes cannot use the table.
func (t *Table) check() error {
	if err := t.checkSize(); err != nil {
		return err
	}
	if t.Epoch == 0 {
		return errors.New("ring table has no epoch")
	}
	places := 0
	for p, s := range t.Sets {
		if err := s.check(); err != nil {
			return fmt.Errorf("ring table, partition %d: %w", p, err)
		}
		places += len(s.Current) + len(s.Next)
		if s.Epoch == 0 || s.Epoch > t.Epoch {
			return fmt.Errorf("ring table, partition %d: its set has epoch %d, but the table has epoch %d", p, s.Epoch, t.Epoch)
		}
	}
	if places > PlacesMax {
		return fmt.Errorf("ring table lists %d partition replicas; at most %d are allowed", places, PlacesMax)
	}
	return nil
}

func (s Set) check() error {
	if len(s.Current) == 0 {
		return errors.New("nobody holds it")
	}
	for _, nodes := range [][]NodeID{s.Current, s.Next} {
		if len(nodes) > ReplicasMax {
			return fmt.Errorf("%d holders; at most %d are allowed", len(nodes), ReplicasMax)
		}
		for i, n := range nodes {
			if n == 0 {
				return errors.New("0 is not a valid node number")
			}
			if slices.Contains(nodes[:i], n) {
				return fmt.Errorf("%v holds it twice", n)
			}
		}
	}
	return nil
}
