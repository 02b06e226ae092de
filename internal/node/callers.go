package node

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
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
