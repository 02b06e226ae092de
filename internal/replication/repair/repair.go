// Package repair makes the copies of a key equal again.
//
// A write is acknowledged when a majority of the replicas has it. So copies differ whenever a replica was down or slow.
// Such differences are found in two ways:
//
//   - Hints, known as hinted handoff. A coordinator notes which replicas missed a write. As soon as such a replica is
//     up again, repair sends it the affected records (replay.go). Hints are kept in memory, and their number is limited.
//     They make repair quick, but correctness does not depend on them.
//   - Rounds, which are anti-entropy over a Merkle tree. Each node compares the digests of its copies with those of
//     every other holder. A partition's digest is a list of hashes, called leaves, each over a subset of the keys. A
//     round compares one hash per partition first, then the leaves of partitions that differ, then the keys of leaves
//     that differ (round.go, compare.go). Where nothing differs, only digests are sent. Each of the two nodes pulls only
//     the records that it lacks.
//
// A node that has just started, was cut off, or joins a partition does not wait for rounds. It fills its copies at
// once, by the same kind of comparison, until they are known to be complete (filler.go, completeness.go). A move ends
// only when enough future holders report complete copies (verify.go).
//
// A difference alone does not show which copy is right. So repair first surveys the key: it asks the replicas for their
// state (copy.go). If a quorum holds the same state, that state is known to be chosen (in the Paxos sense). Repair may
// then send the state as an update to any replica that lags behind. The update carries the survey's start time
// (Message.Evidence), so that the receiver can refuse outdated updates. A state that is not known to be chosen is never
// copied. Instead, repair asks this node's coordinator to settle the key. Settling runs a Paxos round to choose a
// state.
//
// Surveys are too slow to fill a disk. So a comparison first copies in bulk those leaves on which a quorum agrees
// (bulk.go), and surveys only the remaining keys.
//
// The package has two more duties. One is to repair this node's damaged copies (leaf.go, damaged.go). The other is to
// purge tombstones (purge.go). The first node of each replica set checks that all replicas hold the same tombstone, and
// then tells them to remove it. A replica that misses the purge keeps its tombstone. A later round notices that the
// copies differ and settles the key, which is then purged again.
//
// Repair runs as fast as it can, unless the operator limits its rate (ratelimit.go), or clients suffer (rest.go). Purges
// are never held back. If they fall behind all the same, the node refuses writes (PurgesBehind).
//
// The decision logic is in these types: hints, schedule, Filler, Comparison, BulkCopy, CopyRepair and LeafRepair.
// They start no goroutine and read no clock, so package simulation can run them too. The rest of the package
// carries the decisions out. Start reading at Repairer.Run.
package repair

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Limits of a repairer.
const (
	copyConcurrency = 64      // keys copied one by one, but concurrently, in each hint replay, round or fill
	listConcurrency = 4       // concurrent listings served to other nodes
	slicesMax       = 1 << 16 // a leaf with too many keys for one listing is split into at most this many pieces

	requestTimeout = 10 * time.Second       // timeout of one request to another node
	stepTimeout    = 30 * time.Second       // timeout of one step in a key's repair
	pollInterval   = 250 * time.Millisecond // polling interval of the background loops
)

// TombstoneAge is the default minimum age for purging a tombstone. Until then, a retried delete still finds its
// tombstone.
const TombstoneAge = 1 * time.Minute

// Config has the dependencies of a Repairer. All fields are required unless they say otherwise.
type Config struct {
	Node        ring.NodeID // this node
	Store       Store
	Replica     Replica                     // this node's copies
	Peer        func(node ring.NodeID) Peer // returns another node, or nil if unknown
	Coordinator Coordinator
	Clock       Clock
	Table       func() *ring.Table
	Hash        func(k key.Key) uint64 // hashes a key with the cluster's seed
	// Records returns the number of keys and tombstones in a partition, to size listings. Records may be nil.
	Records func(partition int) int64
	// Rate returns the operator's limit on the bytes that this node receives per second, or 0 if there is none. The
	// result may change at any time. Rate may be nil.
	Rate func() int64
	// Slow reports whether this node's clients were served slowly since the previous call. Slow may be nil.
	Slow func() bool
	// Link describes the way to another node. It may be nil.
	Link func(node ring.NodeID) health.Link
	// Tombstones returns how many this node has. It may be nil.
	Tombstones func() int64
	// Jitter returns a random duration between 0 and its argument. The default is uniformly distributed.
	Jitter       func(limit time.Duration) time.Duration
	TombstoneAge time.Duration // minimum age for purging a tombstone; defaults to TombstoneAge
	Events       Events
}

// A Repairer repairs this node's copies. It is safe for concurrent use.
type Repairer struct {
	config        Config
	listSemaphore chan struct{} // limits the concurrent listings served to other nodes

	bytesSemaphore chan struct{}             // semaphore of 1, held while a caller waits for the byte rate limit
	inFlight       *semaphore.Weighted       // bytes of values that are being copied
	purgePass      atomic.Pointer[purgePass] // the one under way, or nil

	stretch atomic.Int64 // see Repairer.updateStretch

	mu         sync.Mutex // guards the fields below
	hints      hints
	replaying  map[ring.NodeID]bool      // nodes to which hints are being replayed
	hintLostAt map[ring.NodeID]time.Time // when a hint was last dropped that the node may need
	schedule   schedule
	bucket     bucket
	workedAt   time.Time      // when repair last asked for tokens
	load       inventory.Load // how this node's clients fare
	restsUntil time.Time      // see rest.go
	filler     *Filler
	fellBehind bool             // FellBehind was called since the last poll of fillLoop
	blocked    map[Obstacle]int // damaged keys that damageLoop could not repair in its latest pass, by obstacle
}

