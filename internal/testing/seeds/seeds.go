// Package seeds gives randomized tests their seeds.
//
// A test runs a fixed number of consecutive seeds. The first follows from $TURN, which the Makefile reads from
// .ci/turn.txt. So all commits of one change get the same seeds on any machine, and the next change gets others. Flags of
// the test binary replay one seed, or search through new ones.
package seeds

import (
	"cmp"
	"flag"
	"os"
	"strconv"
	"testing"
	"time"
)

// perTurn is the distance between the first seeds of two turns.
const perTurn = 1_000_000

// A selection says which seeds run. The zero value selects those of the turn.
type selection struct {
	seed, base     uint64
	count, seconds int
}

var flags selection

func init() {
	flag.Uint64Var(&flags.seed, "seed", 0, "run only this seed")
	flag.Uint64Var(&flags.base, "base", 0, "the first seed; by default it follows from $TURN, or with -seconds from the clock")
	flag.IntVar(&flags.count, "seeds", 0, "how many seeds each test runs")
	flag.IntVar(&flags.seconds, "seconds", 0, "how long each test searches for a seed that fails")
}

// Replaying reports whether the flag -seed selects a single seed.
func Replaying() bool { return flags.seed != 0 }

// First returns a test's first seed, which is never 0. It logs the seed, so that a failure shows it.
func First(t testing.TB) uint64 {
	t.Helper()
	seed := cmp.Or(flags.seed, flags.base)
	if seed == 0 && flags.seconds > 0 {
		seed = uint64(time.Now().UnixMicro())
	}
	if seed == 0 {
		// The variable is read while the test runs. So 'go test' reuses no result of another turn.
		turn, err := strconv.ParseUint(cmp.Or(os.Getenv("TURN"), "0"), 10, 64)
		if err != nil {
			t.Fatalf("TURN is %q, want a number", os.Getenv("TURN"))
		}
		seed = turn*perTurn + 1
	}
	t.Logf("-seed %d", seed)
	return seed
}

// Budget returns a function that reports whether a test has run enough seeds. That is count seeds, unless a flag says
// otherwise. The race detector is slow, so it runs only the first of them.
func Budget(count int) (spent func(done int) bool) {
	if flags.seconds == 0 {
		count = cmp.Or(flags.count, max(1, count/raceDivisor))
		return func(done int) bool { return done >= count }
	}
	deadline := time.Now().Add(time.Duration(flags.seconds) * time.Second)
	return func(done int) bool { return flags.count > 0 && done >= flags.count || time.Now().After(deadline) }
}

// Run calls run for each seed of the budget, and ends the test at the first seed that fails.
//
// A run in which nothing happens proves nothing. So missing names the events that have not occurred yet, and Run goes
// on until there are none. If some are still missing after limit seeds, the test fails.
func Run(t testing.TB, count, limit int, run func(seed uint64), missing func() []string) {
	t.Helper()
	first, spent := First(t), Budget(count)
	for done := 1; ; done++ {
		seed := first + uint64(done-1)
		if run(seed); t.Failed() {
			t.Fatalf("after %d seeds seed %d fails; in this package, replay it with: go test -v -run '^%s$' -seed %[2]d", done, seed, t.Name())
		}
		events := missing()
		if Replaying() || len(events) == 0 && spent(done) {
			t.Logf("%d seeds passed", done)
			return
		}
		if len(events) > 0 && done >= limit {
			t.Fatalf("after %d seeds the runs lack %q", done, events)
		}
	}
}
