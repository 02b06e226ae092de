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

// judgePatience is the timeout for the linearizability check of one run. The check normally takes milliseconds.
const judgePatience = 20 * time.Second

// TestVirtual keeps running past -seconds until each event listed by RequiredEvents has occurred. The total time is limited
// to -seconds multiplied by this factor.
const longer = 10

// TestVirtual checks that each key behaves like a single copy when faults hit the concurrent code around the pure state
// machines. Once the faults end, the cluster must recover completely.
func TestVirtual(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // runs are short and leave much garbage
	counts := NewCounts()
	if *seedFlag != 0 {
		try(t, *seedFlag, counts)
		t.Log(counts)
		return
	}
	base := cmp.Or(*baseFlag, uint64(time.Now().UnixNano())%1_000_000_000_000)
	began, length, seeds := time.Now(), time.Duration(*secondsFlag)*time.Second, uint64(0)
	for ; !t.Failed() && (time.Since(began) < length || len(missing(counts)) > 0 && time.Since(began) < longer*length); seeds++ {
		try(t, base+seeds, counts)
	}
	t.Logf("from seed %d, %d seeds: %v", base, seeds, counts)
	if t.Failed() {
		t.Fatalf("after %d seeds seed %d fails; you can probably reproduce it with: make simulate-virtual SEED=%d", seeds, base+seeds-1, base+seeds-1)
	}
	if m := missing(counts); len(m) > 0 {
		t.Errorf("the runs covered too few cases: no %s", strings.Join(m, ", no "))
	}
}

// missing names the events that have not happened yet.
func missing(counts *Counts) (what []string) {
	for _, w := range RequiredEvents() {
		if counts.Of(w) == 0 {
			what = append(what, w)
		}
	}
	return what
}

// try runs one seed and checks that its history is linearizable.
func try(t *testing.T, seed uint64, counts *Counts) {
	var w *world
	began := time.Now()
	synctest.Test(t, func(*testing.T) {
		w = newWorld(seed, newProfile(seed), counts)
		w.run()
	})
	took := time.Since(began)
	if err := history.Judge(w.history, judgePatience); err != nil {
		w.broken = append(w.broken, err.Error())
		picture := filepath.Join(os.TempDir(), "estorajed-virtual.html")
		if err := history.Draw(w.history, judgePatience, picture); err != nil {
			t.Errorf("cannot visualize the history: %v", err)
		}
		t.Logf("porcupine's visualization: %s", picture)
	}
	if len(w.broken) > 0 {
		t.Errorf("seed %d, %+v: BROKEN: %s", seed, w.p, strings.Join(w.broken, "\n"))
	}
	if testing.Verbose() {
		t.Logf("seed %d: %d operations of %d clients at %d nodes in %v, judged in %v", seed, len(w.history), w.p.clients, w.p.nodes, took.Round(ms), (time.Since(began) - took).Round(ms))
	}
}
