package expiry

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const never register.Deadline = math.MaxInt64

// An entry is a copy of a key on this node.
type entry struct {
	key             key.Key
	ballot, version register.Stamp
	deadline        register.Deadline // zero for a tombstone, or for a value that never expires
	retry           register.Deadline // the sweep leaves the key alone until then
}

// A queue holds this node's copies that are due next. It knows the earliest deadline that it lacks, so the index is
// scanned only when that deadline comes near. It reads no clock, and is safe for concurrent use.
type queue struct {
	limit int // entries

	mu      sync.Mutex // guards the fields below
	entries map[key.Key]entry
	horizon register.Deadline // later deadlines are left out
	missing register.Deadline // no deadline that is left out is earlier
}

// newQueue returns a queue that may lack any deadline.
func newQueue(limit int) *queue {
	return &queue{limit: limit, entries: map[key.Key]entry{}, horizon: never}
}

// add notes a copy. A scan may report an older copy than a write did, so the higher ballot wins.
func (q *queue) add(e entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if old, ok := q.entries[e.key]; ok {
		if !old.ballot.Less(e.ballot) {
			return
		}
		delete(q.entries, e.key)
	}
	switch {
	case e.deadline == 0:
	case e.deadline > q.horizon:
		q.missing = min(q.missing, e.deadline)
	default:
		q.entries[e.key] = e
	}
	if len(q.entries) > q.limit {
		later := slices.SortedFunc(maps.Values(q.entries), byDeadline)[q.limit/2:]
		q.missing = min(q.missing, later[0].deadline)
		for _, e := range later {
			delete(q.entries, e.key)
		}
	}
}

func byDeadline(a, b entry) int { return cmp.Compare(a.deadline, b.deadline) }

// due returns the entries whose deadline has passed, oldest first.
func (q *queue) due(now register.Deadline) (due []entry) {
	q.mu.Lock()
	for _, e := range q.entries {
		if e.deadline <= now {
			due = append(due, e)
		}
	}
	q.mu.Unlock()
	slices.SortFunc(due, byDeadline)
	return due
}

// remove drops an entry, unless a newer copy has replaced it.
func (q *queue) remove(e entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.key].ballot == e.ballot {
		delete(q.entries, e.key)
	}
}

// postpone sets an entry's retry, unless a newer copy has replaced it.
func (q *queue) postpone(e entry, until register.Deadline) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if current, ok := q.entries[e.key]; ok && current.ballot == e.ballot {
		e.retry = until
		q.entries[e.key] = e
	}
}

// lack notes that the queue lacks a deadline.
func (q *queue) lack(d register.Deadline) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.missing = min(q.missing, d)
}

// advance moves the horizon, and reports whether the queue may lack a deadline up to soon. In that case the caller must
// add all copies of the index, or call lack(0) if that fails.
func (q *queue) advance(soon, horizon register.Deadline) (needsScan bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.horizon = horizon
	if q.missing > soon {
		return false
	}
	q.missing = never
	return true
}

func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.entries)
}
