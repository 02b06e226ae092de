package node

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster"
)

const (
	lastPeerTimeout  = time.Minute
	lastPeerInterval = 500 * time.Millisecond
)

// runCluster follows etcd, and notes if that ends with this node's removal.
func (n *Node) runCluster(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.foreign.fenced, cancel)()
	err := n.cluster.Run(ctx)
	if n.foreign.fenced.Err() != nil {
		n.stopCluster() // or else empty nodes would join it
	}
	if refusal, ok := errors.AsType[*cluster.RefusalError](err); ok && refusal.Spent {
		n.removed.Store(true)
		n.removalReported.Store(true) // it is no news when a peer says so
	}
	return err
}

// awaitLastPeer keeps a node that has left a cluster of two until the other has saved that fact. If the other restarts
// before, its rollback check needs this node's answer. etcd cannot help, as its only voter starts after that check.
func (n *Node) awaitLastPeer(ctx context.Context) {
	view := n.view.Load()
	if !n.removed.Load() || len(view.Members) != 2 {
		return
	}
	last := view.Members[0]
	if last.Node == n.identity.Node {
		last = view.Members[1]
	}
	n.logger.Info("waiting until the last node knows that it is alone", "node", last.Name)
	ctx, cancel := context.WithTimeout(ctx, lastPeerTimeout)
	defer cancel()
	for range sleep.Every(ctx, lastPeerInterval) {
		if n.parts.Load().peers.KnowsRemoval(ctx, last.Node, peerAddressOf(last)) {
			return
		}
	}
}
