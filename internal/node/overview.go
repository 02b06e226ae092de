package node

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/observe"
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
}

// overview answers /_overview.
func (n *Node) overview(mayRead func(prefix string) bool) *apitypes.Overview {
	c := &n.overviewCache
	c.mu.Lock()
	if time.Since(c.madeAt) >= overviewMaxAge {
		c.latest = n.overviewSources()
		c.madeAt = time.Now()
	}
	sources := c.latest
	c.mu.Unlock()
	return overview.ForPage(sources.Within(mayRead))
}

func (n *Node) overviewSources() overview.Sources {
	reports := n.askForReports() // first, so that the verdict is fresh even if this takes long
	own, v := n.statusAndVerdict()
	s := overview.Sources{Own: own, Reports: reports, Ring: []apitypes.RingSpan{}, EtcdScheme: "http", EtcdPorts: map[string]int{}, AdminPort: n.config.AdminPort, Now: time.Now()}
	if self := slices.IndexFunc(own.Members, func(m apitypes.Member) bool { return m.Name == own.Node }); self >= 0 {
		reports[own.Members[self].ID] = n.selfReport(own)
	}
	if v.view == nil {
		return s
	}
	for _, m := range v.view.Members {
		s.EtcdPorts[m.Name] = m.EtcdPeerPort
	}
	if n.config.Network != nil {
		s.EtcdScheme = "https"
	}
	switch {
	case own.Waiting == "":
		s.Ring, s.Forgotten = v.spans(true), v.awaited()
	case own.Unavailable > 0: // see Node.assessment
		s.Ring = verdict{view: v.view}.spans(true)
	default:
		s.Ring = v.spans(false)
	}
	return s
}

// askForReports asks all other members at once. One that is down, slow or of an earlier release is left out.
func (n *Node) askForReports() map[uint32]overview.Report {
	reports, parts := map[uint32]overview.Report{}, n.parts.Load()
	if parts == nil {
		return reports
	}
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout) // no single viewer may cancel it
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range n.view.Load().Members {
		other := parts.peers.To(m.Node)
		if other == nil {
			continue
		}
		wg.Go(func() {
			var r overview.Report
			if b, err := other.Describe(ctx); err == nil && json.Unmarshal(b, &r) == nil {
				mu.Lock()
				defer mu.Unlock()
				reports[uint32(m.Node)] = r
			}
		})
	}
	wg.Wait()
	return reports
}

// describe answers another node's askForReports.
func (n *Node) describe() ([]byte, error) { return json.Marshal(n.selfReport(n.status())) }

// selfReport leaves out the parts of s that the other nodes know themselves.
func (n *Node) selfReport(s apitypes.Status) overview.Report {
	s.Moves = nil
	s.Members = slices.DeleteFunc(slices.Clone(s.Members), func(m apitypes.Member) bool { return m.Name != s.Node })
	return overview.Report{Status: s, Traffic: n.config.Metrics.Traffic(), CertificateExpires: n.certificateExpires()}
}

// spans describes the ring. Unless judge is set, it gives only the owners.
func (v verdict) spans(judge bool) (spans []apitypes.RingSpan) {
	states := [...]string{
		ring.Degraded: observe.Impairments.Values[observe.ImpairedDegraded], ring.Damaged: observe.Impairments.Values[observe.ImpairedDamaged],
		ring.ReadOnly: observe.Impairments.Values[observe.ImpairedReadOnly], ring.Unavailable: observe.Impairments.Values[observe.ImpairedUnavailable],
	}
	table := v.view.Table
	for part, set := range table.Sets {
		span := apitypes.RingSpan{Owners: v.names(set.Current), Next: v.names(set.Next), Count: 1}
		if judge {
			health := table.Redundancy(part, v.conditions, v.wanted).Health
			if v.refusal != "" { // as in withoutWrites
				health = max(health, ring.ReadOnly)
			}
			span.State = states[health]
			for i, node := range set.Current {
				if !table.IsComplete(part, node, v.conditions[node]) {
					span.Missing = append(span.Missing, span.Owners[i])
				}
			}
		}
		if last := len(spans) - 1; last >= 0 && alike(spans[last], span) {
			spans[last].Count++
		} else {
			spans = append(spans, span)
		}
	}
	return spans
}

func (v verdict) names(nodes []ring.NodeID) []string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = v.view.NameOf(node)
	}
	return names
}

func alike(a, b apitypes.RingSpan) bool {
	return a.State == b.State && slices.Equal(a.Owners, b.Owners) && slices.Equal(a.Next, b.Next) && slices.Equal(a.Missing, b.Missing)
}
