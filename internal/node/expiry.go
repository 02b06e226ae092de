package node

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// wall returns this node's wall clock. A request may ask for it before n.parts is set.
func (n *Node) wall() time.Time {
	if p := n.parts.Load(); p != nil {
		return p.replica.Wall()
	}
	return time.Now()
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

// leads implements quota.Config.IsEvictor. An eviction works from a list, so it needs no copies here.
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
		if m, _ := n.member(id); m.Level >= release.Expiry {
			if p := n.parts.Load().peers.To(id); p != nil && fit(p.Report(), part) {
				return false
			}
		}
	}
	return false
}

// membersBelow returns the sorted names of the members whose release has a lower level.
// Under a policy, members of releases that lack it are shut out, so they do not count.
func (n *Node) membersBelow(level release.Level) (names []string) {
	if view := n.view.Load(); view != nil && (level > release.Policy || !n.policy.Held()) {
		for _, m := range view.Members {
			if m.Level < level && m.Node != n.identity.Node { // this node's own record may be that of its last start
				names = append(names, m.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}
