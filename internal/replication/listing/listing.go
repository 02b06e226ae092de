// Package listing merges the nodes' indexes into the cluster's sorted list of keys.
//
// A list shows each key as a linearizable read would have shown it at some moment of the request. It is not a snapshot.
//
// A list works in rounds. A round asks every node for its entries from one key on, and nodes keep nothing between
// rounds. An entry is the node's answer to a Look for that key. A missing entry below the end of a node's answer is
// the answer 'no record'. So a round is the first phase of a read for a whole range of keys:
//
//   - Every partition needs a quorum, even one that showed no key. A silent majority might hold keys.
//   - Only keys below the lowest end are decided. Beyond its end, a node has said nothing.
//   - A quorum that shows one ballot decides a key. Otherwise a real read decides, which also settles the key. The
//     highest ballot alone proves nothing: its write may have reached one replica only.
//   - Settling a value takes room. Users need lists to make room, so a Query can admit keys that are Unsettled.
//
// Cursor (cursor.go) and Round (round.go, merge.go) make these decisions without goroutines or clocks, so that a
// simulation can drive them. Lister is their runner.
package listing

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

const (
	roundTimeout = 5 * time.Second // time for a quorum of every partition to answer, including retries
	// stragglerWait is how long a round that has its quorums waits for the other nodes. Their answers save reads.
	stragglerWait = 10 * time.Millisecond
	retryPauseMin = 5 * time.Millisecond // pause before a round is repeated with a newer table; doubles each time
	retryPauseMax = 200 * time.Millisecond
	readsMax      = 32 // undecided keys and folders that a round resolves at a time
)

// A Query selects keys. They are listed in the order of their bytes.
type Query struct {
	Prefix string
	After  string // only keys above it; if it lies in a folder, only keys above that folder
	// Keys that have the Delimiter after the Prefix are shown as one folder; see inventory.Folder.
	Delimiter string
	Limit     int // keys and folders together; 0 means no limit
	// If Within is not nil, the list is made as if only keys with one of these prefixes existed.
	Within []string
	// Unsettled admits Items that are Unsettled. Without it, such a key ends the list with an error.
	Unsettled bool
	// Estimate takes the newest of copies that differ, as an Unsettled item, without a read. After an outage those reads
	// can be most of a list's time.
	Estimate bool
	Hidden   bool // the list may show hidden keys; see key.Key.IsHidden
}

// An Item is a key that has a value, or a folder with such a key. A folder and a damaged key have only a Key.
type Item struct {
	inventory.Summary
	Folder  bool
	Damaged bool // too many copies are damaged for a read
	// Unsettled says that the copies differ, and that full disks keep a read from settling the key. The item is the newest
	// copy in a quorum. No acknowledged write is newer, but this one may never take effect.
	Unsettled bool
}

// A Page is the result of one round.
type Page struct {
	Items       []Item
	MayLackKeys bool // too many replicas of some keys have lost files, so nobody knows which keys those were
}

// Config has the dependencies of a Lister. Its functions may run concurrently.
type Config struct {
	Table func() *ring.Table   // the newest ring table that this node knows
	Hash  func(key.Key) uint64 // hashes a key with the cluster's seed
	// Scan asks a node, which may be this one; see replica.Scanner. It should fail at once if the node is down.
	Scan func(ctx context.Context, node ring.NodeID, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error)
	// Read is a linearizable read of a key's record.
	Read func(ctx context.Context, k key.Key) (register.Record, error)
	Name func(ring.NodeID) string // names a node in errors; defaults to the node's number
	// OnNewerEpoch is called when a node has a newer ring table than this node. It must be quick, and may be nil.
	OnNewerEpoch func(epoch uint64)
}

// A Lister runs lists. It is safe for concurrent use.
type Lister struct {
	config Config
}

// New makes a Lister; it starts nothing.
func New(c Config) *Lister {
	if c.Name == nil {
		c.Name = ring.NodeID.String
	}
	if c.OnNewerEpoch == nil {
		c.OnNewerEpoch = func(uint64) {}
	}
	return &Lister{config: c}
}

