package virtual

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/testing/history"
)

var (
	seedFlag    = flag.Uint64("seed", 0, "run TestVirtual with this seed only")
	baseFlag    = flag.Uint64("base", 0, "the first seed of TestVirtual; 0 derives it from the current time")
	secondsFlag = flag.Int("seconds", 12, "how long TestVirtual looks for a failure")
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// checkTimeout is the timeout for the linearizability check of one run. The check normally takes milliseconds.
const checkTimeout = 20 * time.Second

// TestVirtual keeps running beyond the time given by -seconds, until each event listed by RequiredEvents has occurred.
// The total time is limited to -seconds multiplied by overtimeFactor.
const overtimeFactor = 10

// TestVirtual checks that each key behaves like a single copy while faults hit the nodes' real goroutines. Once the
// faults end, the cluster must recover completely.
func TestVirtual(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // runs are short and leave much garbage
	counts := NewCounts()
	if *seedFlag != 0 {
		runSeed(t, *seedFlag, counts)
		t.Log(counts)
		return
	}
	base := cmp.Or(*baseFlag, uint64(time.Now().UnixNano())%1_000_000_000_000)
	began, duration, seeds := time.Now(), time.Duration(*secondsFlag)*time.Second, uint64(0)
	for ; !t.Failed() && (time.Since(began) < duration || len(missingEvents(counts)) > 0 && time.Since(began) < overtimeFactor*duration); seeds++ {
		runSeed(t, base+seeds, counts)
	}
	t.Logf("from seed %d, %d seeds: %v", base, seeds, counts)
	if t.Failed() {
		t.Fatalf("after %d seeds seed %d fails; you can probably reproduce it with: make simulate-virtual SEED=%d", seeds, base+seeds-1, base+seeds-1)
	}
	if m := missingEvents(counts); len(m) > 0 {
		t.Errorf("the runs covered too few cases: no %s", strings.Join(m, ", no "))
	}
}

// missingEvents names the events that have not happened yet.
func missingEvents(counts *Counts) (events []string) {
	for _, event := range RequiredEvents() {
		if counts.Get(event) == 0 {
			events = append(events, event)
		}
	}
	return events
}

// runSeed runs one seed and checks that its history is linearizable.
func runSeed(t *testing.T, seed uint64, counts *Counts) {
	runProfile(t, seed, newProfile(seed), counts)
}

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
