package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// Condition describes the node's state in one human-readable line, such as "forming: waiting for node_3 to register".
//
// Condition also serves as a liveness check. It briefly takes each lock that requests need, and does no disk or network
// I/O. So if Condition hangs, a watchdog can conclude that the node is deadlocked.
func (n *Node) Condition() string {
	if parts := n.parts.Load(); parts != nil {
		parts.coord.Status()
		parts.replica.Status()
		parts.repair.Status()
		parts.peers.Status()
	}
	fit := n.fitness()
	state, reason := strings.ReplaceAll(string(fit.State), "_", " "), ""
	switch {
	case n.Leaving():
		reason = fmt.Sprintf("handing over partitions to the other nodes before stopping; %d are left", n.countHeldPartitions())
	case fit.State == health.Starting:
		if reason = n.externalWaitReason(); n.parts.Load() == nil {
			state = "forming"
		}
	case fit.State == health.Draining, fit.State == health.Stopping:
	case fit.Ready():
		reason = n.problem()
	default:
		reason = fit.NotReady
	}
	if reason == "" {
		return state
	}
	return state + ": " + reason
}

// fitness gathers the facts of this node, and has them judged.
func (n *Node) fitness() health.Fitness {
	f := health.Facts{Phase: n.phase.Load().(health.State)}
	if f.Phase == health.Serving && !n.serving() {
		f.Phase = health.Starting // it waits for the operator
	}
	if f.Phase == health.Starting {
		f.Waiting = n.waitReason()
	}
	if p := n.parts.Load(); p != nil {
		s := p.store.Status()
		f.Unfit, f.OldTable, f.Failed = p.replica.Unfit(), n.outdatedTable(), s.Failed
		f.Full = s.JournalFull || s.Full && p.replica.Status().CeilingStuck
		f.RoomElsewhere = f.Full && slices.ContainsFunc(p.peers.Status(), func(s peer.Status) bool { return s.Ready && !s.Report.Full })
	}
	if err := n.disk.Err(); err != nil {
		f.Unfit = fmt.Errorf("%w: a call has waited for more than %v", err, hang.Timeout)
	}
	return health.Judge(f)
}

// waitReason says why the node does not serve yet.
func (n *Node) waitReason() string { return cmp.Or(n.externalWaitReason(), "the node is starting") }

// externalWaitReason says what the node needs from outside before it can serve, such as answers from its peers. It
// returns "" if there is nothing to wait for.
func (n *Node) externalWaitReason() string {
	if reason := n.refusal.Load(); reason != nil {
		return *reason
	}
	if n.parts.Load() != nil || n.cluster == nil {
		return ""
	}
	return n.cluster.Waiting()
}
