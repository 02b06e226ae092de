package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access"
	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
)

// This file decides what a node records.

// The codes of the events that are no findings.
const (
	started        = "started" // for the first time, or after a time of which the node knows nothing
	restarted      = "restarted"
	crashed        = "crashed"
	newVersion     = "new_version"
	joined         = "joined"
	removed        = "removed"
	moves          = "moves"
	policyChanged  = "policy_changed"
	backup         = "backup"
	recovered      = "recovered"
	rescued        = "rescued"
	historyDamaged = "history_damaged"
)

// settleTime is how long a node that has begun to serve needs to see all findings.
const settleTime = 5 * time.Second

func newEntry(code, node, text string) Entry {
	return Entry{Event: apitypes.Event{Code: code, Severity: apitypes.SeverityNotice, Node: node, Text: text}}
}

func (e *Entry) isAbsence() bool {
	return e.Code == started || e.Code == restarted || e.Code == crashed
}

// noteLastRun tells how the node's last run has ended. last is that run's last point.
func (r *Recorder) noteLastRun(last point, now time.Time) {
	e := newEntry(restarted, r.config.Name, "restarted")
	if text := map[ending]string{running: "crashed", failed: "stopped with an error"}[last.Ending]; text != "" {
		e.Code, e.Text, e.Severity = crashed, text, apitypes.SeverityWarning
	}
	switch e.Time = last.time(); {
	case !r.files.hasTraffic || last.Start == 0: // the ending is unknown
	case uint64(last.Start)+1 == r.config.Start:
		r.absence = []Entry{e}
		r.log.observe(r.absence, now, false)
	case e.Code == crashed: // a start has failed since, or another release has run
		r.log.note(e, e.Time, last.Start)
	}
}

// Observe takes the cluster as the node sees it now.
func (r *Recorder) Observe(o *overview.Cluster) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, counts := r.now(), r.config.Traffic()
	r.traffic.count(counts, now)
	if r.servesAt.IsZero() {
		if o.Waiting != "" {
			r.log.observe(r.absence, now, false)
			return
		}
		if r.servesAt = now; r.absence == nil { // only now is the clock agreed
			r.absence = []Entry{newEntry(started, r.config.Name, "started, with version "+r.config.Version)}
			r.absence[0].Time = before(now, counts.At-r.openedAt)
		}
		r.log.observe(r.absence, now, false)
	}
	r.log.observe(slices.Concat(findingsOf(o, now), r.downNodes(o, now), movesOf(o, now)), now, now.Sub(r.servesAt) > settleTime)
}

func before(now time.Time, seconds float64) time.Time {
	return now.Add(-time.Duration(1000*seconds) * time.Millisecond)
}

// findingsOf leaves out notices, and what a quick restart brings about. The nodes that share a text share an entry.
func findingsOf(o *overview.Cluster, now time.Time) (entries []Entry) {
	for _, f := range overview.Distinct(o.Findings) {
		sharing := slices.DeleteFunc(slices.Clone(o.Findings), func(other apitypes.Finding) bool { return other.Text != f.Text })
		age := max(o.Time.Sub(slices.MaxFunc(sharing, func(a, b apitypes.Finding) int { return a.Since.Compare(b.Since) }).Since), 0)
		if f.Severity == apitypes.SeverityNotice || f.Past || f.Code == overview.NodeDown || overview.IsRoutine(f) && age < overview.RoutineDelay {
			continue
		}
		e := newEntry(f.Code, f.Node, overview.Public(f).Text)
		if e.Time, e.Rank = before(now, age.Seconds()), cmp.Or(f.Size, float64(len(sharing))); len(sharing) > 1 || overview.IsOfRequests(f.Code) {
			e.Node = ""
		}
		if e.Text != f.Text {
			e.Private = f.Text
		}
		if !overview.IsRoutine(f) {
			e.Severity = f.Severity
		}
		entries = append(entries, e)
	}
	return entries
}

// The ranks of entries about a node that is down.
const (
	neverHeard = iota // so the witness does not know since when
	justLost          // the witness may be about to lose the others too
	lostAll
	lostOne
	leftInOrder
)

