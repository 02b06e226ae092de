package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

// The simulation runs the store's own code over a simulated disk, one step at a time. Random numbers from a seed choose
// the order of the steps, which in production run on separate goroutines. The host may crash at any disk access, even
// during recovery.

const (
	simPartitions = 4
	simKeys       = 10
	simSteps      = 400 // steps in one run
)

// TestSimulation checks that no acknowledged record is lost or torn, that reads never return an older record than the
// acknowledged one, and that nothing discarded comes back.
func TestSimulation(t *testing.T) {
	t.Parallel()
	simulate(t, 200, false, (*simCounts).coversAll)
}

// simulate runs count seeds, and more while some kind of event has not occurred.
func simulate(t *testing.T, count int, busyIndex bool, coversAll func(*simCounts) bool) {
	var total simCounts
	seeds.Run(t, count, 10*count, func(seed uint64) {
		w := runSim(t, seed, busyIndex)
		if seeds.Replaying() {
			t.Log(strings.Join(w.trace, "\n"))
		} else if t.Failed() {
			t.Logf("the last steps:\n%s", strings.Join(w.trace[max(0, len(w.trace)-40):], "\n"))
		}
		total.add(w.counts)
	}, func() []string {
		if coversAll(&total) {
			return nil
		}
		return []string{fmt.Sprintf("some kinds of event: %+v", total)}
	})
	t.Logf("%+v", total)
}

// TestSimulationIsDeterministic checks that a seed determines the whole run, so that a failure can be replayed.
func TestSimulationIsDeterministic(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		a, b := runSim(t, seed+1, seed%4 == 0), runSim(t, seed+1, seed%4 == 0)
		if !slices.Equal(a.trace, b.trace) {
			t.Errorf("seed %d: two runs differ", seed+1)
		}
	}
}

type simCounts struct {
	steps, calls, acknowledged, recoveries, recoveryCrashes, kills, checkpoints, discards, staged, purges                                       int
	passes, slices, tampered, damagedReads, suspectsCleared, clearsRefused, copiesCleared, reverted, tamperedAfterRepair, expired, stateUnknown int

	index [indexEventCount]int
}

// coversAll reports whether every kind of event that the simulation must cover has occurred at least once.
func (c *simCounts) coversAll() bool {
	return min(c.recoveries, c.recoveryCrashes, c.acknowledged, c.checkpoints, c.discards, c.staged, c.purges, c.passes, c.tampered, c.damagedReads, c.suspectsCleared, c.clearsRefused, c.copiesCleared, c.reverted, c.tamperedAfterRepair, c.expired, c.stateUnknown) > 0
}

func (c *simCounts) add(o simCounts) {
	c.steps += o.steps
	c.calls += o.calls
	c.acknowledged += o.acknowledged
	c.recoveries += o.recoveries
	c.recoveryCrashes += o.recoveryCrashes
	c.kills += o.kills
	c.checkpoints += o.checkpoints
	c.discards += o.discards
	c.staged += o.staged
	c.purges += o.purges
	c.passes += o.passes
	c.slices += o.slices
	c.tampered += o.tampered
	c.damagedReads += o.damagedReads
	c.stateUnknown += o.stateUnknown
	c.suspectsCleared += o.suspectsCleared
	c.clearsRefused += o.clearsRefused
	c.copiesCleared += o.copiesCleared
	c.reverted += o.reverted
	c.tamperedAfterRepair += o.tamperedAfterRepair
	c.expired += o.expired
	for i, n := range o.index {
		c.index[i] += n
	}
}

// A simWorld is the state of one run: the store, its disk, and a model of what reads may return.
type simWorld struct {
	t       *testing.T
	rng     *rand.Rand
	disk    *disktest.Disk
	stepped *Stepped
	s       *Store // the store inside simWorld.stepped

	keys                   []key.Key
	model                  map[key.Key]*modelKey
	gens                   [simPartitions]uint32 // acknowledged generation of each partition; a discard raises it
	ceiling                register.Time         // acknowledged upper bound on ballot times
	lsn                    uint64                // the highest log sequence number seen
	ballot                 uint64
	pending                []pendingItem
	ctx                    context.Context
	batchJob               func()        // journal write that the store has handed out, but that has not run yet
	fileJobs               []func()      // key file writes that have not run yet
	checkpointJob          func() bool   // checkpoint step that has not run yet
	staged                 *stagedUpload // staged value that awaits its write, or nil
	syncEach               bool
	tampers                bool                        // the run damages files, removes some and puts older ones back
	sharedLeaves           bool                        // several keys map to the same digest leaf
	now                    time.Time                   // the simulated time
	oldFiles               map[key.Key]oldFile         // files that were replaced
	scrub                  *scrubber                   // the scrub in progress, or nil
	undetectedAtSliceStart map[key.Key]bool            // keys with unnoticed tampering when the scrub started its current slice
	interleave             bool                        // other operations may interrupt the scrub
	fault                  func(op, name string) error // injects the errors of a full or failing disk; nil for a healthy disk

	index  simIndex
	trace  []string
	counts simCounts
}

// pendingItem is a submitted item whose answer is still to come.
type pendingItem struct {
	it *item
	k  key.Key
}

