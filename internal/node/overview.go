package node

import (
	"context"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// reportTimeout is how long an overview waits for a node that hangs. It is below observe.DefaultSlow, so that an open
// page does not fill the log with slow requests.
const reportTimeout = 750 * time.Millisecond

// overview answers /_overview.
func (n *Node) overview(mayRead func(prefix string) bool) *apitypes.Overview {
	return overview.ForPage(n.recentSources().Within(mayRead))
}

// statusOf implements api.Config.StatusOf.
func (n *Node) statusOf(name string) apitypes.Status {
	for _, r := range n.recentSources().Reports {
		if r.Status.Node == name {
			return r.Status
		}
	}
	return apitypes.Status{}
}

func (n *Node) recentSources() overview.Sources { return n.overviewCache.get(n.overviewSources) }

func (n *Node) overviewSources() overview.Sources {
	reports := n.askForReports() // first, so that the verdict is fresh even if this takes long
	own, v := n.statusAndVerdict(n.secretState())
	s := overview.Sources{Own: own, Reports: reports, Ring: []apitypes.RingSpan{}, AdminPort: n.config.AdminPort, Now: time.Now()}
	if self := slices.IndexFunc(own.Members, func(m apitypes.Member) bool { return m.Name == own.Node }); self >= 0 {
		reports[ring.NodeID(own.Members[self].ID)] = n.selfReport(own)
	}
	if v.Table == nil {
		return s
	}
	s.Links = v.Links()
	switch {
	case own.Waiting == "":
		s.Ring = overview.Spans(v, true)
	case own.Unavailable > 0: // see Node.assessment
		s.Ring = overview.Spans(health.Verdict{Cluster: v.Cluster}, true)
	default:
		s.Ring = overview.Spans(v, false)
	}
	return s
}

func (n *Node) askForReports() map[ring.NodeID]overview.Report {
	reports, _ := gather[overview.Report](context.Background(), n, "", reportTimeout)
	return reports
}

// selfReport leaves out the parts of s that the other nodes know themselves.
func (n *Node) selfReport(s apitypes.Status) overview.Report {
	s.Moves, s.Findings = nil, []apitypes.Finding{}
	s.Members = slices.DeleteFunc(slices.Clone(s.Members), func(m apitypes.Member) bool { return m.Name != s.Node })
	r := overview.Report{Status: s, Traffic: n.config.Metrics.Traffic(), CertificateExpires: n.certificateExpires()}
	if len(n.membersBelow(release.SharedHistory)) > 0 {
		r.KeepHistory = n.history.Load().Periods(n.now())
	}
	return r
}
