// Package coordinator runs client operations. It sends the messages of an operation to the key's replicas, and collects
// their answers until the outcome is known.
//
// The decisions are made elsewhere. register.Operation, a state machine without I/O, decides what an operation does.
// The ring decides which replicas hold the key, and each replica decides its answers. This package does the I/O between
// the operation and the replicas:
//
//  1. It stages a new value: it uploads the bytes to the replicas before the write begins.
//  2. It makes a write wait for its key's turn, a per-key lock, so that a node coordinates one write of a key at a
//     time. Writes that have queued up share one round if they can (fold.go).
//  3. It sends the messages of the register.Operation, and passes answers and timeouts back to it.
//
// If this node is the key's only replica, an operation runs on its caller's goroutine from end to end. A read of such a
// key needs no register.Operation: a record is chosen as soon as the only copy is durable.
//
// Write (write.go) and Read (read.go) are the entry points. Both use a proposer (proposer.go), which runs an operation
// round by round.
//
// # Forwarding
//
// Any node can receive a client's request, and is then called the request's entry node. If that node holds a copy, it
// coordinates the request itself. Otherwise it forwards the request to a live replica. There is one hop at most:
// Execute and Get, which serve forwarded requests, never forward again.
//
// A key's preferred replica is the first live one in the key's preference order that is not far from the others. Writes of a contended key go to the
// preferred replica, and queue there instead of preempting each other's ballots. If the key does not seem contended,
// the replica that receives a write coordinates that write itself. But contention may begin at any moment, and retries
// at several replicas would compete. So only the preferred replica retries. Any other replica tries just one round (the
// optimistic round). If that round fails, the preferred replica takes the write over. The failed round may still have
// applied the write, and many other writes may have followed since. To avoid applying the write twice, the preferred
// replica looks for it among the key's recent states (Lineage).
//
// # Takeover
//
// The entry node, not the coordinator, is responsible for a write's outcome (register.Delegation). The entry node sets
// the highest ballot that the coordinator may use (register.Assignment.MaxBallot), and waits for a report. If no report
// comes in time, or the connection is lost, the entry node moves its clock past that ballot. Its new ballots thus
// outrank those of that coordinator. Then the entry node delegates the write to the next coordinator, which is usually
// the entry node itself. The new coordinator first finds out what the earlier one may have done. So a coordinator's
// crash delays the write, but does not make its outcome unknown. The entry node accepts a late report of success, even
// from a replaced coordinator.
//
// # The nearest majority
//
// Requests for a replica's state (Look and Prepare) go to just enough replicas for a majority: this node first, then
// the nearest of those that have not been slow recently. The other replicas are asked only if an answer is missing, disagrees, or is
// later than usual. Such an extra request is called a hedge (Dean and Barroso, 'The Tail at Scale', 2013). Accepts go
// to all replicas. A replica that is known to be down is neither asked nor waited for.
//
// # Long values
//
// A value that is too long to travel in its record is staged at all replicas at once, while the body is still being
// read. The fastest majority sets the pace. What the others have yet to read waits in memory or in a scratch file, and
// their uploads trail behind the write (trailing.go). A replica that falls too far behind is left to repair. Staged
// values that remain unused after the write are dropped.
package coordinator

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/stack"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// Limits of a coordinator.
const (
	OperationsMax  = 16 << 10        // default limit of concurrent operations
	DefaultTimeout = 5 * time.Second // default time limit of an operation, once its body is staged
	retryAfter     = 2 * time.Second // retry delay suggested to clients when there is no quorum
)

// Config has the dependencies and limits of a Coordinator.
type Config struct {
	Node  ring.NodeID // this node
	Local Local       // this node's replica
	// Peer returns the given remote node, or nil if that node is unknown. It is required if any replica set includes
	// other nodes.
	Peer  func(node ring.NodeID) Peer
	Clock Clock                         // this node's hybrid clock
	Table func() *ring.Table            // the newest ring table that this node knows
	Hash  func(k key.Key) uint64        // hashes a key with the cluster's seed
	Name  func(node ring.NodeID) string // names a node in error messages; defaults to the node's number
	// OnNewerEpoch is called when a replica reports a newer ring epoch than this node has. It must be quick, and may be
	// nil.
	OnNewerEpoch func(epoch uint64)
	// Outdated reports whether this node is stuck with an old ring table, because it cannot write the newest one to
	// disk. In that case this node forwards requests, provided that another node can coordinate them. Outdated must be
	// quick, and may be nil.
	Outdated func() bool
	// OnMissedWrite is called when a replica may lack a write: the replica did not answer the accept, or is in another
	// ring epoch. The callback may run after the write has ended. It must not block, and may be nil.
	OnMissedWrite func(node ring.NodeID, k key.Key)
	// OwnLink returns what this node says of its own speed; see Peer.Link. It must be quick, and may be nil.
	OwnLink func() health.Link
	// Scratch makes a file for the part of a value that a slow replica has yet to read. It may be nil.
	Scratch func(id register.Stamp, size int64) (Scratch, error)
	// StartTTL returns the time at which a TTL begins. It is required if a write has a lifetime.
	StartTTL func(context.Context) (time.Time, error)
	// Now dates the records. If it is nil, they have no date.
	Now register.Calendar
	// Jitter picks a random pause no longer than its argument. The default is uniformly distributed.
	Jitter        func(limit time.Duration) time.Duration
	MaxOperations int           // limit of concurrent operations; defaults to OperationsMax
	Timeout       time.Duration // time limit of an operation; defaults to DefaultTimeout
	Events        Events
}

