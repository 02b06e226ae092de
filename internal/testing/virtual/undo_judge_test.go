package virtual

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// tolerance is how exact the manual says that dates are.
const tolerance = 100 * ms

func around(t time.Duration) interval { return interval{t - tolerance, t + tolerance} }

// A span says when a key can have had the state that one write has given it. Outside of it, that is disproved.
type span struct {
	interval
	write       event
	storedUntil time.Duration // a value whose time is up stays on the disks, until the sweep or a write replaces it
}

// spans returns all states that the key can have had. It uses only what clients have sent and seen, and no date.
//
// With a wrong clock, a ttl may end late: of two clocks, it begins by the faster and ends by the slower.
func (l *keyLog) spans(expiresInTime bool) []span {
	spans := []span{l.spanOf(event{}, 0)}
	for _, w := range l.writes {
		if w.outcome == refused {
			continue
		}
		landed := l.landed(w)
		s := l.spanOf(w, landed)
		if due := w.from + w.ttl; w.ttl != 0 && due <= s.to {
			if expiresInTime {
				s.to = min(s.to, landed+w.ttl)
			}
			spans = append(spans, l.spanOf(event{interval: interval{due, s.to}}, s.to))
		}
		spans = append(spans, s)
	}
	for _, w := range l.writes {
		if !w.takenBack {
			continue
		}
		for _, w.value = range statesIn(spans, w.interval) {
			spans = append(spans, l.spanOf(w, l.landed(w)))
		}
	}
	for _, d := range l.destroys { // it deletes a present value, and even a refusal may come after that
		held := slices.ContainsFunc(spans, func(s span) bool { return s.write.value == l.values[d.version] && s.overlaps(d.interval) })
		if d.version = (register.Stamp{}); held && d.deletes {
			spans = append(spans, l.spanOf(d, l.landed(d)))
		}
	}
	return spans
}

// landed returns a time by which a write has taken effect, if it ever does.
func (l *keyLog) landed(w event) time.Duration {
	if w.outcome == done {
		return w.to
	}
	landed := never
	for _, e := range slices.Concat(l.reads, l.writes) {
		isRead := w.value != absent && w.job == nil && w.renews.IsZero() && e.value == w.value                 // no other write made this value
		isOvertaken := w.value == absent && e.from > w.to && e.value != absent && slices.Contains(l.writes, e) // a delete names its version
		if e.outcome == done && (isRead || isOvertaken) {
			landed = min(landed, e.to)
		}
	}
	return landed
}

// spanOf narrows a write's span by the requests that found or left another state.
func (l *keyLog) spanOf(w event, landed time.Duration) span {
	s := span{interval: interval{w.from, never}, write: w}
	for _, e := range slices.Concat(l.reads, l.writes) {
		switch ordered := !w.version.IsZero() && !e.version.IsZero(); {
		case e.outcome != done || e.value == w.value:
		case ordered && e.version.Less(w.version):
			s.from = max(s.from, e.from)
		case ordered || e.from > landed:
			s.to = min(s.to, e.to)
		}
	}
	s.storedUntil = s.to
	return s
}

// statesIn returns the states that a key can have had at some time of an interval.
func statesIn(spans []span, i interval) (states []number) {
	for _, s := range spans {
		if s.overlaps(i) {
			states = append(states, s.write.value)
		}
	}
	slices.Sort(states)
	return slices.Compact(states)
}

// judge checks the journal, once all requests have ended.
func (u *undo) judge() {
	for k, log := range u.journal.keys {
		spans := log.spans(u.profile.initialSkew == 0)
		fail := func(near time.Duration, format string, args ...any) {
			u.fail("%s: %s\n\tits writes near %v: %s", k, fmt.Sprintf(format, args...), near.Round(ms), describeNear(spans, near))
		}
		for _, r := range log.reads {
			if !slices.Contains(statesIn(spans, interval{r.from - tolerance, r.to}), r.value) {
				fail(r.from, "a read at %v found %d", r.interval, r.value)
			}
		}
		for _, j := range u.jobs {
			if strings.HasPrefix(k, j.Prefix) {
				u.judgeJob(j, k, spans, fail)
			}
		}
		u.judgeDates(log, spans, fail)
		u.judgeDestroys(log, fail)
	}
}

type failFunc func(near time.Duration, format string, args ...any)

func describeNear(spans []span, t time.Duration) (text string) {
	for _, s := range spans {
		if w := s.write; s.overlaps(interval{t - time.Second/2, t + time.Second/2}) {
			text += fmt.Sprintf("\n\t\t%d (%v, ttl %v, done: %t) sent %v, possible %v", w.value, w.version, w.ttl, w.outcome == done, w.interval, s.interval)
		}
	}
	return text
}

