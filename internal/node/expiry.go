package node

import (
	"context"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/expiry"
	"github.com/estorajed/estorajed/internal/health"
	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/versions"
)

// initExpiry builds the expirer, which the API needs before the node knows its cluster. The functions below are called
// only once n.parts is set.
func (n *Node) initExpiry() {
	n.initLedger()
	n.clock = &expiry.Clock{
		Own:        func() time.Time { return n.parts.Load().replica.Wall() },
		Standalone: func() bool { return len(n.view.Load().Members) == 1 },
	}
	keeper := versions.Keeper{
		Keys: readiness{n}, KeepFor: n.keepFor,
		OnDamaged: func(ctx context.Context, k key.Key) { n.observer.ReplacedDamaged(ctx, k) },
	}
	n.expirer = expiry.New(expiry.Config{
		Keys: keeper, Clock: n.clock, Sweeps: n.sweeps, NearEviction: n.ledger.NearEviction,
		Scan: func(r inventory.ScanRequest) (inventory.Scan, error) { return n.parts.Load().store.Scan(r) },
	})
}

// keepFor implements versions.Keeper.KeepFor. Until the last upgrade, the API refuses writes under a rule. An expiry then
// keeps nothing, as it would at an earlier release.
func (n *Node) keepFor(k key.Key) time.Duration {
	if keep := n.ledger.Rules().KeepFor(k); keep != 0 && len(n.membersBelow(cluster.LevelVersions)) == 0 {
		return keep
	}
	return 0
}

// hearClock passes on a peer's time. A heartbeat may be answered before n.parts is set.
func (n *Node) hearClock(from ring.NodeID, wall time.Time, rtt time.Duration) {
	if n.parts.Load() != nil {
		n.clock.Hear(from, wall, rtt)
	}
}

// sweeps implements expiry.Config.Sweeps. A replica sweeps only the keys that it holds. So this node does not rely on
// one that may lack copies. That replica sweeps too, because it may hold keys that this node lacks.
func (n *Node) sweeps(k key.Key) bool { return n.isFirstReplica(k, holdsAllCopies) }

func holdsAllCopies(report health.Report, part int) bool {
	return report.Ready && !report.Full && !report.Incomplete.Has(part) && !report.Damaged.Has(part)
}

// leads implements quota.Config.Sweeps. An eviction works from a list, so it needs no copies here.
func (n *Node) leads(k key.Key) bool {
	return n.isFirstReplica(k, func(report health.Report, _ int) bool { return report.Ready })
}

// isFirstReplica reports whether this node is a replica of k, and no replica before it is fit.
func (n *Node) isFirstReplica(k key.Key, fit func(report health.Report, part int) bool) bool {
	_, part := n.locate(k)
	for _, id := range n.table().Sets[part].Current {
		if id == n.identity.Node {
			return true
		}
		if m, _ := n.member(id); m.Level >= cluster.LevelExpiry {
			if p := n.parts.Load().peers.To(id); p != nil && fit(p.Report(), part) {
				return false
			}
		}
	}
	return false
}

// membersBelow returns the sorted names of the members whose release has a lower level.
func (n *Node) membersBelow(level cluster.Level) (names []string) {
	if view := n.view.Load(); view != nil {
		for _, m := range view.Members {
			if m.Level < level && m.Node != n.identity.Node { // this node's own record may be that of its last start
				names = append(names, m.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}
