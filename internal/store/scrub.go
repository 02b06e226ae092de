package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// The scrub reads every key file once per Pace.Period and compares the files with their partition's digest. A digest is
// an array of hashes, called leaves, each of which covers a group of keys. The aim is to find damaged and missing files
// early, while other nodes still have good copies. The scrub reads from the disk, because the page cache could hide
// damage.
//
// The scrub goes through the partitions one after the other, one range of leaves at a time. Such a range is called a
// slice, and covers a few thousand files. Each slice is checked by one audit, which compares files with the digest
// while writes continue (see audit.go). Slices limit the scrub's memory use, and also how much work is repeated after a
// restart.
//
// The scrub journals a slice's findings before it saves its progress. So if a finding is lost in a power cut, the
// progress is lost too, and the slice is scrubbed again.

// Bounds of the scrub.
const (
	sliceFiles = 4096    // files in one slice, roughly
	sliceBytes = 1 << 30 // bytes in one slice, roughly

	progressName  = "scrub"
	progressTemp  = stagingDir + "/scrub"
	progressMagic = "estorajed scrub 1"
)

// MaxScrubRate caps a scrub's read rate, in bytes per second. Below the cap, the flag -scrub-period sets the pace.
const MaxScrubRate = 32 << 20

// A Pace sets how fast a scrub goes.
type Pace struct {
	Period         time.Duration // the time in which every file is read once
	BytesPerSecond int64         // read limit, at least scrubRateMin; with a low limit, Period may be exceeded
}

// A ScrubStatus is the progress of the scrub.
type ScrubStatus struct {
	Started  time.Time // when the latest pass began; zero if none has begun
	Finished time.Time // when the latest complete pass ended; zero if there is none
	Done     float64   // fraction of the partitions scrubbed in this pass; 1 when the pass is complete
	Files    int64     // files read in this pass
	Bytes    int64     // bytes read in this pass
	Damaged  int64     // files found damaged
	Suspects int64     // digest leaves found to have missing or outdated files
	Strays   int64     // unexpected files: not key files, or in the wrong partition's folder
}

// scrubber holds the progress of a scrub. Both Store.Scrub and the simulations drive it by calling step.
type scrubber struct {
	s       *Store
	write   func(context.Context, *item) error // Store.write, or its counterpart in a simulation
	status  ScrubStatus
	part    int    // the partition of the next slice
	leaf    int    // the first leaf of the next slice
	endLeaf int    // the end of the current slice's range of leaves, exclusive
	slice   *audit // nil between slices
}

// step checks one file, or finishes the current slice if no file is left. After an error, the next call restarts the
// slice.
func (sc *scrubber) step(ctx context.Context, pace func(bytes int64) error) (sliceDone, passDone bool, err error) {
	if sc.slice == nil {
		if err := sc.beginSlice(); err != nil {
			return false, false, err
		}
	}
	report, more, err := sc.slice.next(true, pace)
	switch {
	case err != nil:
	case more:
		err = sc.recordResult(ctx, &report, pace)
	default:
		err = sc.compareDigest(ctx)
	}
	if err == nil && more {
		return false, false, nil
	}
	sc.slice.close()
	sc.slice = nil
	if err != nil {
		return false, false, err
	}
	if passDone = sc.advance(); passDone {
		sc.s.requestIndexCheck()
	}
	return true, passDone, nil
}

// beginSlice starts the next slice. It first syncs recently written files. Their contents may still be only in the page
// cache, but the scrub must read them from the disk.
func (sc *scrubber) beginSlice() (err error) {
	if err := sc.s.syncPartition(sc.part); err != nil {
		return err
	}
	sc.endLeaf = min(sc.leaf+sc.sliceWidth(), leafCount)
	from, end := sc.leaf, sc.endLeaf
	sc.slice, err = sc.s.audit(sc.part, func(leaf int) bool { return from <= leaf && leaf < end })
	return err
}

// sliceWidth returns the number of leaves of one slice.
func (sc *scrubber) sliceWidth() int {
	sc.s.mu.RLock()
	p := &sc.s.m.state.parts[sc.part]
	files, bytes := p.Keys+p.Tombstones, p.Bytes
	sc.s.mu.RUnlock()
	// After files are lost, these counts may be wrong or even negative until the partition is recounted.
	numSlices := 1 + max(0, files/sliceFiles, bytes/sliceBytes)
	return max(1, int(leafCount/numSlices))
}

// advance moves on to the next slice. It returns true if no slice is left in this pass.
func (sc *scrubber) advance() (passDone bool) {
	sc.leaf = sc.endLeaf
	if sc.leaf < leafCount {
		return false
	}
	sc.part, sc.leaf = sc.part+1, 0
	return sc.part >= sc.s.cfg.Partitions
}

