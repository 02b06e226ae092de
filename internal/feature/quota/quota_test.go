package quota

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	mib   = 1 << 20
	small = 100 // takes one block
)

func isExceeded(err error) bool {
	_, ok := errors.AsType[*ExceededError](err)
	return ok
}

func TestQuotaRefusesOnlyWhatGrowsBeyondIt(t *testing.T) {
	runRig(t, "", "f/=40KiB f/free/=none", true, func(r *rig) {
		for i := range 10 {
			r.mustPut(fmt.Sprint("f/", i), small)
		}
		if err := r.put("f/more", 0); !isExceeded(err) || !strings.Contains(err.Error(), `"f/" has a quota of 40KiB`) {
			t.Errorf("the eleventh block: %v", err)
		}
		if err := r.put("f/0", blockBytes); !isExceeded(err) {
			t.Errorf("a larger value: %v", err)
		}
		r.mustPut("f/0", 2*small)
		r.mustPut("f/free/x", mib)
		r.mustPut("g", mib)
		_, _ = r.Write(t.Context(), "f/1", register.Change{Kind: register.Tombstone}, nil, 0)
		r.mustPut("f/more", 0)

		r.reload("", "f/=16KiB f/free/=none")
		synctest.Wait()
		r.mustPut("f/0", small)
		if err := r.put("f/new", 0); !isExceeded(err) {
			t.Errorf("after the quota was lowered: %v", err)
		}
	})
}

func TestUploadsUnderWayHoldTheirRoom(t *testing.T) {
	runRig(t, "", "f/=1MiB", true, func(r *rig) {
		first, _ := r.admit("f/a", mib/2)
		second, err := r.admit("f/b", -1)
		if n, readErr := io.Copy(io.Discard, second.Metered(strings.NewReader(strings.Repeat("x", mib)))); err != nil || !isExceeded(readErr) || n > mib/2 {
			t.Errorf("a value of unknown size got %v, and %v after %d bytes", err, readErr, n)
		}
		first.Release()
		second.Release()
		r.mustPut("f/c", mib-blockBytes)
	})
}

func TestCopiesThatRepairBringsAreNotCountedTwice(t *testing.T) {
	for _, clockAhead := range []time.Duration{0, time.Hour} {
		runRig(t, "", "f/=1MiB", true, func(r *rig) {
			r.mu.Lock()
			r.clock = max(r.clock, register.TimeOf(time.Now().Add(clockAhead)))
			r.mu.Unlock()
			r.mustPut("f/a", mib/2)
			time.Sleep(idleRestMin)
			rec, _, _ := r.Read(t.Context(), "f/a", false)
			r.Replaced(inventory.Summary{Key: "f/a"}, inventory.SummaryOf("f/a", &rec))
			if got := r.Status()[1].QuotaUsed; got != r.used("f/") {
				t.Errorf("with the clock %v ahead, the quota counts %d bytes, want %d", clockAhead, got, r.used("f/"))
			}
		})
	}
}

func TestWriteThatEndsAfterACountIsCounted(t *testing.T) {
	runRig(t, "", "f/=1MiB", true, func(r *rig) {
		version := register.Stamp{Time: r.now()}
		r.reload("", "f/=2MiB") // counts anew
		synctest.Wait()
		value := inventory.Summary{Key: "f/a", Kind: register.Data, Length: mib / 2, Version: version}
		r.Replaced(inventory.Summary{Key: "f/a"}, value)
		r.Replaced(value, inventory.Summary{Key: "f/b", Kind: register.Tombstone, Version: version}) // the count may have seen this delete
		if got, want := r.Status()[1].QuotaUsed, Cost("f/a", mib/2); got != want {
			t.Errorf("the quota counts %d bytes, want %d", got, want)
		}
	})
}