// List calls yield after every round, even if the round found no key. yield may keep the page. The list is complete
// only if List returns nil. Errors: *UnavailableError, register.ErrOverload, those of yield and ctx.
func (l *Lister) List(ctx context.Context, q Query, yield func(Page) error) error {
	for cursor := NewCursor(q); !cursor.Done(); {
		round, err := l.gather(ctx, cursor)
		if err != nil {
			return err
		}
		decision := round.Decide()
		if err := l.resolve(ctx, cursor, decision.Candidates); err != nil {
			return err
		}
		if err := yield(cursor.Advance(decision)); err != nil {
			return err
		}
	}
	return nil
}

// gather returns a round in which every partition has a quorum. It repeats the round while the nodes' tables differ.
func (l *Lister) gather(parent context.Context, cursor *Cursor) (*Round, error) {
	ctx, cancel := context.WithTimeout(parent, roundTimeout)
	defer cancel()
	for pause := retryPauseMin; ; pause = min(2*pause, retryPauseMax) {
		table := l.config.Table()
		round := cursor.NewRound(table, l.config.Hash)
		l.ask(ctx, round)
		if err := parent.Err(); err != nil {
			return nil, err
		}
		if round.Covered() {
			return round, nil
		}
		if !round.Stale() && l.config.Table().Epoch == table.Epoch {
			return nil, round.Failure(l.config.Name)
		}
		if sleep.For(ctx, pause) != nil {
			if err := parent.Err(); err != nil {
				return nil, err
			}
			return nil, round.Failure(l.config.Name)
		}
	}
}

// ask sends the round's requests, and adds the answers that come in time.
func (l *Lister) ask(ctx context.Context, round *Round) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		node   ring.NodeID
		answer inventory.ScanAnswer
		err    error
	}
	nodes, epoch := round.Nodes(), round.table.Epoch
	results := make(chan result, len(nodes))
	for _, node := range nodes {
		request := round.Request(node)
		go func() {
			answer, err := l.config.Scan(ctx, node, epoch, request)
			results <- result{node, answer, err}
		}()
	}
	var stragglers <-chan time.Time
	began, pending := time.Now(), slices.Clone(nodes)
	for range nodes {
		select {
		case r := <-results:
			timing.Add(ctx, timing.Scan, time.Since(began), pending...)
			began, pending = time.Now(), slices.DeleteFunc(pending, func(node ring.NodeID) bool { return node == r.node })
			if r.err == nil && r.answer.Epoch > epoch {
				l.config.OnNewerEpoch(r.answer.Epoch)
			}
			round.Add(r.node, r.answer, r.err)
			if stragglers == nil && round.Covered() {
				stragglers = time.After(stragglerWait)
			}
			continue
		case <-stragglers:
		case <-ctx.Done():
		}
		timing.Add(ctx, timing.Scan, time.Since(began), pending...)
		return
	}
}

// resolve decides the candidates on which no quorum agreed.
func (l *Lister) resolve(parent context.Context, cursor *Cursor, candidates []Candidate) error {
	g, ctx := errgroup.WithContext(parent)
	g.SetLimit(readsMax)
	for i := range candidates {
		c := &candidates[i]
		switch {
		case !c.Undecided:
		case c.Folder:
			g.Go(func() error {
				return l.List(ctx, cursor.FolderQuery(c), func(p Page) error {
					c.ResolveFolder(p)
					return nil
				})
			})
		case cursor.query.Estimate && c.newest != nil:
			c.takeNewest()
		default:
			g.Go(func() error {
				if err := ctx.Err(); err != nil {
					return err
				}
				rec, err := l.config.Read(ctx, c.Key)
				if cursor.query.Unsettled && c.newest != nil && errors.Is(err, register.ErrFull) {
					c.takeNewest()
					return nil
				}
				return c.Resolve(rec, err)
			})
		}
	}
	err := g.Wait()
	if parent.Err() != nil {
		return parent.Err()
	}
	return err
}
