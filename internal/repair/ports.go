package repair

import (
	"context"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// Store is what a repairer needs of this node's disk. It is safe for concurrent use.
type Store interface {
	// Digest returns a copy of the leaves of a partition's digest. They cover exactly what is durable.
	Digest(partition int) []uint64
	// List yields every record in the wanted leaves, in no order. A key that is written meanwhile may come twice, or
	// in an older state.
	List(ctx context.Context, partition int, wanted func(leaf int) bool, yield func(e inventory.Entry) error) error
	// Tombstones yields the tombstones of a partition, in no order. It costs next to nothing if there are none.
	Tombstones(ctx context.Context, partition int, yield func(k key.Key, ballot register.Stamp) error) error
	// Damaged yields the keys whose copies are known to be damaged.
	Damaged(yield func(k key.Key) bool)
	// Suspects returns the suspect leaves, once it is time to ask the other nodes what these leaves should hold.
	Suspects() []inventory.Suspect
	// Doubted tells whether a leaf is suspect, even if Suspects does not return it yet.
	Doubted(s inventory.Suspect) bool
	// ClearSuspect makes a leaf count as sound again. The caller has mended all keys of the leaf that the other nodes
	// list. The parameter listed is a time before the first of these nodes was asked.
	ClearSuspect(ctx context.Context, s inventory.Suspect, listed time.Time) error
}

// Copies are the copies of one node. The methods match those of coordinator.Replica.
type Copies interface {
	Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error)
	Read(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, err error)
}

// Peer is another node.
type Peer interface {
	Copies
	Up() bool
	Digests(ctx context.Context, s inventory.Inquiry) (inventory.Digests, error)
	List(ctx context.Context, l inventory.Listing) (inventory.Entries, error)
}

// Coordinator runs the rounds that repair needs.
type Coordinator interface {
	// Settle makes the newest state of k chosen at all replicas that can be reached.
	Settle(ctx context.Context, k key.Key) error
	// Mend replaces this node's damaged copy of k with what the other replicas hold.
	Mend(ctx context.Context, k key.Key) error
}

// Clock draws this node's stamps and merges the times that other nodes name, as coordinator.Clock does. It also keeps
// this node's floor (register.Acceptor).
type Clock interface {
	Stamp(ctx context.Context, above register.Time) (register.Stamp, error)
	Merge(heard register.Time) error
	Floor() register.Time
	// Rise lifts this node's floor to that of another node, durably.
	Rise(ctx context.Context, floor register.Time) error
}
