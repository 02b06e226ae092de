// Package watch lets clients wait for keys to change.
//
// A notice only wakes a waiter. Every answer comes from a linearizable read, so no key goes backwards. What is left to
// show is that a waiter reads again after the last write:
//
//   - Each node puts a notice into its Feed for every record that it stores (feed.go).
//   - While a node has waiters, its Hub follows the feed of every member (follow.go). So moves need no rule.
//   - A waiter subscribes before it reads. Suppose that the read misses a write that is chosen. Their quorums share a
//     replica, which stored the write after it answered the read. That replica's notice wakes the waiter. The notices
//     of other replicas may have come earlier, so every notice counts, even one that arrives during the read.
//   - Notices are lost before a feed is followed, when it overflows, and when its node dies. After each such gap, all
//     waiters read again.
//   - A poll may read through another node, at replicas whose feeds this node cannot fetch. Nothing tells it of their
//     writes or their loss. So while feeds fail, polls read again from time to time, and before they time out.
//
// Wait (poll.go) serves a long poll for one key, and Stream (stream.go) follows a prefix.
package watch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// Waiters share these slots, so that waking thousands of them leaves room for other requests.
const (
	readsMax    = 32
	listsMax    = 4
	slotTimeout = 10 * time.Second // how long a stream or a first read waits for a slot
)

// Config has the dependencies of a Hub. Its functions may run concurrently.
type Config struct {
	Members func() []ring.NodeID // all members of the cluster, with this node
	// Feed calls Feed.After at a member, which may be this node. It should fail at once if the member is down.
	Feed func(ctx context.Context, node ring.NodeID, at inventory.FeedPosition) (inventory.FeedPage, error)
	// Read is a linearizable read of a key's record, for streams. It deletes a key that is due.
	Read func(ctx context.Context, k key.Key) (register.Record, error)
	List func(ctx context.Context, q listing.Query, yield func(listing.Page) error) error
	// TimeLeft returns how long it is until a value expires, and false if it never does.
	TimeLeft func(*register.Record) (time.Duration, bool)
}

// A Hub passes the members' notices to this node's waiters. It is safe for concurrent use.
type Hub struct {
	config       Config
	reads, lists slots
	wanted       chan struct{} // tells Run that there are waiters; capacity 1
	stopped      chan struct{} // closed when Run ends

	readCount, eventCount atomic.Uint64
	failingFeeds          atomic.Int32 // followed feeds whose latest fetch has failed

	mu        sync.Mutex // guards the fields below, and those of all subscriptions
	polls     map[key.Key]map[*subscription]struct{}
	streams   map[*subscription][]string // with the prefixes of each
	following chan struct{}              // closed once every feed was asked; replaced when the hub stops following
	lastUsed  time.Time                  // when the last subscription ended
	status    Status
}

// A Cause says why waiters had to read again without a notice.
type Cause int

// The causes of gaps.
const (
	GapStart      Cause = iota // this node began to follow a feed
	GapConnection              // a connection to another node ended, or a member left
	GapOverflow                // a feed dropped notices before this node had fetched them
	GapBacklog                 // one stream had too many keys to read
)

// A Status describes a Hub. All but the first two fields count from the node's start.
type Status struct {
	Polls, Streams int
	Notices        uint64 // received from all feeds
	Reads          uint64
	Events         uint64 // puts and deletes that streams have sent
	Gaps           [GapBacklog + 1]uint64
}

// New makes a Hub; it starts nothing.
func New(c Config) *Hub {
	return &Hub{
		config: c, reads: make(slots, readsMax), lists: make(slots, listsMax),
		wanted: make(chan struct{}, 1), stopped: make(chan struct{}), following: make(chan struct{}),
		polls: map[key.Key]map[*subscription]struct{}{}, streams: map[*subscription][]string{},
	}
}

// Status returns the hub's current figures.
func (h *Hub) Status() Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.status
	s.Streams, s.Reads, s.Events = len(h.streams), h.readCount.Load(), h.eventCount.Load()
	return s
}

// slots is a semaphore. Those who wait for it are served in order.
type slots chan struct{}

// acquire waits for a slot. It returns register.ErrOverload after slotTimeout.
func (s slots) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-time.After(slotTimeout):
		return register.ErrOverload
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s slots) release() { <-s }
