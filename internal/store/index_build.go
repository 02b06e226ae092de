package store

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/index"
)

// A build reads the trailers of all key files into one run, while writes continue. The writes go to the table from the
// moment at which the build begins. The built run becomes the oldest, so each of those writes wins over it.
//
// Like the scrub, the build compares each slice of files with the digest, and journals what it finds. So the new index
// never passes a damaged or lost file off as a key without a record.

const (
	buildReaders    = 16  // key files that are read at a time
	buildBatchFiles = 256 // key files between two calls of the pace function
)

// buildLimits bound the memory of a build.
type buildLimits struct {
	sliceFiles int64 // names of files in memory, roughly
	tableBytes int64 // entries in memory
}

func defaultBuildLimits() buildLimits { return buildLimits{sliceFiles: 64 << 10, tableBytes: 8 << 20} }

// An indexBuild holds the progress of a build.
type indexBuild struct {
	live   *liveIndex
	to     index.Checkpoint // where the built run ends
	began  time.Time
	sorter index.Sorter
	scrub  scrubber // holds the position, and journals the findings
	files  int64    // in the finished slices
}

// beginBuild removes the old index and starts the next. If builds follow each other closely, it first asks for a pause.
func (ix *indexer) beginBuild() (pause time.Duration, err error) {
	s := ix.s
	ix.endBuild()
	if err := s.indexFolder().Reset(); err != nil {
		return 0, fmt.Errorf("empty the folder of the index: %w", err)
	}
	now := s.cfg.Clock()
	switch {
	case ix.waited:
	case now.Sub(ix.builtAt) < indexCalmPeriod:
		ix.waited, ix.buildPause = true, min(max(2*ix.buildPause, indexRebuildPauseMin), indexRebuildPauseMax)
		return ix.buildPause, nil
	default:
		ix.buildPause = 0
	}
	ix.waited, ix.builtAt = false, now
	s.mu.Lock()
	x := &s.m.index
	x.live, x.delay = newLiveIndex(x.latest.Segment), nil
	ix.build = &indexBuild{live: x.live, to: x.latest, began: now, scrub: scrubber{s: s}}
	cause := x.err
	s.mu.Unlock()
	ix.build.sorter = index.Sorter{Folder: s.indexFolder(), Discarded: s.isEndedGeneration, TableBytes: ix.limits.tableBytes, Reserve: func(bytes int64) error {
		if err := s.space.refresh(); err != nil {
			return err
		}
		// Without an index, nobody can delete by prefix to make room. So a small one may borrow from the reserve.
		if usage, _ := s.space.lastUsage(); bytes <= indexBorrowBytes && usage.Free >= 2*indexBorrowBytes {
			return nil
		}
		return s.space.check(bytes, 1)
	}}
	if f := s.cfg.Events.IndexBuilding; f != nil {
		f(cause)
	}
	return 0, nil
}

func (ix *indexer) endBuild() {
	if ix.build != nil {
		ix.build.sorter.Close()
		ix.build = nil
	}
}

// continueBuild reads one slice of files, or finishes the build. After an error, the next call repeats that work.
func (ix *indexer) continueBuild(ctx context.Context) error {
	s, b := ix.s, ix.build
	if b.scrub.part == s.cfg.Partitions {
		return ix.finishBuild()
	}
	if err := ix.readSlice(ctx); err != nil {
		return fmt.Errorf("build the index: %w", err)
	}
	b.scrub.advance()
	_, total := s.totals()
	s.mu.Lock()
	if s.m.index.live == b.live {
		s.m.index.delay = nil
		s.m.index.done = max(s.m.index.done, min(float64(b.files)/float64(max(total, 1)), 0.99))
	}
	s.mu.Unlock()
	return ix.pace()
}

