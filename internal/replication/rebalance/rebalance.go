// Package rebalance moves partitions to the nodes that should hold them, while clients read and write.
//
// ring.Plan says where each partition should be. The plan depends on the members, their weights and zones, and the
// operator's commands, such as a drain. ring.Advance computes the intermediate ring tables that lead to the planned
// placement. The published table holds the whole state of a move, so any node can continue the move.
//
// Every node runs a Rebalancer, and knows from its own view what is left to do. Normally only the live node with the
// lowest node number (ring.NodeID) acts; it is called the deciding node. It asks the others for the progress of their
// moves, and publishes the next table. If work remains but the table does not change for a while, the live node with
// the next higher number starts deciding too. It is safe for several nodes to decide at once, because publishing is a
// compare-and-swap on the previous table.
package rebalance

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	stepInterval       = time.Second      // interval between steps; each step publishes at most one table
	askTimeout         = 2 * time.Second  // timeout for collecting the progress of moves
	maxConcurrentMoves = 256              // maximum number of concurrent moves per node
	goneAfter          = 30 * time.Second // moves stop waiting for a node that has been down this long
	// A node whose disk was full gets no partitions for fullRetryDelay. Rolling its moves back has freed some space, but
	// the same moves would fill it again.
	fullRetryDelay = 5 * time.Minute
	// After each failoverInterval without a new table, the live node with the next higher number starts deciding too.
	failoverInterval = 30 * time.Second
	// A ring with more than largeRingSize partitions has large tables. etcd keeps every table for an hour, so large
	// tables are published less often to save space.
	largeRingSize = 8192
)

// A View is the cluster as this node knows it.
type View struct {
	Table    *ring.Table
	Members  []Member // sorted by node number
	Replicas int
	// Paused means that no new move starts. Moves in progress are completed.
	Paused bool
	// Canceled means that no new move starts, and moves in progress are rolled back.
	Canceled bool
}

// A Member is a node as the Rebalancer sees it.
type Member struct {
	ring.Member
	Up            bool            // the node is ready to serve
	SupportsMoves bool            // the node's release can move partitions
	Full          bool            // the node's disk refuses writes
	Incomplete    ring.Partitions // the copies that the node is still filling

	missing bool // the node has been down for Config.ReplaceAfter, so others take over its copies
}

// Config is what a Rebalancer needs. Fields are required unless their comments say otherwise.
type Config struct {
	Node ring.NodeID
	// ReplaceAfter is how long a node may be down before others take over its copies. Zero disables this takeover.
	// Only the setting on the deciding node has an effect.
	ReplaceAfter time.Duration
	Name         func(ring.NodeID) string
	// View returns the current view of the cluster. While etcd is unreachable, known is false, and the Rebalancer uses
	// only v.Table.
	View func() (v View, known bool)
	// AskMoves returns a node's progress report on the partitions that are moving to it.
	AskMoves func(ctx context.Context, node ring.NodeID) (inventory.Digests, error)
	// Publish replaces the table by compare-and-swap. It fails unless prev is still the latest table.
	Publish func(ctx context.Context, prev, next *ring.Table) error
}

// A Rebalancer plans and drives partition moves. Create it with New, then call Run. It is safe for concurrent use.
type Rebalancer struct {
	config Config

	mu   sync.Mutex // guards the fields below
	view View       // as of the latest step
	plan plan
	// lastUp records when each node was last up. For a node that has never been up, it records when the node first
	// appeared in the view.
	lastUp                map[ring.NodeID]time.Time
	lastFull              map[ring.NodeID]time.Time // when each node's disk was last full during a move to it
	moves                 map[int]*move             // by partition
	backlog               backlog
	tracker               progressTracker
	lastStep              time.Time     // when backlog was computed
	lastChange            time.Time     // when the ring table last changed, or when no partition was misplaced
	completed, rolledBack uint64        // moves that have ended
	publishedEpoch        uint64        // epoch of the latest table that this node has published
	lastViewAt            time.Time     // when Config.View last succeeded; only step uses it
	lastPublish           time.Time     // when this node last published a table; only step uses it
	offline               time.Duration // how long etcd has been unreachable; 0 while connected
	deciding              bool          // this node was a deciding node in the latest step

	// The fields below are updated only while this node is the deciding node.
	obstacles  map[ring.NodeID]string // why each node cannot finish copying; "" if it is not blocked
	keyCounts  map[copyID]int64       // number of keys in each copy of a moving partition
	publishErr error                  // why the latest table could not be published
}