// judgeJob checks what a restore or an import has done to one key. A key that it has not written must have been right
// at some time while it ran, or be named.
func (u *undo) judgeJob(j *job, k string, spans []span, fail failFunc) {
	wanted, wrote := statesIn(spans, around(j.at)), false
	if j.imports != nil {
		if wanted = []number{j.imports[k]}; j.imports[k] == absent {
			return
		}
	}
	for i, s := range spans {
		w := s.write
		if w.job != j || w.outcome != done {
			continue
		}
		if wrote = true; !slices.Contains(wanted, w.value) {
			fail(j.at, "%v wrote %d, want one of %v", j, w.value, wanted)
		}
		before := statesIn(slices.Delete(slices.Clone(spans), i, i+1), interval{j.from, w.to})
		if w.value != absent && slices.Equal(before, []number{w.value}) {
			fail(w.from, "%v made a new version of %d, which the key had already", j, w.value)
		}
	}
	held := statesIn(spans, j.interval)
	if _, named := j.problems[k]; !wrote && !named && j.complete() && !slices.ContainsFunc(held, func(n number) bool { return slices.Contains(wanted, n) }) {
		fail(j.at, "%v did not name it, but left it at %v, want one of %v", j, held, wanted)
	}
}

// judgeDates checks the fields written and replaced of each version that was listed.
func (u *undo) judgeDates(log *keyLog, spans []span, fail failFunc) {
	checked := map[[3]string]bool{}
	for _, s := range log.sights {
		id := [3]string{s.ETag, s.Written, s.Replaced}
		if s.Written == "" || checked[id] {
			continue
		}
		checked[id] = true
		u.counts.inc("dates checked")
		// Only a renewal or a lost answer leaves several writes to choose from.
		makers := slices.DeleteFunc(slices.Clone(spans), func(m span) bool { return m.write.value != numberOf(s.Type) })
		if i := slices.IndexFunc(makers, func(m span) bool { return m.write.version == stampOf(s.ETag) && m.write.renews.IsZero() }); i >= 0 {
			makers = makers[i : i+1]
		}
		written := u.parseTime(s.Written)
		if !slices.ContainsFunc(makers, func(m span) bool { return m.write.overlaps(around(written)) }) {
			fail(s.from, "the version %s of %d is listed as written at %v, when no such write was under way: %s", s.ETag, numberOf(s.Type), written, describeNear(makers, s.from))
		}
		if s.Current {
			continue
		}
		replaced := u.parseTime(s.Replaced)
		attempted := slices.ContainsFunc(slices.Concat(log.writes, log.destroys), func(w event) bool { return w.overlaps(around(replaced)) })
		if !slices.ContainsFunc(makers, func(m span) bool {
			due := interval{m.write.from + m.write.ttl, m.to}
			return attempted && around(replaced).overlaps(interval{m.from, m.storedUntil}) || m.write.ttl != 0 && around(replaced).overlaps(due)
		}) {
			fail(replaced, "the version %s of %d is listed as replaced at %v, when it was gone, or nothing replaced it", s.ETag, numberOf(s.Type), replaced)
		}
	}
}

func (u *undo) parseTime(text string) time.Duration {
	t, _ := time.Parse(time.RFC3339, text) // the zero time fails every check
	return t.Sub(u.began)
}

// judgeDestroys checks that a destroyed version stays away, and that each other acknowledged value is there at the end.
func (u *undo) judgeDestroys(log *keyLog, fail failFunc) {
	shownAfter := func(version register.Stamp, t time.Duration) bool {
		return slices.ContainsFunc(log.sights, func(s sight) bool { return s.from > t && !s.Destroyed && stampOf(s.ETag) == version }) ||
			slices.ContainsFunc(log.reads, func(r event) bool { return r.from > t && r.version == version })
	}
	for _, d := range log.destroys {
		if d.outcome != done {
			continue
		}
		if u.counts.inc("destroys"); slices.ContainsFunc(log.writes, func(w event) bool { return w.overlaps(d.interval) }) {
			u.counts.inc("destroys that race a write")
		}
		if shownAfter(d.version, d.to) {
			fail(d.from, "the version %v was destroyed at %v, and was shown again", d.version, d.interval)
		}
	}
	for _, w := range log.writes {
		mayBeGone := slices.ContainsFunc(log.destroys, func(d event) bool { return d.version == w.version }) ||
			slices.ContainsFunc(log.writes, func(r event) bool { return r.renews == w.version && r.outcome != refused })
		isRead := slices.ContainsFunc(log.sights, func(s sight) bool {
			return s.from > u.ended && s.Written == "" && stampOf(s.ETag) == w.version && numberOf(s.Type) == w.value
		})
		if !w.version.IsZero() && !mayBeGone && !isRead {
			fail(w.from, "the acknowledged value %d is lost: its version %v is not listed, or cannot be read", w.value, w.version)
		}
	}
}
