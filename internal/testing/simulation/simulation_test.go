package simulation

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/seeds"
)

var simProfile = flag.String("profile", "", "the fault profile of all runs; if empty, each seed picks one at random")

// TestSimulation checks that, under any faults, each key behaves like a single copy and no client gets a wrong answer.
func TestSimulation(t *testing.T) {
	base := seeds.First(t)
	if seeds.Replaying() {
		replay(t, base)
		return
	}
	total, failedSeed := searchSeeds(base, seeds.Budget(500))
	t.Logf("from seed %d, profile %q\n%v", base, *simProfile, total)
	if failedSeed != 0 {
		replay(t, failedSeed)
		t.Fatalf("after %d seeds seed %d fails; replay with: make simulate SEED=%d%s", failedSeed-base+1, failedSeed, failedSeed, profileArgument())
	}
	if *simProfile == "" && total.Seeds > 2000 {
		for f, n := range total.faults {
			if n == 0 {
				t.Errorf("the runs covered too few cases: no %v", fault(f))
			}
		}
		if total.Overwrites < total.Seeds/50 || total.MajorityDamaged < total.Seeds/50 || total.Rewrites == 0 {
			t.Errorf("the runs covered too few cases: %d copies damaged beyond a minority, %d blind writes, %d keys rewritten after the faults", total.MajorityDamaged, total.Overwrites, total.Rewrites)
		}
		if total.FoldedWrites < total.Seeds/50 {
			t.Errorf("the runs covered too few cases: %d folded writes, %d broken folds", total.FoldedWrites, total.BrokenFolds)
		}
		if total.Lists < total.Seeds/listsOneIn || total.ListReads < total.Seeds/50 {
			t.Errorf("the runs covered too few cases: %d lists, with %d reads", total.Lists, total.ListReads)
		}
		if minCount := total.Seeds / 50; total.Cleared < minCount || total.Scrubs < minCount || total.RefusedClearings == 0 {
			t.Errorf("the runs covered too few cases: %d leaves cleared, %d clearings refused, %d scrubs", total.Cleared, total.RefusedClearings, total.Scrubs)
		}
	}
}

func profileArgument() string {
	if *simProfile == "" {
		return ""
	}
	return " PROFILE='" + *simProfile + "'"
}

// searchSeeds runs seeds on all processors until the budget is spent, or until one fails. It returns the seed that
// failed, or 0.
func searchSeeds(base uint64, spent func(done int) bool) (*Counts, uint64) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // runs are short and leave much garbage
	var (
		mu         sync.Mutex // guards total and failedSeed
		total      = &Counts{}
		failedSeed uint64
		next       atomic.Uint64
		stop       atomic.Bool
		wg         sync.WaitGroup
	)
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for !stop.Load() {
				n := next.Add(1) - 1
				if spent(int(n)) {
					return
				}
				w := newWorld(base+n, *simProfile)
				w.run()
				mu.Lock()
				total.Add(&w.counts)
				if w.violation != "" && (failedSeed == 0 || base+n < failedSeed) {
					failedSeed = base + n
				}
				mu.Unlock()
				if w.violation != "" {
					stop.Store(true)
				}
			}
		})
	}
	wg.Wait()
	return total, failedSeed
}

// replay runs one seed with a trace.
func replay(t *testing.T, seed uint64) {
	w := newWorld(seed, *simProfile)
	w.tracing = true
	w.run()
	t.Log(w.describe())
	const tailLines = 400
	if seeds.Replaying() {
		t.Log("\n" + strings.Join(w.trace, "\n"))
	} else {
		t.Log("the end of the trace:\n" + strings.Join(w.trace[max(0, len(w.trace)-tailLines):], "\n"))
	}
	t.Log("\n" + w.counts.String())
	if w.violation == "" {
		return
	}
	t.Errorf("seed %d: %s", seed, w.violation)
	files, err := w.drawHistories(os.TempDir())
	if err != nil {
		t.Errorf("cannot visualize the histories: %v", err)
	}
	t.Logf("porcupine's visualizations: %s", strings.Join(files, " "))
}

// TestSimulationIsDeterministic checks that a seed gives the same run each time. Otherwise a replay would be useless.
func TestSimulationIsDeterministic(t *testing.T) {
	for seed := range uint64(2 * len(profiles)) {
		var traces [2][]string
		for i := range traces {
			w := newWorld(seed+1, "")
			w.tracing = true
			w.run()
			traces[i] = w.trace
		}
		if !slices.Equal(traces[0], traces[1]) {
			t.Errorf("seed %d: two runs differ", seed+1)
		}
	}
}