// A copyID is a node's copy of a partition.
type copyID struct {
	node      ring.NodeID
	partition int
}

// A move records a partition that is moving.
type move struct {
	set   ring.Set
	since time.Time // when this node first saw the move in a table
}

// New makes a Rebalancer; it starts nothing.
func New(config Config) *Rebalancer {
	return &Rebalancer{
		config: config, lastUp: map[ring.NodeID]time.Time{}, lastFull: map[ring.NodeID]time.Time{},
		moves: map[int]*move{}, obstacles: map[ring.NodeID]string{},
	}
}

// Run calls step once per stepInterval, until ctx ends.
func (r *Rebalancer) Run(ctx context.Context) error {
	for range sleep.Every(ctx, stepInterval) {
		r.step(ctx, time.Now())
	}
	return nil
}

// step refreshes the view and the plan. On a deciding node, step also publishes the next table.
func (r *Rebalancer) step(ctx context.Context, now time.Time) {
	v, known := r.config.View()
	if !known {
		r.recordOffline(v.Table, now)
		return
	}
	if now.Sub(r.lastViewAt) > goneAfter { // lastUp is stale: this node could not see which peers were up
		clear(r.lastUp)
	}
	r.lastViewAt = now
	r.replaceMissing(&v, now)
	p := r.plan // no lock needed: only this goroutine writes r.plan
	p.update(&v, now)
	r.mu.Lock()
	r.plan, r.offline = p, 0
	r.recordView(v, now)
	target := r.target()
	deciding := r.isDeciding(now)
	r.deciding = deciding
	r.mu.Unlock()
	if !deciding || target == nil || len(v.Table.Sets) > largeRingSize && now.Sub(r.lastPublish) < publishInterval(len(v.Table.Sets)) {
		return
	}
	progress := r.collectProgress(ctx, v, now)
	next := ring.Advance(v.Table, target, progress, maxConcurrentMoves)
	if next == v.Table {
		return
	}
	r.lastPublish = now
	err := r.config.Publish(ctx, v.Table, next)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.publishErr = err; err == nil {
		r.publishedEpoch = next.Epoch
	}
}

// recordView records the current view, and updates liveness, moves and progress. The caller holds mu.
func (r *Rebalancer) recordView(v View, now time.Time) {
	for _, m := range v.Members {
		if _, known := r.lastUp[m.ID]; !known || m.Up {
			r.lastUp[m.ID] = now
		}
	}
	r.recordTable(v.Table, now)
	r.view = v
	for _, m := range v.Members {
		if m.Full && slices.ContainsFunc(v.Table.Sets, func(s ring.Set) bool { return s.Joins(m.ID) }) {
			r.lastFull[m.ID] = now
		}
		if !m.Up || m.State != ring.Active { // a node that comes back, or is undrained, has been looked after
			delete(r.lastFull, m.ID)
		}
	}
	r.recordBacklog(now)
}

// recordBacklog notes what is left to do. The caller holds mu.
func (r *Rebalancer) recordBacklog(now time.Time) {
	r.backlog, r.lastStep = newBacklog(&r.view, r.plan.table), now
	if r.backlog.misplaced == 0 {
		r.lastChange = now
	}
	stalled := len(r.moves) == 0 && r.backlog.left == r.backlog.misplaced && r.blockedReason(now) != ""
	r.tracker.update(r.backlog.left, stalled, now)
}

// recordOffline keeps the status current while etcd is unreachable. Peers may still supply newer tables.
func (r *Rebalancer) recordOffline(t *ring.Table, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.view.Table == nil {
		return
	}
	r.offline, r.deciding = now.Sub(r.lastViewAt), false
	r.recordTable(t, now)
	r.recordBacklog(now)
}

