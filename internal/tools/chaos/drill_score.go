package main

import (
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	patience    = 30 * time.Second // by then a verdict must tell of failing requests, and name the node
	feltRequest = time.Second      // clients feel a request that takes longer
	slowSync    = 300 * time.Millisecond
	busyDelay   = 5 * time.Millisecond // a node has more threads to wake than this process
)

// A drillRecord is all that was observed in a drill.
type drillRecord struct {
	drill        drill
	from, to     time.Time
	sent         []harness.Request // in the order of their ends
	before       look              // just before the drill
	looks        []look
	unanswered   int           // looks that failed
	slowestSync  time.Duration // of the disk that all nodes share
	longestDelay time.Duration // for which this process has waited for a processor
	unfinished   error         // why a harmless operation did not finish
}

// A score has the figures of one drill.
type score struct {
	drillRecord
	requestCounts
	wronglyHealthy int           // looks that said "ok" while requests had been failing for the time of patience
	namedAfter     time.Duration // when a finding first named the drill's node; 0 if none did
	changes        int           // of the severity, or of the set of codes
	sightings      []sighting
}

// A sighting is the first appearance of a code at a node, with one ruling.
type sighting struct {
	finding
	ruling
	after time.Duration
}

// A ruling says how a finding counts.
type ruling struct {
	isFalse   bool // it claims a cause that the drill did not inject, or blames another node
	isWarning bool // it warns of a fault in a harmless drill
	isApart   bool // it may be true, although it is not what the drill did
}

// score counts. It does no I/O.
func (r drillRecord) score() score {
	s := score{drillRecord: r}
	var failures []time.Time
	for _, req := range r.sent {
		if req.Ended.Before(r.from) || req.Began.After(r.to) {
			continue
		}
		if s.all++; req.Result == harness.Failed || req.Result == harness.Unknown {
			s.failed++
			failures = append(failures, req.Ended)
		} else if req.Ended.Sub(req.Began) > feltRequest {
			s.slow++
		}
	}
	last := r.before.Severity
	for _, l := range r.looks {
		if l.Severity == "ok" && failingFor(failures, l.at) >= patience {
			s.wronglyHealthy++
		}
		var codes []string
		for _, f := range l.Findings {
			isOld := !f.Since.IsZero() && f.Since.Before(r.from.Truncate(time.Second)) // Since has whole seconds
			if ruling, known := r.rule(f); known && !isOld && f.Severity != "notice" {
				codes = append(codes, " "+f.Code)
				s.add(sighting{f, ruling, l.at.Sub(r.from)})
			}
		}
		slices.Sort(codes)
		if state := l.Severity + strings.Join(slices.Compact(codes), ""); state != last {
			s.changes, last = s.changes+1, state
		}
	}
	return s
}

func (s *score) add(n sighting) {
	if s.namedAfter == 0 && s.drill.isNamedBy(n.finding) {
		s.namedAfter = n.after
	}
	if !slices.ContainsFunc(s.sightings, func(o sighting) bool { return o.Code == n.Code && o.Node == n.Node && o.ruling == n.ruling }) {
		s.sightings = append(s.sightings, n)
	}
}

// failingFor returns for how long requests have been failing at a time. A gap ends the series only if it is longer than
// maxPeriod, so that a fault that comes and goes counts as one.
func failingFor(failures []time.Time, at time.Time) time.Duration {
	since := at
	for _, t := range slices.Backward(failures) {
		if t.Before(since) && since.Sub(t) <= maxPeriod {
			since = t
		}
	}
	return at.Sub(since)
}

// isNamedBy reports whether a finding names the drill's node, or an end of its single link.
func (d drill) isNamedBy(f finding) bool {
	return d.touches(f.Node) || len(d.nodes) > 1 && slices.ContainsFunc(f.Peers, d.touches)
}

// rule says how a finding counts in this drill, and whether its code is known.
func (r drillRecord) rule(f finding) (_ ruling, known bool) {
	d, injected := r.drill, false
	switch f.Code {
	case "not_ready", "copies_missing":
		return ruling{}, true
	case "requests_failing", "requests_slow", "falls_behind", "keys_unavailable":
		return ruling{isWarning: d.isHarmless()}, true
	case "node_down", "unsteady":
		return ruling{isFalse: !d.isHarmless() && !d.isNamedBy(f), isWarning: d.isHarmless() && f.Code == "unsteady"}, true
	case "etcd_trouble": // true of a node that cannot reach the others
		injected = d.kind == cutDrill || d.kind == lossDrill || d.kind == mtuDrill
	case "cut":
		injected = d.kind == cutDrill
	case "slow_link":
		injected = d.kind == lossDrill || d.kind == mtuDrill || d.kind == cutDrill && d.period > 0
	case "large_packets_lost":
		injected = d.kind == mtuDrill
	case "slow_disk":
		injected = d.kind == diskDrill
	case "pauses", "cpu_shortage":
		injected = d.kind == cpuDrill || d.kind == pauseDrill
	case "no_descriptors", "lookup_failed", "foreign_ca", "expired_certificate", "bad_certificate", "unhealthy_voter", "repair_stalled",
		"disk_failed", "disk_hung", "disk_full", "clock_ahead", "etcd_failed":
	default:
		return ruling{}, false
	}
	switch {
	case injected && d.touches(f.Node):
		return ruling{}, true
	case f.Code == "cpu_shortage" && r.longestDelay >= busyDelay, f.Code == "slow_disk" && r.slowestSync >= slowSync: // the machine is shared
		return ruling{isApart: true}, true
	case injected && f.Node == "": // vague, but it blames nobody
		return ruling{}, true
	}
	return ruling{isFalse: true, isWarning: d.isHarmless()}, true
}
