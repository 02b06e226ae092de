// Package quota counts what the prefixes of the rules use, refuses writes beyond a quota, and evicts cache entries.
//
// Each node keeps an account for each prefix. It counts the prefix with an ordinary list, so all nodes come to the same
// figure. Between two lists it adds the changes of its own copies, scaled by the share of partitions that it holds
// (this file, count.go). A write reserves its room before it begins (admit.go).
//
// A node that lacks some partitions may have no copy of what it admits, or of what fills the prefix. So it also sums
// up its own writes, and asks for a recent list before it admits much (unseen.go).
//
// An eviction is an early expiry: a delete on condition of the version. So a newer write survives, and a wrong figure
// can only evict too much or too little (evict.go).
package quota

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// Config has the dependencies of a Ledger. All fields are required.
type Config struct {
	// Rules returns the rules for prefixes. After a change, Reload must be called.
	Rules func() *rules.Table
	List  func(ctx context.Context, q listing.Query, yield func(listing.Page) error) error
	// Read is a linearizable read of a key's record.
	Read func(ctx context.Context, k key.Key) (register.Record, error)
	// Delete deletes one version of a key, or returns register.ErrPrecondition.
	Delete func(ctx context.Context, k key.Key, version register.Stamp) error
	// Now reads the hybrid clock, from which versions are drawn.
	Now func() register.Time
	// Calendar is the clock that dates records.
	Calendar register.Calendar
	// Share returns the part of all partitions that this node holds, from 0 to 1.
	Share func() float64
	// IsEvictor picks the one node that evicts a prefix while all goes well.
	IsEvictor func(key.Key) bool
}

// A Ledger has the accounts of one node. It is safe for concurrent use.
type Ledger struct {
	config   Config
	current  atomic.Pointer[book]
	reloaded chan struct{}
}

// A book has the accounts for one table of rules. It is never modified.
type book struct {
	table    *rules.Table
	accounts rules.List[*account] // for the prefixes of all rules, and for the empty one; none without rules
	quotas   rules.List[*account] // those of table.Quota
}

// An account belongs to one prefix. It outlives a reload that keeps the prefix.
type account struct {
	prefix string
	wake   chan struct{}           // asks for a count; capacity 1
	spared map[register.Stamp]bool // versions that must not be evicted; used only by the account's goroutine

	// The writes that wait for room, in the order of their arrival. Only the head of each queue polls.
	newWrites, underWay *semaphore.Weighted

	requests          [Results]atomic.Uint64
	bytesIn, bytesOut atomic.Uint64

	mu       sync.Mutex // guards the fields below
	quota    rules.Quota
	last     count     // the latest that has ended
	change   float64   // bytes that the quota's keys have gained since last began
	churn    float64   // bytes that they have gained or lost since the latest count began
	admitted int64     // bytes that this node's writes have added since last began; 0 at a node with all partitions
	askedAt  time.Time // since when writes wait for a recent count; zero if none has
	reserved int64     // bytes of the writes under way at this node
	waiting  int       // writes that wait for room
	wanted   int64     // the most bytes that one of them needs
	queued   int64     // the bytes that they need together
	stuck    bool      // the latest eviction could not make enough room

	evictions   uint64
	evictionAge time.Duration
}

// New makes a Ledger; it starts nothing.
func New(c Config) *Ledger {
	l := &Ledger{config: c, reloaded: make(chan struct{}, 1)}
	l.current.Store(&book{})
	l.Reload()
	return l
}

// Reload makes the accounts for the present rules. Calls must not overlap.
func (l *Ledger) Reload() {
	t := l.config.Rules()
	old, b, prefixes := l.current.Load(), &book{table: t}, t.Prefixes()
	if len(prefixes) > 0 && prefixes[0] != "" {
		prefixes = slices.Insert(prefixes, 0, "")
	}
	for _, prefix := range slices.SortedFunc(slices.Values(prefixes), rules.LongestFirst) {
		r, found := old.accounts.For(key.Key(prefix))
		if !found || r.Prefix != prefix {
			a := &account{prefix: prefix, wake: make(chan struct{}, 1), newWrites: semaphore.NewWeighted(1), underWay: semaphore.NewWeighted(1)}
			r = rules.Rule[*account]{Prefix: prefix, Value: a}
		}
		b.accounts = append(b.accounts, r)
		quota, found := t.Quota.For(key.Key(prefix))
		if found && quota.Prefix == prefix {
			b.quotas = append(b.quotas, r)
		} else {
			quota.Value = rules.Quota{}
		}
		r.Value.mu.Lock()
		if r.Value.quota.Bytes == 0 && quota.Value.Bytes != 0 {
			r.Value.last = count{} // it was not made for a quota
		}
		r.Value.quota, r.Value.stuck = quota.Value, false
		r.Value.mu.Unlock()
	}
	l.current.Store(b)
	signal(l.reloaded)
}

