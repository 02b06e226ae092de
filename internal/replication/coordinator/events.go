package coordinator

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Events are callbacks that report what a coordinator does. Each may be nil. They run on the operation's goroutine with
// no mutex held, and must be quick. ctx is the operation's context.
type Events struct {
	// Overloaded: an operation was refused. limitName is OverloadOperations or OverloadTurn.
	Overloaded func(ctx context.Context, limitName string)
	// Waited: a write had to wait for other writes of its key at this node.
	Waited func(ctx context.Context, took time.Duration)
	// Staged: the upload of a long value has ended. took leaves out the time spent waiting for the client.
	Staged func(ctx context.Context, bytes int64, took time.Duration)
	// Folded: several writes of a key tried to share one round. Unless that succeeded, each goes on alone.
	Folded func(ctx context.Context, writes int, succeeded bool)
	// Forwarded: another node coordinates the operation. reason is ReasonNoCopy or ReasonPreferred.
	Forwarded func(ctx context.Context, to ring.NodeID, reason string)
	// TakenOver: a coordinator did not finish the operation, so another coordinator takes over, possibly the local
	// node.
	TakenOver func(ctx context.Context, from, to ring.NodeID, cause error)
	// Hedged: an additional replica is asked, because the majority that was asked first is slow or does not agree.
	Hedged func(ctx context.Context, to ring.NodeID)
	// Late: a replica has not answered in the time that replicas usually need.
	Late func(ctx context.Context, from ring.NodeID)
	// Quorum: enough replicas have answered in the given phase of a round. The duration is measured from the start of
	// the phase.
	Quorum func(ctx context.Context, phase register.Phase, took time.Duration)
	// Conflict: a replica refused because it has seen a higher ballot. The next ballot must exceed lowerBound.
	Conflict func(ctx context.Context, from ring.NodeID, phase register.Phase, lowerBound register.Stamp)
	// Silent: a request to a replica ended with an error instead of an answer.
	Silent func(ctx context.Context, from ring.NodeID, phase register.Phase, cause error)
	// Retry: the round failed, or a read found differing states. Another round begins after the pause.
	Retry func(ctx context.Context, round int, pause time.Duration)
	// Settle: the operation found a state that a majority may not have accepted yet, and proposes it again. That state
	// may come from an earlier round of this same operation.
	Settle func(ctx context.Context, version register.Stamp)
	// Overwrote: a write replaces a state that nobody can read any more, because too many copies of the key are
	// damaged.
	Overwrote func(ctx context.Context, k key.Key, version register.Stamp)
	// Unknown: a write ended and nobody can tell whether it was, or will be, applied.
	Unknown func(ctx context.Context, cause error)
}

// The limits that Overloaded can report.
const (
	OverloadOperations = "operations" // too many operations are under way
	OverloadTurn       = "turn"       // too many writes wait for the key, or this write waited too long
)

// The reasons that Forwarded can report.
const (
	ReasonNoCopy    = "no_copy"   // this node has no copy of the key
	ReasonPreferred = "preferred" // writes contend for the key, so they all go to its first live replica
)

// Status is the load of a coordinator at one moment.
type Status struct {
	// Operations counts the operations in progress, including those that are waiting or staging a value. A read no
	// longer counts while its value is being streamed.
	Operations int
	Limit      int // upper limit for Operations
	Turns      int // keys that are being written
	Waiting    int // writes that are queued behind another write of the same key
	// Trailing counts, for each replica, the uploads that go on although a majority has the value.
	Trailing map[ring.NodeID]int
}