func TestMarkersTakeNoRoom(t *testing.T) {
	runRig(t, "", "f/=1GiB", true, func(r *rig) {
		r.elsewhere(versionOf("f/a"), mib)
		marker := register.Change{Kind: register.Data, Metadata: register.WithField(nil, register.ContentType, inventory.MarkerType)}
		for _, k := range []key.Key{"f/a", "f/b", "f/b"} {
			_, _ = r.Write(t.Context(), versionOf(k), marker, nil, 0)
		}
		r.mustPut("f/c", 0)
		if s := r.Status()[1]; s.QuotaUsed != blockBytes {
			t.Errorf("before a count, the quota has %d bytes", s.QuotaUsed)
		}
		r.pass(idleRestMin)
		if s := r.Status()[1]; s.QuotaUsed != blockBytes || s.Bytes != blockBytes {
			t.Errorf("after a count, the status is %+v", s)
		}
	})
}

func TestCacheStaysNearItsQuotaAndKeepsWhatIsRead(t *testing.T) {
	for _, tc := range []struct {
		expire string
		leads  bool
	}{{"c/=30d,renew", true}, {"c/=30d,renew", false}, {"c/=30d", true}} {
		runRig(t, tc.expire, "c/=8MiB,evict", tc.leads, func(r *rig) {
			random := rand.New(rand.NewPCG(1, 2))
			r.mustPut("c/hot", small)
			first, _, _ := r.Read(t.Context(), "c/hot", false)
			for i := range 1500 {
				r.mustPut(fmt.Sprint("c/", i), random.Int64N(1<<random.IntN(21)))
				if i%5 == 0 && !r.get("c/hot") {
					t.Fatalf("%+v: the entry that is read was evicted after %d writes", tc, i)
				}
				if used := r.used("c/"); used > 8*mib || i > 300 && used < 8*mib*6/10 {
					t.Fatalf("%+v: after %d writes the cache uses %d bytes", tc, i, used)
				}
			}
			last, _, _ := r.Read(t.Context(), "c/hot", false)
			if moved := last.Deadline().Time().Sub(first.Deadline().Time()) > time.Second; moved != first.RuleLifetime().Renew || last.RuleLifetime() != first.RuleLifetime() {
				t.Errorf("%+v: the deadline went from %v to %v", tc, first.Deadline(), last.Deadline())
			}
			if s := r.Status()[1]; s.Evictions == 0 || s.EvictionAge == 0 {
				t.Errorf("%+v: the status is %+v", tc, s)
			}
		})
	}
}

func TestOnlyEntriesOfARuleAreEvicted(t *testing.T) {
	runRig(t, "c/=30d,renew c/pinned/=never", "c/=400KiB,evict c/own/=1MiB", true, func(r *rig) {
		_ = r.putFor("c/lease", small, register.Lifetime{TTL: time.Hour})
		_ = r.putFor("c/same-ttl", small, register.Lifetime{TTL: 30 * 24 * time.Hour})
		_ = r.putFor("c/lock", small, register.Lifetime{})
		r.mustPut("c/pinned/a", small)
		r.mustPut("c/own/a", small)
		r.mustPut("c/first", small)
		for i := range 300 {
			r.mustPut(fmt.Sprint("c/", i), small)
		}
		for _, k := range []string{"c/lease", "c/same-ttl", "c/lock", "c/pinned/a", "c/own/a", "c/first"} {
			if r.has(k) == (k == "c/first") {
				t.Errorf("%s has a value: %v", k, r.has(k))
			}
		}

		// Once nothing is left to evict, the quota refuses, and without a long wait.
		var err error
		var began time.Time
		for i := 0; err == nil && i < 200; i++ {
			began = time.Now()
			err = r.put(fmt.Sprint("c/pinned/", i), small)
		}
		if !isExceeded(err) || time.Since(began) > time.Second {
			t.Errorf("a cache full of keys without a deadline answers %v after %v", err, time.Since(began))
		}
	})
}

func TestWriteThatCannotFitLeavesTheCacheAlone(t *testing.T) {
	runRig(t, "c/=30d", "c/=1MiB,evict", true, func(r *rig) {
		_ = r.putFor("c/pinned", mib/2, register.Lifetime{})
		for i := range 200 {
			r.mustPut(fmt.Sprint("c/", i), small)
		}
		before := r.used("c/")
		if err := r.put("c/large", mib*2/3); !isExceeded(err) || r.used("c/") < before*9/10 {
			t.Errorf("a large value: %v, and %d of %d bytes are left", err, r.used("c/"), before)
		}
		upload, _ := r.admit("c/endless", -1)
		defer upload.Release()
		if _, err := io.Copy(io.Discard, upload.Metered(strings.NewReader(strings.Repeat("x", 2*mib)))); !isExceeded(err) || r.used("c/") < mib*6/10 {
			t.Errorf("a value of unknown size: %v, and %d bytes are left", err, r.used("c/"))
		}
	})
}

