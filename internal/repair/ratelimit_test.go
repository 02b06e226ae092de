package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
)

// newLimitedRepairer returns a Repairer that does not run. It has the given limit, and is at the base rates if busy.
// Call it in a synctest bubble.
func newLimitedRepairer(busy bool, limit *atomic.Int64) *Repairer {
	r := New(Config{Rate: limit.Load})
	r.governor.report(time.Now().Add(time.Hour), 2, inventory.Load{Busy: busy}) // the report does not expire
	time.Sleep(pauseDuration)                                                   // skip the pause at the start of virtual time
	return r
}

func limitOf(bytes int64) *atomic.Int64 {
	var limit atomic.Int64
	limit.Store(bytes)
	return &limit
}

func TestStrictestLimitDecides(t *testing.T) {
	value := amount{keys: 1, bytes: extraBytes(1 << 20)}
	for _, tc := range []struct {
		name      string
		amount    amount
		limits    rateLimits
		perSecond float64
	}{
		{"keys while busy", amount{keys: 1}, rateLimits{speed: 1}, keysPerSecondBusy},
		{"bytes while busy", value, rateLimits{speed: 1}, bytesPerSecondBusy >> 20},
		{"the speed multiplies the base rates", amount{keys: 1}, rateLimits{speed: 4}, 4 * keysPerSecondBusy},
		{"a short value counts as keyBytes", amount{keys: 1, bytes: extraBytes(10)}, rateLimits{bytes: 1 << 20}, 1 << 20 / keyBytes},
		{"a long value counts as its length", value, rateLimits{bytes: 8 << 20}, 8},
		{"the speed does not lift the operator's limit", value, rateLimits{speed: speedMax, bytes: 8 << 20}, 8},
		{"the operator's limit does not lift the speed", value, rateLimits{speed: 1, bytes: 1 << 30}, bytesPerSecondBusy >> 20},
		{"senders share a receiver's limit", amount{keys: 1, push: true}, rateLimits{bytes: 100 * keyBytes, peers: 2}, 50},
	} {
		if got := 1 / tc.limits.cost(tc.amount).Seconds(); got < 0.99*tc.perSecond || got > 1.01*tc.perSecond {
			t.Errorf("%s: %.2f a second, want %.2f", tc.name, got, tc.perSecond)
		}
	}
	if cost := (rateLimits{}).cost(value); cost != 0 {
		t.Errorf("a value costs %v on idle nodes without a limit, want nothing", cost)
	}
}

func TestEstimateFollowsTheLimit(t *testing.T) {
	const keys = 900_000
	if idle, busy := EstimateCopyTime(keys, keys<<10, 0); idle != keys/keysPerSecondIdle*time.Second || busy != keys/keysPerSecondBusy*time.Second {
		t.Errorf("without a limit: %v when idle and %v under load; want the typical rate and the base rate", idle, busy)
	}
	if idle, busy := EstimateCopyTime(keys, keys<<10, 10*keyBytes); idle != keys/10*time.Second || busy != idle {
		t.Errorf("at ten keys a second: %v when idle and %v under load; want 25h for both", idle, busy)
	}
}

func TestBucketAllowsOnlyAShortBurstAfterAPause(t *testing.T) {
	var b bucket
	now, free := time.Unix(1, 0), 0
	b.take(now, time.Millisecond)
	for b.take(now.Add(time.Hour), time.Millisecond) == 0 {
		free++
	}
	if limit := int(burstWindow / time.Millisecond); free > limit {
		t.Errorf("%d keys at once after an hour, want at most %d", free, limit)
	}
}

// A caller that stops waiting leaves no debt that would delay later callers for long.
func TestCancelledWaitLeavesNoDebt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLimitedRepairer(true, limitOf(0))
		for range 16 {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if r.acquireTokens(ctx, amount{bytes: 64 << 20}) {
					t.Error("acquireTokens for 64 MiB succeeded within a second; want it to time out")
				}
			}()
		}
		time.Sleep(2 * time.Second)
		began := time.Now()
		if !r.acquireTokens(t.Context(), amount{bytes: bytesPerSecondBusy}) || time.Since(began) > time.Second+installmentMax {
			t.Errorf("acquireTokens for one second's byte budget took %v, want success after about 1s", time.Since(began))
		}
	})
}

// A long value may wait for hours under a low limit. Single keys must pass it, and a reload must end the wait.
func TestLongWaitFollowsTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := limitOf(10 * keyBytes)
		r := newLimitedRepairer(false, limit)
		granted := make(chan bool)
		go func() { granted <- r.acquireTokens(t.Context(), amount{bytes: 64 << 20}) }()
		time.Sleep(time.Minute)
		began := time.Now()
		r.acquireTokens(t.Context(), amount{keys: 1})
		limit.Store(0)
		if !<-granted || time.Since(began) > time.Second {
			t.Errorf("a key and, without the limit, the value took %v; want at most 1s", time.Since(began))
		}
	})
}

func TestBatchesShrinkWithTheRate(t *testing.T) {
	for _, tc := range []struct {
		busy  bool
		limit int64
		want  int
	}{{false, 0, batchKeysMax}, {false, 1 << 20, 12}, {false, keyBytes, 1}, {true, 0, 4}} {
		synctest.Test(t, func(t *testing.T) {
			if got := newLimitedRepairer(tc.busy, limitOf(tc.limit)).batchSize(); got != tc.want {
				t.Errorf("busy %v, limit %d: %d keys in a batch, want %d", tc.busy, tc.limit, got, tc.want)
			}
		})
	}
}

// While thousands of tombstones wait to be purged, repairs still get nearly all of the rate limit. Purges get all of it
// when there is nothing else to do. Both together never exceed the limit.
func TestPurgesYieldToRepairs(t *testing.T) {
	const seconds, keysPerSecond = 20, 1500
	for _, tc := range []struct {
		name             string
		busy             bool
		repairers        int
		repaired, purged float64 // minimum shares of the rate limit that repairs and purges must get
	}{
		{"repairs and purges, while idle", false, purgeConcurrency, 0.9, 0.03},
		{"repairs and purges, while busy", true, purgeConcurrency, 0.9, 0.03},
		{"purges alone, while idle", false, 0, 0, 0.95},
		{"purges alone, while busy", true, 0, 0, 0.95},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLimitedRepairer(tc.busy, limitOf(keysPerSecond*keyBytes))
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
				repaired := count(tc.repairers, func(ctx context.Context) bool { return r.acquireTokens(ctx, amount{keys: 1}) })
				purged := count(purgeConcurrency, r.acquirePurgeToken)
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
		r := newLimitedRepairer(true, limitOf(0))
		ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
		defer cancel()
		var mu sync.Mutex
		groups, keys := map[time.Time]int{}, 0
		var wg sync.WaitGroup
		for range copyConcurrency {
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
		if budget := keysPerSecondBusy * seconds; keys < budget*8/10 || keys > budget*101/100 {
			t.Errorf("%d keys in %d s, want nearly %d", keys, seconds, budget)
		}
		if len(groups) > int(seconds*time.Second/groupInterval)+1 {
			t.Errorf("%d keys were repaired in %d groups, want at most one group per groupInterval", keys, len(groups))
		}
	})
}