// downNodes has an entry for each node, and also has the brief absences for which an unsteady node gets no finding.
func (r *Recorder) downNodes(o *overview.Cluster, now time.Time) (entries []Entry) {
	if !slices.ContainsFunc(o.Members, func(m overview.Member) bool { return m.Name != o.Node && m.State != health.Down }) {
		r.aloneAt = now
	}
	for _, m := range o.Members {
		if m.State != health.Down && m.State != health.Unknown {
			r.states[m.Name] = m.State
		}
		if !m.IsDown() || o.Waiting != "" {
			continue
		}
		e := newEntry(overview.NodeDown, m.Name, m.Name+" is down")
		e.Time, e.Severity = before(now, m.DownSeconds), apitypes.SeverityWarning
		switch last := r.states[m.Name]; {
		case last == health.Draining || last == health.Stopping:
			e.Rank, e.Severity, e.Text = leftInOrder, apitypes.SeverityNotice, m.Name+" is stopped"
		case last == "": // it may be starting, too
			e.Rank, e.Severity = neverHeard, apitypes.SeverityNotice
		case r.aloneAt.Equal(now):
			e.Rank, e.Text = lostAll, e.Text+", or "+o.Node+" is cut off"
		case now.Sub(e.Time) < time.Second || now.Sub(r.aloneAt) < settleTime:
			e.Rank = justLost
		default:
			e.Rank = lostOne
		}
		if e.Severity != apitypes.SeverityNotice || now.Sub(e.Time) >= overview.RoutineDelay {
			entries = append(entries, e)
		}
	}
	return entries
}

func movesOf(o *overview.Cluster, now time.Time) []Entry {
	b := o.Rebalance
	if b == nil || b.Hold != "" || !o.Etcd.Connected { // without etcd, nothing moves
		return nil
	}
	transfers := slices.DeleteFunc(slices.Clone(b.Transfers), func(t apitypes.Transfer) bool { return t.InPlace })
	if len(transfers) == 0 {
		return nil
	}
	largest, where := transfers[0], ""
	if largest.To != "" && !slices.ContainsFunc(transfers, func(t apitypes.Transfer) bool { return t.To != largest.To }) {
		where = " to " + largest.To
	}
	e := newEntry(moves, "", fmt.Sprintf("%d of %d partitions are moving%s, because %s", min(b.Done+b.Left, o.Partitions), o.Partitions, where, largest.Reason))
	e.Time, e.Rank = now, float64(b.Done+b.Left)
	return []Entry{e}
}

// NoteView takes a change of what all nodes agree on. At a start, both views are the same.
func (r *Recorder) NoteView(prev, next *cluster.View) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, note := r.now(), r.log.note
	for _, m := range next.Members {
		switch i := slices.IndexFunc(prev.Members, func(old cluster.Member) bool { return old.Name == m.Name }); {
		case i < 0:
			note(newEntry(joined, m.Name, "joined the cluster"), now, m.Node)
		case prev.Members[i].Node != m.Node:
			note(newEntry(joined, m.Name, "joined the cluster with a new disk, in place of the former "+m.Name), now, m.Node)
		case prev.Members[i].Version != m.Version:
			note(newEntry(newVersion, m.Name, "changed from version "+versionOf(prev.Members[i])+" to "+versionOf(m)), now, m.Node, m.Start)
		}
	}
	for _, m := range prev.Members {
		if !slices.ContainsFunc(next.Members, func(other cluster.Member) bool { return other.Name == m.Name }) {
			how := map[bool]string{false: "was removed from the cluster", true: "was given up as lost"}[slices.Contains(next.Forgotten, m.Name)]
			note(newEntry(removed, m.Name, how), now, m.Node)
		}
	}
	if id := next.Rescue.Time; id != 0 {
		note(newEntry(rescued, "", "etcd was rebuilt by 'estorajed rescue'"), time.Unix(0, id).Truncate(time.Millisecond), id)
	}
	if from := next.Upkeep.RestoredFrom; from != prev.Upkeep.RestoredFrom {
		note(newEntry(recovered, "", "the keys of a backup were loaded by 'estorajed recover'"), now, from)
	}
	if b := next.Upkeep.Backup; b != nil {
		e := newEntry(backup, "", "a backup was verified")
		e.Private = fmt.Sprintf("%s: %s:%s (keys: %d)", e.Text, b.Host, b.Path, b.Keys)
		note(e, b.Verified, b.Verified.Unix())
	}
}

func versionOf(m cluster.Member) string {
	return (&overview.Member{Member: apitypes.Member{Version: m.Version, Release: m.Release()}}).VersionText()
}

// NotePolicy takes a change of the policy. A node that learns of it late may have missed others, and would blame them
// on this one's token. So it records nothing, and otherwise the witness with the newest earlier policy counts.
func (r *Recorder) NotePolicy(c access.Change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	if now.Sub(time.UnixMilli(int64(c.Serial))) > time.Minute {
		return
	}
	who := "token " + c.By
	if node, isOwn := strings.CutPrefix(c.By, "@"); c.By == policy.ByExpiry {
		who = "the cluster"
	} else if isOwn {
		who = "a command on " + node
	}
	e := newEntry(policyChanged, "", "policy changed")
	e.By, e.Rank = c.By, float64(c.Before)
	e.Private = strings.TrimSuffix("policy changed by "+who+": "+strings.Join(c.Summary, ", "), ": ")
	r.log.note(e, now, c.Serial)
}
