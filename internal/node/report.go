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
	at, lags := time.Now(), p.coord.Lags() // before the hints, as a late accept may just be turning into one
	brief, behind := p.repair.Owed()
	for _, node := range brief {
		lags[node] = max(lags[node], health.BriefLag) // a write is older than its hint
	}
	s := health.Report{
		At: at, Lags: lags, Behind: behind,
		Clock: clock.Now, Stored: clock.Stored, Bound: clock.Bound, Policy: n.policy.Serial(), SavedPolicy: n.policy.Saved(),
		State: fit.State, Ready: fit.Ready(), Epoch: view.Table.Epoch, Full: n.diskFull(), SlowSync: p.replica.SlowSync(),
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
	wasRefusing := false
	for range sleep.Every(ctx, peer.HeartbeatInterval/2) {
		refusing := n.fullDetector.full(p.store.Status(), time.Now()) || p.replica.Unfit() != nil
		if wasRefusing && !refusing {
			p.repair.FellBehind()
		}
		wasRefusing = refusing
		_, behind := p.repair.Owed()
		for _, s := range p.peers.Status() {
			behind = append(behind, s.Report.Behind...)
		}
		p.repair.SetBehind(slices.Contains(behind, n.identity.Node))
	}
	return nil
}
