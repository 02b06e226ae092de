package overview

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Heartbeats bring the facts that change quickly. For the others, such as settings, a node asks for reports: seldom while
// all is well, and at once if anything changes.
const (
	quietAskInterval = 30 * time.Second
	busyAskInterval  = 5 * time.Second
)

// A Memory holds a node's latest findings, and the other nodes' latest reports. The zero value is ready for use. It is
// safe for concurrent use.
type Memory struct {
	mu       sync.Mutex // guards the fields below
	findings []apitypes.Finding
	trouble  string
	reports  map[ring.NodeID]remembered
	requests map[uint32]health.Requests // by member, from the latest status
	askedAt  time.Time                  // zero if something has changed since
	askedFor settings
}

type remembered struct {
	Report
	own *settings // when the report came; nil once a later one has not

	// The heartbeats of releases before 0.7 do not tell of requests, but their reports count the errors.
	window *health.RequestWindow
	recent health.Requests
}

// settings has what all nodes should agree on.
type settings struct {
	policy        uint64
	tokens, rules string
}

func settingsOf(s apitypes.Status) settings { return settings{s.Policy, s.Tokens, s.Rules} }

// ShouldAsk reports whether new reports are due. If so, the caller must ask for them.
func (m *Memory) ShouldAsk(own apitypes.Status, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	interval := quietAskInterval
	isOlder := func(r remembered) bool { return r.window != nil }
	if slices.ContainsFunc(m.findings, func(f apitypes.Finding) bool { return f.Severity != notice }) ||
		slices.ContainsFunc(slices.Collect(maps.Values(m.reports)), isOlder) || len(m.reports) < len(own.Members)-1 {
		interval = busyAskInterval
	}
	if now.Sub(m.askedAt) < interval && m.askedFor == settingsOf(own) {
		return false
	}
	m.askedAt, m.askedFor = now, settingsOf(own)
	return true
}

// Learn keeps the reports that came while the node had this status. A member that gave none keeps its last.
func (m *Memory) Learn(own apitypes.Status, reports map[ring.NodeID]Report, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	kept := map[ring.NodeID]remembered{}
	for _, member := range own.Members {
		id := ring.NodeID(member.ID)
		r, isKept := m.reports[id]
		if report, ok := reports[id]; ok {
			kept[id] = r.with(report, settingsOf(own), now)
		} else if isKept && member.State != health.Down {
			r.own, r.recent = nil, health.Requests{}
			kept[id] = r
		}
	}
	m.reports = kept
}

func (r remembered) with(report Report, own settings, now time.Time) remembered {
	if report.Status.Findings != nil {
		return remembered{Report: report, own: &own}
	}
	if r.window == nil {
		r.window = &health.RequestWindow{}
	}
	return remembered{report, &own, r.window, r.window.Add(now, health.Requests{Total: report.Traffic.Requests, Failed: report.Traffic.Errors})}
}

// Complete adds to a node's status its last findings, and what older releases have told only in their reports. A member
// that is briefly away keeps its counts of requests.
func (m *Memory) Complete(own *apitypes.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	own.Findings = append([]apitypes.Finding{}, m.findings...)
	requests := map[uint32]health.Requests{}
	for i, member := range own.Members {
		if member.State == health.Down && member.DownSeconds < briefAbsence.Seconds() {
			own.Members[i].Recent = m.requests[member.ID]
		}
		if r, ok := m.reports[ring.NodeID(member.ID)]; ok && member.State != health.Down {
			if r.describe(&own.Members[i]); r.window != nil {
				own.Members[i].Recent = r.recent
			}
		}
		requests[member.ID] = own.Members[i].Recent
	}
	m.requests = requests
}

// Sources returns a node's status with the remembered reports.
func (m *Memory) Sources(own apitypes.Status, now time.Time) Sources {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := Sources{Own: own, Reports: map[ring.NodeID]Report{}, Now: now}
	for id, r := range m.reports {
		r.Status.Stale = r.own == nil || *r.own != settingsOf(own)
		r.Status.Rebalance = nil // the node's own is newer
		s.Reports[id] = r.Report
	}
	return s
}

// Remember replaces the findings. It keeps only their public words.
func (m *Memory) Remember(o *Cluster) {
	findings := public(o.Findings)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.EqualFunc(m.findings, findings, apitypes.Finding.Matches) {
		m.askedAt = time.Time{}
	}
	m.findings, m.trouble = findings, trouble(findings, o.Node)
}

// Trouble returns the latest warnings as one line, or "".
func (m *Memory) Trouble() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.trouble
}

// Findings returns the latest findings, in words that every client may see. The caller must not change them.
func (m *Memory) Findings() []apitypes.Finding {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findings
}
