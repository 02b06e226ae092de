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
		SyncTime: n.disk.SyncTime(), Dropouts: map[ring.NodeID]health.Dropouts{},
	}
	n.faultState.describe(&s)
	if fit.State == health.ReadOnly {
		s.DiskError = systemError(p.store.Status().Failed)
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
		if d := other.Dropouts(); d.AreRecent(at) {
			s.Dropouts[m.Node] = d
		}
	}
	return s
}

// watchMissedWrites tells repair when this node may miss writes although it keeps running. That is so while a node
// reports it, while a node that runs cannot report it, and while this node refuses writes.
func (n *Node) watchMissedWrites(ctx context.Context) error {
	p, allHeardAt := n.parts.Load(), time.Now()
	for now := range sleep.Every(ctx, peer.HeartbeatInterval/2) {
		stored := p.store.Status()
		refusing := n.fullDetector.full(stored, now) || stored.Failed != nil || p.replica.Unfit() != nil
		if wasRefusing := p.refusesWrites.Swap(refusing); wasRefusing && !refusing {
			p.repair.FellBehind()
		}
		facts := n.clusterFacts(n.view.Load())
		if len(facts.Unheard()) == 0 {
			allHeardAt = now
		}
		behind := now.Sub(allHeardAt) > health.BriefLag // nodes notice a start or a stop at slightly different times
		for _, r := range facts.Reports {
			behind = behind || slices.Contains(r.Behind, n.identity.Node)
		}
		p.repair.SetBehind(behind)
	}
	return nil
}

// compareAfterLoss makes the survivors of a lost peer compare their copies. Only that peer knew which of its writes
// they lack.
func (p *parts) compareAfterLoss() {
	if !p.refusesWrites.Load() { // otherwise the copies do not count anyway, and are compared afterwards
		p.repair.FellBehind()
	}
	for _, s := range p.peers.Status() {
		if s.Up && !s.Compares {
			p.repair.ReportBehind(s.Node)
		}
	}
}