func simLocate(k key.Key) (uint64, int) {
	h := xxhash.Sum64String(string(k))
	return h, int(h >> 62)
}

// locate implements Config.Locate. If w.sharedLeaves is set, it maps several keys to the same leaf.
func (w *simWorld) locate(k key.Key) (uint64, int) {
	h, part := simLocate(k)
	if w.sharedLeaves {
		h = h&^(leafCount-1) | h>>16&1
	}
	return h, part
}

func runSim(t *testing.T, seed uint64, busyIndex bool) *simWorld {
	rng := rand.New(rand.NewPCG(seed, 1))
	w := &simWorld{t: t, rng: rng, disk: disktest.New(rng), model: make(map[key.Key]*modelKey), oldFiles: make(map[key.Key]oldFile), ctx: context.Background()}
	w.syncEach = rng.IntN(4) == 0
	w.fault = randomFaults(rng)
	w.logf("syncs each file: %v", w.syncEach)
	w.tampers = rng.IntN(2) == 0
	w.sharedLeaves = rng.IntN(3) > 0
	w.now = time.Unix(1e9, 0)
	keys := simKeys
	if w.index.busy = busyIndex; busyIndex {
		keys = indexSimKeys
	}
	for i := range keys {
		k := key.Key(fmt.Sprintf("key/%d", i))
		w.keys = append(w.keys, k)
		w.model[k] = &modelKey{allowed: make(map[register.Stamp]modelRecord)}
	}
	for p := range w.gens {
		w.gens[p] = 1
	}
	w.open()
	for range simSteps {
		if t.Failed() {
			return w
		}
		w.counts.steps++
		w.randomAction()
		w.randomIndexAction()
		w.checkLSN()
		if w.s.m.failed != nil && !w.disk.Crashed() && w.rng.IntN(4) == 0 {
			for _, k := range w.keys { // reads must fail for keys whose write was in the failed sync
				w.read(k)
			}
			w.crash()
		}
		if w.disk.Crashed() {
			w.crash()
		}
	}
	w.drainAndCheck()
	w.counts.calls += w.disk.Calls()
	return w
}

func (w *simWorld) logf(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *simWorld) failf(format string, args ...any) {
	w.logf("FAIL "+format, args...)
	w.t.Errorf(format, args...)
}

func (w *simWorld) config() Config {
	return Config{
		FS: interleavingDisk{w.disk, w}, Partitions: simPartitions, Locate: w.locate, Clock: func() time.Time { return w.now }, SyncEach: w.syncEach,
		Salt: w.rng.Uint32, SegmentBytes: 8 << 10, SegmentEntries: 12, CacheBytes: -1,
	}
}

// open recovers the store, injecting random crashes and retrying until a recovery succeeds. Then it checks the store's
// whole state.
func (w *simWorld) open() {
	for {
		w.inject(nil)
		if w.rng.IntN(3) == 0 {
			w.disk.CrashAfter(1 + w.rng.IntN(60))
		}
		d, err := OpenStepped(w.config())
		if err == nil {
			w.disk.CrashAfter(-1)
			w.stepped, w.s = d, d.s
			for _, seg := range d.s.m.segments {
				w.logf("recovered segment %d: %d bytes, %d entries", seg.id, seg.end, seg.entries)
			}
			break
		}
		if !w.disk.Crashed() {
			w.failf("recovery failed: %v", err)
			return
		}
		w.counts.recoveryCrashes++
		w.logf("crash during recovery: %v", err)
		w.restart()
	}
	w.checkRecovered()
	w.checkIndexRecovered()
	w.checkLSN()
	w.inject(w.fault)
}

// checkLSN checks that the log sequence number never decreases, whatever the disk loses.
func (w *simWorld) checkLSN() {
	lsn := w.s.LSN()
	if lsn < w.lsn {
		w.failf("the LSN fell from %x to %x", w.lsn, lsn)
	}
	w.lsn = lsn
}

// randomFaults chooses the disk errors to inject during one run. For most runs it returns nil, which means no errors.
func randomFaults(rng *rand.Rand) func(op, name string) error {
	failSometimes := func(ops string, errs ...error) func(op, name string) error {
		return func(op, _ string) error {
			if strings.Contains(ops, op+" ") && rng.IntN(40) == 0 {
				return errs[rng.IntN(len(errs))]
			}
			return nil
		}
	}
	switch rng.IntN(8) {
	case 0:
		return failSometimes("create allocate mkdir rename ", syscall.ENOSPC, syscall.EMFILE)
	case 1:
		return failSometimes("create open syncdir list ", syscall.EMFILE)
	case 2:
		return failSometimes("sync syncdir syncall ", syscall.EIO)
	}
	return nil
}

func (w *simWorld) restart() {
	w.counts.calls += w.disk.Calls()
	if w.rng.IntN(2) == 0 {
		w.counts.kills++
		w.disk = w.disk.Kill()
		return
	}
	w.disk = w.disk.PowerCut()
}

func (w *simWorld) crash() {
	w.logf("CRASH")
	w.counts.recoveries++
	w.pending, w.batchJob, w.fileJobs, w.checkpointJob, w.staged, w.scrub = nil, nil, nil, nil, nil, nil
	w.restart()
	w.chooseRelease()
	w.open()
}
