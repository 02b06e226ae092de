package replica

import (
	"context"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Store is the local storage that a replica uses. All methods are safe for concurrent use.
type Store interface {
	// Head returns the newest record of k that is durable here; its Value.Inline may be nil. The zero Record means that
	// there is none. Errors: *register.DamageError; register.ErrStateUnknown.
	Head(ctx context.Context, k key.Key) (register.Record, error)
	// Read is like Head, but also returns the value's bytes. The caller closes body, which is nil unless rec.Present().
	Read(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, err error)
	// Peek looks k up in memory only. It returns the ballot of k's newest durable record, or zero if memory holds no
	// such record. inMemory predicts whether Head can answer without reading the disk. If withValue is set, the
	// prediction is for Read instead.
	Peek(k key.Key, withValue bool) (ballot register.Stamp, inMemory bool)
	// Stage reads a value from body and holds it for a later Put. Values of up to register.InlineMax are returned
	// inline. Longer ones are written to disk under id and synced. size is the expected length, or -1 if unknown.
	// Errors: register.ErrFull, register.ErrFailed, those of body (wrapped with %w).
	Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error)
	// Unstage drops a staged value. It does nothing if the value is inline, or if Put has already stored it.
	Unstage(v register.Value)
	// Put makes rec the only record of k. It returns when rec is on stable storage. The caller ensures that the ballots
	// of each key increase.
	//
	// If the bytes of rec's value are neither inline nor staged, Put reuses the bytes of the local copy. If there is no
	// local copy with the same Version, Put returns a *register.NotWrittenError that wraps register.ErrNoBytes.
	//
	// epoch is the epoch of the replica set that accepted rec. For example, if this node discarded the key's partition
	// in epoch 5, Put refuses records of epoch 4 or earlier.
	//
	// Once the record is queued, Put ignores the cancellation of ctx. The following errors guarantee that nothing was
	// written: register.ErrFull, register.ErrFailed, register.ErrStopped, those of ctx. After any other error, such as
	// *register.UnknownError from a failed sync, the record may or may not have been written.
	Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error
	// Purge removes the tombstone with the given ballot if it is the newest record of k; otherwise it does nothing.
	// Once the tombstone is removed, there is no record of k, even after a restart. Purge returns the same errors as
	// Put.
	Purge(ctx context.Context, k key.Key, ballot register.Stamp) error
	// Clear discards the damaged copy of k. Once Clear has returned, there is no record of k. If the copy is not
	// damaged, Clear does nothing and returns an error. Its other errors are the same as Put's.
	Clear(ctx context.Context, k key.Key) error
	// Ceiling returns a time that is kept on disk. Every ballot that this node has promised or generated has a time
	// below this ceiling. RaiseCeiling raises the ceiling, and returns once the new value is durable.
	Ceiling() register.Time
	RaiseCeiling(ctx context.Context, t register.Time) error
	// LowerCeiling sets the ceiling to t. After a crash, the ceiling may be the old one again.
	LowerCeiling(ctx context.Context, t register.Time) error
	// HighestBallot reads all records, and returns the latest time of their ballots.
	HighestBallot(ctx context.Context) (register.Time, error)
}

// Events are callbacks that report what a replica does. A nil function is not called. The functions are called on the
// goroutine that handles the request, outside the replica's lock, and must be quick.
type Events struct {
	// Refused is called when the replica refuses a prepare, accept or learn message. Either the replica has seen a
	// higher ballot, or the request is too old (see Status.Floor). A retry needs a ballot above lowerBound.
	Refused func(ctx context.Context, phase register.Phase, lowerBound register.Stamp)
	// Waited is called after a request has waited for the disk I/O of another request for the same key.
	Waited func(ctx context.Context, phase register.Phase, took time.Duration)
	// Fetched is called after each attempt to fetch a missing value from another node.
	Fetched func(ctx context.Context, from ring.NodeID, length int64, took time.Duration, err error)
	// CeilingRaised is called after each attempt to persist a higher ceiling. onDemand reports whether a request had to
	// wait for this attempt.
	CeilingRaised func(ceiling register.Time, took time.Duration, onDemand bool, err error)
}

// Status describes a replica at one moment. Reading it takes one lock.
type Status struct {
	Clock    register.Time // hybrid time now
	Ahead    time.Duration // how far the hybrid clock is ahead of the wall clock
	Floor    register.Time // the replica refuses all ballots at or below this time
	Ceiling  register.Time // see Store.Ceiling
	Proven   int           // tombstones that all replicas have confirmed and that await purging
	Promises int           // keys for which the acceptor keeps state in memory, such as a promise
	Waiting  int           // requests that are queued behind another request for the same key

	Lead        time.Duration // if the replica refuses work because its clock is ahead of another node's: by how much
	IgnoredStep time.Duration // how far the system clock has jumped ahead without this node following it

	CeilingStuck bool // the latest attempt to raise the ceiling has failed, so this node cannot begin a write
}
