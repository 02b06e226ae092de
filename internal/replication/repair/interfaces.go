package repair

import (
	"context"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Store gives a repairer access to this node's disk. It is safe for concurrent use.
type Store interface {
	// Digest returns one hash for each leaf of a partition, in a new slice. A leaf is a subset of the partition's keys.
	// The hashes cover all durable records, but not writes that are still being committed.
	Digest(partition int) []uint64
	// List yields every record in the wanted leaves, in no particular order. A key that is written during the call may
	// be yielded twice, or in an older state.
	List(ctx context.Context, partition int, wanted func(leaf int) bool, yield func(e inventory.Entry) error) error
	// Tombstones yields the tombstones of a partition, in no particular order. It costs next to nothing if there are
	// none.
	Tombstones(ctx context.Context, partition int, yield func(k key.Key, ballot register.Stamp) error) error
	// Damaged yields the keys whose copies are known to be damaged.
	Damaged(yield func(k key.Key) bool)
	// Suspects returns the suspect leaves that are due for repair from other nodes. A leaf is suspect if its hash does
	// not match this node's files. It becomes due after a delay, which lets writes in flight finish.
	Suspects() []inventory.LeafID
	// IsSuspect reports whether a leaf is suspect, even if Suspects does not return it yet.
	IsSuspect(s inventory.LeafID) bool
	// ClearSuspect marks a leaf as healthy again. The caller must have repaired every key that the other nodes listed
	// for the leaf. listedAt must be a time before the caller first asked another node to list the leaf. ClearSuspect
	// fails if the leaf was not yet due at that time.
	ClearSuspect(ctx context.Context, s inventory.LeafID, listedAt time.Time) error
}

// Replica gives access to the records that one node stores. The methods match those of coordinator.Replica.
type Replica interface {
	Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error)
	Read(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, err error)
}

// Peer is another node.
type Peer interface {
	Replica
	Up() bool
	Digests(ctx context.Context, req inventory.DigestRequest) (inventory.Digests, error)
	List(ctx context.Context, l inventory.ListRequest) (inventory.Entries, error)
}

// Coordinator runs the Paxos rounds that repair needs.
type Coordinator interface {
	// Settle runs a Paxos round, so that the newest state of k is chosen and stored on all reachable replicas.
	Settle(ctx context.Context, k key.Key) error
	// Mend replaces this node's damaged copy of k with what the other replicas hold.
	Mend(ctx context.Context, k key.Key) error
}

// Clock issues this node's timestamps and merges the times that other nodes report, as coordinator.Clock does. It also
// keeps this node's floor: the time at or below which the node refuses ballots (see register.Acceptor).
type Clock interface {
	Stamp(ctx context.Context, above register.Time) (register.Stamp, error)
	Merge(remote register.Time) error
	Floor() register.Time
	// RaiseFloor durably raises this node's floor to the floor that another node reported.
	RaiseFloor(ctx context.Context, floor register.Time) error
}
