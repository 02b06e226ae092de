package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// The ring table may change at any time. etcd reports each change, and so do other nodes: every message and every
// heartbeat names the epoch (the table's version number) that its sender uses. A node uses a new table only after
// writing it to disk, so a restart never goes back to an older table.
//
// A node that cannot write the table goes on with the old one. As a replica, it still answers for partitions that have
// not changed. But once other nodes use a newer table, they would refuse many of this node's messages as outdated. So
// the node stops coordinating requests, and leaves them to other nodes; see outdatedTable.

// tableState holds the state for fetching and storing new ring tables.
type tableState struct {
	mu     sync.Mutex    // held while a newer view is written to disk
	latest *cluster.View // the newest view, possibly not on disk yet; if nil, Node.view is the newest

	joining atomic.Pointer[[]int] // partitions for which this node still refuses requests; see joining.go

	saveErr  atomic.Pointer[error]      // why saving the newest view failed; nil after a successful write
	newer    atomic.Pointer[newerTable] // set whenever another node reports a newer epoch
	fetching atomic.Bool                // a newer table is being fetched or written
	failedAt atomic.Pointer[time.Time]  // when fetching or writing a table last failed
	fetches  sync.WaitGroup             // fetches in progress
	leftAt   sync.Map                   // ring.NodeID → the time when that node's membership ended
}

// A newerTable records that another node reported a newer ring epoch than this node's, and when it did so.
type newerTable struct {
	epoch      uint64
	reportedAt time.Time
}

const (
	newerTableTTL   = 2 * time.Second // a newerTable expires after this time, unless a heartbeat renews it
	fetchTimeout    = time.Second     // timeout for fetching a table from one peer
	fetchRetryDelay = time.Second     // delay after a failed fetch
)

// onViewChange applies a change of the cluster that etcd has reported.
func (n *Node) onViewChange(v cluster.View) {
	_ = n.updateView(func(prev *cluster.View) *cluster.View {
		if v.Table.Epoch < prev.Table.Epoch {
			v.Table, v.TableRevision = prev.Table, prev.TableRevision
		}
		return &v
	})
}

// updateView applies the given change to the latest view and saves the result. The node uses the new view once it is on
// disk. If the write fails, updateView logs the error, and the next change builds on the unsaved view.
func (n *Node) updateView(change func(*cluster.View) *cluster.View) error {
	t := &n.tables
	t.mu.Lock()
	defer t.mu.Unlock()
	prev := n.view.Load()
	if prev == nil {
		return nil // the cluster is still being formed
	}
	if t.latest == nil {
		t.latest = prev
	}
	if t.latest = change(t.latest); t.latest == prev {
		return nil
	}
	err := n.discardStale(t.latest.Table)
	if err == nil {
		err = n.config.Directory.Save(datadir.ViewFile, t.latest)
	}
	if err != nil {
		if t.saveErr.Swap(&err) == nil {
			n.logger.Error("the updated cluster view cannot be written to disk, so this node keeps its previous view", "epoch", t.latest.Table.Epoch, "error", err)
		}
		return err
	}
	t.saveErr.Store(nil)
	n.recordDepartures(prev, t.latest)
	n.timeline.NoteView(prev, t.latest)
	n.view.Store(t.latest)
	n.clearJoining()
	if epoch := t.latest.Table.Epoch; epoch > prev.Table.Epoch {
		n.logger.Info("ring changed", "epoch", epoch, "was", prev.Table.Epoch)
	}
	if parts := n.parts.Load(); parts != nil {
		for _, m := range t.latest.Members {
			parts.peers.To(m.Node) // connects, so that the first request to a new member finds a connection
		}
		parts.observedPeers.Range(func(id, _ any) bool {
			if _, member := n.member(id.(ring.NodeID)); !member {
				parts.observedPeers.Delete(id)
			}
			return true
		})
	}
	return nil
}

// removalGracePeriod is how long the other nodes still answer a removed node, so that it can finish its clients'
// requests.
const removalGracePeriod = time.Minute

