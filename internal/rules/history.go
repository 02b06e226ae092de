package rules

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// A KeepHistory has the rules of -keep that a node has had, oldest first. A restore needs it: keys that were deleted
// before a rule began, or under a shorter one, have left no trace. The first rules count as if they had always held.
type KeepHistory []KeepPeriod

// A KeepPeriod lasts until the next one begins.
type KeepPeriod struct {
	From time.Time                `json:"from,omitzero"`
	Keep map[string]time.Duration `json:"keep"` // by escaped prefix; nil if the rules are unknown
}

const periodsMax = 100

// With returns the history in which the table's rules hold from now on.
func (h KeepHistory) With(t *Table, now time.Time) (_ KeepHistory, changed bool) {
	next := KeepPeriod{Keep: map[string]time.Duration{}}
	for _, r := range t.Keep {
		next.Keep[Escape(r.Prefix)] = r.Value
	}
	if len(h) > 0 {
		if next.From = now; h[len(h)-1].Keep != nil && maps.Equal(h[len(h)-1].Keep, next.Keep) {
			return h, false
		}
	}
	if h = append(slices.Clone(h), next); len(h) > periodsMax {
		h = h[1:]
		h[0] = KeepPeriod{} // what is forgotten proves nothing
	}
	return h, true
}

// Since returns the time after which each replaced value of a key is still kept. With isPrefix, it does so for all keys
// that begin with k. ok is false if one of them has no rule now.
func (h KeepHistory) Since(k string, isPrefix bool, now time.Time) (since time.Time, ok bool) {
	until := now
	for i, p := range slices.Backward(h) {
		keep := p.shortest(Escape(k), isPrefix)
		if keep == 0 && i == len(h)-1 {
			break
		}
		if ended := now.Add(-keep); i == 0 || ended.After(p.From) { // some values of this period are gone
			return slices.MinFunc([]time.Time{ended, until}, time.Time.Compare), true
		}
		until = p.From
	}
	return since, false
}

// shortest returns the shortest time for which the keys are kept. An escaped key begins with its escaped prefixes.
func (p KeepPeriod) shortest(k string, isPrefix bool) time.Duration {
	covering, found, below := "", false, time.Duration(math.MaxInt64)
	for prefix, keep := range p.Keep {
		if strings.HasPrefix(k, prefix) && len(prefix) >= len(covering) {
			covering, found = prefix, true
		} else if isPrefix && strings.HasPrefix(prefix, k) {
			below = min(below, keep)
		}
	}
	if !found {
		return 0
	}
	return min(p.Keep[covering], below)
}
