package watch

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	feedLength = 16384       // notices that a feed remembers
	feedHold   = time.Second // how long After waits for a notice
)

// A Feed remembers the records that this node has stored last. It is safe for concurrent use.
type Feed struct {
	id     uint64 // never zero
	closed chan struct{}

	mu      sync.Mutex                   // guards the fields below
	notices [feedLength]inventory.Notice // a ring buffer
	end     uint64                       // notices so far
	grown   chan struct{}                // closed by the next Add; nil if nobody waits
}

// NewFeed returns an empty feed.
func NewFeed() *Feed { return &Feed{id: rand.Uint64() | 1, closed: make(chan struct{})} }

// Add appends a notice. Call it for every stored record, once reads can see the record.
func (f *Feed) Add(k key.Key, rec *register.Record) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.notices[f.end%feedLength] = inventory.Notice{Key: k, Version: versionOf(rec)}
	f.end++
	if f.grown != nil {
		close(f.grown)
		f.grown = nil
	}
}

// versionOf returns the version of a value, or zero if there is none. Waiters cannot tell tombstones apart.
func versionOf(rec *register.Record) register.Stamp {
	if !rec.Present() {
		return register.Stamp{}
	}
	return rec.Version
}

// After returns the notices after a position. If there are none, it waits up to feedHold for one.
func (f *Feed) After(ctx context.Context, at inventory.FeedPosition) inventory.FeedPage {
	if grown := f.growth(at); grown != nil {
		select {
		case <-grown:
		case <-time.After(feedHold):
		case <-f.closed:
		case <-ctx.Done():
		}
	}
	return f.page(at)
}

// growth returns a channel that the next Add closes, or nil if at is not the feed's end.
func (f *Feed) growth(at inventory.FeedPosition) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.Feed != f.id || at.Offset != f.end {
		return nil
	}
	if f.grown == nil {
		f.grown = make(chan struct{})
	}
	return f.grown
}

func (f *Feed) page(at inventory.FeedPosition) inventory.FeedPage {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.Feed != f.id || at.Offset > f.end || f.end-at.Offset > feedLength {
		return inventory.FeedPage{Gap: true, Next: inventory.FeedPosition{Feed: f.id, Offset: f.end}}
	}
	notices := make([]inventory.Notice, 0, min(f.end-at.Offset, inventory.FeedNoticesMax))
	for keyBytes := 0; len(notices) < cap(notices) && keyBytes < inventory.FeedBytesMax; at.Offset++ {
		n := f.notices[at.Offset%feedLength]
		notices, keyBytes = append(notices, n), keyBytes+len(n.Key)
	}
	return inventory.FeedPage{Notices: notices, Next: at}
}

// Close makes After return at once from now on, so that followers do not delay the node's stop. Call it once.
func (f *Feed) Close() { close(f.closed) }
