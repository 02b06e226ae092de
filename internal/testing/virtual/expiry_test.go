package virtual

import "testing"

// TestLeases checks that a lease ends neither early nor twice, with renewals at its deadline and one wrong clock.
func TestLeases(t *testing.T) {
	runSeeds(t, 6, 100, []string{"renewals", "renewals too late"}, func(seed uint64, counts *Counts) {
		runProfile(t, seed, leaseProfile(seed), counts)
	})
}
