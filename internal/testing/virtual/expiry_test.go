package virtual

import (
	"cmp"
	"testing"
	"time"
)

// TestLeases checks that a lease ends neither early nor twice, with renewals at its deadline and one wrong clock.
func TestLeases(t *testing.T) {
	counts, began := NewCounts(), time.Now()
	seed := cmp.Or(*seedFlag, *baseFlag, uint64(began.UnixNano())%1_000_000_000_000)
	for seeds := 1; ; seeds, seed = seeds+1, seed+1 {
		if runProfile(t, seed, leaseProfile(seed), counts); t.Failed() {
			t.Fatalf("after %d seeds seed %d fails; you can probably reproduce it with -run TestLeases -seed %d", seeds, seed, seed)
		}
		raced := counts.Get("renewals") > 0 && counts.Get("renewals too late") > 0
		if *seedFlag != 0 || raced && time.Since(began) > time.Duration(*secondsFlag)*time.Second/4 {
			t.Logf("%d seeds: %v", seeds, counts)
			return
		}
		if !raced && seeds == 100 {
			t.Fatalf("renewals do not both win and lose: %v", counts)
		}
	}
}