// recordDepartures records the time of departure for each member that is missing from the new view.
func (n *Node) recordDepartures(prev, next *cluster.View) {
	for _, m := range prev.Members {
		if !slices.ContainsFunc(next.Members, func(other cluster.Member) bool { return other.Node == m.Node }) {
			n.tables.leftAt.Store(m.Node, time.Now())
		}
	}
}

func (n *Node) hasJustLeft(id ring.NodeID) bool {
	leftAt, ok := n.tables.leftAt.Load(id)
	return ok && time.Since(leftAt.(time.Time)) < removalGracePeriod
}

// isExpelled reports whether a node was removed or replaced. It returns false during the grace period
// (removalGracePeriod), so that the node's requests are still answered.
func (n *Node) isExpelled(id ring.NodeID) bool {
	return slices.Contains(n.view.Load().Expelled, id) && !n.hasJustLeft(id)
}

// outdatedTable returns an error if other nodes use a newer ring table that this node cannot write to disk. This node
// then lets those nodes coordinate requests.
func (n *Node) outdatedTable() error {
	saveErr, newer, epoch := n.tables.saveErr.Load(), n.tables.newer.Load(), n.table().Epoch
	if saveErr == nil || newer == nil || newer.epoch <= epoch || time.Since(newer.reportedAt) > newerTableTTL {
		return nil
	}
	return fmt.Errorf("others use a newer ring table, but this node stays at epoch %d because the new table cannot be written to its disk: %w", epoch, *saveErr)
}

// onPeerEpoch is called on learning that another node uses the ring table of the given epoch. If this node's table is
// older, onPeerEpoch starts to fetch the newer one from a peer, because etcd may report the change late. onPeerEpoch
// also retries a failed write of the view.
func (n *Node) onPeerEpoch(epoch uint64) {
	t, view := &n.tables, n.view.Load()
	if view == nil {
		return
	}
	behind := epoch > view.Table.Epoch
	if !behind && t.saveErr.Load() == nil {
		return
	}
	if behind {
		t.newer.Store(&newerTable{epoch, time.Now()})
	}
	if last := t.failedAt.Load(); last != nil && time.Since(*last) < fetchRetryDelay || t.fetching.Swap(true) {
		return
	}
	t.fetches.Go(func() {
		defer t.fetching.Store(false)
		if err := n.fetchTable(epoch); err != nil {
			t.failedAt.Store(new(time.Now()))
			n.logger.Debug("a newer ring table could not be fetched or written", "epoch", epoch, "error", err)
		}
	})
}

var errNoTable = errors.New("no peer gave a newer table")

// fetchTable adopts a ring table of at least the given epoch. If the latest view could not be written to disk,
// fetchTable first retries that write. If there was no unsaved view, or if that view's table is too old, fetchTable
// asks the peers for their table.
func (n *Node) fetchTable(epoch uint64) error {
	var latest *cluster.View
	unchanged := func(v *cluster.View) *cluster.View { latest = v; return v }
	if n.tables.saveErr.Load() != nil {
		if err := n.updateView(unchanged); err != nil || latest.Table.Epoch >= epoch {
			return err
		}
	}
	for _, m := range n.view.Load().Members {
		if m.Node == n.identity.Node {
			continue
		}
		p := n.parts.Load().peers.To(m.Node)
		if p == nil || !p.Up() {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
		b, err := p.Table(ctx)
		cancel()
		if err != nil {
			continue
		}
		table, err := ring.Decode(b)
		// Skip a table made by 'estorajed rescue', which rebuilds etcd from one node's stored view. This node must
		// refuse the rescue if the rescuing node had an older table than this node. Package cluster checks this when it
		// reads from etcd. Taking the table from a peer would bypass the check.
		//
		// A rescue adds RescueGap to the rescuing node's epoch. If that node was behind this one, its new table is less
		// than RescueGap ahead of this node's. To catch such a table too, the check uses RescueGap/2.
		if err != nil || table.Epoch < epoch || table.Epoch >= n.table().Epoch+cluster.RescueGap/2 {
			continue
		}
		return n.updateView(func(prev *cluster.View) *cluster.View {
			if table.Epoch <= prev.Table.Epoch {
				return prev
			}
			newer := *prev
			newer.Table = table
			return &newer
		})
	}
	return errNoTable
}
