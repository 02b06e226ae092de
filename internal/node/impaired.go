package node

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/ring"
)

// An impairedCache caches the number of partitions with unreachable replicas. Counting them in a large ring takes
// milliseconds, too long for each metrics scrape. So the counts are updated only when the ring table or the set of
// unreachable nodes changes.
type impairedCache struct {
	mu                    sync.Mutex // guards the fields below
	table                 *ring.Table
	unreachable           []ring.NodeID
	degraded, unavailable int // cached results of ring.Table.Impaired
}

func (c *impairedCache) counts(table *ring.Table, unreachable []ring.NodeID) (degraded, unavailable int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.table != table || !slices.Equal(c.unreachable, unreachable) {
		c.table, c.unreachable = table, unreachable
		c.degraded, c.unavailable = table.Impaired(func(node ring.NodeID) bool { return !slices.Contains(unreachable, node) })
	}
	return c.degraded, c.unavailable
}

// impaired counts the partitions with replicas that this node cannot reach. Such a partition is degraded if a majority
// of its replicas is still reachable, and unavailable otherwise. Both counts are 0 while this node is still starting
// and connecting to its peers.
func (n *Node) impaired() (degraded, unavailable int) {
	select {
	case <-n.peersReady:
	default:
		return 0, 0
	}
	return n.impairedCache.counts(n.table(), n.unreachable())
}

// unreachable returns the members that cannot be reached.
func (n *Node) unreachable() (list []ring.NodeID) {
	for _, m := range n.view.Load().Members {
		if p := n.parts.Load().peers.To(m.Node); p != nil && !p.Up() {
			list = append(list, m.Node)
		}
	}
	return list
}

// problem says in one line what is wrong with a serving node, and how to fix it. It returns "" if nothing is wrong.
func (n *Node) problem() string {
	msg := n.clusterProblem()
	if !n.config.Tokens.Refused() {
		return msg
	}
	tokenMsg := "the token file has changed but cannot be loaded, so the previous tokens stay in use; the node cannot restart with this file: see the log"
	if msg == "" {
		return tokenMsg
	}
	return msg + "; " + tokenMsg
}

func (n *Node) clusterProblem() string {
	msg := n.cluster.Status().Problem()
	_, unavailable := n.impaired()
	if unavailable == 0 {
		if msg != "" {
			msg += "; keys are served"
		}
		return msg
	}
	var names []string
	for _, id := range n.unreachable() {
		names = append(names, n.nameOf(id))
	}
	slices.Sort(names)
	keysMsg := fmt.Sprintf("the keys of %d of %d partitions cannot be served (except for eventual reads), because too few of their replicas are reachable (unreachable: %s): start them, or repair the network",
		unavailable, len(n.table().Sets), strings.Join(names, ", "))
	if msg == "" {
		return keysMsg
	}
	return keysMsg + "; " + msg
}