// recordResult adds the audit's result for one file to sc.status, and journals any damage.
func (sc *scrubber) recordResult(ctx context.Context, report *fileReport, pace func(bytes int64) error) error {
	events := &sc.s.cfg.Events
	if report.stray && sc.leaf == 0 { // every slice of a partition sees the same stray files; count them once
		sc.status.Strays++
		if events.Stray != nil {
			events.Stray(report.path)
		}
	}
	if !report.wanted && report.damage == nil {
		return nil
	}
	if pace != nil {
		if err := pace(fileOverhead); err != nil {
			return err
		}
	}
	if report.damage != nil {
		if found, err := sc.markDamaged(ctx, report); !found || err != nil {
			return err
		}
		sc.status.Damaged++
	}
	sc.status.Files++
	sc.status.Bytes += report.rec.Value.Length
	if events.Scrubbed != nil {
		events.Scrubbed(report.rec.Value.Length, report.damage)
	}
	return nil
}

// markDamaged journals that a copy is damaged. It returns false if the file should not be counted as damaged:
//   - The copy is already marked, or a write or discard is pending.
//   - A second check finds no damage.
//   - The file's key is unknown, and this is not the partition's first slice. Every slice sees such a file, so only the
//     first slice counts it.
func (sc *scrubber) markDamaged(ctx context.Context, report *fileReport) (found bool, err error) {
	s := sc.s
	damage, _ := errors.AsType[*register.DamageError](report.damage)
	// If the file's key is unknown, no copy can be marked. The damage is still detected: the audit leaves the file out
	// of the hashes that it computes, so one leaf will not match the digest.
	if report.key == "" {
		if sc.leaf > 0 {
			return false, nil
		}
	} else {
		err = s.recordDamage(ctx, report.key, sc.write)
		if errors.Is(err, errNothingToRecord) {
			hash, _ := s.cfg.Locate(report.key)
			s.mu.Lock()
			if !sc.slice.shares[hash].overridesFile {
				sc.slice.inconclusive[leafOf(hash)] = true
			}
			s.mu.Unlock()
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	s.mu.Lock()
	_, reported := s.damagedFiles[report.path]
	s.mu.Unlock()
	if f := s.cfg.Events.Damaged; f != nil && !reported {
		f(ctx, damage.Where, damage.What, FoundByScrub)
	}
	return true, nil
}

// compareDigest compares the digest with the files of a slice, after all of them have been read. A leaf that does not
// match becomes suspect: each of its keys is untrusted until it is rewritten.
func (sc *scrubber) compareDigest(ctx context.Context) error {
	s, a := sc.s, sc.slice
	s.mu.Lock()
	diffs, valid := a.differences()
	var changed []int // suspect leaves that have stale keys; see newRecheckItem
	for leafID := range s.m.state.trust.suspects {
		if valid && leafID.Partition == a.part && a.wanted(leafID.Leaf) && len(a.staleHashes(leafID.Leaf)) > 0 {
			changed = append(changed, leafID.Leaf)
		}
	}
	provisional := a.provisional
	s.mu.Unlock()
	slices.Sort(changed)
	for _, leaf := range changed {
		if err := sc.suspect(ctx, a.newRecheckItem(ctx, leaf)); err != nil {
			return err
		}
	}
	for leaf := range diffs {
		if diffs[leaf] == 0 {
			continue
		}
		if err := sc.suspect(ctx, a.newSuspectItem(ctx, leaf)); err != nil {
			return err
		}
	}
	if !provisional {
		return nil
	}
	// The audit assumed that the queued journal entries will become durable. To confirm that, queue a no-op entry
	// behind them and wait until it is durable.
	return sc.write(ctx, &item{Entry: journal.Entry{Kind: journal.Ceiling}, ctx: ctx})
}

// suspect journals a Suspect or Recheck entry, and reports the entry's leaf.
func (sc *scrubber) suspect(ctx context.Context, it *item) error {
	err := sc.write(ctx, it)
	if errors.Is(err, errNothingToRecord) {
		return nil
	}
	if err != nil {
		return err
	}
	sc.status.Suspects++
	if f := sc.s.cfg.Events.Suspected; f != nil {
		f(sc.slice.folder, it.Leaf)
	}
	return nil
}

// newSuspectItem returns the item that makes a leaf suspect, unless the leaf is already suspect.
func (a *audit) newSuspectItem(ctx context.Context, leaf int) *item {
	it := &item{Entry: journal.Entry{Kind: journal.Suspect, Part: a.part, Leaf: leaf}, ctx: ctx}
	it.check = func() error {
		m := a.s.m
		_, alreadySuspect := m.state.trust.suspects[inventory.LeafID{Partition: a.part, Leaf: leaf}]
		if alreadySuspect || a.discarded || a.inconclusive[leaf] || m.gens[a.part] != a.gen {
			return errNothingToRecord
		}
		return nil
	}
	return it
}

// newRecheckItem returns the item that makes some keys of a suspect leaf untrusted again. These keys became trusted
// when they were rewritten. But the audit has now found them stale: their files lack the latest write (see
// audit.staleHashes).
func (a *audit) newRecheckItem(ctx context.Context, leaf int) *item {
	it := &item{Entry: journal.Entry{Kind: journal.Recheck, Part: a.part, Leaf: leaf}, ctx: ctx}
	it.check = func() error {
		_, valid := a.differences()
		stale := a.staleHashes(leaf)
		if !valid || len(stale) == 0 {
			return errNothingToRecord
		}
		it.Hashes = stale[:min(len(stale), maxRecheckKeys)]
		return nil
	}
	return it
}
