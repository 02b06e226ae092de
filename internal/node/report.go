package node

import (
	"context"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/store"
)

// report returns what this node says of itself in each heartbeat. The node must know its cluster.
func (n *Node) report() peer.State {
	p, view := n.parts.Load(), n.view.Load()
	name, ready := n.reportedState()
	clock := p.replica.ClockReport()
	s := peer.State{
		Clock: clock.Now, Stored: clock.Stored, Bound: clock.Bound,
		Name: name, Ready: ready, Epoch: view.Table.Epoch, Full: n.diskFull(), Behind: p.repair.NodesBehind(),
		Incomplete: ring.NewPartitions(p.repair.Incomplete()), Damaged: ring.NewPartitions(p.store.UntrustedPartitions()),
	}
	for _, m := range view.Members {
		if other := p.peers.To(m.Node); other != nil && !other.Up() {
			s.Unreachable = append(s.Unreachable, m.Node)
		}
	}
	return s
}

// conditionOf returns the condition of a node that is up, and has sent the given report.
func conditionOf(report peer.State) ring.Condition {
	if unfitCause(report.Name) != "" {
		return ring.Condition{} // its copies give no answers, as if it were down
	}
	c := ring.Condition{
		Up: true, ReadOnly: report.Full || report.Name == observe.States.Values[observe.StateReadOnly],
		Incomplete: report.Incomplete, Damaged: report.Damaged,
	}
	if !report.Ready && report.Name == observe.States.Values[observe.StateServing] { // see Node.outdatedTable
		c.StuckAt = report.Epoch
	}
	return c
}

// unfitCause says why a node in the given state answers for none of its copies. It returns "" for other states.
func unfitCause(state string) string {
	switch state {
	case observe.States.Values[observe.StateDiskHung]:
		return "disk does not answer"
	case observe.States.Values[observe.StateClockAhead]:
		return "clock is too far ahead"
	}
	return ""
}

// writesRefused returns why this node refuses all writes of its clients, whatever the other nodes could do. The result
// is "" if it takes them.
func (n *Node) writesRefused() string {
	p := n.parts.Load()
	switch status := p.store.Status(); {
	case n.DiskHangs():
		return "its disk does not answer"
	case p.replica.Unfit() != nil:
		return "its clock is too far ahead"
	case status.Failed != nil:
		return "its disk has failed"
	case p.tooFullToWrite(status):
		return "its disk is so full that it cannot begin a write"
	}
	return ""
}

// tooFullToWrite reports whether the disk lacks room even for a new ceiling, which each write needs.
func (p *parts) tooFullToWrite(s store.Status) bool {
	return s.JournalFull || s.Full && p.replica.Status().CeilingStuck
}

// watchMissedWrites tells repair when this node has missed writes although it kept running. That happens while it is
// frozen or cut off from a peer, which the peer then reports, and while it refuses writes.
func (n *Node) watchMissedWrites(ctx context.Context) error {
	tick := time.NewTicker(peer.HeartbeatInterval / 2)
	defer tick.Stop()
	p := n.parts.Load()
	for wasRefusing, wasReported := false, false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		refusing := n.fullDetector.full(p.store.Status(), time.Now()) || p.replica.Unfit() != nil
		reported := slices.ContainsFunc(p.peers.Status(), func(s peer.Status) bool { return slices.Contains(s.Report.Behind, n.identity.Node) })
		if wasRefusing && !refusing || reported && !wasReported {
			p.repair.FellBehind()
		}
		wasRefusing, wasReported = refusing, reported
	}
}