// New makes a repairer; it starts nothing.
func New(c Config) *Repairer {
	if c.Jitter == nil {
		c.Jitter = func(limit time.Duration) time.Duration { return rand.N(limit + 1) }
	}
	c.TombstoneAge = cmp.Or(c.TombstoneAge, TombstoneAge)
	if c.Slow == nil {
		c.Slow = func() bool { return false }
	}
	if c.Tombstones == nil {
		c.Tombstones = func() int64 { return 0 }
	}
	if c.Records == nil {
		c.Records = func(int) int64 { return 0 }
	}
	if c.Link == nil {
		c.Link = func(ring.NodeID) health.Link { return health.Link{} }
	}
	if c.Rate == nil {
		c.Rate = func() int64 { return 0 }
	}
	filler := NewFiller(c.Node)
	filler.isFar = func(node ring.NodeID) bool { return c.Link(node).Lossy || health.Far(c.Link(node).RTT, 0) }
	return &Repairer{
		config: c, listSemaphore: make(chan struct{}, listConcurrency),
		bytesSemaphore: make(chan struct{}, 1), inFlight: semaphore.NewWeighted(bytesInFlightMax),
		hints: hints{queues: map[ring.NodeID]*hintQueue{}}, replaying: map[ring.NodeID]bool{}, schedule: newSchedule(c.Jitter),
		hintLostAt: map[ring.NodeID]time.Time{}, filler: filler,
	}
}

// Run repairs until ctx ends. It returns when all its work has ended.
func (r *Repairer) Run(ctx context.Context) error {
	var g errgroup.Group
	for _, loop := range []func(context.Context){r.replayLoop, r.compareLoop, r.fillLoop, r.damageLoop, r.purgeLoop, r.restLoop} {
		g.Go(func() error {
			loop(ctx)
			return nil
		})
	}
	return g.Wait()
}

// Missed records a hint: the given node, which may be this one, missed a write to k. Other replicas may have accepted
// that write. Missed returns quickly.
func (r *Repairer) Missed(node ring.NodeID, k key.Key) {
	r.mu.Lock()
	kept := r.hints.add(node, k)
	r.hints.queues[node].missedAt = time.Now()
	if !kept {
		r.hintLostAt[node] = time.Now()
	}
	r.mu.Unlock()
	if r.config.Events.Hinted != nil {
		r.config.Events.Hinted(node, kept)
	}
}

// Status returns the state of repair at this moment.
func (r *Repairer) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Status{CatchingUp: r.schedule.catchUpDuration(time.Now()) > 0, Blocked: maps.Clone(r.blocked), Rests: time.Now().Before(r.restsUntil)}
	for node, ps := range r.schedule.peers {
		s.Peers = append(s.Peers, PeerStatus{Node: node, Owed: r.hints.countPending(node), Grows: r.hints.grows(node), Differing: ps.differing, AgreedAt: ps.agreedAt})
	}
	slices.SortFunc(s.Peers, func(a, b PeerStatus) int { return int(a.Node) - int(b.Node) })
	return s
}

// Digest returns a single hash over all copies on this node. Nodes that hold the same partitions return the same value
// if their copies are the same.
func (r *Repairer) Digest() uint64 {
	sum := uint64(0)
	for p, set := range r.config.Table().Sets {
		if set.Holds(r.config.Node) {
			sum = sum*31 + combineDigests(r.config.Store.Digest(p))
		}
	}
	return sum
}

// peerIDs returns the nodes that share at least one partition with this node.
func (r *Repairer) peerIDs() []ring.NodeID {
	seen := map[ring.NodeID]bool{}
	for _, set := range r.config.Table().Sets {
		if set.Holds(r.config.Node) {
			for node := range set.Members() {
				seen[node] = true
			}
		}
	}
	delete(seen, r.config.Node)
	var list []ring.NodeID
	for node := range seen {
		list = append(list, node)
	}
	slices.Sort(list)
	return list
}

// peersUp has an entry for each of r.peerIDs; true means that the node is up.
func (r *Repairer) peersUp() map[ring.NodeID]bool {
	up := map[ring.NodeID]bool{}
	for _, node := range r.peerIDs() {
		up[node] = r.isUp(node)
	}
	return up
}

// upCache returns a function like r.isUp that looks each node up only once. It suits one pass over all partitions.
func (r *Repairer) upCache() func(ring.NodeID) bool {
	up := map[ring.NodeID]bool{}
	return func(node ring.NodeID) bool {
		if _, known := up[node]; !known {
			up[node] = r.isUp(node)
		}
		return up[node]
	}
}

// locate returns the key's partition and its replica set.
func (r *Repairer) locate(k key.Key) (int, ring.Set) {
	t := r.config.Table()
	p := ring.Partition(r.config.Hash(k), len(t.Sets))
	return p, t.Sets[p]
}

// replica returns the interface for accessing a node's copies, or nil if the node is unknown.
func (r *Repairer) replica(node ring.NodeID) Replica {
	if node == r.config.Node {
		return r.config.Replica
	}
	if p := r.config.Peer(node); p != nil {
		return p
	}
	return nil
}

func (r *Repairer) isUp(node ring.NodeID) bool {
	if node == r.config.Node {
		return true
	}
	p := r.config.Peer(node)
	return p != nil && p.Up()
}
