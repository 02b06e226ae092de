package rebalance

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A backlog is the work that is left, whether or not it has begun.
type backlog struct {
	misplaced int // partitions that are not yet where they should be
	left      int // the misplaced partitions, and those that are in place but have a copy that is still being filled
	pairs     map[pair]int
}

// A pair is a node that gives partitions away, and the node that takes them. Either is 0 if the partitions gain or lose
// a copy. If from equals to, the node fills partitions that it already holds.
type pair struct{ from, to ring.NodeID }

// newBacklog compares the view's table with the plan, which may be nil.
func newBacklog(v *View, plan *ring.Table) backlog {
	b := backlog{pairs: map[pair]int{}}
	filling := slices.DeleteFunc(slices.Clone(v.Members), func(m Member) bool { return m.Incomplete == "" })
	up := map[ring.NodeID]ring.Condition{}
	for _, m := range v.Members {
		up[m.ID] = ring.Condition{Up: m.Up}
	}
	for part, s := range v.Table.Sets {
		wanted := s.Current
		if plan != nil {
			wanted = plan.Sets[part].Current
		}
		unfilled := false
		for _, m := range filling {
			// A node that is cut off doubts all its copies, but has nobody to fill them from.
			if m.Incomplete.Has(part) && slices.Contains(s.Current, m.ID) && slices.Contains(wanted, m.ID) &&
				v.Table.Redundancy(part, up, 0).Health != ring.Unavailable {
				unfilled = true
				b.pairs[pair{m.ID, m.ID}]++
			}
		}
		misplaced := len(s.Next) > 0 || !ring.SameNodes(s.Current, wanted)
		if misplaced {
			b.misplaced++
			b.addPairs(ring.Without(s.Current, wanted), ring.Without(wanted, s.Current))
		}
		if misplaced || unfilled {
			b.left++
		}
	}
	return b
}

func (b *backlog) addPairs(leaving, joining []ring.NodeID) {
	for i := range max(len(leaving), len(joining)) {
		var p pair
		if i < len(leaving) {
			p.from = leaving[i]
		}
		if i < len(joining) {
			p.to = joining[i]
		}
		b.pairs[p]++
	}
}

// sortedPairs returns the pairs, those with the most partitions first.
func (b *backlog) sortedPairs() []pair {
	return slices.SortedFunc(maps.Keys(b.pairs), func(x, y pair) int {
		return cmp.Or(cmp.Compare(b.pairs[y], b.pairs[x]), cmp.Compare(x.to, y.to), cmp.Compare(x.from, y.from))
	})
}

// rateWindow is the period over which the pace is measured, so that a forecast follows changes of load or rate limit.
const rateWindow = 2 * time.Minute

// A progressTracker measures how fast the backlog shrinks.
type progressTracker struct {
	done int // partitions finished since the backlog was last empty
	// samples has the size of the backlog each time that it shrank, oldest first. The first is the last one before
	// rateWindow, so there is a pace even if one partition takes longer than the window.
	samples []sample
}

type sample struct {
	at   time.Time
	left int
}

// update records the size of the backlog. stalled means that no work is under way, so the pace must be measured anew.
func (t *progressTracker) update(left int, stalled bool, now time.Time) {
	before := 0
	if len(t.samples) > 0 {
		before = t.samples[len(t.samples)-1].left
	}
	if t.done += max(before-left, 0); left == 0 {
		t.done = 0
	}
	switch {
	case left == 0 || left > before || stalled:
		t.samples = append(t.samples[:0], sample{now, left})
	case left < before:
		t.samples = append(t.samples, sample{now, left})
	}
	for len(t.samples) > 2 && now.Sub(t.samples[1].at) > rateWindow {
		t.samples = t.samples[1:]
	}
}

// timeLeft forecasts when the backlog will be empty. It returns 0 if there is no progress to go by.
func (t *progressTracker) timeLeft(now time.Time) time.Duration {
	if len(t.samples) < 2 {
		return 0
	}
	first, last := t.samples[0], t.samples[len(t.samples)-1]
	var longestStep time.Duration
	for i, s := range t.samples[1:] {
		longestStep = max(longestStep, s.at.Sub(t.samples[i].at))
	}
	// The time since the last sample went into the next step. What exceeds any earlier step lowers the pace instead.
	spent := min(now.Sub(last.at), longestStep)
	perPartition := (now.Sub(first.at) - spent) / time.Duration(first.left-last.left)
	return max(perPartition*time.Duration(last.left)-spent, time.Second)
}
