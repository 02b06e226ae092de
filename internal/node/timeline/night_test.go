package timeline

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
)

// A night runs the recorders of a cluster by a clock of its own.
type night struct {
	t       *testing.T
	now     time.Time
	nodes   []*simNode
	tick    time.Duration
	isCut   func(from, to string) bool
	finding func(witness string) []apitypes.Finding
}

type simNode struct {
	*Recorder // nil while the node is down
	name      string
	folder    string
	start     uint64
	state     health.State
	counts    apitypes.Traffic
	heardAt   map[string]time.Time
	savedAt   time.Time
}

func newNight(t *testing.T, size int) *night {
	n := &night{t: t, now: time.Date(2027, 1, 4, 2, 0, 0, 0, time.UTC), tick: time.Second}
	for i := range size {
		n.nodes = append(n.nodes, &simNode{name: fmt.Sprint("h", i+1), folder: filepath.Join(t.TempDir(), "history")})
		n.start(i + 1)
	}
	n.pass(time.Minute)
	return n
}

func (n *night) start(number int) {
	s := n.nodes[number-1]
	s.start, s.state, s.heardAt = s.start+1, health.Serving, map[string]time.Time{}
	s.counts = apitypes.Traffic{Latency: []apitypes.Bucket{{Seconds: 0.01}, {Seconds: 1}}}
	s.Recorder = Open(Config{
		Folder: s.folder, Name: s.name, Start: s.start, Version: "0.7", Now: func() time.Time { return n.now },
		Traffic: func() apitypes.Traffic { c := s.counts; c.Latency = slices.Clone(c.Latency); return c },
	})
	n.save(s)
}

func (n *night) save(s *simNode) {
	if err := s.save(); err != nil {
		n.t.Fatal(err)
	}
	s.savedAt = n.now
}

func (n *night) crash(number int) { n.nodes[number-1].Recorder = nil }

func (n *night) stop(number int) {
	s := n.nodes[number-1]
	s.state = health.Draining
	n.pass(3 * time.Second)
	s.traffic.finish(false)
	n.save(s)
	s.Recorder = nil
}

func (n *night) pass(d time.Duration) {
	for end := n.now.Add(d); n.now.Before(end); {
		n.now = n.now.Add(n.tick)
		for _, s := range n.nodes {
			if s.Recorder == nil {
				continue
			}
			s.counts.At += n.tick.Seconds()
			if s.Observe(n.seenBy(s)); n.now.Sub(s.savedAt) >= saveMax {
				n.save(s)
			}
		}
	}
}

func (n *night) seenBy(s *simNode) *overview.Cluster {
	o := &overview.Cluster{Status: apitypes.Status{Node: s.name, Time: n.now}}
	for _, other := range n.nodes {
		m := apitypes.Member{Node: apitypes.Node{Name: other.name}, State: other.state}
		isHeard := other == s || other.Recorder != nil && (n.isCut == nil || !n.isCut(s.name, other.name))
		if isHeard || s.heardAt[other.name].IsZero() {
			s.heardAt[other.name] = n.now
		}
		if !isHeard {
			m.State, m.DownSeconds = health.Down, n.now.Sub(s.heardAt[other.name]).Seconds()
		}
		o.Members = append(o.Members, overview.Member{Member: m})
	}
	if n.finding != nil {
		o.Findings = n.finding(s.name)
	}
	return o
}

// find lets all nodes see a finding for a while.
func (n *night) find(d time.Duration, f apitypes.Finding) {
	if f.Since = n.now; f.Severity == "" {
		f.Severity = apitypes.SeverityWarning
	}
	n.finding = func(string) []apitypes.Finding { return []apitypes.Finding{f} }
	n.pass(d)
	n.finding = nil
	n.pass(n.tick)
}

func (n *night) timeline(viewer apitypes.Viewer) apitypes.Timeline {
	var parts []Part
	for _, s := range n.nodes {
		if s.Recorder != nil {
			parts = append(parts, s.Part(Kept))
		}
	}
	return Merge(parts, nil, n.now).For(viewer, Kept)
}

// lines leaves out the first starts.
func (n *night) lines(viewer apitypes.Viewer) (lines []string) {
	for _, e := range n.timeline(viewer).Events {
		if e.Code != started || e.Time.Format(time.TimeOnly) != "02:00:00" {
			lines = append(lines, strings.Join(strings.Fields(e.Time.Format(time.TimeOnly)+" "+e.Node+" "+e.Text), " "))
		}
	}
	return lines
}

func (n *night) want(viewer apitypes.Viewer, lines ...string) {
	n.t.Helper()
	if diff := cmp.Diff(lines, n.lines(viewer)); diff != "" {
		n.t.Errorf("the events (-want +got):\n%s", diff)
	}
}
