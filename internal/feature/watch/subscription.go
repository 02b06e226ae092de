package watch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// backlogMax is how many noticed keys a stream may have left to read. Beyond that, it starts over.
const backlogMax = 10_000

// A subscription collects the notices for one waiter, until the waiter takes them.
type subscription struct {
	wake    chan struct{} // signalled when there is something to take; capacity 1
	noticed map[key.Key]noticed
	gap     bool
}

// noticed sums up the notices for one key.
type noticed struct {
	version register.Stamp
	several bool // they name more than one version
}

// differsFrom reports whether some notice names another state than the given one.
func (n noticed) differsFrom(version register.Stamp) bool { return n.several || n.version != version }

func newSubscription() *subscription { return &subscription{wake: make(chan struct{}, 1)} }

func (s *subscription) add(n inventory.Notice) {
	if s.gap {
		return // the waiter will read everything again
	}
	if s.noticed == nil {
		s.noticed = map[key.Key]noticed{}
	}
	earlier, exists := s.noticed[n.Key]
	s.noticed[n.Key] = noticed{version: n.Version, several: exists && earlier.differsFrom(n.Version)}
	signal(s.wake)
}

func (s *subscription) markGap() {
	s.noticed, s.gap = nil, true
	signal(s.wake)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// take returns what a subscription has collected, and empties it. Call it before the reads that answer it.
func (h *Hub) take(s *subscription) (keys map[key.Key]noticed, gap bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	keys, gap = s.noticed, s.gap
	s.noticed, s.gap = nil, false
	return keys, gap
}

func (h *Hub) subscribeKey(s *subscription, k key.Key) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.polls[k] == nil {
		h.polls[k] = map[*subscription]struct{}{}
	}
	h.polls[k][s] = struct{}{}
	h.status.Polls++
	signal(h.wanted)
}

func (h *Hub) unsubscribeKey(s *subscription, k key.Key) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if delete(h.polls[k], s); len(h.polls[k]) == 0 {
		delete(h.polls, k)
	}
	h.status.Polls--
	h.lastUsed = time.Now()
}

func (h *Hub) subscribePrefixes(s *subscription, prefixes []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streams[s] = prefixes
	signal(h.wanted)
}

func (h *Hub) unsubscribePrefixes(s *subscription) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.streams, s)
	h.lastUsed = time.Now()
}

// awaitFeeds lets the feeds start before a waiter's first read. That only saves work: each start is a gap.
func (h *Hub) awaitFeeds(ctx context.Context) {
	h.mu.Lock()
	following := h.following
	h.mu.Unlock()
	select {
	case <-following:
	case <-h.stopped:
	case <-ctx.Done():
	}
}

// deliver passes notices to the subscriptions of their keys.
func (h *Hub) deliver(notices []inventory.Notice) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.status.Notices += uint64(len(notices))
	for _, n := range notices {
		for s := range h.polls[n.Key] {
			s.add(n)
		}
	}
	for s, prefixes := range h.streams {
		for _, n := range notices {
			if !n.Key.IsHidden() && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(string(n.Key), p) }) {
				s.add(n)
			}
		}
		if len(s.noticed) > backlogMax {
			h.status.Gaps[GapBacklog]++
			s.markGap()
		}
	}
}

// ConnectionEnded must be called whenever a connection to another node ends. That node may have answered a read and
// then stored a write, even if its feed was never followed.
func (h *Hub) ConnectionEnded() { h.gap(GapConnection) }

// gap makes all waiters read again.
func (h *Hub) gap(cause Cause) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hasWaiters() {
		h.status.Gaps[cause]++
	}
	h.markPolls()
	for s := range h.streams {
		s.markGap()
	}
}

// rereadPolls makes all polls read again. Streams need no such help: a list asks the replicas itself.
func (h *Hub) rereadPolls() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.markPolls()
}

func (h *Hub) markPolls() {
	for _, subscriptions := range h.polls {
		for s := range subscriptions {
			s.markGap()
		}
	}
}

func (h *Hub) hasWaiters() bool { return len(h.polls)+len(h.streams) > 0 }
