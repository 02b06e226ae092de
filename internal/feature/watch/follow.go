package watch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	fetchInterval  = 10 * time.Millisecond  // least time between two requests to one feed, so that notices share them
	fetchTimeout   = 5 * feedHold           // for one such request
	retryInterval  = 100 * time.Millisecond // between requests that fail
	memberInterval = 250 * time.Millisecond // between two looks at the members; also bounds awaitFeeds
	linger         = 10 * time.Second       // feeds are followed this long without waiters, as most come back at once
	rereadInterval = 5 * time.Second        // between the reads of a poll while several feeds fail
)

// Run follows the members' feeds whenever there are waiters, until ctx ends. Then it releases all waiters.
func (h *Hub) Run(ctx context.Context) error {
	defer close(h.stopped)
	for ctx.Err() == nil {
		select {
		case <-h.wanted:
			h.followAll(ctx)
		case <-ctx.Done():
		}
	}
	return nil
}

// followAll keeps one follower for each member, until the hub is idle or ctx ends.
func (h *Hub) followAll(ctx context.Context) {
	var running, starting sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	followers := map[ring.NodeID]context.CancelFunc{}
	start := func(node ring.NodeID, asked func()) {
		ctx, stop := context.WithCancel(ctx)
		followers[node] = stop
		running.Go(func() { h.follow(ctx, node, asked) })
	}
	for _, node := range h.config.Members() {
		starting.Add(1)
		start(node, sync.OnceFunc(starting.Done))
	}
	following := h.following // only this goroutine replaces it
	announce := sync.OnceFunc(func() { close(following) })
	running.Go(func() {
		starting.Wait()
		announce()
	})
	for reread := time.Now(); sleep.For(ctx, memberInterval) == nil; {
		announce()
		if h.endIfIdle() {
			return
		}
		// One node that is down is common, and hides no majority of three replicas.
		if h.failingFeeds.Load() > 1 && time.Since(reread) >= rereadInterval {
			h.rereadPolls()
			reread = time.Now()
		}
		members := h.config.Members()
		for _, node := range members {
			if followers[node] == nil {
				start(node, func() {})
			}
		}
		for node, stop := range followers {
			if !slices.Contains(members, node) {
				stop()
				delete(followers, node)
				h.gap(GapConnection)
			}
		}
	}
}

// endIfIdle reports whether the followers should stop. If so, the next subscription starts them again.
func (h *Hub) endIfIdle() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hasWaiters() || time.Since(h.lastUsed) < linger {
		return false
	}
	h.following = make(chan struct{})
	select {
	case <-h.wanted:
	default:
	}
	return true
}

// follow fetches one member's notices until ctx ends. It calls asked after every request.
func (h *Hub) follow(ctx context.Context, node ring.NodeID, asked func()) {
	var at inventory.FeedPosition
	var failing int32 // this feed's part of h.failingFeeds
	setFailing := func(now int32) {
		h.failingFeeds.Add(now - failing)
		failing = now
	}
	defer setFailing(0)
	for {
		began, interval := time.Now(), fetchInterval
		fetchCtx, cancel := context.WithTimeout(ctx, fetchTimeout)
		page, err := h.config.Feed(fetchCtx, node, at)
		cancel()
		if err != nil {
			setFailing(1)
		} else {
			setFailing(0)
		}
		switch {
		case err != nil:
			page.Next, interval = at, retryInterval
		case page.Gap && page.Next.Feed == at.Feed:
			h.gap(GapOverflow)
		case page.Gap:
			h.gap(GapStart)
		default:
			h.deliver(page.Notices)
		}
		at = page.Next
		asked()
		if sleep.For(ctx, interval-time.Since(began)) != nil {
			return
		}
	}
}
