// Package timing records where the time of one request goes, and which nodes it waits for. Unlike a trace, it does so
// for every request. It ignores waits of less than a millisecond, so it costs a quick request almost nothing.
package timing

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Step is something that a request waits for. Nodes exchange the numbers, so new steps go to the end.
type Step uint32

const (
	Queue   Step = iota // for a slot, or for room in a quota
	Ballot              // for the disk that stores the ceiling of this node's ballots
	Stage               // for replicas to take a long value
	Forward             // for another coordinator, beyond the steps that it reports
	Turn                // for earlier writes of the key
	Look
	Prepare
	Accept
	Backoff // between rounds
	Fetch   // for a value, or for the answer to a forwarded read
	Scan    // for the nodes' indexes
	numSteps
)

func (s Step) String() string {
	return [numSteps]string{"queue", "ballot", "stage", "forward", "turn", "look", "prepare", "accept", "backoff", "fetch", "scan"}[s]
}

// Resolution is the shortest wait that is recorded.
const Resolution = time.Millisecond

// An Entry sums up the waits of one step.
type Entry struct {
	Step  Step
	Took  time.Duration
	Nodes []ring.NodeID // those that the longest wait was for

	longest time.Duration
}

// Steps holds the entries of one request. It is safe for concurrent use.
type Steps struct {
	mu      sync.Mutex
	entries []Entry
}

// Key is the key under which a context has its *Steps.
type Key struct{}

// Entries returns the entries, in the order in which their steps first ended.
func (s *Steps) Entries() []Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.entries)
}

// Add records a wait of the request in ctx, if there is one.
func Add(ctx context.Context, step Step, took time.Duration, nodes ...ring.NodeID) {
	if took < Resolution || step >= numSteps {
		return
	}
	s, ok := ctx.Value(Key{}).(*Steps)
	if !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.entries, func(e Entry) bool { return e.Step == step })
	if i < 0 {
		i, s.entries = len(s.entries), append(s.entries, Entry{Step: step})
	}
	e := &s.entries[i]
	if e.Took += took; took > e.longest {
		e.longest, e.Nodes = took, append([]ring.NodeID(nil), nodes...)
	}
}

// A Wait times a step that may contain others. Their time is not counted again.
type Wait struct {
	ctx      context.Context
	began    time.Time
	recorded time.Duration
}

// Begin starts a Wait.
func Begin(ctx context.Context) Wait { return Wait{ctx, time.Now(), recorded(ctx)} }

// End records the wait.
func (w Wait) End(step Step, nodes ...ring.NodeID) {
	Add(w.ctx, step, time.Since(w.began)-(recorded(w.ctx)-w.recorded), nodes...)
}

func recorded(ctx context.Context) (sum time.Duration) {
	if s, ok := ctx.Value(Key{}).(*Steps); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, e := range s.entries {
			sum += e.Took
		}
	}
	return sum
}
