package coordinator

import (
	"sync"

	"github.com/estorajed/estorajed/internal/model/register"
)

// lineageMax limits the number of states in each map of a Lineage. Two full maps take about 8 MiB.
const lineageMax = 28 << 10

// A Lineage remembers the sequence of states that each frequently written (hot) key went through. It reaches further
// back than the history in the key's record.
//
// A coordinator that takes over a write must find out whether an earlier attempt was applied. Dozens of writes may have
// followed that attempt, and a record's history lists only the last eight. The lineage is in memory only, and covers
// only what this coordinator has seen. To find the attempt, the coordinator walks back from the key's newest state. If
// it reaches a state whose predecessor is not remembered, the write's outcome is unknown.
//
// The zero Lineage is empty. It is safe for concurrent use.
type Lineage struct {
	mu sync.Mutex // guards the fields below
	// Each entry maps a state to its predecessor. Versions are unique across keys, so all keys can share the maps. New
	// entries go into Lineage.young. When that map is full, it becomes Lineage.old, and the previous old map is
	// dropped.
	young, old map[register.HistoryEntry]register.HistoryEntry
}

// Note remembers the history of a chosen record, if its key is hot. A key is hot if it was written at least four
// (HistoryDepth/2) times within DefaultTimeout. That period ends at the time of the record's ballot.
func (l *Lineage) Note(chosen *register.Record) {
	const half = register.HistoryDepth / 2
	h := chosen.History
	if len(h) < half || h[half-1].Version.Time.Add(DefaultTimeout) < chosen.Ballot.Time {
		return
	}
	l.Remember(chosen)
}

// Remember remembers r and its history, whether or not the key is hot. r need not be chosen, because a version has the
// same predecessor in every proposal.
func (l *Lineage) Remember(r *register.Record) {
	state, h := register.HistoryEntry{Version: r.Version, Operation: r.Operation}, r.History
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.young == nil || len(l.young)+len(h) > lineageMax {
		l.young, l.old = map[register.HistoryEntry]register.HistoryEntry{}, l.young
	}
	for _, prev := range h {
		if _, known := l.young[state]; known {
			return // the older states were noted together with this one
		}
		l.young[state], state = prev, prev
	}
}

// Predecessor returns the state that the given one replaced, if that is remembered.
func (l *Lineage) Predecessor(state register.HistoryEntry) (prev register.HistoryEntry, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if prev, known = l.young[state]; !known {
		prev, known = l.old[state]
	}
	return prev, known
}
