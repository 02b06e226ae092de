package repair

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
)

// newLimitedRepairer returns a Repairer that does not run.
func newLimitedRepairer(limit *atomic.Int64) *Repairer { return New(Config{Rate: limit.Load}) }

func limitOf(bytes int64) *atomic.Int64 {
	var limit atomic.Int64
	limit.Store(bytes)
	return &limit
}

func TestLimitCountsKeysAndBytes(t *testing.T) {
	value := amount{keys: 1, bytes: extraBytes(1 << 20)}
	for _, tc := range []struct {
		name      string
		amount    amount
		limits    rateLimits
		perSecond float64
	}{
		{"a short value counts as keyBytes", amount{keys: 1, bytes: extraBytes(10)}, rateLimits{bytes: 1 << 20}, 1 << 20 / keyBytes},
		{"a long value counts as its length", value, rateLimits{bytes: 8 << 20}, 8},
		{"senders share a receiver's limit", amount{keys: 1, push: true}, rateLimits{bytes: 100 * keyBytes, peers: 2}, 50},
	} {
		if got := 1 / tc.limits.cost(tc.amount).Seconds(); got < 0.99*tc.perSecond || got > 1.01*tc.perSecond {
			t.Errorf("%s: %.2f a second, want %.2f", tc.name, got, tc.perSecond)
		}
	}
	if cost := (rateLimits{}).cost(value); cost != 0 {
		t.Errorf("a value costs %v without a limit, want nothing", cost)
	}
}

func TestEstimateFollowsTheLimit(t *testing.T) {
	const keys = 900_000
	if idle, busy := EstimateCopyTime(keys, keys<<10, 0); idle != keys/keysPerSecondIdle*time.Second || busy != busySlowdown*idle {
		t.Errorf("without a limit: %v when idle and %v under load; want the typical rates", idle, busy)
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
		r := newLimitedRepairer(limitOf(4 << 20))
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
		if !r.acquireTokens(t.Context(), amount{bytes: 4 << 20}) || time.Since(began) > time.Second+installmentMax {
			t.Errorf("acquireTokens for one second's byte budget took %v, want success after about 1s", time.Since(began))
		}
	})
}

// A long value may wait for hours under a low limit. Single keys must pass it, and a reload must end the wait.
func TestLongWaitFollowsTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := limitOf(10 * keyBytes)
		r := newLimitedRepairer(limit)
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
	for limit, want := range map[int64]int{0: batchKeysMax, 1 << 20: 12, keyBytes: 1} {
		if got := newLimitedRepairer(limitOf(limit)).batchSize(); got != want {
			t.Errorf("limit %d: %d keys in a batch, want %d", limit, got, want)
		}
	}
}

func TestCopyingRestsOnlyForSlowClients(t *testing.T) {
	for load, want := range map[inventory.Load]time.Duration{{}: 0, {Busy: true, Slowdown: 3}: 0, slowLoad: restPeriod / 2} {
		synctest.Test(t, func(t *testing.T) {
			r, began := newLimitedRepairer(limitOf(0)), time.Now()
			r.noteLoad(load)
			if r.acquireTokens(t.Context(), amount{keys: 1}); time.Since(began) != want {
				t.Errorf("after the report %+v, a key waited for %v, want %v", load, time.Since(began), want)
			}
			time.Sleep(restAfter)
			if r.Status().Rests && want == 0 || r.restLeft(time.Now()) != 0 {
				t.Errorf("the report %+v still counts", load)
			}
		})
	}
}

func TestOnlyTombstonesThatOutrunTheirPurgesRefuseWrites(t *testing.T) {
	for _, tc := range []struct {
		name           string
		took           time.Duration
		growth, failed int64
		behind         bool
	}{
		{"purges are saturated, and tombstones grow", 2 * purgeInterval, 1, 0, true},
		{"the backlog of a replica's absence shrinks", time.Hour, -1, 0, false},
		{"tombstones wait for an absent replica, so passes are short", time.Second, 1e6, 0, false},
		{"a replica is up, but confirms nothing", 2 * purgeInterval, 1, 500, false},
	} {
		r := New(Config{Tombstones: func() int64 { return 1e6 + tc.growth }})
		pass := &purgePass{began: time.Now().Add(-tc.took), tombstones: 1e6}
		pass.proven.Store(1000)
		pass.failed.Store(tc.failed)
		if r.purgePass.Store(pass); r.PurgesBehind() != tc.behind {
			t.Errorf("%s: behind is %v", tc.name, !tc.behind)
		}
	}
}
