package timeline

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// An Entry is an event as one node has seen it. Its JSON is on disks and goes to other nodes, so fields may only be added.
// Its text has the present tense, and no length.
type Entry struct {
	apitypes.Event
	ID      string  `json:"id,omitempty"`      // only of something without a length; equal at all nodes that see it
	By      string  `json:"by,omitempty"`      // the token that has changed the policy
	Rank    float64 `json:"rank,omitempty"`    // of the texts for one event, that with the highest rank is kept
	Private string  `json:"private,omitempty"` // the text for viewers who may see details

	size int // bytes in the file

	// While it counts a further occurrence: what it was before, and when that has begun.
	before    *Entry
	resumedAt time.Time
}

type kind struct{ code, node, by string }

func (e *Entry) kind() kind { return kind{e.Code, e.Node, e.By} }

const (
	day = 24 * time.Hour
	// Kept is how long events are kept.
	Kept = 30 * day

	logMax  = 1250 << 10 // bytes
	textMax = 500        // characters

	// What comes more often than this is counted in its last entry.
	burstMax = 4
	burstGap = 10 * time.Minute
	dailyMax = 12
	briefMax = 10 * time.Minute // what takes longer has an entry of its own

	resumeMax = 2 * time.Minute // a finding goes on across a restart or pause of its witness, unless that takes longer
)

// A log holds one node's entries. Each kind has its own series, so a flood of one pushes out no other.
type log struct {
	series  map[kind][]*Entry // oldest first
	open    map[kind]*Entry   // those that may go on
	unsaved map[*Entry]bool
	size    int
}

func newLog() log {
	return log{series: map[kind][]*Entry{}, open: map[kind]*Entry{}, unsaved: map[*Entry]bool{}}
}

// note adds something that has no length, unless it is known.
func (l *log) note(e Entry, at time.Time, id ...any) {
	if e.ID = fmt.Sprint(id...); !slices.ContainsFunc(l.series[e.kind()], func(known *Entry) bool { return known.ID == e.ID }) {
		e.Time, e.End, e.Count = at.UTC(), at.UTC(), 1
		l.add(&e)
	}
}

// observe takes all that is there now, each with its begin. What is no longer there ends. What was there before the
// node's restart may still return, until the node has settled.
func (l *log) observe(present []Entry, now time.Time, hasSettled bool) {
	for k, e := range l.open {
		isPresent := slices.ContainsFunc(present, func(p Entry) bool { return p.kind() == k })
		if now.Sub(e.End) > resumeMax && !e.isAbsence() || !isPresent && (e.Ongoing || hasSettled) {
			l.end(e)
		}
	}
	for _, p := range present {
		e := l.open[p.kind()]
		if e == nil {
			e = l.begin(p, now)
		}
		if e.before != nil && now.Sub(e.resumedAt) > briefMax {
			e = l.split(e, p)
		}
		hasChanged := !e.Ongoing || p.Rank > e.Rank || isWorse(p.Severity, e.Severity)
		if p.Rank > e.Rank {
			e.Rank, e.Text, e.Private = p.Rank, p.Text, p.Private
		}
		if isWorse(p.Severity, e.Severity) {
			e.Severity = p.Severity
		}
		if e.endAt(now); hasChanged {
			e.Ongoing = true
			l.touch(e)
		}
	}
}

// begin opens an entry for p, or counts p in the last one of its kind.
func (l *log) begin(p Entry, now time.Time) *Entry {
	series := l.series[p.kind()]
	if len(series) > 0 && p.Time.Before(series[len(series)-1].End) && !p.isAbsence() {
		p.Time = now // a fault that comes and goes dates from its first time
	}
	if !isFrequent(series, p.Time) {
		return l.openAt(p, p.Time)
	}
	e := series[len(series)-1]
	e.before, e.resumedAt = new(*e), p.Time
	e.End, e.Count, l.open[e.kind()] = p.Time, e.Count+1, e
	return e
}

// split takes the present occurrence out of the count of e, and opens an entry for it.
func (l *log) split(e *Entry, p Entry) *Entry {
	begin, size := e.resumedAt, e.size
	*e = *e.before
	e.size = size
	l.touch(e)
	return l.openAt(p, begin)
}

func (l *log) openAt(e Entry, begin time.Time) *Entry {
	e.Time, e.End, e.Count, l.open[e.kind()] = begin, begin, 1, &e
	l.add(&e)
	return &e
}

func isFrequent(series []*Entry, next time.Time) bool {
	n := len(series)
	if n < burstMax || series[n-1].ID != "" || series[n-1].Count == 1 && series[n-1].Seconds > briefMax.Seconds() {
		return false
	}
	if n >= dailyMax && next.Sub(series[n-dailyMax].End) < day {
		return true
	}
	for _, e := range slices.Backward(series[n-burstMax:]) {
		if next.Sub(e.End) > burstGap {
			return false
		}
		next = e.Time
	}
	return true
}

func (l *log) end(e *Entry) {
	delete(l.open, e.kind())
	e.Ongoing, e.before = false, nil
	l.touch(e)
}

// endAt also moves the end back, because a starting node may have had a wrong clock.
func (e *Entry) endAt(end time.Time) {
	if end.Before(e.Time) {
		end = e.Time
	}
	e.Seconds, e.End = max(math.Round(1000*(e.Seconds+end.Sub(e.End).Seconds()))/1000, 0), end
}

func isWorse(a, b string) bool {
	order := []string{apitypes.SeverityNotice, apitypes.SeverityWarning, apitypes.SeverityOutage}
	return slices.Index(order, a) > slices.Index(order, b)
}

func (l *log) add(e *Entry) {
	l.series[e.kind()] = append(l.series[e.kind()], e)
	l.touch(e)
}

// touch must follow each change of an entry that is worth a write.
func (l *log) touch(e *Entry) {
	e.Text, e.Private = shorten(e.Text), shorten(e.Private)
	size := len(appendLine(nil, e))
	l.size, e.size, l.unsaved[e] = l.size-e.size+size, size, true
}

func shorten(text string) string {
	if short := fmt.Sprintf("%.*s", textMax, text); len(short) < len(text) {
		return short + "..."
	}
	return text
}

// trim makes room if the log is too large. It drops what is too old, and then the oldest of the longest series.
func (l *log) trim(now time.Time) {
	if l.size <= logMax {
		return
	}
	for k := range l.series {
		for len(l.series[k]) > 0 && now.Sub(l.series[k][0].End) > Kept {
			l.dropOldest(k)
		}
	}
	for l.size > logMax {
		l.dropOldest(slices.MaxFunc(slices.Collect(maps.Keys(l.series)), func(a, b kind) int {
			return cmp.Or(len(l.series[a])-len(l.series[b]), l.series[b][0].End.Compare(l.series[a][0].End))
		}))
	}
}

func (l *log) dropOldest(k kind) {
	e := l.series[k][0]
	l.size -= e.size
	delete(l.unsaved, e)
	if l.series[k] = slices.Delete(l.series[k], 0, 1); len(l.series[k]) == 0 {
		delete(l.series, k)
		delete(l.open, k)
	}
}

// since returns copies of the entries that reach up to that time, or beyond. It adds the older changes of members, as
// a node that was down has dated them later.
func (l *log) since(t time.Time) (entries []Entry) {
	for _, series := range l.series {
		for _, e := range series {
			if !e.End.Before(t) || slices.Contains([]string{joined, removed, newVersion, recovered}, e.Code) {
				entries = append(entries, *e)
			}
		}
	}
	return entries
}
