package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var (
	idleLimits = rateLimits{keys: keysPerSecond, bytes: bytesPerSecond}
	busyLimits = rateLimits{keys: keysPerSecondBusy, bytes: bytesPerSecondBusy}
)

func TestRateLimiterLimitsKeysAndBytes(t *testing.T) {
	for _, tc := range []struct {
		name        string
		keys, bytes float64 // amounts consumed in each step
		limits      rateLimits
		perSecond   float64 // expected steps per second
	}{
		{"keys while idle", 1, 10, idleLimits, keysPerSecond},
		{"keys while busy", 1, 10, busyLimits, keysPerSecondBusy},
		{"bytes while idle", 1, 1 << 20, idleLimits, bytesPerSecond / (1 << 20)},
		{"bytes while busy", 1, 1 << 20, busyLimits, bytesPerSecondBusy / (1 << 20)},
		{"one value that is larger than the budget for one second", 1, 2 * bytesPerSecond, idleLimits, 0.5},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var p rateLimiter
			now := time.Unix(1, 0)
			began, steps := now, 0
			for now.Sub(began) < 20*time.Second {
				now = now.Add(p.take(now, tc.keys, tc.bytes, tc.limits))
				steps++
			}
			if got := float64(steps) / 20; got > 1.1*tc.perSecond+0.1 || got < 0.9*tc.perSecond {
				t.Errorf("%.2f steps a second, want %.2f", got, tc.perSecond)
			}
		})
	}
}

func TestRateLimiterAllowsOnlyAShortBurstAfterAPause(t *testing.T) {
	var p rateLimiter
	now := time.Unix(1, 0)
	p.take(now, 1, 0, idleLimits)
	now = now.Add(time.Hour)
	free := 0
	for p.take(now, 1, 0, idleLimits) == 0 {
		free++
	}
	if limit := int(burstWindow.Seconds() * keysPerSecond); free > limit {
		t.Errorf("%d keys at once after an hour, want at most %d", free, limit)
	}
}

// Keys and bytes have separate rate limits. A repair that transfers no bytes does not wait for the byte budget. A
// transfer does not wait for the key budget, because its key was charged earlier.
func TestKeysAndBytesAreLimitedSeparately(t *testing.T) {
	const maxWait = time.Second/keysPerSecondBusy + time.Millisecond
	var p rateLimiter
	now := time.Unix(1, 0)
	p.take(now, keysPerSecondBusy, 0, busyLimits)
	if wait := p.take(now, 0, 1, busyLimits); wait > maxWait {
		t.Errorf("with the key budget used up, one byte waits %v; want no extra wait", wait)
	}
	p = rateLimiter{}
	p.take(now, 0, bytesPerSecondBusy, busyLimits)
	if wait := p.take(now, 1, 0, busyLimits); wait > maxWait {
		t.Errorf("with the byte budget used up, one key waits %v; want no extra wait", wait)
	}
}

// A caller that stops waiting releases its reserved budget, so that later callers are not delayed.
func TestCancelledWaitReturnsItsReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Busy: func() bool { return true }})
		for range 16 {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if r.acquireTokens(ctx, 1, 64<<20) {
					t.Error("acquireTokens for 64 MiB succeeded within a second; want it to time out")
				}
			}()
		}
		time.Sleep(2 * time.Second)
		began := time.Now()
		if !r.acquireTokens(t.Context(), 1, bytesPerSecondBusy) || time.Since(began) > time.Second {
			t.Errorf("acquireTokens for one second's byte budget took %v, want success within 1s", time.Since(began))
		}
	})
}

// Callers take turns. In its turn, each caller waits only for its own bytes, at the rate limit that applies then.
func TestCallersWaitOnlyForTheirOwnBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var busy atomic.Bool
		busy.Store(true)
		r := New(Config{Busy: busy.Load})
		time.Sleep(pauseDuration) // skip the governor's pause at the start of virtual time
		began := time.Now()
		done := make(chan time.Duration, 3)
		for range cap(done) {
			go func() {
				r.acquireTokens(t.Context(), 0, 8*bytesPerSecondBusy)
				done <- time.Since(began)
			}()
		}
		time.Sleep(time.Second)
		busy.Store(false)
		for i, want := range []time.Duration{8 * time.Second, 9 * time.Second, 10 * time.Second} {
			if got := <-done; got < want-time.Second || got > want+time.Second/2 {
				t.Errorf("wait %d ended after %v, want %v", i, got, want)
			}
		}
	})
}

