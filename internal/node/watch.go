package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/listing"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

func (n *Node) newHub() *watch.Hub {
	return watch.New(watch.Config{
		Members: n.memberIDs, Feed: n.fetchNotices, List: readiness{n}.List, TimeLeft: n.chain.Expirer.TimeLeft,
		Read: func(ctx context.Context, k key.Key) (register.Record, error) {
			return cas.ReadRecord(ctx, n.chain.Expirer, k) // unlike a client's read, it stays out of the service level
		},
	})
}

// Wait implements api.Watcher.
func (r readiness) Wait(ctx context.Context, p watch.Poll) error {
	parts, err := r.awaitReady(ctx)
	if err != nil {
		return err
	}
	return parts.hub.Wait(ctx, p)
}

// Stream implements api.Watcher.
func (r readiness) Stream(ctx context.Context, q listing.Query, send func([]watch.Event) error) error {
	parts, err := r.awaitReady(ctx)
	if err != nil {
		return err
	}
	return parts.hub.Stream(ctx, q, send)
}

// runHub wakes waiters until ctx ends. Then it releases this node's waiters, and the other nodes' requests for notices.
func (p *parts) runHub(ctx context.Context) error {
	defer p.feed.Close()
	return p.hub.Run(ctx)
}

func (n *Node) memberIDs() (ids []ring.NodeID) {
	for _, m := range n.view.Load().Members {
		ids = append(ids, m.Node)
	}
	return ids
}

// fetchNotices reads a member's feed.
func (n *Node) fetchNotices(ctx context.Context, id ring.NodeID, at inventory.FeedPosition) (inventory.FeedPage, error) {
	parts := n.parts.Load()
	if id == n.identity.Node {
		return parts.feed.After(ctx, at), nil
	}
	conn := parts.peers.To(id)
	if conn == nil {
		return inventory.FeedPage{}, register.ErrUnreachable
	}
	return conn.Feed(ctx, at)
}

// A notifyingStore tells the expirer and the feed of each record that it stores.
type notifyingStore struct {
	replica.Store
	expirer *expiry.Expirer
	feed    *watch.Feed
	// copiedTombstones counts those that are too old to come from a delete under way. Repair or a move has brought them.
	copiedTombstones *atomic.Int64
}

func (s notifyingStore) Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error {
	err := s.Store.Put(ctx, k, epoch, rec)
	if err == nil {
		s.expirer.Stored(k, &rec)
		s.feed.Add(k, &rec)
		if rec.Kind == register.Tombstone && time.Since(rec.Version.Time.Wall()) > coordinator.DefaultTimeout {
			s.copiedTombstones.Add(1)
		}
	}
	return err
}
