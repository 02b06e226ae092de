package overview

import (
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/retention"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Report is what a node says of itself to another node. Nodes of different releases exchange its JSON, so fields may
// only be added.
type Report struct {
	Status             apitypes.Status   `json:"status"`
	Traffic            apitypes.Traffic  `json:"traffic"`
	CertificateExpires time.Time         `json:"certificate_expires,omitzero"`
	KeepHistory        retention.Periods `json:"keep_history,omitempty"` // only beside release 0.5
}

// Sources holds all that an apitypes.Overview is made from.
type Sources struct {
	Own       apitypes.Status
	Reports   map[ring.NodeID]Report // including the node itself; a node that gave none is absent
	Ring      []apitypes.RingSpan
	Links     []health.LinkState
	AdminPort int // of this node; 0 if it has none
	Now       time.Time
}

// Within returns s without what it says of the prefixes that a client may not read.
func (s Sources) Within(mayRead func(prefix string) bool) Sources {
	s.Own, s.Reports = s.Own.Within(mayRead), maps.Clone(s.Reports)
	for id, r := range s.Reports {
		r.Status = r.Status.Within(mayRead)
		s.Reports[id] = r
	}
	return s
}

// Cluster merges and judges the sources.
func (s Sources) Cluster() *Cluster {
	statuses := make([]apitypes.Status, len(s.Own.Members))
	s.Own.Members = slices.Clone(s.Own.Members)
	for i, m := range s.Own.Members {
		if r, ok := s.reportOf(m); ok {
			statuses[i] = r.Status
			r.describe(&s.Own.Members[i])
		}
	}
	return Merge(s.Own, statuses, s.Now, s.AdminPort)
}

func (s Sources) reportOf(m apitypes.Member) (r Report, ok bool) {
	r, ok = s.Reports[ring.NodeID(m.ID)]
	return r, ok && m.State != health.Down
}

// describe adds what releases before 0.7 tell only in their Report.
func (r Report) describe(m *apitypes.Member) {
	if !r.CertificateExpires.IsZero() {
		m.CertificateExpires = r.CertificateExpires.UTC().Format(time.RFC3339)
	}
}

// ForPage returns the body of /_overview.
func ForPage(s Sources) *apitypes.Overview {
	o := s.Cluster()
	page := &apitypes.Overview{
		Status: o.Status, Severity: o.Severity, Headline: o.headline(), Summary: o.Summary(), Advice: o.advice(),
		EtcdSummary: o.EtcdSummary(), RingSummary: o.RingSummary(), BackupSummary: o.BackupSummary(), Ring: s.Ring, Links: s.Links,
	}
	for _, m := range o.Members {
		member := apitypes.OverviewMember{Member: m.Member, Missed: m.Missed, CatchingUp: m.CatchingUp, StateText: m.StateText(), VersionText: m.VersionText()}
		if r, ok := s.reportOf(m.Member); ok {
			member.Traffic = &r.Traffic
		}
		page.Members = append(page.Members, member)
	}
	return page
}

// Spans describes the ring. Unless judge is set, it gives only the owners.
func Spans(v health.Verdict, judge bool) (spans []apitypes.RingSpan) {
	states := [...]string{ring.Degraded: "degraded", ring.Damaged: "damaged", ring.ReadOnly: "read_only", ring.Unavailable: "unavailable"}
	for part, set := range v.Table.Sets {
		span := apitypes.RingSpan{Owners: v.Names(set.Current), Next: v.Names(set.Next), Count: 1}
		if judge {
			h, missing := v.Partition(part)
			span.State, span.Missing = states[h], v.Names(missing)
		}
		if last := len(spans) - 1; last >= 0 && alike(spans[last], span) {
			spans[last].Count++
		} else {
			spans = append(spans, span)
		}
	}
	return spans
}

func alike(a, b apitypes.RingSpan) bool {
	return a.State == b.State && slices.Equal(a.Owners, b.Owners) && slices.Equal(a.Next, b.Next) && slices.Equal(a.Missing, b.Missing)
}
