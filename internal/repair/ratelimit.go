package repair

import (
	"context"
	"time"
)

// Rate limits for repair on an idle node, and on a node that is busy with client requests. The governor (governor.go)
// raises a busy node's limits as long as client latency stays normal.
const (
	keysPerSecond      = 1500
	keysPerSecondBusy  = 90
	bytesPerSecond     = 32 << 20
	bytesPerSecondBusy = 4 << 20
	burstWindow        = 50 * time.Millisecond // a token bucket's capacity is its rate times this duration
	groupInterval      = 50 * time.Millisecond // time between two groups of keys while the node is busy
)

// rateLimits holds two rate limits: keys per second and bytes per second.
type rateLimits struct{ keys, bytes float64 }

// A rateLimiter has one token bucket for keys and one for bytes. It is not safe for concurrent use.
type rateLimiter struct {
	keys, bytes bucket
}

// take reserves keys and bytes, and returns how long to wait for them.
func (rl *rateLimiter) take(now time.Time, keys, bytes float64, l rateLimits) time.Duration {
	return max(rl.keys.take(now, keys, l.keys), rl.bytes.take(now, bytes, l.bytes))
}

// isThrottled reports whether either bucket has run out of tokens, which makes callers wait.
func (rl *rateLimiter) isThrottled() bool { return rl.keys.level < 0 || rl.bytes.level < 0 }

// EstimateCopyTime estimates the time to copy keys and bytes to one node. It returns the time for an idle node, and the
// upper bound for a node under load.
func EstimateCopyTime(keys, bytes int64) (idle, busy time.Duration) {
	estimate := func(keysPerSecond, bytesPerSecond float64) time.Duration {
		return time.Duration(max(float64(keys)/keysPerSecond, float64(bytes)/bytesPerSecond) * float64(time.Second))
	}
	return estimate(keysPerSecond, bytesPerSecond), estimate(keysPerSecondBusy, bytesPerSecondBusy)
}

// A bucket is a token bucket. Its level is the number of available tokens. A negative level is a debt, and callers wait
// until it is repaid.
type bucket struct {
	level     float64
	updatedAt time.Time
}

// take removes n tokens and returns how long to wait for them. If n is 0 there is no wait, even if the bucket is in
// debt. For example, a debt of bytes does not delay a caller that asks only for keys.
func (b *bucket) take(now time.Time, n, rate float64) time.Duration {
	if n == 0 {
		return 0
	}
	if !b.updatedAt.IsZero() {
		b.level += now.Sub(b.updatedAt).Seconds() * rate
	}
	b.level, b.updatedAt = min(b.level, burstWindow.Seconds()*rate)-n, now
	if b.level >= 0 {
		return 0
	}
	return time.Duration(-b.level / rate * float64(time.Second))
}

// refund puts unused tokens back into the buckets.
func (rl *rateLimiter) refund(keys, bytes float64) {
	rl.keys.level += keys
	rl.bytes.level += bytes
}

// acquireTokens waits until the rate limit grants the given number of keys and bytes. It returns false if ctx ends
// first; then nothing is reserved. Callers with bytes > 0 wait in a queue, and only the caller at the front takes
// tokens. So each caller's wait is computed at the rate that applies when its turn comes. That rate may be much higher
// than when the caller arrived.
func (r *Repairer) acquireTokens(ctx context.Context, keys float64, bytes int64) bool {
	if bytes > 0 {
		select {
		case r.bytesSemaphore <- struct{}{}:
			defer func() { <-r.bytesSemaphore }()
		case <-ctx.Done():
			return false
		}
	}
	wait, paused := r.reserve(keys, bytes)
	for paused {
		if !sleep(ctx, wait) {
			return false
		}
		wait, paused = r.reserve(keys, bytes)
	}
	if wait == 0 && ctx.Err() == nil || wait > 0 && sleep(ctx, wait) {
		return true
	}
	r.refund(keys, bytes)
	return false
}

// reserve takes keys and bytes from the rate limit, and returns how long to wait for them. While the governor has
// paused repair, it reserves nothing and returns how long the pause lasts.
func (r *Repairer) reserve(keys float64, bytes int64) (wait time.Duration, paused bool) {
	busy, now := r.config.Busy(), time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	l := rateLimits{keys: keysPerSecond, bytes: bytesPerSecond}
	if busy {
		if l, wait = r.governor.limits(now, r.limiter.isThrottled()); wait > 0 {
			return wait, true
		}
	}
	return r.limiter.take(now, keys, float64(bytes), l), false
}

// waitForGroup batches repairs on a busy node. It waits for the next multiple of groupInterval, so that the keys
// waiting by then start as one group. Repairing a key on its own costs several times as much CPU time as repairing it
// in a group. The keys of a group share messages, wake-ups and journal syncs, here and at the other nodes. Groups are
// small, so they delay client requests only briefly. If ctx ends first, waitForGroup returns false and gives back what
// r.acquireTokens reserved for the key.
func (r *Repairer) waitForGroup(ctx context.Context) bool {
	if !r.config.Busy() {
		return true
	}
	now := time.Now()
	if sleep(ctx, now.Truncate(groupInterval).Add(groupInterval).Sub(now)) {
		return true
	}
	r.refund(1, 0)
	return false
}

// acquirePurgeToken works like r.acquireTokens, but for a purge. Purges wait for tokens one at a time, whereas many
// repairs may wait at once. Both draw from the same bucket, so repairs get most of the tokens. While there is nothing
// to repair, purges get them all.
func (r *Repairer) acquirePurgeToken(ctx context.Context) bool {
	select {
	case r.purgeSemaphore <- struct{}{}:
		defer func() { <-r.purgeSemaphore }()
	case <-ctx.Done():
		return false
	}
	return r.acquireTokens(ctx, 1, 0)
}

// refund gives back tokens that r.acquireTokens reserved but that were not used.
func (r *Repairer) refund(keys float64, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.limiter.refund(keys, float64(bytes))
}
