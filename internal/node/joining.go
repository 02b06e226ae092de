package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/ring"
)

// A node that joins a partition may have copies of it from an earlier time. They must not count any more: a value may
// have been deleted since, and its tombstone purged. So the node discards them before it uses a ring table in which it
// joins. Until then it answers no questions about the partition. A node that has left a partition discards its copies
// once all others know.

const (
	discardsAtOnce = 64              // they share syncs of the journal
	discardLimit   = 1 * time.Minute // for those of one table
	releaseEvery   = 5 * time.Second
)

// epoch returns the epoch in which this node answers for a key, or 0 if it does not answer now. After a discard, that is
// at least the epoch of the discard, even if the node ended before it wrote the table.
func (n *Node) epoch(k key.Key) uint64 {
	_, part := n.locate(k)
	if joining := n.tables.joining.Load(); joining != nil && slices.Contains(*joining, part) {
		return 0
	}
	return max(n.table().Sets[part].Epoch, n.parts.Load().store.Generation(part))
}

// joins returns the partitions that this node joins in t, and of which it may still have earlier copies.
func (n *Node) joins(t *ring.Table) (parts []int) {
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

// discardEarlier discards the copies that this node had of the partitions that it joins in t. The node answers no
// questions about them before joined is called. The caller holds tables.mu.
func (n *Node) discardEarlier(t *ring.Table) error {
	parts := n.joins(t)
	if len(parts) == 0 {
		return nil
	}
	n.tables.joining.Store(&parts)
	ctx, cancel := context.WithTimeout(context.Background(), discardLimit)
	defer cancel()
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(discardsAtOnce)
	p := n.parts.Load()
	for _, part := range parts {
		all.Go(func() error { return p.store.Discard(ctx, part, t.Sets[part].Epoch) })
	}
	err := all.Wait()
	p.replica.Forget(func(k key.Key) bool { // even after an error, since some may be discarded
		_, part := n.locate(k)
		return slices.Contains(parts, part)
	})
	if err != nil {
		return fmt.Errorf("discard earlier copies of partitions that this node joins: %w", err)
	}
	n.logger.Info("joining partitions", "partitions", len(parts), "epoch", t.Epoch)
	return nil
}

// joined lets this node answer for the partitions that it joins. The caller holds tables.mu.
func (n *Node) joined() { n.tables.joining.Store(nil) }

// resumeJoining finishes the discards that the node's last stop interrupted.
func (n *Node) resumeJoining(ctx context.Context) error {
	for {
		n.tables.mu.Lock()
		var err error
		if latest := n.tables.latest; latest == nil || latest == n.view.Load() { // otherwise adopt does it
			if err = n.discardEarlier(n.table()); err == nil {
				n.joined()
			}
		}
		n.tables.mu.Unlock()
		if err == nil {
			return nil
		}
		n.logger.Warn("this node cannot join its new partitions yet", "error", err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(releaseEvery):
		}
	}
}

// releaseLeft discards the copies of partitions that this node has left, once all other nodes know. Until then a node
// that knows only the earlier set may still ask for values here.
func (n *Node) releaseLeft(ctx context.Context) error {
	tick := time.NewTicker(releaseEvery)
	defer tick.Stop()
	for done := uint64(0); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if t := n.table(); t.Epoch > done && n.allUse(t.Epoch) && n.discardLeft(ctx, t) == nil {
			done = t.Epoch
		}
	}
}

// allUse tells whether all nodes that are up use the ring table of that epoch, or a later one.
func (n *Node) allUse(epoch uint64) bool {
	for _, p := range n.parts.Load().peers.Status() {
		if p.Up && p.Epoch < epoch {
			return false
		}
	}
	return true
}

func (n *Node) discardLeft(ctx context.Context, t *ring.Table) error {
	p, parts := n.parts.Load(), 0
	for part, s := range t.Sets {
		if s.Holds(n.identity.Node) || p.store.Empty(part) {
			continue
		}
		if err := p.store.Discard(ctx, part, s.Epoch); err != nil {
			return err // tried again at the next tick
		}
		parts++
	}
	if parts > 0 {
		n.logger.Info("discarded the copies of partitions that this node has left", "partitions", parts, "epoch", t.Epoch)
	}
	return nil
}
