package repair

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Repair has no rate limit, unless the operator sets one.
const (
	// Typical rates of idle nodes. They serve only for estimates.
	keysPerSecondIdle  = 5000
	bytesPerSecondIdle = 100 << 20
	busySlowdown       = 5 // how much longer copying may take beside many clients

	keyBytes       = 4 << 10                // for the operator's limit, each key counts as at least this many bytes
	burstWindow    = 50 * time.Millisecond  // unused time that the bucket saves up
	installmentMax = 250 * time.Millisecond // a longer wait is split, so that it follows changes of the rate
	batchKeysMax   = 128                    // keys in one batch of a BulkCopy

	// Short values share a stream with the messages of clients, which must not queue behind too many of them.
	bytesInFlightMax = 4 << 20
	// A long value has a stream of its own, whose window bounds the bytes in flight. So 16 are copied at once.
	longValueInFlight  = 256 << 10
	inFlightStretchMax = 4 // both limits grow up to this factor between distant nodes
)

// An amount is some work that the rate limit must grant.
type amount struct {
	keys  float64
	bytes int64 // value bytes beyond the first keyBytes of each key; see extraBytes
	// push means that another node receives the work. All peers of that node may do the same at once, so each gets
	// only its share of the operator's limit.
	push bool
}

// extraBytes returns how many bytes of a value are not paid for with its key.
func extraBytes(length int64) int64 { return max(length-keyBytes, 0) }

// rateLimits are the limits at one moment. The zero value limits nothing.
type rateLimits struct {
	bytes int64 // the operator's limit, per second; 0 if there is none
	peers int   // nodes that share a partition with this one
}

// cost returns the time that an amount takes under the limit.
func (l rateLimits) cost(a amount) time.Duration {
	seconds := 0.0
	if l.bytes > 0 {
		seconds = (a.keys*keyBytes + float64(a.bytes)) / float64(l.bytes)
	}
	if a.push {
		seconds *= float64(max(l.peers, 1))
	}
	return time.Duration(seconds * float64(time.Second))
}

// EstimateCopyTime estimates the time to copy keys and bytes to one node. limit is that node's limit in bytes per
// second, or 0. It returns the time for an idle cluster, and for a cluster under load.
func EstimateCopyTime(keys, bytes, limit int64) (idle, busy time.Duration) {
	a := amount{keys: float64(keys), bytes: max(bytes-keys*keyBytes, 0)}
	unlimited := time.Duration(max(float64(keys)/keysPerSecondIdle, float64(bytes)/bytesPerSecondIdle) * float64(time.Second))
	limited := rateLimits{bytes: limit}.cost(a)
	return max(unlimited, limited), max(busySlowdown*unlimited, limited)
}

// A bucket is a token bucket whose tokens are time, so one bucket serves all limits. It is not safe for concurrent use.
type bucket struct {
	paidUntil time.Time // when the work that was granted so far is paid for
}

// take charges a cost, and returns how long to wait for it.
func (b *bucket) take(now time.Time, cost time.Duration) time.Duration {
	if cost == 0 {
		return 0
	}
	if earliest := now.Add(-burstWindow); b.paidUntil.Before(earliest) {
		b.paidUntil = earliest
	}
	b.paidUntil = b.paidUntil.Add(cost)
	return max(b.paidUntil.Sub(now), 0)
}

// acquireTokens waits until the rate limit grants an amount. It returns false if ctx ends first. Callers with bytes
// wait in a queue, so long values start one after the other, and single keys pass them.
func (r *Repairer) acquireTokens(ctx context.Context, a amount) bool {
	if a.bytes > 0 {
		select {
		case r.bytesSemaphore <- struct{}{}:
			defer func() { <-r.bytesSemaphore }()
		case <-ctx.Done():
			return false
		}
	}
	for unpaid := 1.0; unpaid > 0; {
		var wait, paid time.Duration
		if wait, paid, unpaid = r.reserve(a, unpaid); wait > 0 && sleep.For(ctx, wait) != nil {
			r.refund(paid)
			return false
		}
		if wait > 0 && paid > 0 && !a.push && r.config.Events.Paced != nil {
			r.config.Events.Paced()
		}
	}
	return ctx.Err() == nil
}

// reserve pays an installment for the unpaid fraction of an amount. It returns how long to wait, what it has paid,
// and the fraction that is still unpaid. While copying rests, it pays nothing.
func (r *Repairer) reserve(a amount, unpaid float64) (wait, paid time.Duration, left float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.workedAt = now
	if rest := r.restLeft(now); rest > 0 {
		return rest, 0, unpaid
	}
	cost := time.Duration(unpaid * float64(r.limits().cost(a)))
	if cost > installmentMax {
		cost, left = installmentMax, unpaid*(1-float64(installmentMax)/float64(cost))
	}
	return r.bucket.take(now, cost), cost, left
}

// refund takes back the installment of a caller that has given up, so that later callers do not wait for it.
func (r *Repairer) refund(paid time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bucket.paidUntil = r.bucket.paidUntil.Add(-paid)
}

// limits returns the current limits. The caller holds r.mu.
func (r *Repairer) limits() rateLimits {
	return rateLimits{bytes: r.config.Rate(), peers: len(r.schedule.peers)}
}

// batchSize returns how many keys may be copied at once: as many as the rate limit grants per burstWindow.
func (r *Repairer) batchSize() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	perKey := r.limits().cost(amount{keys: 1})
	return int(min(max(burstWindow/max(perKey, 1), 1), batchKeysMax))
}

// admit waits until the given bytes of short values may be in flight, or until ctx ends. The caller calls release when
// the transfer has ended.
func (r *Repairer) admit(ctx context.Context, bytes int64) (release func()) {
	bytes /= int64(r.stretched(inFlightStretchMax))
	if r.inFlight.Acquire(ctx, bytes) != nil {
		return func() {}
	}
	return func() { r.inFlight.Release(bytes) }
}

// bytesInFlight returns what a value counts for r.admit.
func bytesInFlight(length int64) int64 {
	if length > register.InlineMax {
		return longValueInFlight
	}
	return length
}
