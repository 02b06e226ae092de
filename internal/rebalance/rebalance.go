// Package rebalance moves partitions to the nodes that should hold them, while clients read and write.
//
// ring.Plan says where each partition should be. The plan depends on the members, their weights and zones, and the
// operator's commands, such as a drain. ring.Advance computes the intermediate ring tables that lead to the planned
// placement. The published table holds the whole state of a move, so any node can continue the move.
//
// Every node runs a Rebalancer, and knows from its own view what is left to do. Normally only the live node with the
// lowest number acts; it is called the deciding node. It asks the others for the progress of their moves, and publishes
// the next table. If work remains but the table does not change for a while, the live node with the next higher number
// starts deciding too. It is safe for several nodes to decide at once, because publishing is a compare-and-swap on the
// previous table.
package rebalance

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/ring"
)

const (
	period      = time.Second      // interval between steps; each step publishes at most one table
	askLimit    = 2 * time.Second  // timeout for collecting the progress of moves
	movesAtOnce = 64               // maximum number of concurrent moves per node
	goneAfter   = 30 * time.Second // moves stop waiting for a node that has been down this long
	// After each failoverInterval without a new table, one more live node may
	// publish, in order of node number.
	failoverInterval = 30 * time.Second
	planPause        = 10 * time.Second // minimum time before replanning, unless the members change
	// Rings with more than sizeShare partitions publish tables less often. Their tables are large, and etcd keeps every
	// table for an hour.
	sizeShare = 8192
	planShare = 20 // the pause after a plan is at least this multiple of the planning time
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
	Up    bool // the node is ready to serve
	Moves bool // the node's release can move partitions

	missing bool // the node has been down for ReplaceAfter, and is being replaced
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
	// Ask returns a node's progress report on the partitions that are moving to it.
	Ask func(ctx context.Context, node ring.NodeID) (inventory.Digests, error)
	// Publish replaces the table by compare-and-swap. It fails unless prev is still the latest table.
	Publish func(ctx context.Context, prev, next *ring.Table) error
}

// A Rebalancer plans and drives partition moves. Create it with New, then call Run. It is safe for concurrent use.
type Rebalancer struct {
	c Config

	mu   sync.Mutex // guards the fields below
	view View       // as of the latest step
	plan plan
	// seen records when each node was last up. For a node that has never been up, it records when the node first
	// appeared in the view.
	seen        map[ring.NodeID]time.Time
	moves       map[int]*move // by partition
	tally       tally
	published   uint64        // epoch of the latest table that this node has published
	latest      time.Time     // when Config.View last succeeded; only step uses it
	lastPublish time.Time     // when this node last published a table; only step uses it
	offline     time.Duration // see Status.Offline

	// The fields below are updated only while this node is the deciding node.
	obstacles map[ring.NodeID]string // why each node cannot finish copying; "" if it is not blocked
	arrived   map[copyOf]int64       // number of keys in each copy of a moving partition
	failure   error                  // why the latest table could not be published
}

// A copyOf is a node's copy of a partition.
type copyOf struct {
	node      ring.NodeID
	partition int
}

// A move records a partition that is moving.
type move struct {
	set   ring.Set
	since time.Time // when this node first saw the joint set
}

// New makes a Rebalancer; it starts nothing.
func New(c Config) *Rebalancer {
	return &Rebalancer{c: c, seen: map[ring.NodeID]time.Time{}, moves: map[int]*move{}, obstacles: map[ring.NodeID]string{}}
}

// Run calls step once per period, until ctx ends.
func (r *Rebalancer) Run(ctx context.Context) error {
	tick := time.NewTicker(period)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			r.step(ctx, time.Now())
		}
	}
}

// step refreshes the view and the plan. On a deciding node, step also publishes the next table.
func (r *Rebalancer) step(ctx context.Context, now time.Time) {
	v, known := r.c.View()
	if !known {
		r.recordOffline(v.Table, now)
		return
	}
	if now.Sub(r.latest) > goneAfter { // this node may have been cut off, so measure downtimes from now
		clear(r.seen)
	}
	r.latest = now
	r.replaceMissing(&v, now)
	p := r.plan // no lock needed: only this goroutine writes r.plan
	p.update(&v, now)
	r.mu.Lock()
	r.plan, r.offline = p, 0
	r.recordView(v, now)
	target := r.target()
	decides := r.decides(now)
	r.mu.Unlock()
	if !decides || target == nil || len(v.Table.Sets) > sizeShare && now.Sub(r.lastPublish) < pause(len(v.Table.Sets)) {
		return
	}
	progress := r.ask(ctx, v, now)
	next := ring.Advance(v.Table, target, progress, movesAtOnce)
	if next == v.Table {
		return
	}
	r.lastPublish = now
	err := r.c.Publish(ctx, v.Table, next)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure = err; err == nil {
		r.published = next.Epoch
	}
}

// replaceMissing marks a node as draining once it has been down for ReplaceAfter. It does so only if enough nodes
// remain for all replicas.
func (r *Rebalancer) replaceMissing(v *View, now time.Time) {
	if r.c.ReplaceAfter == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	away := func(m Member, least time.Duration) bool {
		since, known := r.seen[m.ID]
		return known && !m.Up && now.Sub(since) > least
	}
	holders := 0
	for _, m := range v.Members {
		if m.State == ring.Active && m.Weight > 0 && !away(m, goneAfter) {
			holders++
		}
	}
	for i := range v.Members {
		if m := &v.Members[i]; m.State == ring.Active && away(*m, r.c.ReplaceAfter) && holders >= v.Replicas {
			m.State, m.missing = ring.Draining, true
		}
	}
}

