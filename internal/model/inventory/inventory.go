// Package inventory describes what a node holds: one entry per key, and digests that summarize many entries. It also
// defines the requests with which nodes ask each other for entries and digests.
//
// The store lists its files with these types, package repair uses them to compare copies, and package peer sends them
// between nodes.
package inventory

import (
	"math/bits"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// An Entry describes a node's copy of one key.
type Entry struct {
	Key     key.Key
	Ballot  register.Stamp
	Kind    register.Kind
	Length  int64
	Damaged bool // the copy is not trusted; the other fields may be empty or out of date
}

// A LeafID identifies a leaf. A partition's digest is a list of leaves, each a hash over a subset of the partition's
// keys. A leaf is suspect if the files of those keys are intact, but yield a different hash. A file must then be
// missing or outdated. The hash does not reveal which file.
type LeafID struct {
	Partition, Leaf int
}

// LeafCount is the number of leaves in a partition's digest.
const LeafCount = 256

// LeafOf returns the leaf of a key, given the number of leaves. It uses the low bits of the hash, because the high bits
// choose the partition.
func LeafOf(hash uint64, leaves int) int { return int(hash % uint64(leaves)) }

// RecordHash combines a key's hash with a ballot; the zero ballot of a missing record gives 0. The constants are those
// of splitmix64 (Steele and others, 2014). A leaf's digest is the XOR of these hashes over its keys.
func RecordHash(hash uint64, ballot register.Stamp) uint64 {
	if ballot.IsZero() {
		return 0
	}
	x := hash ^ bits.RotateLeft64(uint64(ballot.Time)*0x9e3779b97f4a7c15, 31) ^ uint64(ballot.Node)*0xd6e8feb86659fd93
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// A DigestRequest asks for digests. Depth determines the meaning of Indexes and of the answer:
//
//   - 0: each index is a partition. The answer has one digest per partition.
//   - 1: each index is a partition. The answer has one digest per group of leaves in that partition.
//   - 2: each index is a group of leaves; group g of partition p has the number p*Fanout+g. The answer has one digest
//     per leaf.
//
// If Indexes is empty, the answer has no digests, but its other fields are filled in.
//
// An epoch is a version number of the ring table, which assigns partitions to nodes. A replica set's epoch is the
// version in which that set last changed. A node returns digests only if the partitions' replica sets have not changed
// since the request's Epoch.
type DigestRequest struct {
	Epoch   uint64 // highest epoch of the partitions' replica sets, as the requester knows them
	Depth   int
	Indexes []int
}

// Fanout is the number of groups into which the leaves of a partition are divided.
const Fanout = 16

// Digests is the answer to a DigestRequest.
type Digests struct {
	Epoch  uint64   // the request's Epoch if the responder accepts it; otherwise the epoch of its ring table
	Values []uint64 // the digests, in the order of DigestRequest.Indexes
	Owed   int      // number of keys whose writes the requester missed; the responder will send them
	// CatchingUpFor is how long the responder has been catching up on missed writes, in whole milliseconds. It is 0 if
	// the responder is not catching up.
	CatchingUpFor time.Duration
	// Floor is the time up to which the responder may have purged tombstones. The responder reads its floor after
	// computing the digests. Nodes that run the first release of estorajed leave it 0.
	Floor register.Time
	// Moves lists the moving partitions that the responder will hold after the move. Obstacle says, if known, why the
	// responder cannot finish copying some of them. Both fields are set only for a DigestRequest without indexes.
	Moves    []Move
	Obstacle string
	Load     Load
}

// Load says how the responder's clients fare, so that the requester can pace its repair. Earlier releases report none.
type Load struct {
	Busy     bool    // clients keep the responder busy
	Slowdown float64 // the clients' p99 latency as a multiple of the usual one; 0 if unknown
}

// A Move describes a moving partition that the responder will hold after the move.
type Move struct {
	Partition int
	Epoch     uint64 // epoch of the joint replica set (current and next holders)
	Complete  bool   // the responder has every record that a majority accepted before the move
	Keys      int64  // number of keys that the responder holds in the partition
}

// A ListRequest asks for the entries in some leaves of a partition. It may divide those entries into slices by key
// hash, and ask for just one slice. A node lists the entries only if the partition's replica set has not changed since
// Epoch.
type ListRequest struct {
	Epoch         uint64 // epoch of the partition's replica set, as the requester knows it
	Partition     int
	Leaves        []int
	Slice, Slices uint32 // index of the wanted slice, and number of slices; Slices == 0 asks for all entries
}

// Entries is the answer to a ListRequest.
type Entries struct {
	Epoch    uint64 // the request's Epoch if the responder accepts it; otherwise the epoch of its ring table
	List     []Entry
	TooLarge bool // the entries do not fit in one answer: ask for fewer

	Suspect bool // a requested leaf is suspect at the responder, so List may be incomplete
	// Floor is the time up to which the responder may have purged tombstones. The responder reads its floor after
	// listing the entries. A key may be missing from List because its tombstone lay below the floor and was purged.
	Floor register.Time
}

// Halves splits a request in two, each with half of the leaves. A single leaf is split by key hash instead.
func (l ListRequest) Halves() [2]ListRequest {
	a, b := l, l
	if n := len(l.Leaves); n > 1 {
		a.Leaves, b.Leaves = l.Leaves[:n/2], l.Leaves[n/2:]
		return [2]ListRequest{a, b}
	}
	slices := max(l.Slices, 1)
	a.Slices, b.Slices = 2*slices, 2*slices
	b.Slice += slices
	return [2]ListRequest{a, b}
}

// SliceShift is the number of low hash bits to skip when selecting a key's slice. A hash's lowest bits choose the leaf,
// and its highest bits choose the partition. Only the bits in between differ among the keys of one leaf, so the slice
// is taken from those bits.
const SliceShift = 16

// InSlice reports whether a key with the given hash is in the requested slice. The key must be in one of the requested
// leaves.
func (l ListRequest) InSlice(hash uint64) bool {
	return l.Slices == 0 || uint32(hash>>SliceShift)%l.Slices == l.Slice
}