func (ix *indexer) readSlice(ctx context.Context) error {
	s, b, sc := ix.s, ix.build, &ix.build.scrub
	tally := s.Tally(sc.part)
	width := max(1, int(leafCount/(1+max(0, tally.Keys+tally.Tombstones)/ix.limits.sliceFiles)))
	from, end := sc.leaf, min(sc.leaf+width, leafCount)
	a, err := s.audit(sc.part, func(leaf int) bool { return from <= leaf && leaf < end })
	if err != nil {
		return err
	}
	defer a.close()
	a.useCache, sc.slice, sc.endLeaf, sc.write = true, a, end, ix.write
	for files := range slices.Chunk(withoutHiddenTombstones(a.files), buildBatchFiles) {
		if err := ix.addFiles(ctx, a, files); err != nil {
			return err
		}
	}
	// The files of these keys may have been outdated, half written or on their way to another folder.
	s.mu.RLock()
	pending := slices.Concat(slices.Sorted(maps.Keys(a.inMemory)), a.touched)
	s.mu.RUnlock()
	for _, k := range pending {
		if err := ix.addKey(ctx, a, k); err != nil {
			return err
		}
	}
	if err := sc.compareDigest(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b.files += int64(len(a.shares))
	for leaf := from; leaf < end && s.m.state.parts[a.part].gen == a.gen; leaf++ {
		leafID := inventory.LeafID{Partition: a.part, Leaf: leaf}
		lacksFiles := s.m.state.trust.suspects[leafID] != nil
		if lacksFiles || a.inconclusive[leaf] || s.m.gens[a.part] != a.gen { // a queued discard may never become durable
			s.m.index.distrust(leafID)
		}
	}
	return nil
}

// withoutHiddenTombstones drops each tombstone file whose key has a value file, too. Reads ignore such a tombstone.
func withoutHiddenTombstones(files []listedFile) []listedFile {
	values := make(map[string]bool)
	for _, f := range files {
		if f.kind == register.Data && files[0].kind == register.Tombstone { // tombstones come first
			values[f.name] = true
		}
	}
	return slices.DeleteFunc(files, func(f listedFile) bool { return f.kind == register.Tombstone && values[f.name] })
}

// addFiles adds an entry for each key file, and journals the damage that it finds.
func (ix *indexer) addFiles(ctx context.Context, a *audit, files []listedFile) error {
	reports, err := a.checkTrailers(files, ix.readers)
	if err != nil {
		return err
	}
	for i := range reports {
		r := &reports[i]
		if r.damage != nil {
			if _, err := ix.build.scrub.markDamaged(ctx, r); err != nil {
				return err
			}
		}
		if r.wanted {
			ix.add(a, r.key, &r.rec, r.damage)
		}
	}
	if err := ix.build.sorter.Spill(ix.pace); err != nil {
		return err
	}
	return ix.pace()
}

// addKey adds an entry for the record that a read of the key finds now.
func (ix *indexer) addKey(ctx context.Context, a *audit, k key.Key) error {
	rec, err := ix.s.Head(ctx, k)
	if ignoreDamage(err) != nil {
		return err
	}
	ix.add(a, k, &rec, err)
	return ix.build.sorter.Spill(ix.pace)
}

func (ix *indexer) add(a *audit, k key.Key, rec *register.Record, damage error) {
	e := index.EntryOf(k, rec, a.part, a.gen)
	if damage != nil {
		e = index.Unknown(k, a.part, a.gen)
	}
	ix.build.sorter.Add(&e)
}

// checkTrailers reads the trailers of files with the given number of goroutines. With none, it reads them itself.
func (a *audit) checkTrailers(files []listedFile, readers int) ([]fileReport, error) {
	reports := make([]fileReport, len(files))
	var taken atomic.Int64
	read := func() (err error) {
		for i := taken.Add(1) - 1; i < int64(len(files)) && err == nil; i = taken.Add(1) - 1 {
			reports[i], err = a.checkFile(files[i], false, nil)
		}
		return err
	}
	if readers == 0 {
		return reports, read()
	}
	var g errgroup.Group
	for range min(readers, len(files)) {
		g.Go(read)
	}
	return reports, g.Wait()
}

// finishBuild writes the built run, which completes the index.
func (ix *indexer) finishBuild() error {
	s, b, l := ix.s, ix.build, ix.build.live
	s.mu.RLock()
	meta := l.meta(0, b.to, &s.m.state.trust)
	s.mu.RUnlock()
	run, err := b.sorter.Finish(meta, ix.pace)
	if err != nil {
		return fmt.Errorf("build the index: %w", err)
	}
	ix.endBuild()
	ix.builtAt = s.cfg.Clock()
	installed := s.installRun(l, run, func() {
		l.runs, l.complete = slices.Concat(index.Runs{run}, l.runs), true
		s.m.index.err, s.m.index.delay = nil, nil
	})
	if f := s.cfg.Events.IndexBuilt; f != nil && installed {
		entries, _ := index.Runs{run}.Size()
		f(entries, ix.builtAt.Sub(b.began))
	}
	return nil
}
