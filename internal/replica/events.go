package replica

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// Events are the facts that a replica reports while it works. A nil function is not called. The functions are called on
// the goroutine that answers, outside the replica's lock, and must be quick.
type Events struct {
	// Refused: a prepare, accept or learn was refused, because of a higher ballot or the floor.
	Refused func(ctx context.Context, phase register.Phase, rests register.Stamp)
	// Stale: a message's epoch differs from this node's epoch for the key.
	Stale func(ctx context.Context, have, got uint64)
	// Waited: a request waited while other requests of its key read the disk or were made durable.
	Waited func(ctx context.Context, phase register.Phase, took time.Duration)
	// Fetched: the replica tried to fetch a value from another node, because the local copy had another version.
	Fetched func(ctx context.Context, from ring.NodeID, length int64, took time.Duration, err error)
	// Raised: the replica tried to make a higher ceiling durable. asked tells whether a request waited for the ceiling.
	Raised func(ceiling register.Time, took time.Duration, asked bool, err error)
}

// Status describes a replica at one moment. Reading it takes one lock.
type Status struct {
	Clock    register.Time // hybrid time now
	Ahead    time.Duration // how far the hybrid clock is ahead of the wall clock
	Floor    register.Time
	Ceiling  register.Time
	Proven   int // tombstones that every replica is known to hold, not removed yet
	Promises int // keys with state held only in memory
	Waiting  int // requests that wait for their key's turn
}