// Missing reports whether a node has been down for so long that other nodes take over its copies.
func (r *Rebalancer) Missing(node ring.NodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.member(node).missing
}

// capable reports whether all nodes run a release that can move partitions. A node that runs the first release of
// estorajed could lose acknowledged writes during a move. While such a node is a member, moves in progress are rolled
// back.
func (v *View) capable() bool {
	return !slices.ContainsFunc(v.Members, func(m Member) bool { return !m.Moves })
}

// recordView records the current view, and updates liveness, moves and progress. The caller holds mu.
func (r *Rebalancer) recordView(v View, now time.Time) {
	for _, m := range v.Members {
		if _, known := r.seen[m.ID]; !known || m.Up {
			r.seen[m.ID] = now
		}
	}
	r.recordTable(v.Table, now)
	r.view = v
	r.tally.count(r.left(), v.Paused || v.Canceled, now)
}

// recordOffline keeps the status current while etcd is unreachable. Peers may still supply newer tables.
func (r *Rebalancer) recordOffline(t *ring.Table, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.view.Table == nil {
		return
	}
	r.offline = now.Sub(r.latest)
	r.recordTable(t, now)
	r.tally.count(r.left(), r.view.Paused || r.view.Canceled, now)
}

// recordTable makes t the current table. The caller holds mu.
func (r *Rebalancer) recordTable(t *ring.Table, now time.Time) {
	if r.view.Table == nil || r.view.Table.Epoch != t.Epoch {
		r.tally.changed, r.failure = now, nil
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
			r.tally.completed++
		} else {
			r.tally.takenBack++
		}
		delete(r.moves, part)
	}
	for part, s := range t.Sets {
		if len(s.Next) > 0 && r.moves[part] == nil {
			r.moves[part] = &move{s, now}
		}
	}
}

// target returns the table to move towards, or nil if there is no valid placement. The caller holds mu.
func (r *Rebalancer) target() *ring.Table {
	canceled := r.view.Canceled || !r.view.capable()
	if !r.view.Paused && !canceled {
		return r.plan.table
	}
	stay := &ring.Table{Sets: slices.Clone(r.view.Table.Sets)}
	for part, s := range stay.Sets {
		if len(s.Next) > 0 && !canceled {
			stay.Sets[part].Current = s.Next
		}
	}
	return stay
}

// left counts the partitions that are not yet where they should be. The caller holds mu.
func (r *Rebalancer) left() (n int) {
	if r.plan.table == nil {
		return 0
	}
	for part, s := range r.view.Table.Sets {
		if len(s.Next) > 0 || !ring.SameNodes(s.Current, r.plan.table.Sets[part].Current) {
			n++
		}
	}
	return n
}

// decides reports whether this node publishes tables. A node that published the latest table keeps deciding while
// partitions are left to move. The caller holds mu.
func (r *Rebalancer) decides(now time.Time) bool {
	if r.published == r.view.Table.Epoch && r.tally.left > 0 {
		return true
	}
	for _, m := range r.view.Members {
		if m.ID == r.c.Node {
			return m.Up
		}
		if m.Up {
			now = now.Add(-failoverInterval)
			if r.tally.left == 0 || now.Before(r.tally.changed) {
				return false
			}
		}
	}
	return false
}

// ask requests a progress report from every live node that is in Set.Next of a moving partition.
func (r *Rebalancer) ask(ctx context.Context, v View, now time.Time) *ring.Progress {
	asked := map[ring.NodeID]bool{}
	for _, s := range v.Table.Sets {
		for _, node := range s.Next {
			asked[node] = true
		}
	}
	up, there := map[ring.NodeID]bool{}, map[ring.NodeID]bool{} // non-members have no entry, so Lost returns true
	r.mu.Lock()
	for _, m := range v.Members {
		up[m.ID], there[m.ID] = m.Up, now.Sub(r.seen[m.ID]) <= goneAfter
	}
	r.mu.Unlock()
	progress := &ring.Progress{
		Up: func(n ring.NodeID) bool { return up[n] }, Gone: func(n ring.NodeID) bool { return !there[n] },
		Lost: func(n ring.NodeID) bool { _, member := there[n]; return !member },
	}

	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	var all errgroup.Group
	var mu sync.Mutex // guards progress, obstacles and arrived
	obstacles, arrived := map[ring.NodeID]string{}, map[copyOf]int64{}
	for node := range asked {
		if !up[node] {
			continue
		}
		all.Go(func() error {
			said, err := r.c.Ask(ctx, node)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				obstacles[node] = err.Error()
				return nil
			}
			obstacles[node] = said.Obstacle
			for _, m := range said.Moves {
				progress.Report(node, m.Partition, m.Epoch, m.Complete)
				arrived[copyOf{node, m.Partition}] = m.Keys
			}
			return nil
		})
	}
	_ = all.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.obstacles, r.arrived = obstacles, arrived
	return progress
}
