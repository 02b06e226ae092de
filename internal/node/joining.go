package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A node "joins" a partition when the partition starts moving to that node. If the node held the partition in the past,
// it may still have stale copies of the keys. Those copies could resurrect a deleted value whose tombstone was purged.
// So the node discards these copies before it uses the new ring table. Until then it refuses replica requests for the
// partition. A node that leaves a partition discards its copies once all live nodes use the new table.

const (
	maxConcurrentDiscards = 64              // concurrent discards share syncs of the journal
	discardTimeout        = 1 * time.Minute // timeout for all discards that one new ring table requires
	discardInterval       = 5 * time.Second
)

// epoch returns the epoch of the key's partition: the version of the ring table that last changed its replicas. It
// returns 0 while this node refuses requests for that partition.
//
// The store remembers the epoch at which it last discarded the partition (Generation). The result is the higher of
// Generation and the partition's epoch in the table. Generation is higher if the node crashed between the discard and
// saving the new ring table.
func (n *Node) epoch(k key.Key) uint64 {
	_, part := n.locate(k)
	return n.partitionEpoch(part)
}

func (n *Node) partitionEpoch(part int) uint64 {
	if joining := n.tables.joining.Load(); joining != nil && slices.Contains(*joining, part) {
		return 0
	}
	return max(n.table().Sets[part].Epoch, n.parts.Load().store.Generation(part))
}

// joiningPartitions returns the partitions that this node joins in t, except those whose stale copies were already
// discarded.
func (n *Node) joiningPartitions(t *ring.Table) (parts []int) {
	p := n.parts.Load()
	if p == nil {
		return nil
	}
	for part, s := range t.Sets {
		if s.Joins(n.identity.Node) && p.store.Generation(part) < s.Epoch {
			parts = append(parts, part)
		}
	}
	return parts
}

// discardStale discards stale copies in the partitions that this node joins in t. The node refuses requests for these
// partitions until Node.clearJoining is called. The caller holds tableState.mu.
func (n *Node) discardStale(t *ring.Table) error {
	parts := n.joiningPartitions(t)
	if len(parts) == 0 {
		return nil
	}
	n.tables.joining.Store(&parts)
	ctx, cancel := context.WithTimeout(context.Background(), discardTimeout)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentDiscards)
	p := n.parts.Load()
	for _, part := range parts {
		g.Go(func() error { return p.store.Discard(ctx, part, t.Sets[part].Epoch) })
	}
	err := g.Wait()
	p.replica.Forget(func(k key.Key) bool { // needed even after an error, since some discards may have succeeded
		_, part := n.locate(k)
		return slices.Contains(parts, part)
	})
	if err != nil {
		return fmt.Errorf("discard stale copies in partitions that are moving to this node: %w", err)
	}
	n.logger.Info("joining partitions", "partitions", len(parts), "epoch", t.Epoch)
	return nil
}

// clearJoining stops refusing requests for the partitions that this node joins. The caller holds tableState.mu.
func (n *Node) clearJoining() { n.tables.joining.Store(nil) }

// resumeJoining finishes discarding stale copies, in case the node's previous run ended before that was done.
func (n *Node) resumeJoining(ctx context.Context) error {
	for {
		n.tables.mu.Lock()
		var err error
		// Do nothing if a newer cluster view is waiting to be saved. Node.updateView discards the stale copies before
		// saving that view.
		if latest := n.tables.latest; latest == nil || latest == n.view.Load() {
			if err = n.discardStale(n.table()); err == nil {
				n.clearJoining()
			}
		}
		n.tables.mu.Unlock()
		if err == nil {
			return nil
		}
		n.logger.Warn("this node cannot join its new partitions yet", "error", err)
		if sleep.For(ctx, discardInterval) != nil {
			return nil
		}
	}
}

// discardMovedLoop discards the copies of partitions that this node has left, once all live nodes use the new table.
// Until then a node with the old table may still read values from this node.
func (n *Node) discardMovedLoop(ctx context.Context) error {
	doneEpoch := uint64(0)
	for range sleep.Every(ctx, discardInterval) {
		if t := n.table(); t.Epoch > doneEpoch && n.peersReachedEpoch(t.Epoch) && n.discardMoved(ctx, t) == nil {
			doneEpoch = t.Epoch
		}
	}
	return nil
}

// peersReachedEpoch reports whether all nodes that are up use the ring table of the given epoch, or a later one.
func (n *Node) peersReachedEpoch(epoch uint64) bool {
	for _, p := range n.parts.Load().peers.Status() {
		if p.Up && p.Epoch < epoch {
			return false
		}
	}
	return true
}

func (n *Node) discardMoved(ctx context.Context, t *ring.Table) error {
	p, discarded := n.parts.Load(), 0
	for part, s := range t.Sets {
		if s.Holds(n.identity.Node) || p.store.Empty(part) {
			continue
		}
		if err := p.store.Discard(ctx, part, s.Epoch); err != nil {
			return err // tried again at the next tick
		}
		discarded++
	}
	if discarded > 0 {
		n.logger.Info("discarded the copies of partitions that this node has left", "partitions", discarded, "epoch", t.Epoch)
	}
	return nil
}
