package virtual

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Counts records how often each event happened, summed over all runs of a test. It is safe for concurrent use.
type Counts struct {
	mu      sync.Mutex
	byEvent map[string]int
}

// NewCounts returns an empty Counts.
func NewCounts() *Counts { return &Counts{byEvent: map[string]int{}} }

func (c *Counts) add(event string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byEvent[event] += n
}

func (c *Counts) inc(event string) { c.add(event, 1) }

// Get returns how often an event happened.
func (c *Counts) Get(event string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byEvent[event]
}

// String lists the counts in human-readable form.
func (c *Counts) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var b strings.Builder
	for i, event := range slices.Sorted(maps.Keys(c.byEvent)) {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%s %d", event, c.byEvent[event])
	}
	return b.String()
}

// RequiredEvents lists the events that must occur within a few seconds of testing. If one never occurs, the runs have a
// gap in their coverage.
func RequiredEvents() []string {
	list := []string{
		"operations", "told done", "told refused", "told nothing there", "told unknown", "told nothing happened", "reads", "eventual reads",
		"lists", "reads for lists", "keys expired", "renewals",
		"clients who hung up", "slow uploads", "uploads broken off",
		"coordinator: hedges", "coordinator: takeovers", "coordinator: forwarded", "coordinator: conflicts", "coordinator: settled", "coordinator: waited",
		"coordinator: folds", "coordinator: folds split",
		"staged", "unstaged", "fetched from others", "ceilings", "checkpoints",
		"files that rot", "repair: mended", "repair: hints", "repair: taught", "repair: settled", "repair: purges sent",
		"requests lost", "answers lost", "messages doubled", "messages late", "messages into a cut", "values cut off", "sessions lost", "refused: down",
	}
	for f := range faultCount {
		list = append(list, f.String())
	}
	return list
}
