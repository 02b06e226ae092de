package health

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A copy does not count while its node is behind. There are two witnesses of that:
//
//   - The coordinator of a write knows which replicas lack it (Report.Behind, Report.Lags).
//   - The node knows which partitions it has not compared since it may have missed writes (Report.Incomplete). That
//     includes the death of any peer, which takes its knowledge with it, and a cut link, which hides that knowledge.
//
// The verdict and all gates get both from Cluster.conditions.

// BriefLag is how long a write may trail before its replica counts as behind. Under load, some write always trails.
const BriefLag = 2 * time.Second

// Behind returns the nodes to which others have yet to bring writes.
func (c Cluster) Behind() map[ring.NodeID]bool {
	behind := map[ring.NodeID]bool{}
	for _, r := range c.Reports {
		for _, node := range r.Behind {
			behind[node] = true
		}
		for node, lag := range r.Lags {
			if lag > BriefLag || !c.Asked.IsZero() && r.At.Add(-lag).Before(c.Asked) {
				behind[node] = true
			}
		}
		if r.At.Before(c.Asked) { // nobody knows what that node has written since
			for node := range c.Reports {
				behind[node] = true
			}
		}
	}
	return behind
}

// Undecided reports whether a node counts as behind only because Asked is so recent. Later reports will tell.
func (c Cluster) Undecided() bool {
	lenient := c
	lenient.Asked = time.Time{}
	return len(c.Behind()) > len(lenient.Behind())
}

// Unheard returns the nodes that others reach, but whose reports do not arrive here. They may be taking writes.
func (c Cluster) Unheard() (nodes []ring.NodeID) {
	for _, r := range c.Reports {
		for _, p := range r.Paths {
			if _, isMember := c.member(p.Node); isMember && p.RTT > 0 && !c.isUp(p.Node) && !slices.Contains(nodes, p.Node) {
				nodes = append(nodes, p.Node)
			}
		}
	}
	return nodes
}
