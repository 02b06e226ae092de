package node

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/register"
)

// keys returns the operations on keys as clients see them.
func (n *Node) keys() api.Keys { return n.observer.Keys(readiness{n}) }

// timeLeft implements api.Config.TimeLeft.
func (n *Node) timeLeft(rec *register.Record) (time.Duration, bool) {
	return max(time.Until(rec.Deadline().Time()), time.Millisecond), rec.Deadline() != 0
}

// outdatedMembers returns the sorted names of the members whose release lacks expiry and waiting.
func (n *Node) outdatedMembers() (names []string) {
	if view := n.view.Load(); view != nil {
		for _, m := range view.Members {
			if !m.SupportsExpiry && m.Node != n.identity.Node { // this node's own record may be that of its last start
				names = append(names, m.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}
