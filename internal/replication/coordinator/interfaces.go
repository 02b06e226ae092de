package coordinator

import (
	"context"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Replica holds copies of keys, in this process or on another node. It is safe for concurrent use.
type Replica interface {
	// Ask returns the replica's answer to one message about k. An error means that there is no answer. If m is an
	// Accept, a *register.NotWrittenError also guarantees that the replica has not stored m's record, and never will.
	Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error)
	// Read returns the replica's own copy and, if the record is Present, its bytes. The caller closes body.
	Read(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, err error)
	// Stage reads a value from body and keeps it under id, for a later Accept to use. size is the expected length, or
	// -1 if unknown.
	Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error)
	// Unstage drops a staged value that was not accepted.
	Unstage(v register.Value)
}

// Local is this node's own replica.
type Local interface {
	Replica
	// Open answers a Look, which is a request for the replica's record. If the record in the answer is Present, Open
	// also returns the value's bytes. The caller closes body.
	Open(ctx context.Context, k key.Key, m register.Message) (a register.Answer, body io.ReadSeekCloser, err error)
	// Mend replaces this node's damaged copy of k with the result of runRound, a Paxos round among the other replicas.
	// It calls runRound only if the copy is damaged.
	Mend(ctx context.Context, k key.Key, runRound func(ctx context.Context) (register.MendResult, error)) error
	// CanAnswerNow reports whether m will most likely be answered without a wait for the disk or for another request.
	// The caller sets withValue if it will pass m to Open instead of Ask.
	CanAnswerNow(k key.Key, m register.Message, withValue bool) bool
	// RecentlyWritten reports whether k is being written here, or was written within the given duration. It consults
	// only what is in memory.
	RecentlyWritten(k key.Key, window time.Duration) bool
}

// Peer is another node, which holds copies and coordinates operations. A Peer may also have a method Why() string,
// which explains why the node does not answer.
type Peer interface {
	Replica
	// AskAsync is like Ask, but returns at once and passes the result to done. It calls done exactly once, and done
	// must not block. The request fails if the deadline passes or the caller calls cancel. Cancelling ctx has no effect.
	AskAsync(ctx context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) (cancel func())
	// Execute delegates a write to the peer and returns the peer's report. If the write could not be sent, it was
	// certainly not started. Execute then returns a nil error, and a report with Err matching register.ErrUnreachable
	// and Sent == false. A non-nil error means that the peer's report did not arrive, so the write may have been
	// started.
	Execute(ctx context.Context, k key.Key, o register.Order) (register.Report, error)
	// Get asks the peer to coordinate a linearizable read. body is nil unless rec.Present(). The caller closes body,
	// and must not cancel ctx until then.
	Get(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, err error)
	// Up reports whether the node was heard from recently, so that it is worth asking.
	Up() bool
	// Ready reports whether the node is up and willing to coordinate operations. A draining node still acts as a
	// replica, but coordinates no new operations.
	Ready() bool
	// KeepsLineage reports whether the node remembers the earlier states of frequently written keys (see Lineage). When
	// the node takes over a write, those states tell it whether an earlier attempt was applied. Nodes that run
	// estorajed's first release keep no Lineage.
	KeepsLineage() bool
	// Link describes the way to the node, and the node's speed.
	Link() health.Link
}

// A Scratch is a temporary file.
type Scratch interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// Clock generates stamps: unique timestamps that serve as ballots and IDs. The method Stamp returns a stamp later than
// its time argument. Each stamp lies below a bound that is stored on disk. A restarted node continues from that
// bound, so no stamp repeats.
type Clock interface {
	Stamp(ctx context.Context, above register.Time) (register.Stamp, error)
	// Merge advances the clock to a time received from another node. It fails if that time is too far ahead.
	Merge(remote register.Time) error
}
