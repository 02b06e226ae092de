package node

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/health"
	"github.com/estorajed/estorajed/internal/overview"
	"github.com/estorajed/estorajed/internal/ring"
)

const (
	// reportTimeout is how long an overview waits for a node that hangs. It is below observe.DefaultSlow, so that an
	// open page does not fill the log with slow requests.
	reportTimeout  = 750 * time.Millisecond
	overviewMaxAge = time.Second
)

// An overviewCache lets all viewers share one overview, so that their number does not matter to the other nodes.
type overviewCache struct {
	mu     sync.Mutex // guards the fields below; held while an overview is made, so other viewers wait for that one
	latest overview.Sources
	madeAt time.Time

	keepHistories sync.Map // ring.NodeID → rules.KeepHistory, as last reported; it stays while that node is down
}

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

func (n *Node) recentSources() overview.Sources {
	c := &n.overviewCache
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.madeAt) >= overviewMaxAge {
		c.latest = n.overviewSources()
		c.madeAt = time.Now()
		for id, r := range c.latest.Reports {
			c.keepHistories.Store(id, r.KeepHistory)
		}
	}
	return c.latest
}

func (n *Node) overviewSources() overview.Sources {
	reports := n.askForReports() // first, so that the verdict is fresh even if this takes long
	own, v := n.statusAndVerdict()
	s := overview.Sources{Own: own, Reports: reports, Ring: []apitypes.RingSpan{}, AdminPort: n.config.AdminPort, Now: time.Now()}
	if self := slices.IndexFunc(own.Members, func(m apitypes.Member) bool { return m.Name == own.Node }); self >= 0 {
		reports[ring.NodeID(own.Members[self].ID)] = n.selfReport(own)
	}
	if v.Table == nil {
		return s
	}
	switch {
	case own.Waiting == "":
		s.Ring, s.Forgotten = overview.Spans(v, true), v.Awaited()
	case own.Unavailable > 0: // see Node.assessment
		s.Ring = overview.Spans(health.Verdict{Cluster: v.Cluster}, true)
	default:
		s.Ring = overview.Spans(v, false)
	}
	return s
}

// askForReports asks all other members at once. One that is down, slow or of an earlier release is left out.
func (n *Node) askForReports() map[ring.NodeID]overview.Report {
	parts := n.parts.Load()
	if parts == nil {
		return map[ring.NodeID]overview.Report{}
	}
	// No single viewer may cancel the requests.
	return askAll(context.Background(), n.view.Load(), reportTimeout, func(ctx context.Context, id ring.NodeID) (r overview.Report, err error) {
		other := parts.peers.To(id)
		if other == nil {
			return r, errors.New("the node is no peer")
		}
		b, err := other.Describe(ctx)
		if err == nil {
			err = json.Unmarshal(b, &r)
		}
		return r, err
	})
}

// describe answers another node's askForReports.
func (n *Node) describe() ([]byte, error) { return json.Marshal(n.selfReport(n.status())) }

// selfReport leaves out the parts of s that the other nodes know themselves.
func (n *Node) selfReport(s apitypes.Status) overview.Report {
	s.Moves = nil
	s.Members = slices.DeleteFunc(slices.Clone(s.Members), func(m apitypes.Member) bool { return m.Name != s.Node })
	return overview.Report{Status: s, Traffic: n.config.Metrics.Traffic(), CertificateExpires: n.certificateExpires(), KeepHistory: *n.keepHistory.Load()}
}
