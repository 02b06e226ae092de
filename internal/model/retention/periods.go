package retention

import "time"

// Periods are a history as release 0.5 stores and reports it: all rules for each change, oldest first. The first rules
// count as if they had always held.
type Periods []Period

// A Period lasts until the next one begins.
type Period struct {
	From time.Time `json:"from,omitzero"`
	Keep Rules     `json:"keep"` // nil if the rules are unknown
	// Exact is in the last period on disk. Release 0.5 ignores it, and drops it when the rules change.
	Exact *History `json:"exact,omitempty"`
}

// History returns what the periods know.
func (periods Periods) History() History {
	h := History{Unknown: len(periods) == 0}
	for i, p := range periods {
		if p.Exact != nil {
			return *p.Exact
		}
		if i > 0 {
			h.Gaps = h.Gaps.union(h.Rules.until(p.From))
		}
		h.Rules = p.Keep
	}
	return h
}

// Periods returns the history for release 0.5. There are always two, so that they stay small. The first keeps each prefix
// for as long as it is complete now. As they age, they claim less than the history, never more.
func (h History) Periods(now time.Time) Periods {
	if h.Unknown || h.New {
		return Periods{{}, {From: now, Keep: h.Rules}}
	}
	h.Peers = nil // they report for themselves
	before, from := Rules{}, int64(0)
	for prefix, g := range h.Gaps.union(h.Assumed).union(h.Rules.until(now)) {
		since, _ := h.since(prefix, false, now)
		before[prefix] = now.Truncate(time.Millisecond).Sub(since)
		for keep, end := range g {
			if keep < h.Rules[longest(h.Rules, prefix)] {
				from = max(from, end)
			}
		}
	}
	return Periods{{Keep: before}, {From: time.UnixMilli(from), Keep: h.Rules}}
}

// Stored returns what a node writes to its disk, so that it can be downgraded.
func (h History) Stored(now time.Time) Periods {
	periods := h.Periods(now)
	periods[1].Exact = &h
	return periods
}
