package virtual

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/testing/history"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// checkTimeout is the timeout for the linearizability check of one run. The check normally takes milliseconds.
const checkTimeout = 20 * time.Second

// TestVirtual checks that each key behaves like a single copy while faults hit the nodes' real goroutines. Once the
// faults end, the cluster must recover completely.
func TestVirtual(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // runs are short and leave much garbage
	runSeeds(t, 24, 400, RequiredEvents(), func(seed uint64, counts *Counts) {
		runProfile(t, seed, newProfile(seed), counts)
	})
}

// runSeeds runs count seeds, and more until each of the events has happened. That may take limit seeds.
func runSeeds(t *testing.T, count, limit int, events []string, run func(seed uint64, counts *Counts)) {
	counts := NewCounts()
	defer t.Log(counts)
	seeds.Run(t, count, limit, func(seed uint64) { run(seed, counts) }, func() []string {
		return slices.DeleteFunc(slices.Clone(events), func(event string) bool { return counts.Get(event) > 0 })
	})
}

// runProfile runs one seed and checks that its history is linearizable.
func runProfile(t *testing.T, seed uint64, p profile, counts *Counts) {
	runWorld(t, seed, p, counts, (*world).run)
}

func runWorld(t *testing.T, seed uint64, p profile, counts *Counts, run func(*world)) {
	var w *world
	began := time.Now()
	synctest.Test(t, func(*testing.T) {
		w = newWorld(seed, p, counts)
		run(w)
	})
	took := time.Since(began)
	if err := history.Check(w.history, checkTimeout); err != nil {
		w.violations = append(w.violations, err.Error())
		htmlPath := filepath.Join(os.TempDir(), "estorajed-virtual.html")
		if err := history.Visualize(w.history, checkTimeout, htmlPath); err != nil {
			t.Errorf("cannot visualize the history: %v", err)
		}
		t.Logf("porcupine's visualization: %s", htmlPath)
	}
	if len(w.violations) > 0 {
		t.Errorf("seed %d, %+v: BROKEN: %s", seed, w.profile, strings.Join(w.violations, "\n"))
	}
	if testing.Verbose() {
		t.Logf("seed %d: %d operations of %d clients at %d nodes in %v, judged in %v", seed, len(w.history), w.profile.clients, w.profile.nodes, took.Round(ms), (time.Since(began) - took).Round(ms))
	}
}
