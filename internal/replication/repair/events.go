package repair

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Cause is the reason why repair examined a key.
type Cause string

const (
	CauseHint    Cause = "hint"    // a replica missed a write
	CauseRound   Cause = "round"   // digests differed
	CauseDamage  Cause = "damage"  // this node's copy was damaged
	CauseSuspect Cause = "suspect" // the key's leaf (a hash over many keys) does not match the files of those keys
)

// Result is the outcome of the work on one key.
type Result string

const (
	Sound   Result = "sound"   // the copy needs no repair
	Updated Result = "taught"  // a lagging copy was updated to the state that Paxos had chosen
	Settled Result = "settled" // no state was known to be chosen, so a new Paxos round chose one
	Mended  Result = "mended"  // a damaged copy was replaced by an intact one
	Blocked Result = "blocked" // a damaged copy cannot be repaired for now; ObstacleOf tells why
	Failed  Result = "error"
)

// Obstacle is the reason why a damaged copy cannot be repaired. An obstacle lasts until an operator acts or other nodes
// come back.
type Obstacle string

const (
	ObstacleDamaged Obstacle = "damaged" // a copy needed for the repair is also damaged or suspect
	ObstacleSilent  Obstacle = "silent"  // too few of the other replicas answer
)

// ObstacleOf returns the obstacle behind an error of Coordinator.Mend, or "" if the error may be transient.
func ObstacleOf(err error) Obstacle {
	quorum, ok := errors.AsType[*register.QuorumError](err)
	switch {
	case !ok || quorum.Answered >= quorum.Replicas:
		return ""
	case quorum.Damaged > 0:
		return ObstacleDamaged
	}
	return ObstacleSilent
}

// Events are callbacks that report what a repairer does. Each may be nil. They run outside of all locks,
// and must be quick.
type Events struct {
	// Hinted is called when a replica misses a write. The key is normally queued as a hint, to be replayed later. The
	// argument "kept" is false if the hint was dropped because the queue is full.
	Hinted func(node ring.NodeID, kept bool)
	// HintsReplayed is called when no hints are left for a replica.
	HintsReplayed func(d ReplayResult)
	// Key is called when the repair of a key ends, with the number of value bytes transferred.
	Key func(ctx context.Context, k key.Key, cause Cause, result Result, bytes int64, err error)
	// Paced is called while a value for this node waits for the operator's rate limit.
	Paced func()
	// Round is called when this node has compared its copies with those of another node.
	Round func(ctx context.Context, r Round)
	// Listed is called when another node has sent a listing of its keys, with the number of entries in that listing.
	Listed func(node ring.NodeID, entries int)
	// CaughtUp is called when this node has caught up after a restart or disconnection: its copies match those of all
	// other nodes that are up.
	CaughtUp func(took time.Duration)
	// Purging is called after the replicas were told to purge a tombstone. err is set if a replica could not be told.
	Purging func(ctx context.Context, k key.Key, err error)
	// SuspectCleared is called when the repair of a suspect leaf has ended. err is nil if all its keys were repaired.
	SuspectCleared func(s inventory.LeafID, keys int, err error)
	// Begin is called when work on a key starts. It returns the context for that work, and a function to call when the
	// work is done.
	Begin func(ctx context.Context, cause Cause) (_ context.Context, end func(err error))
}

// A ReplayResult is the result of replaying all hints for one replica.
type ReplayResult struct {
	Node    ring.NodeID
	Keys    int   // keys that are now up to date at the replica
	Failed  int   // keys whose replay failed; a later comparison of copies (a Round) finds them
	Bytes   int64 // value bytes transferred
	WasDown bool  // the replica was down rather than just slow
	Took    time.Duration
}

// A Round is the result of one comparison with another node.
type Round struct {
	Node       ring.NodeID
	Partitions int // partitions compared
	Divergent  int // partitions that still differed after a pause to let writes in flight finish
	Lacking    int // keys that the listings showed as missing or outdated on this node
	Updated    int // keys brought up to date here
	Settled    int // keys for which a new Paxos round chose a state
	Failed     int // keys whose repair failed
	Took       time.Duration
	Err        error // why the round ended early
}

// Status is the state of a repairer at one moment.
type Status struct {
	CatchingUp bool             // this node has not caught up yet after a restart or disconnection
	Blocked    map[Obstacle]int // damaged keys that the latest attempt could not repair, counted by obstacle
	Rests      bool             // clients are served slowly, so copying rests for half of the time
	Peers      []PeerStatus
}

// A PeerStatus describes how this node's copies differ from those of one peer.
type PeerStatus struct {
	Node      ring.NodeID
	Owed      int       // number of hints that this node has yet to replay to the peer
	Grows     bool      // Owed has lately grown although the peer is up
	Differing int       // partitions that differed in the latest round
	AgreedAt  time.Time // when a round last found no difference; reset to zero when the peer reconnects
}
