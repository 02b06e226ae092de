package coordinator

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// link describes the way to a node. It is zero for an unknown one.
func (c *Coordinator) link(node ring.NodeID) health.Link {
	if node == c.node {
		return c.ownLink()
	}
	if p := c.peer(node); p != nil {
		return p.Link()
	}
	return health.Link{}
}

// nearer orders nodes: this one, then the live ones by their distance, then the others.
func (c *Coordinator) nearer(a, b ring.NodeID) int { return c.distance(a) - c.distance(b) }

func (c *Coordinator) distance(node ring.NodeID) int {
	if node == c.node {
		return -1
	}
	if p := c.peer(node); p != nil && p.Up() {
		return p.Link().Distance()
	}
	return health.Link{Lossy: true}.Distance() + 1
}

// nearestFirst sorts nodes by c.nearer. Equally near ones keep their order.
func (c *Coordinator) nearestFirst(nodes iter.Seq[ring.NodeID]) []ring.NodeID {
	list := slices.AppendSeq(make([]ring.NodeID, 0, membersMax), nodes)
	slices.SortStableFunc(list, c.nearer)
	return list
}

// isOutlier reports whether a replica should leave a key's writes to the others. All nodes should agree on that, so it
// goes by what the replicas say of themselves. Older releases know no outliers.
func (c *Coordinator) isOutlier(set ring.Set, node ring.NodeID) bool {
	own, outlier := c.link(node), false
	if own.Lossy || !health.Far(own.Remoteness, 0) {
		return own.Lossy
	}
	for other := range set.Members() {
		l := c.link(other)
		if l.Older {
			return false
		}
		outlier = outlier || c.canCoordinate(other) && health.Far(own.Remoteness, l.Remoteness)
	}
	return outlier
}

// seemsIdleNearby reports whether a replica that is much nearer than the preferred one has seen no recent write of k.
// A node without a copy then saves a distant round trip by an optimistic round.
func (c *Coordinator) seemsIdleNearby(ctx context.Context, k key.Key, set ring.Set, preferred ring.NodeID, now register.Time) bool {
	rtt := c.link(preferred).RTT
	if !health.Far(rtt, 0) {
		return false
	}
	near := c.nearestFirst(set.Members())[0]
	if !c.isUp(near) || !health.Far(rtt, c.link(near).RTT) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, rtt/2)
	defer cancel()
	a, err := c.peer(near).Ask(ctx, k, register.Message{To: near, Epoch: set.Epoch, Phase: register.Look})
	return err == nil && a.Reply == register.Shown && a.Record.Ballot.Time.Add(contentionWindow+4*rtt) < now
}

// quorumSlowSync returns how long a sync takes at the fastest majority of the live replicas, or 0 if it is quick.
func (c *Coordinator) quorumSlowSync(set ring.Set) time.Duration {
	syncs := make([]time.Duration, 0, membersMax)
	for _, node := range set.Current {
		if c.isUp(node) {
			syncs = append(syncs, c.link(node).SlowSync)
		}
	}
	if slices.Sort(syncs); len(syncs) <= len(set.Current)/2 {
		return 0
	}
	return syncs[len(set.Current)/2]
}