// recordTable makes t the current table. The caller holds mu.
func (r *Rebalancer) recordTable(t *ring.Table, now time.Time) {
	if r.view.Table == nil || r.view.Table.Epoch != t.Epoch {
		r.lastChange, r.publishErr = now, nil
		r.trackMoves(t, now)
	}
	r.view.Table = t
}

// trackMoves updates r.moves from t, and counts the moves that completed or were rolled back. The caller holds mu.
func (r *Rebalancer) trackMoves(t *ring.Table, now time.Time) {
	for part, m := range r.moves {
		s := t.Sets[part]
		if len(s.Next) > 0 && s.Epoch == m.set.Epoch {
			continue
		}
		if ring.SameNodes(s.Current, m.set.Next) {
			r.completed++
		} else {
			r.rolledBack++
		}
		delete(r.moves, part)
	}
	for part, s := range t.Sets {
		if len(s.Next) > 0 && r.moves[part] == nil {
			r.moves[part] = &move{s, now}
		}
	}
}

// target returns the table to move towards, or nil if there is no valid placement. During a pause, the target completes
// only the moves in progress. After a cancellation, it rolls them back. The caller holds mu.
func (r *Rebalancer) target() *ring.Table {
	canceled := r.view.Canceled || !r.view.supportsMoves()
	if !r.view.Paused && !canceled {
		return r.plan.table
	}
	frozen := &ring.Table{Sets: slices.Clone(r.view.Table.Sets)}
	for part, s := range frozen.Sets {
		if len(s.Next) > 0 && !canceled {
			frozen.Sets[part].Current = s.Next
		}
	}
	return frozen
}

// isDeciding reports whether this node publishes tables. A node that published the latest table keeps deciding while
// partitions are left to move. The caller holds mu.
func (r *Rebalancer) isDeciding(now time.Time) bool {
	if r.publishedEpoch == r.view.Table.Epoch && r.backlog.misplaced > 0 {
		return true
	}
	for _, m := range r.view.Members {
		if m.ID == r.config.Node {
			return m.Up
		}
		if m.Up {
			now = now.Add(-failoverInterval)
			if r.backlog.misplaced == 0 || now.Before(r.lastChange) {
				return false
			}
		}
	}
	return false
}

// collectProgress requests a progress report from every live node that is a future holder (Set.Next) of a moving
// partition, or that is still filling its copies.
func (r *Rebalancer) collectProgress(ctx context.Context, v View, now time.Time) *ring.Progress {
	nextHolders := map[ring.NodeID]bool{}
	for _, s := range v.Table.Sets {
		for _, node := range s.Next {
			nextHolders[node] = true
		}
	}
	// These maps list only members. The copies of a node that is no longer a member count as permanently lost.
	up, recentlyUp, full := map[ring.NodeID]bool{}, map[ring.NodeID]bool{}, map[ring.NodeID]bool{}
	r.mu.Lock()
	for _, m := range v.Members {
		up[m.ID], recentlyUp[m.ID] = m.Up, now.Sub(r.lastUp[m.ID]) <= goneAfter
		if full[m.ID] = r.isFull(m.ID, now); m.Incomplete != "" {
			nextHolders[m.ID] = true
		}
	}
	r.mu.Unlock()
	progress := &ring.Progress{
		Up: func(n ring.NodeID) bool { return up[n] }, Gone: func(n ring.NodeID) bool { return !recentlyUp[n] },
		Lost: func(n ring.NodeID) bool { _, member := recentlyUp[n]; return !member }, Full: func(n ring.NodeID) bool { return full[n] },
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var g errgroup.Group
	var mu sync.Mutex // guards progress, obstacles and keyCounts
	obstacles, keyCounts := map[ring.NodeID]string{}, map[copyID]int64{}
	for node := range nextHolders {
		if !up[node] {
			continue
		}
		g.Go(func() error {
			report, err := r.config.AskMoves(ctx, node)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				obstacles[node] = err.Error()
				return nil
			}
			obstacles[node] = report.Obstacle
			for _, m := range report.Moves {
				progress.Report(node, m.Partition, m.Epoch, m.Complete)
				keyCounts[copyID{node, m.Partition}] = m.Keys
			}
			return nil
		})
	}
	_ = g.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.obstacles, r.keyCounts = obstacles, keyCounts
	return progress
}
