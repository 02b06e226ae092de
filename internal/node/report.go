package node

import (
	"context"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// report returns what this node says of itself in each heartbeat. The node must know its cluster.
func (n *Node) report() health.Report {
	p, view := n.parts.Load(), n.view.Load()
	fit, clock := n.fitness(), p.replica.ClockReport()
	s := health.Report{
		Clock: clock.Now, Stored: clock.Stored, Bound: clock.Bound, Policy: n.policy.Serial(), SavedPolicy: n.policy.Saved(),
		State: fit.State, Ready: fit.Ready(), Epoch: view.Table.Epoch, Full: n.diskFull(), Behind: p.repair.NodesBehind(), SlowSync: p.replica.SlowSync(),
		Incomplete: ring.NewPartitions(p.repair.Incomplete()), Damaged: ring.NewPartitions(p.store.UntrustedPartitions()),
		SyncTime: n.disk.SyncTime(), Pause: time.Duration(n.faultState.pause.Load()), RepairIdle: time.Duration(n.faultState.repairIdle.Load()),
	}
	for _, m := range view.Members {
		other := p.peers.To(m.Node)
		if other == nil {
			continue
		}
		if !other.Up() {
			s.Unreachable = append(s.Unreachable, m.Node)
		}
		if path, ok := other.Path(); ok {
			s.Paths = append(s.Paths, path)
		}
	}
	return s
}

// watchMissedWrites tells repair when this node has missed writes although it kept running. That happens while it is
// frozen or cut off from a peer, which the peer then reports, and while it refuses writes.
func (n *Node) watchMissedWrites(ctx context.Context) error {
	p := n.parts.Load()
	wasRefusing, wasReported := false, false
	for range sleep.Every(ctx, peer.HeartbeatInterval/2) {
		refusing := n.fullDetector.full(p.store.Status(), time.Now()) || p.replica.Unfit() != nil
		reported := slices.ContainsFunc(p.peers.Status(), func(s peer.Status) bool { return slices.Contains(s.Report.Behind, n.identity.Node) })
		if wasRefusing && !refusing || reported && !wasReported {
			p.repair.FellBehind()
		}
		wasRefusing, wasReported = refusing, reported
	}
	return nil
}
