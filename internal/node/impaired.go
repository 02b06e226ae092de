package node

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/ring"
)

// An impairment caches the number of partitions with unreachable replicas. Counting them in a large ring takes
// milliseconds, too long for each metrics scrape. So the counts are updated only when the ring table or the set of
// unreachable nodes changes.
type impairment struct {
	mu                    sync.Mutex // guards the fields below
	table                 *ring.Table
	missing               []ring.NodeID
	degraded, unavailable int // cached results of ring.Table.Impaired
}

func (i *impairment) of(table *ring.Table, missing []ring.NodeID) (degraded, unavailable int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.table != table || !slices.Equal(i.missing, missing) {
		i.table, i.missing = table, missing
		i.degraded, i.unavailable = table.Impaired(func(node ring.NodeID) bool { return !slices.Contains(missing, node) })
	}
	return i.degraded, i.unavailable
}

// impaired counts the partitions with replicas that this node cannot reach. It returns zeros while this node is still
// starting and connecting to its peers.
func (n *Node) impaired() (degraded, unavailable int) {
	select {
	case <-n.peersMet:
	default:
		return 0, 0
	}
	return n.impairment.of(n.table(), n.missing())
}

// missing returns the members that cannot be reached.
func (n *Node) missing() (list []ring.NodeID) {
	for _, m := range n.view.Load().Members {
		if p := n.parts.Load().peers.To(m.Node); p != nil && !p.Up() {
			list = append(list, m.Node)
		}
	}
	return list
}

// trouble describes in one line the problems of a serving node, and their remedies. It returns "" if there are none.
func (n *Node) trouble() string {
	said := n.clusterTrouble()
	if !n.config.Tokens.Refused() {
		return said
	}
	tokens := "the token file has changed but cannot be loaded, so the previous tokens stay in use; the node cannot restart with this file: see the log"
	if said == "" {
		return tokens
	}
	return said + "; " + tokens
}

func (n *Node) clusterTrouble() string {
	said := n.cluster.Status().Trouble()
	_, unavailable := n.impaired()
	if unavailable == 0 {
		if said != "" {
			said += "; keys are served"
		}
		return said
	}
	var names []string
	for _, id := range n.missing() {
		names = append(names, n.nameOf(id))
	}
	slices.Sort(names)
	keys := fmt.Sprintf("the keys of %d of %d partitions cannot be served (except for eventual reads), because too few of their replicas are reachable (unreachable: %s): start them, or repair the network",
		unavailable, len(n.table().Sets), strings.Join(names, ", "))
	if said == "" {
		return keys
	}
	return keys + "; " + said
}