// A Coordinator runs the operations of this node. It is safe for concurrent use.
type Coordinator struct {
	node          ring.NodeID
	local         Local
	peer          func(ring.NodeID) Peer // never nil
	clock         Clock
	table         func() *ring.Table
	hash          func(key.Key) uint64
	name          func(ring.NodeID) string
	onNewerEpoch  func(uint64)               // never nil
	tableOutdated func() bool                // never nil
	onMissedWrite func(ring.NodeID, key.Key) // never nil
	ownLink       func() health.Link         // never nil
	scratch       func(register.Stamp, int64) (Scratch, error)
	startTTL      func(context.Context) (time.Time, error)
	now           register.Calendar
	jitter        func(time.Duration) time.Duration
	maxOperations int64
	timeout       time.Duration
	events        Events

	running    atomic.Int64 // operations under way; at most maxOperations
	acceptTime atomic.Int64 // how long the latest accept phase took, in nanoseconds
	turns      turns
	lineage    Lineage
	slow       slowNodes
	late       lateAccepts
	latency    latencyEstimator
	latencies  latencyCounts
	stragglers sync.WaitGroup // counts the messages and goroutines that may outlive their operation
	pool       stack.Pool     // runs the requests to this node's replica that may have to wait

	spareChunks chan struct{}   // a slot for each chunk that a spread holds beyond its window
	backlogs    sync.Map        // ring.NodeID → *backlog
	relays      sync.Map        // relayID → *sharedRelay
	stopping    context.Context // ends the uploads that trail behind their writes, and their accepts
	stop        context.CancelFunc
}

// New makes a coordinator; it starts nothing.
func New(c Config) *Coordinator {
	c.MaxOperations = cmp.Or(c.MaxOperations, OperationsMax)
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	if c.Peer == nil {
		c.Peer = func(ring.NodeID) Peer { return nil }
	}
	if c.Name == nil {
		c.Name = ring.NodeID.String
	}
	if c.OnNewerEpoch == nil {
		c.OnNewerEpoch = func(uint64) {}
	}
	if c.Outdated == nil {
		c.Outdated = func() bool { return false }
	}
	if c.OnMissedWrite == nil {
		c.OnMissedWrite = func(ring.NodeID, key.Key) {}
	}
	if c.Jitter == nil {
		c.Jitter = func(limit time.Duration) time.Duration { return rand.N(limit + 1) }
	}
	if c.OwnLink == nil {
		c.OwnLink = func() health.Link { return health.Link{} }
	}
	stopping, stop := context.WithCancel(context.Background())
	return &Coordinator{
		node:          c.Node,
		local:         c.Local,
		peer:          c.Peer,
		clock:         c.Clock,
		table:         c.Table,
		hash:          c.Hash,
		name:          c.Name,
		onNewerEpoch:  c.OnNewerEpoch,
		tableOutdated: c.Outdated,
		onMissedWrite: c.OnMissedWrite,
		startTTL:      c.StartTTL,
		now:           c.Now,
		jitter:        c.Jitter,
		maxOperations: int64(c.MaxOperations),
		timeout:       c.Timeout,
		events:        c.Events,
		turns:         turns{queues: map[key.Key][]*waiter{}},
		late:          lateAccepts{since: map[*reply]time.Time{}},
		ownLink:       c.OwnLink,
		scratch:       c.Scratch,
		spareChunks:   make(chan struct{}, spareChunksMax),
		stopping:      stopping,
		stop:          stop,
	}
}

// admit counts a new operation, or refuses it if too many are under way.
func (c *Coordinator) admit(ctx context.Context) error {
	if c.running.Add(1) > c.maxOperations {
		c.running.Add(-1)
		return c.reportOverload(ctx, OverloadOperations)
	}
	return nil
}

func (c *Coordinator) reportOverload(ctx context.Context, limitName string) error {
	if c.events.Overloaded != nil {
		c.events.Overloaded(ctx, limitName)
	}
	return register.ErrOverload
}