// Run counts and evicts until ctx ends. A reload stops what the earlier rules have begun.
func (l *Ledger) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		bookCtx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		b := l.current.Load()
		for _, r := range b.accounts {
			wg.Go(func() { l.runAccount(bookCtx, b, r.Value) })
		}
		wg.Go(func() { l.followShare(bookCtx, b) })
		select {
		case <-ctx.Done():
		case <-l.reloaded:
		}
		cancel()
		wg.Wait()
	}
	return nil
}

// A key takes whole blocks of the disk. Its file also has a name and a trailer.
const (
	blockBytes   = 4 << 10
	trailerBytes = 256
)

// Cost returns what a key with a value of this length counts for.
func Cost(k key.Key, length int64) int64 {
	return (length + int64(len(k)) + trailerBytes + blockBytes - 1) / blockBytes * blockBytes
}

func costOf(s *inventory.Summary) int64 {
	if s.Kind != register.Data || s.IsMarker() {
		return 0
	}
	return Cost(s.Key, s.Length)
}

// underWayMax is the age up to which a record is taken to come from its write, not from repair.
const underWayMax = time.Second

// Replaced must be called for each record that this node has stored, with the one that it has replaced.
func (l *Ledger) Replaced(old, stored inventory.Summary) {
	owner, _ := stored.Key.Owner()
	r, found := l.current.Load().quotas.For(owner)
	if !found {
		return
	}
	if old.Length == 0 {
		old.Type = inventory.MarkerType // the store does not tell; if it was an empty version, the next count finds out
	}
	a, change := r.Value, float64(costOf(&stored)-costOf(&old))
	a.mu.Lock()
	defer a.mu.Unlock()
	// Repair or a move brings what a list has counted. But the list may have missed a write that was under way.
	mayBeMissed := change > 0 && time.Since(stored.Version.Time.Wall()).Abs() < underWayMax
	if a.last.share == 0 || stored.Version.Time < a.last.began && !mayBeMissed {
		return
	}
	// The record stands for those in other partitions, too. But one record is a poor sample, so the guess has a limit.
	// A larger guess would ask for a count anyway.
	limit := recountShare * float64(a.quota.Bytes)
	change += min(max(change/a.last.share-change, -limit), limit)
	a.change, a.churn = a.change+change, a.churn+max(change, -change)
	if a.quota.Bytes != 0 && a.churn > limit || a.mustEvict() {
		signal(a.wake)
	}
}

// used returns the estimate of what counts for the quota. The caller holds a.mu.
func (a *account) used() int64 {
	if a.admitted > 0 {
		return a.last.quotaBytes + max(int64(a.change), a.admitted) // no sum, because change may include those writes
	}
	return max(a.last.quotaBytes+int64(a.change), 0)
}

// A Result says how a request for a key has ended.
type Result int

// The results.
const (
	Hit Result = iota
	Miss
	Write
	Delete
	Refused
	Results // their number
)

// CountRequest counts a request for the longest prefix of k that has a rule.
func (l *Ledger) CountRequest(k key.Key, result Result, bytesIn, bytesOut int64) {
	if r, found := l.current.Load().accounts.For(k); found {
		r.Value.requests[result].Add(1)
		r.Value.bytesIn.Add(uint64(bytesIn))
		r.Value.bytesOut.Add(uint64(bytesOut))
	}
}

// A Status describes one account. Its counters begin when the node first has a rule for the prefix.
type Status struct {
	Prefix      string // "" stands for the keys that no rule names
	Counted     bool   // the latest count has succeeded
	Keys, Bytes int64  // of the keys for which this is the longest prefix with any rule, at the latest count; Bytes has their versions too
	Quota       rules.Quota
	QuotaUsed   int64 // bytes of the keys for which this is the longest prefix with a quota

	Requests          [Results]uint64
	BytesIn, BytesOut uint64
	Evictions         uint64
	EvictionAge       time.Duration // of the entry that this node evicted last, since it was written or renewed
}

// Status returns the accounts, sorted by prefix.
func (l *Ledger) Status() (list []Status) {
	for _, r := range l.current.Load().accounts {
		a := r.Value
		a.mu.Lock()
		s := Status{
			Prefix: a.prefix, Counted: a.last.began != 0 && !a.last.outdated, Keys: a.last.keys, Bytes: a.last.bytes, Quota: a.quota, QuotaUsed: a.used(),
			BytesIn: a.bytesIn.Load(), BytesOut: a.bytesOut.Load(), Evictions: a.evictions, EvictionAge: a.evictionAge,
		}
		a.mu.Unlock()
		for result := range s.Requests {
			s.Requests[result] = a.requests[result].Load()
		}
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b Status) int { return strings.Compare(a.Prefix, b.Prefix) })
	return list
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
