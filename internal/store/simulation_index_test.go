package store

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/index"
)

const indexSimKeys = 40

// TestIndexSimulation is TestSimulation with more keys and many more checkpoints, so that runs pile up and are merged.
func TestIndexSimulation(t *testing.T) {
	t.Parallel()
	simulate(t, 60, true, func(c *simCounts) bool { return slices.Min(c.index[:]) > 0 })
}

// The events of the index that the simulation must cover.
const (
	scansCompared = iota
	fullMerges
	partialMerges
	indexBuilds
	indexDamages
	downgrades
	indexSurvivals // restarts that had to find the index complete
	indexEventCount
)

// simIndex is what a simWorld knows of the index.
type simIndex struct {
	busy       bool // the run makes many checkpoints
	downgraded bool // the running release knows of no index
	hurt       bool // the index was damaged or outdated since its latest build began
	durable    bool // a restart must find the index complete
}

// hideIndex makes the store behave like a release without an index: it cannot touch the folder.
func hideIndex(op, name string) error {
	if strings.HasPrefix(name, index.Dir) && op != "close" {
		return syscall.EACCES
	}
	return nil
}

// inject installs a fault of the disk, which may be nil.
func (w *simWorld) inject(fault func(op, name string) error) {
	if w.index.downgraded {
		fault = hideIndex
	}
	w.disk.Inject(fault)
}

// chooseRelease decides whether the next start is a downgrade.
func (w *simWorld) chooseRelease() {
	if w.index.downgraded = w.index.busy && w.rng.IntN(8) == 0; w.index.downgraded {
		w.counts.index[downgrades]++
		w.index.hurt = true
		w.logf("downgrade")
	}
}

// checkIndexRecovered checks the index after a start, and prepares the indexer.
func (w *simWorld) checkIndexRecovered() {
	w.stepped.indexer.write, w.stepped.indexer.limits = w.writeNow, buildLimits{sliceFiles: 4, tableBytes: 1}
	if w.index.durable && !w.index.hurt {
		w.counts.index[indexSurvivals]++
		if status := w.s.Status().Index; !status.Ready {
			w.failf("the index did not survive the crash: %v", status.Err)
		}
	}
	w.compareScans()
}

// randomIndexAction sometimes works on the index, scans it or damages it. It also checks that the store gives up no
// index without a reason.
func (w *simWorld) randomIndexAction() {
	if w.disk.Crashed() {
		return
	}
	losses := w.s.m.index.losses
	switch n := w.rng.IntN(100); {
	case n < 8, w.index.busy && n < 30:
		w.stepIndexer()
	case n < 34 && (w.index.busy || n < 12):
		w.compareScans()
	case !w.index.busy:
	case n < 42:
		w.advanceCheckpoint()
	case n < 50:
		w.deleteAndPurge()
	case n < 51 && w.rng.IntN(2) == 0:
		w.damageIndex()
	}
	w.collectResults()
	x := &w.s.m.index
	if w.disk.Crashed() {
		return
	}
	if x.losses > losses && !w.index.hurt && w.fault == nil && !w.tampers {
		w.failf("the store gave up a sound index: %v", x.err)
	}
	w.index.durable = w.fault == nil && x.live != nil && x.live.complete && (len(x.live.runs) == 0 || x.live.runs[0].To.Segment <= x.saved)
}

// stepIndexer does one step of the index's background work. Writes and discards may interrupt it.
func (w *simWorld) stepIndexer() (more bool) {
	before, live := w.s.Status().Index, w.s.m.index.live
	var oldest *index.Run
	if before.Runs > 0 {
		oldest = live.runs[0]
	}
	w.index.durable = w.index.durable && live != nil
	w.interleave = w.s.m.failed == nil && !w.s.stopped
	more, _ = w.stepped.indexer.step(w.ctx)
	w.interleave = false
	after := w.s.Status().Index
	switch {
	case live == nil && w.s.m.index.live != nil:
		w.index.hurt = false
	case !before.Ready && after.Ready:
		w.counts.index[indexBuilds]++
	case after.Ready && after.Runs < before.Runs && live.runs[0] == oldest:
		w.counts.index[partialMerges]++
	case after.Ready && after.Runs < before.Runs:
		w.counts.index[fullMerges]++
	}
	if more {
		w.logf("the index went from %+v to %+v", before, after)
	}
	return more
}

// advanceCheckpoint requests a checkpoint, and mostly brings it to its end.
func (w *simWorld) advanceCheckpoint() {
	w.stepped.RequestCheckpoint()
	for range w.rng.IntN(100) {
		if w.s.m.idle() || w.disk.Crashed() {
			return
		}
		w.stepJournal()
		w.stepWriteback()
		w.stepCheckpoint()
	}
}