// coordinate runs a write at this node until its outcome is known. The value is staged already. maxWait limits the wait
// for the key's turn. If this node is the key's only replica, the write has no id yet (o.Assignment.Operation is zero).
// c.propose then generates the id, once the write has the turn.
func (c *Coordinator) coordinate(ctx context.Context, k key.Key, o register.Order, maxWait time.Duration, deadline time.Time) register.Report {
	op, err := c.acquireTurn(ctx, k, maxWait, o)
	if err != nil {
		return register.Report{Err: err}
	}
	if op != nil && op.Decided() {
		return op.Report()
	}
	defer c.turns.release(k)
	if op == nil {
		op = c.fold(ctx, k, o, deadline)
	}
	if op == nil {
		return c.propose(ctx, k, o, deadline)
	}
	return c.runWrite(ctx, k, op, deadline)
}

// propose runs the rounds of a write. The caller must hold the key's turn.
func (c *Coordinator) propose(ctx context.Context, k key.Key, o register.Order, deadline time.Time) register.Report {
	if err := c.identify(ctx, &o); err != nil {
		return register.Report{Err: err}
	}
	return c.runWrite(ctx, k, register.NewWrite(o.Change, o.Value, o.Assignment), deadline)
}

// identify gives the write an ID, unless it has one.
func (c *Coordinator) identify(ctx context.Context, o *register.Order) (err error) {
	if o.Assignment.Operation.IsZero() {
		o.Assignment.Operation, err = c.clock.Stamp(ctx, 0)
	}
	return err
}

// runWrite runs op until it is decided. The caller must hold the key's turn.
func (c *Coordinator) runWrite(ctx context.Context, k key.Key, op *register.Operation, deadline time.Time) register.Report {
	op.UseLineage(&c.lineage)
	op.UseCalendar(c.now)
	p := proposer{Coordinator: c, k: k, op: op, deadline: deadline}
	defer p.close()
	if err := p.run(ctx); err != nil {
		return register.Report{Err: err}
	}
	if chosen, err := op.State(); err == nil && !c.isSoleReplica(p.set) {
		c.lineage.Note(&chosen)
	}
	return op.Report()
}

// acquireTurn waits for the key's turn. If a fold has taken the write meanwhile, acquireTurn returns the write's
// operation. The caller then has the turn only if that operation is undecided.
func (c *Coordinator) acquireTurn(ctx context.Context, k key.Key, maxWait time.Duration, o register.Order) (*register.Operation, error) {
	w, err := c.turns.enqueue(k, o, maxWait)
	if w != nil {
		began := time.Now()
		err = c.turns.await(ctx, k, w)
		timing.Add(ctx, timing.Turn, time.Since(began))
		if c.events.Waited != nil {
			c.events.Waited(ctx, time.Since(began))
		}
	}
	if errors.Is(err, register.ErrOverload) {
		err = c.reportOverload(ctx, OverloadTurn)
	}
	if w == nil || err != nil {
		return nil, err
	}
	return w.op, nil
}

// locate returns the key's partition and its replica set, according to the newest ring table.
func (c *Coordinator) locate(k key.Key) (int, ring.Set) {
	t := c.table()
	p := ring.Partition(c.hash(k), len(t.Sets))
	return p, t.Sets[p]
}

// isSoleReplica reports whether this node holds the only copy.
func (c *Coordinator) isSoleReplica(set ring.Set) bool {
	return register.HasSingleReplica(set) && set.Current[0] == c.node
}

// replicaOn returns the replica on a node, or nil if the node is unknown.
func (c *Coordinator) replicaOn(node ring.NodeID) Replica {
	if node == c.node {
		return c.local
	}
	if p := c.peer(node); p != nil {
		return p
	}
	return nil
}

// isUp reports whether the node was heard from recently, so that it is worth asking.
func (c *Coordinator) isUp(node ring.NodeID) bool {
	if node == c.node {
		return true
	}
	p := c.peer(node)
	return p != nil && p.Up()
}

// canCoordinate reports whether the given node can coordinate operations.
func (c *Coordinator) canCoordinate(node ring.NodeID) bool {
	if node == c.node {
		return !c.tableOutdated()
	}
	p := c.peer(node)
	return p != nil && p.Up() && p.Ready()
}

// Status reports how many operations are running, and how many writes are waiting for their turn.
func (c *Coordinator) Status() Status {
	keys, waiting := c.turns.status()
	s := Status{Operations: int(c.running.Load()), Limit: int(c.maxOperations), Turns: keys, Waiting: waiting, Trailing: map[ring.NodeID]int{}}
	for node, b := range c.backlogs.Range {
		s.Trailing[node.(ring.NodeID)] = int(b.(*backlog).uploads.Load())
	}
	return s
}

// Wait waits for messages that are still in flight after their operation has ended. It gives them Config.Timeout.
// Wait also ends the coordinator's idle goroutines, so call it when the node stops.
func (c *Coordinator) Wait() {
	defer time.AfterFunc(c.timeout, c.stop).Stop()
	c.pool.Close()
	c.stragglers.Wait()
}
