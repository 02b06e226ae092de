package health

import (
	"fmt"
	"slices"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Arrival holds what a node that has started needs besides the facts of its cluster.
type Arrival struct {
	Node         ring.NodeID
	Predecessors []ring.NodeID // the former members of the same name
	Plan         *ring.Table   // where the partitions should be; nil if etcd cannot tell
	Stalled      string        // why no partition moves; "" if they do
	Vote         string        // why the node still waits for etcd; "" if it does not
}

// Unsettled says why an orchestrator must not go on to the next node yet. It returns "" once the node has caught up, has
// the vote that it is due, and is reached by its peers. It waits for no node that is down.
func (c Cluster) Unsettled(a Arrival) string {
	return Join(c.missingLinks(a.Node), c.missingCopies(a), a.Vote)
}

func (c Cluster) missingLinks(self ring.NodeID) string {
	var from []ring.NodeID
	for node, r := range c.Reports {
		if slices.Contains(r.Unreachable, self) {
			from = append(from, node)
		}
	}
	switch to := c.Unheard(); {
	case len(from) > 0:
		return And(c.Names(from)) + " cannot reach this node"
	case len(to) > 0:
		return "this node cannot reach " + And(c.Names(to))
	case len(c.Reports) == 1 && slices.ContainsFunc(c.Table.Sets, func(s ring.Set) bool { return !s.Holds(self) }):
		return "this node reaches no other node"
	}
	return ""
}

func (c Cluster) missingCopies(a Arrival) string {
	held, due := 0, 0
	for part, s := range c.Table.Sets {
		if slices.Contains(s.Current, a.Node) {
			held++
		} else if a.Plan != nil && a.Plan.Sets[part].Holds(a.Node) {
			due++
		}
	}
	switch incomplete := c.Reports[a.Node].Incomplete.Len(); {
	case due > 0 && (a.Stalled == "" || held == 0): // a pause must not keep an old member unready after a restart
		return Join(fmt.Sprintf("%d partitions have yet to move to this node", due), a.Stalled)
	case slices.ContainsFunc(a.Predecessors, c.Table.HasNode):
		return Join("the copies of the node that this one replaces are not all made anew", a.Stalled)
	case incomplete > 0:
		return fmt.Sprintf("this node is catching up in %d partitions", incomplete)
	case c.Behind()[a.Node]:
		return "writes have yet to reach this node"
	}
	return ""
}