// deleteAndPurge makes a few writes and purges durable, which random actions alone do too seldom for so many keys.
func (w *simWorld) deleteAndPurge() {
	for range 3 {
		w.put()
		w.purge()
	}
	w.stepJournal()
	w.stepJournal()
}

func (w *simWorld) damageIndex() {
	names := w.disk.Names(index.Dir)
	if len(names) == 0 {
		return
	}
	name := names[w.rng.IntN(len(names))]
	if w.rng.IntN(4) == 0 {
		w.disk.DeleteFile(name)
	} else {
		w.disk.Corrupt(name, int64(w.rng.IntN(1+len(w.disk.Bytes(name)))))
	}
	w.index.hurt = true
	w.counts.index[indexDamages]++
	w.logf("damaged %s", name)
}

// compareScans reads the whole index in pages, and compares it with the model. It returns the suspect leaves.
func (w *simWorld) compareScans() (suspect []inventory.LeafID) {
	entries := make(map[key.Key]inventory.Summary)
	var indexed []inventory.LeafID
	for r := (inventory.ScanRequest{Limit: 1 + w.rng.IntN(len(w.keys))}); ; {
		scan, err := w.s.Scan(r)
		if errors.Is(err, inventory.ErrIndexBuilding) {
			return nil
		}
		if err != nil {
			w.failf("scan: %v", err)
			return nil
		}
		for _, e := range scan.Entries {
			if _, repeated := entries[e.Key]; repeated || w.model[e.Key] == nil {
				w.failf("the scan has %q twice, or the key was never written", e.Key)
			}
			entries[e.Key] = e
		}
		if suspect, indexed, r.From = scan.Suspect, scan.Indexed, scan.End; scan.End == "" {
			break
		}
	}
	w.counts.index[scansCompared]++
	for _, k := range w.keys {
		_, part := w.locate(k)
		m := w.model[k]
		exists := m != nil && !m.minBallot.IsZero() && m.minBallotGen == w.s.m.state.parts[part].gen && m.pendingClears == 0 && m.purged.IsZero()
		if exists && entries[k].Key == "" && slices.Contains(indexed, w.stepped.Leaf(k)) {
			w.failf("the scan lacks %q, but claims to name all keys of its leaf", k)
		}
		if !slices.Contains(suspect, w.stepped.Leaf(k)) {
			w.compareEntry(k, entries[k])
		} else if !w.mayReportDamage(k) && !w.tampers && len(w.s.m.index.live.unverified) == 0 {
			w.failf("the scan calls the leaf of %q suspect without a reason", k)
		}
	}
	return suspect
}

// compareEntry checks what the index says of a key outside the suspect leaves. The zero Summary means 'no record'.
func (w *simWorld) compareEntry(k key.Key, got inventory.Summary) {
	m, abstains := w.model[k], got.Key != "" && got.Ballot.IsZero()
	if w.s.m.checkStateKnown(k) != nil {
		if !abstains {
			w.failf("the scan vouches for %q, whose write may or may not be on the disk: %+v", k, got)
		}
		return
	}
	if abstains && w.mayReportDamage(k) {
		return
	}
	rec, err := w.s.Head(w.ctx, k)
	if err == nil && !m.undetected {
		want := inventory.Summary{}
		if rec.Kind != register.None {
			want = index.EntryOf(k, &rec, 0, 0).Summary
		}
		if got != want {
			w.failf("the scan shows %q as %+v, but a read gives %+v", k, got, want)
		}
		return
	}
	// The file is damaged or lost, so only the model knows what was acknowledged.
	_, part := w.locate(k)
	mayBeGone := m.pendingClears > 0 || !m.purged.IsZero()
	if m.minBallotGen == w.s.m.state.parts[part].gen && got.Ballot.Less(m.minBallot) && !mayBeGone {
		w.failf("the scan shows %q as %+v, but ballot %v was acknowledged", k, got, m.minBallot)
	}
}

// settleIndex lets the indexer finish. The index must then be complete and right, and leave no other file behind.
func (w *simWorld) settleIndex() {
	w.s.requestIndexCheck()
	for i := 0; w.stepIndexer(); i++ {
		if i > 10_000 {
			w.failf("the indexer does not become idle: %+v", w.s.Status().Index)
			return
		}
	}
	if suspect := w.compareScans(); len(suspect) > 0 {
		w.failf("after all work is done, scans still call these leaves suspect: %v", suspect)
	}
	status := w.s.Status().Index
	if names := w.disk.Names(index.Dir); !status.Ready || len(names) != status.Runs && !w.index.hurt && w.fault == nil {
		w.failf("after all work is done, the index is %+v, and has the files %v", status, names)
	}
}