// While thousands of tombstones wait to be purged, repairs still get nearly all of the rate limit. Purges get all of it
// when there is nothing else to do. Both together never exceed the limit.
func TestPurgesYieldToRepairs(t *testing.T) {
	const seconds = 20
	for _, tc := range []struct {
		name             string
		busy             bool
		repairers        int
		repaired, purged float64 // minimum shares of the rate limit that repairs and purges must get
	}{
		{"repairs and purges, while idle", false, keyConcurrency, 0.9, 0.03},
		{"repairs and purges, while busy", true, keyConcurrency, 0.9, 0.03},
		{"purges alone, while idle", false, 0, 0, 0.95},
		{"purges alone, while busy", true, 0, 0, 0.95},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := New(Config{Busy: func() bool { return tc.busy }})
				time.Sleep(pauseDuration) // skip the governor's pause at the start of virtual time
				ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
				defer cancel()
				var wg sync.WaitGroup
				count := func(workers int, acquire func(ctx context.Context) bool) *atomic.Int64 {
					var acquired atomic.Int64
					for range workers {
						wg.Go(func() {
							for acquire(ctx) {
								acquired.Add(1)
							}
						})
					}
					return &acquired
				}
				repaired := count(tc.repairers, func(ctx context.Context) bool { return r.acquireTokens(ctx, 1, 0) })
				purged := count(keyConcurrency, r.acquirePurgeToken)
				wg.Wait()
				budget := float64(keysPerSecond * seconds)
				if tc.busy {
					budget = keysPerSecondBusy * seconds
				}
				m, p := float64(repaired.Load())/budget, float64(purged.Load())/budget
				if m < tc.repaired || p < tc.purged || m+p > 1.01 {
					t.Errorf("repairs got %.2f of the rate limit and purges %.2f; want at least %.2f and %.2f, and at most 1 in total", m, p, tc.repaired, tc.purged)
				}
			})
		})
	}
}

func TestBusyNodeRepairsKeysInGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const seconds = 10
		r := New(Config{Busy: func() bool { return true }})
		time.Sleep(pauseDuration) // skip the governor's pause at the start of virtual time
		ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
		defer cancel()
		var mu sync.Mutex
		groups, keys := map[time.Time]int{}, 0
		var wg sync.WaitGroup
		for range keyConcurrency {
			wg.Go(func() {
				for r.runKeyRepair(ctx, "k", CauseHint, func(context.Context) (Result, int64, error) {
					mu.Lock()
					defer mu.Unlock()
					groups[time.Now()]++
					keys++
					return Updated, 0, nil
				}) == nil {
				}
			})
		}
		wg.Wait()
		if budget := keysPerSecondBusy * seconds; keys < budget*8/10 || keys > budget {
			t.Errorf("%d keys in %d s, want nearly %d", keys, seconds, budget)
		}
		if len(groups) > int(seconds*time.Second/groupInterval)+1 {
			t.Errorf("%d keys were repaired in %d groups, want at most one group per groupInterval", keys, len(groups))
		}
	})
}

func TestKeyCancelledBeforeItsGroupReturnsItsReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Busy: func() bool { return true }})
		time.Sleep(pauseDuration) // skip the governor's pause at the start of virtual time
		// The timeout fires after the key was charged to the rate limit, but before the next group of keys starts.
		ctx, cancel := context.WithTimeout(t.Context(), groupInterval*3/5)
		defer cancel()
		if err := r.runKeyRepair(ctx, "k", CauseHint, nil); err == nil {
			t.Error("runKeyRepair succeeded; want it to time out")
		}
		if r.limiter.keys.level < 0 {
			t.Errorf("the key budget is overdrawn by %v; want the reservation released", -r.limiter.keys.level)
		}
	})
}
