package node

import (
	"context"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/rollback"
)

// A node that is alone in its cluster has nobody to ask whether that is true. This file handles the calls that say no.

// strangerTimeout is how long a node's own etcd may take to show a member that has just joined.
const strangerTimeout = 10 * time.Second

// onStranger is called when a node of this cluster calls that is no member. Either it has just joined, or this node's
// directory is a copy from before that. The call need not tell: it may be meant for this node's successor, or come from
// an older release. So requests wait until this node's etcd has shown which it is.
func (n *Node) onStranger(id ring.NodeID, name string) {
	if len(n.view.Load().Members) > 1 || n.hasStranger.Swap(true) {
		return
	}
	go func() {
		for began := time.Now(); !n.cluster.Knows(id); {
			if s := n.cluster.Status(); time.Since(began) > strangerTimeout && (s.Connected || s.FailedPermanently) {
				n.haltAsOlderCopy(name, "it is a member of which this directory knows nothing")
			}
			if sleep.For(n.haltCtx, peerPollInterval) != nil {
				return
			}
		}
		n.hasStranger.Store(false)
	}()
}

// awaitStranger waits until onStranger has found out.
func (n *Node) awaitStranger(ctx context.Context) error {
	for began := time.Now(); n.hasStranger.Load(); {
		if time.Since(began) > rollback.CallTimeout || sleep.For(ctx, peerPollInterval) != nil {
			return &register.NotReadyError{Why: "an unknown node of this cluster has called, so this node's data directory may be an older copy"}
		}
	}
	return nil
}

// onForeignClaim is called when another cluster considers this node a member. It stops this node if the node is alone
// in its own cluster and holds no keys or tombstones. Most likely the node lost its disk and was restarted with its
// usual flags. If it kept running, it would serve an empty store.
func (n *Node) onForeignClaim(reporter string) {
	view, parts := n.view.Load(), n.parts.Load()
	if view == nil || parts == nil || len(view.Members) > 1 {
		return
	}
	if status := parts.store.Status(); status.Keys+status.Tombstones > 0 {
		return
	}
	msg := fmt.Sprintf(
		"this node (%s) is an empty single-node cluster, but node %.64q of another cluster considers it a member: if this node has lost its disk, start it with -add, an empty directory, and %.64q in -initialCluster; "+
			"if this node should start a new cluster, remove it from the other cluster first", n.identity.Name, reporter, reporter,
	)
	n.refusal.Store(&msg)
	n.halt(&cluster.RefusalError{Reason: msg})
}
