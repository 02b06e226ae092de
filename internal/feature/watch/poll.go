package watch

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// dueIntervalMin is the least time between reads of a key that outlives its deadline, as it may while clocks differ.
const dueIntervalMin = 100 * time.Millisecond

// A Poll is one wait for a key.
type Poll struct {
	Key     key.Key
	Timeout time.Duration
	// Read makes a linearizable read of the key. It reports whether the client wants to hear of the result now.
	Read func() (rec register.Record, done bool, err error)
}

// Wait calls p.Read, and again whenever the key may have changed. It returns nil once Read is done, the timeout has
// passed, or the hub has stopped. The last read is then the answer. Errors: those of Read and ctx; register.ErrOverload.
func (h *Hub) Wait(ctx context.Context, p Poll) error {
	timeout := time.NewTimer(p.Timeout)
	defer timeout.Stop()
	s := newSubscription()
	h.subscribeKey(s, p.Key)
	defer h.unsubscribeKey(s, p.Key)
	h.awaitFeeds(ctx)
	if err := h.reads.acquire(ctx); err != nil {
		return err
	}
	for {
		h.take(s)
		version, due, done, err := h.readPoll(p)
		if done || err != nil {
			return err
		}
		if !h.awaitChange(ctx, s, p.Key, version, due, timeout.C) {
			return h.finishPoll(ctx, p)
		}
	}
}

// finishPoll ends a poll that has seen no change. While a feed fails, silence proves nothing, so it reads once more.
func (h *Hub) finishPoll(ctx context.Context, p Poll) error {
	select {
	case <-h.stopped:
		return ctx.Err()
	default:
	}
	if ctx.Err() != nil || h.failingFeeds.Load() == 0 {
		return ctx.Err()
	}
	if err := h.reads.acquire(ctx); err != nil {
		return err
	}
	_, _, _, err := h.readPoll(p)
	return err
}

// readPoll reads with the slot that the caller has acquired, and frees the slot. If the value expires, due fires then.
func (h *Hub) readPoll(p Poll) (version register.Stamp, due <-chan time.Time, done bool, err error) {
	defer h.reads.release()
	h.readCount.Add(1)
	rec, done, err := p.Read()
	if done || err != nil {
		return version, nil, done, err
	}
	if left, expires := h.config.TimeLeft(&rec); expires {
		due = time.After(max(left, dueIntervalMin))
	}
	return versionOf(&rec), due, false, nil
}

// awaitChange waits until the key may differ from version, and then for a slot to read it. It returns false, and holds
// no slot, if the poll ends first.
func (h *Hub) awaitChange(ctx context.Context, s *subscription, k key.Key, version register.Stamp, due, timeout <-chan time.Time) bool {
	var reads slots // nil until there is a reason to read
	for wake := s.wake; ; {
		select {
		case <-wake:
			keys, gap := h.take(s)
			if n, exists := keys[k]; gap || exists && n.differsFrom(version) {
				reads, wake = h.reads, nil
			}
		case <-due:
			reads, wake = h.reads, nil
		case reads <- struct{}{}:
			return true
		case <-timeout:
			return false
		case <-h.stopped:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
