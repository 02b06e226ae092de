package timeline

import (
	"cmp"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
)

const (
	sameEvent = time.Second      // witnesses may differ by so much
	aftermath = 10 * time.Second // what an absence brings about begins and ends so close to it
	// What is routine, such as a restart, becomes a warning if it takes so long.
	routineMax = 10 * time.Minute
)

// A Merged is the timeline of a whole cluster, with all details. It is constant.
type Merged struct {
	now     time.Time
	entries []*mergedEntry // by their begin
	traffic map[string]apitypes.Series
	missing []string
}

type mergedEntry struct {
	Entry
	wasSeenToBegin bool // of a crash: another node has seen when it happened
	isRedundant    bool
}

// Merge joins the parts of the nodes that have answered. missing names the others.
func Merge(parts []Part, missing []string, now time.Time) *Merged {
	m := &Merged{now: now.UTC(), entries: unite(parts), traffic: map[string]apitypes.Series{}, missing: missing}
	var absences []*mergedEntry // and the nodes that others saw down
	for _, e := range m.entries {
		if e.isAbsence() || e.Code == overview.NodeDown {
			absences = append(absences, e)
		}
	}
	for _, e := range absences {
		if e.isAbsence() {
			e.absorbDown(absences)
		}
	}
	for _, e := range m.entries {
		switch {
		case e.Code == overview.NodeDown:
			e.judgeDown(absences, parts)
		case e.isRoutine():
			e.isRedundant = slices.ContainsFunc(absences, func(a *mergedEntry) bool { return (e.Node == "" || e.Node == a.Node) && a.covers(e) })
		case e.Node == "" && e.Severity == apitypes.SeverityOutage && !overview.IsOfRequests(e.Code) && !e.wasSeenByMost(absences, parts):
			e.Text += " at " + health.And(e.SeenBy)
		}
		if (e.isRoutine() || e.Code == restarted) && e.Seconds >= routineMax.Seconds() {
			e.Severity = apitypes.SeverityWarning
		}
	}
	m.entries = slices.DeleteFunc(m.entries, func(e *mergedEntry) bool { return e.isRedundant })
	slices.SortStableFunc(m.entries, byBegin)
	for _, p := range parts {
		m.traffic[p.Node] = p.Traffic
	}
	return m
}

func byBegin(a, b *mergedEntry) int {
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Code, b.Code), cmp.Compare(a.SeenBy[0], b.SeenBy[0]))
}

// unite makes one entry of those that tell of the same event.
func unite(parts []Part) (united []*mergedEntry) {
	var all []*mergedEntry
	for _, p := range parts {
		for _, e := range p.Entries {
			e.SeenBy = []string{p.Node}
			all = append(all, &mergedEntry{Entry: e})
		}
	}
	all = withoutCutOffWitnesses(all)
	slices.SortFunc(all, byBegin)
	latest := map[[3]string]*mergedEntry{}
	for _, e := range all {
		k := [3]string{e.Code, e.Node, e.ID}
		if first := latest[k]; first != nil && !e.isAbsence() && (e.ID != "" || e.Time.Sub(first.End) <= sameEvent) {
			first.include(e)
		} else {
			latest[k], united = e, append(united, e)
		}
	}
	return united
}

// withoutCutOffWitnesses drops what a node has said of the others while it heard none, and they heard each other.
func withoutCutOffWitnesses(entries []*mergedEntry) []*mergedEntry {
	lost := map[string][]*mergedEntry{}
	for _, e := range entries {
		if e.Code == overview.NodeDown && e.Rank == lostOne {
			lost[e.Node] = append(lost[e.Node], e)
		}
	}
	return slices.DeleteFunc(entries, func(e *mergedEntry) bool {
		return e.Code == overview.NodeDown && e.Rank <= lostAll && slices.ContainsFunc(lost[e.SeenBy[0]], e.liesMostlyIn)
	})
}

func (e *mergedEntry) include(other *mergedEntry) {
	e.SeenBy = slices.Compact(slices.Sorted(slices.Values(slices.Concat(e.SeenBy, other.SeenBy))))
	if other.Rank > e.Rank {
		e.Rank, e.Text, e.Private, e.Severity = other.Rank, other.Text, other.Private, other.Severity
	}
	if e.ID != "" { // a node that was down has learned of it later
		return
	}
	if e.Ongoing = e.Ongoing || other.Ongoing; other.End.After(e.End) {
		e.End = other.End
	}
	if other.Count > e.Count {
		e.Count, e.Seconds = other.Count, other.Seconds
	} else if e.Count == 1 {
		e.Seconds = e.End.Sub(e.Time).Seconds()
	}
}

// absorbDown joins a node's own word of an absence with what the others saw. A node does not know when it has crashed.
func (e *mergedEntry) absorbDown(absences []*mergedEntry) {
	for _, down := range slices.Backward(absences) {
		isExplained := e.Count == 1 && (e.Code != started || down.Severity == apitypes.SeverityNotice)
		if down.Code != overview.NodeDown || down.Node != e.Node || down.isRedundant || !isExplained || !e.covers(down) {
			continue
		}
		if down.isRedundant = true; down.Rank == neverHeard {
			continue
		}
		if e.wasSeenToBegin = true; e.Code == crashed && down.Time.After(e.Time) {
			e.Time, e.Seconds = down.Time, e.End.Sub(down.Time).Seconds()
		}
		return
	}
}

// judgeDown corrects the witnesses of a node that has run most of the time. If they are few, they were cut off themselves, and
// the others tell of that.
func (e *mergedEntry) judgeDown(absences []*mergedEntry, parts []Part) {
	hasTold := slices.ContainsFunc(parts, func(p Part) bool { return p.Node == e.Node && p.Since.Before(e.Time) })
	if hasTold && !e.liesInAbsence(absences, e.Node) {
		e.Text, e.isRedundant = e.Node+" cannot be reached", !e.wasSeenByMost(absences, parts)
	}
}

// wasSeenByMost counts the other nodes that ran, and whose parts reach back so far.
func (e *mergedEntry) wasSeenByMost(absences []*mergedEntry, parts []Part) bool {
	others := slices.DeleteFunc(slices.Clone(parts), func(p Part) bool {
		return p.Node == e.Node || slices.Contains(e.SeenBy, p.Node) || p.Since.After(e.Time) || e.liesInAbsence(absences, p.Node)
	})
	return len(e.SeenBy) > len(others)
}

func (e *mergedEntry) liesInAbsence(absences []*mergedEntry, node string) bool {
	return slices.ContainsFunc(absences, func(a *mergedEntry) bool { return a.Node == node && a.isAbsence() && e.liesMostlyIn(a) })
}

func (e *mergedEntry) isRoutine() bool { return overview.IsRoutine(apitypes.Finding{Code: e.Code}) }

func (e *mergedEntry) overlaps(other *mergedEntry) bool {
	return !other.Time.After(e.End) && !other.End.Before(e.Time)
}

func (e *mergedEntry) liesMostlyIn(other *mergedEntry) bool {
	outside := max(other.Time.Sub(e.Time), 0) + max(e.End.Sub(other.End), 0)
	return e.overlaps(other) && 2*outside <= e.End.Sub(e.Time)
}

func (e *mergedEntry) covers(other *mergedEntry) bool {
	return e.overlaps(other) && e.Time.Sub(other.Time) <= aftermath && other.End.Sub(e.End) <= aftermath
}
