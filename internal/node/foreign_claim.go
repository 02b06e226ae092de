package node

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
)

const foreignClaimTimeout = 1500 * time.Millisecond // time for another cluster's nodes to connect to this node

// awaitForeignClaim delays the first start of a single-node cluster. This node may in fact be part of an existing
// cluster, and look new only because it lost its disk. The delay gives that cluster's nodes time to connect and reveal
// the mistake (see Node.onForeignClaim). There is no delay if the node has a loopback address and was started without
// -initialCluster.
func (n *Node) awaitForeignClaim(ctx context.Context) {
	host, err := netip.ParseAddr(n.config.Host)
	localOnly := err == nil && host.IsLoopback() && len(n.config.InitialCluster) == 0
	if n.identity.Start > 1 || localOnly || len(n.view.Load().Members) > 1 {
		return
	}
	select {
	case <-ctx.Done():
	case <-n.haltCtx.Done():
	case <-time.After(foreignClaimTimeout):
	}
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