func TestWriteThatRacesAnEvictionSurvives(t *testing.T) {
	runRig(t, "c/=30d", "c/=40KiB,evict", true, func(r *rig) {
		r.beforeDelete = func(k key.Key) {
			if k == "c/0" {
				_, _ = r.Write(t.Context(), k, register.Change{Kind: register.Data}, nil, small)
			}
		}
		for i := range 30 {
			r.mustPut(fmt.Sprint("c/", i), small)
		}
		if !r.has("c/0") || r.has("c/1") {
			t.Errorf("the rewritten key has a value: %v; its neighbour: %v", r.has("c/0"), r.has("c/1"))
		}
	})
}

// A pauseCounter counts the pauses of the writes that have it as their context.
type pauseCounter struct {
	context.Context
	pauses atomic.Int64
}

func (c *pauseCounter) Done() <-chan struct{} {
	c.pauses.Add(1)
	return c.Context.Done()
}

func TestManyWritesThatWaitForRoomPollNoMoreThanAFew(t *testing.T) {
	runRig(t, "c/=30d", "c/=40KiB,evict", true, func(r *rig) {
		r.beforeDelete = func(key.Key) { _ = sleep.For(r.t.Context(), time.Second) }
		for i := range 10 {
			r.mustPut(fmt.Sprint("c/", i), small)
		}
		ctx := &pauseCounter{Context: r.t.Context()}
		var wg sync.WaitGroup
		for i := range 1000 {
			wg.Go(func() {
				upload, err := r.Admit(ctx, key.Key(fmt.Sprint("c/new/", i)), small, func(wait func()) error { wait(); return nil })
				if upload.Release(); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if n := ctx.pauses.Load(); n < 1000 || n > 10_000 {
			t.Errorf("1000 writes polled %d times in a second", n)
		}
	})
}

// Later writes must not take the room that was made for an earlier one, least of all for a large one.
func TestEvictionKeepsUpOnABusyCluster(t *testing.T) {
	for _, tc := range []struct {
		perSecond int   // at 150, the cache turns over in seven seconds
		oddSize   int64 // of one write
	}{{150, small}, {150, mib}, {50, mib}} {
		runRig(t, "c/=30d", "c/=4000KiB,evict", true, func(r *rig) {
			r.beforeDelete = func(key.Key) { r.pass(500 * time.Millisecond) }
			var wg sync.WaitGroup
			var refused, late atomic.Int64
			for i := range 40 * tc.perSecond {
				r.pass(time.Second / time.Duration(tc.perSecond))
				wg.Go(func() {
					size, began := int64(small), time.Now()
					if i == 25*tc.perSecond {
						size = tc.oddSize
					}
					if r.put(fmt.Sprint("c/", i), size) != nil {
						refused.Add(1)
					} else if time.Since(began) > evictionWait/2 {
						late.Add(1)
					}
				})
			}
			if wg.Wait(); refused.Load() > 0 || late.Load() > 0 {
				t.Errorf("%+v: %d writes were refused, and %d waited for over %v", tc, refused.Load(), late.Load(), evictionWait/2)
			}
		})
	}
}

func TestWriteThatFitsIsNotRefusedForOneThatWaits(t *testing.T) {
	for quota, patience := range map[string]time.Duration{"c/=400KiB": 0, "c/=400KiB,evict": evictionWait + time.Second} {
		runRig(t, "c/=30d", quota, true, func(r *rig) {
			r.beforeDelete = func(key.Key) { r.pass(time.Minute) }
			for i := range 70 {
				r.mustPut(fmt.Sprint("c/", i), small)
			}
			underWay, _ := r.Admit(t.Context(), "c/under-way", -1, func(func()) error { return errors.New("it gave up its slot") })
			defer underWay.Release()
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { _ = r.put("c/large", 200<<10) })
			synctest.Wait()

			began := time.Now()
			if _, err := io.Copy(io.Discard, underWay.Metered(strings.NewReader(strings.Repeat("x", 2*blockBytes)))); err != nil || time.Since(began) > 0 {
				t.Errorf("%s: an upload under way got %v after %v", quota, err, time.Since(began))
			}
			for i := range 20 {
				wg.Go(func() {
					upload, err := r.admit(fmt.Sprint("c/new/", i), small)
					if upload.Release(); err != nil || time.Since(began) > patience {
						t.Errorf("%s: a small value got %v after %v", quota, err, time.Since(began))
					}
				})
			}
		})
	}
}

func TestUploadUnderWayDoesNotWaitBehindAWriteThatNeedsItsRoom(t *testing.T) {
	runRig(t, "c/=30d", "c/=400KiB,evict", true, func(r *rig) {
		r.beforeDelete = func(key.Key) { r.pass(time.Second) }
		for i := range 60 {
			r.mustPut(fmt.Sprint("c/", i), small)
		}
		var wg sync.WaitGroup
		defer wg.Wait()
		for i := range 4 {
			wg.Go(func() {
				upload, _ := r.admit(fmt.Sprint("c/chunked/", i), -1)
				defer upload.Release()
				value := upload.Metered(strings.NewReader(strings.Repeat("x", 13*blockBytes)))
				_, first := io.CopyN(io.Discard, value, 9*blockBytes)
				r.pass(time.Second / 2)
				_, rest := io.Copy(io.Discard, value)
				r.pass(time.Second / 10)
				if err := errors.Join(first, rest); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		r.mustPut("c/large", 55*blockBytes)
	})
}

func TestNoActionOfBazelOutlivesItsFile(t *testing.T) {
	runRig(t, "b/ac/=14d b/cas/=30d,renew", "b/=400KiB,evict", true, func(r *rig) {
		for i := range 300 {
			r.mustPut(fmt.Sprint("b/cas/", i), small)
			r.mustPut(fmt.Sprint("b/ac/", i), small)
			for j := range i {
				if r.get(fmt.Sprint("b/ac/", j)) && !r.has(fmt.Sprint("b/cas/", j)) {
					t.Fatalf("after %d builds, action %d lacks its file", i, j)
				}
			}
		}
	})
}

func TestRequestsCountForTheLongestPrefixAcrossAReload(t *testing.T) {
	runRig(t, "b/ac/=1d", "b/=1MiB", true, func(r *rig) {
		for _, k := range []string{"b/ac/1", "b/cas/1", "b/cas/2", "other"} {
			r.mustPut(k, small)
			r.CountRequest(key.Key(k), Hit, 0, small)
		}
		r.reload("b/ac/=2d", "b/=2MiB")
		synctest.Wait()
		var got []string
		for _, s := range r.Status() {
			got = append(got, fmt.Sprint(s.Prefix, " ", s.Requests[Hit], s.Keys, s.QuotaUsed/blockBytes))
		}
		if want := "[ 1 1 0 b/ 2 2 3 b/ac/ 1 1 0]"; fmt.Sprint(got) != want {
			t.Errorf("prefix, hits, keys and blocks are %v, want %v", got, want)
		}
	})
}

func TestEvictionOrderNeedsBoundedMemory(t *testing.T) {
	const entries = 5 * victimsMax
	var o evictionOrder
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(entries) {
		o.add(entry{cost: 1, wear: float64(i)})
	}
	if kept := len(o.worn) + len(o.sample); kept > 2*victimsMax+sampleMax {
		t.Errorf("%d entries are kept", kept)
	}
	if victims := o.oldest(); victims[0].wear != entries-1 || victims[victimsMax-1].wear != entries-victimsMax {
		t.Errorf("the victims go from %v to %v", victims[0], victims[len(victims)-1])
	}
	if share := o.renewFrom(entries) / entries; share < renewBehind-0.1 || share > renewBehind+0.1 {
		t.Errorf("renewals begin behind %.2f of the cache", share)
	}
}
