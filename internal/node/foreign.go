package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
)

// A node that has lost its disk founds a new cluster if its list names no other node. It would answer 404 for all keys.
// Only the calls of its former cluster can tell it. Any other cluster is meant to be, and just reports such calls.

// foreignCallValidFor is how long a call is reported. A caller repeats it about once a second, or more often.
const foreignCallValidFor = 10 * time.Second

// foreignState holds what the calls of other clusters have led to.
type foreignState struct {
	latest atomic.Pointer[foreignCall]
	fenced context.Context // ends when the node must serve no more keys; only a restart undoes that
	fence  context.CancelFunc
}

type foreignCall struct {
	peer.ForeignCall
	at time.Time
}

// A standing is what a node can hold against the call of another cluster.
type standing struct {
	foundedAlone bool  // see cluster.Cluster.FoundedAlone
	restoring    bool  // it waits for a backup, and serves no keys anyway
	memberSince  int64 // see datadir.Identity
	checksCA     bool  // only nodes of its CA can call
	empty        bool
}

type reaction int

const (
	serveOn reaction = iota
	fenceOff
	exitEmpty
)

func (s standing) reactTo(call peer.ForeignCall) reaction {
	switch {
	case !s.foundedAlone || s.restoring || call.MemberSince > s.memberSince:
		return serveOn
	case s.checksCA && call.MemberSince < s.memberSince:
		return fenceOff
	case s.empty && call.SameNumber: // nothing proves the caller's claim, but an empty node has nothing to lose
		return exitEmpty
	}
	return serveOn
}

func (n *Node) onForeignCall(call peer.ForeignCall) {
	n.foreign.latest.Store(&foreignCall{call, time.Now()})
	stored := n.parts.Load().store.Status()
	s := standing{
		foundedAlone: n.cluster.FoundedAlone(), restoring: n.policy.Restoring(), memberSince: n.identity.MemberSince,
		checksCA: n.config.Network.Strict(), empty: stored.Keys+stored.Tombstones == 0,
	}
	switch s.reactTo(call) {
	case fenceOff:
		reason := fmt.Sprintf("this node has founded a cluster alone, but %.64q of an earlier cluster with the same CA considers it a member; its files are kept. "+
			"To return to that cluster: stop this node, move its data directory aside, add %.64[1]q to its -initialCluster, and %s. "+
			"To export what was written here, first start it with another -port and -peer-port. "+
			"To keep this cluster instead: stop the earlier one, or remove this node there, and restart this node", call.Name, n.rejoinHint())
		if n.refusal.CompareAndSwap(nil, &reason) {
			n.logger.Error("this node serves no more keys", "why", reason)
			n.foreign.fence()
		}
	case exitEmpty:
		reason := fmt.Sprintf("this node (%s) is an empty single-node cluster, but node %.64q of another cluster considers it a member: "+
			"if this node has lost its disk, start it with -add, an empty directory, and %.64[2]q in -initialCluster; "+
			"if this node should start a new cluster, remove it from the other cluster first", n.identity.Name, call.Name)
		n.refusal.Store(&reason)
		n.halt(&cluster.RefusalError{Reason: reason})
	}
}

// foreignWarnings names the other clusters that this node has met, and the risk that one forms.
func (n *Node) foreignWarnings(view *cluster.View) (warnings []string) {
	if call := n.foreign.latest.Load(); call != nil && time.Since(call.at) < foreignCallValidFor {
		warnings = append(warnings, fmt.Sprintf("%s refuses the calls of %.64q, a node of another cluster. Check which cluster has your keys, and let clients reach only that one.", n.identity.Name, call.Name))
	}
	for _, p := range n.parts.Load().peers.Status() {
		if p.Foreign {
			warnings = append(warnings, fmt.Sprintf("A node of another cluster answers at the address of %s. Run 'estorajed health' there.", view.NameOf(p.Node)))
		}
	}
	if seed := n.config.SoleSeed; seed != "" && len(view.Members) > 1 {
		warnings = append(warnings, fmt.Sprintf("-initialCluster lists only %s. If it loses its disk, it founds a second, empty cluster. List the other nodes too, on all nodes.", seed))
	}
	return warnings
}
