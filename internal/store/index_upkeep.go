package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/index"
)

const (
	indexWorkSpan      = 20 * time.Millisecond // the indexer works this long, and then rests for half the time
	indexRestMax       = time.Second
	indexRetryPause    = 5 * time.Second // after a step that failed
	indexCheckInterval = time.Second     // lets one check cover many cleared leaves
	// If an index is lost again within indexCalmPeriod, the pause before the next build doubles.
	indexCalmPeriod      = 10 * time.Minute
	indexRebuildPauseMin = time.Second
	indexRebuildPauseMax = 5 * time.Minute

	// Merges leave the disk's reserve alone. But checkpoints add runs on a full disk, too. So from indexRunsCrowded runs
	// on, a merge may borrow indexBorrowBytes until it has removed its sources.
	indexRunsCrowded = 32
	indexBorrowBytes = 4 << 20
)

// An indexer does the background work of the index: it builds, merges and checks. Both Store.Run and the simulations
// drive it by calling step.
type indexer struct {
	s       *Store
	write   func(context.Context, *item) error // Store.write, or its counterpart in a simulation
	pace    func() error                       // called between pieces of work; an error ends the step
	readers int                                // goroutines that read key files; 0 means the caller's own
	limits  buildLimits

	build      *indexBuild // nil unless one is under way
	builtAt    time.Time   // when the latest build began or ended
	buildPause time.Duration
	waited     bool // buildPause has passed
}

// runIndexer does the index's background work until ctx ends.
func (s *Store) runIndexer(ctx context.Context) {
	var began time.Time
	ix := &indexer{s: s, write: s.write, readers: buildReaders, limits: defaultBuildLimits(), pace: func() error {
		worked := time.Since(began)
		if worked < indexWorkSpan {
			return ctx.Err()
		}
		defer func() { began = time.Now() }()
		return sleep.For(ctx, min(worked/2, indexRestMax))
	}}
	defer ix.endBuild()
	working := false
	s.runWorker(ctx, s.indexWork, func() (bool, time.Duration) {
		if !working {
			began = time.Now()
		}
		more, pause := ix.step(ctx)
		working = more && pause == 0
		return more, pause
	})
}

// step does the most urgent piece of work. It returns whether there was any, and how long to pause before the next call.
func (ix *indexer) step(ctx context.Context) (more bool, pause time.Duration) {
	s := ix.s
	s.mu.RLock()
	l := s.m.index.live
	checkDue := l != nil && l.complete && l.checkDue
	s.mu.RUnlock()
	var err error
	switch {
	case l == nil:
		pause, err = ix.beginBuild()
	case checkDue:
		pause, err = indexCheckInterval, s.checkIndex(ix.pace)
	default:
		if more, err = s.mergeIndex(l, ix.pace); ix.build == nil && !more {
			return false, 0
		}
		if ix.build != nil && !errors.Is(err, index.ErrDamaged) {
			err = errors.Join(err, ix.continueBuild(ctx))
		}
	}
	switch {
	case err == nil:
		return true, pause
	case l != nil && (errors.Is(err, index.ErrDamaged) || errors.Is(err, errIndexWrong) || errors.Is(err, fs.ErrNotExist)):
		s.loseIndex(l, err)
		return true, 0
	case ctx.Err() == nil && !errors.Is(err, register.ErrStopped):
		s.reportIndexDelay(err)
	}
	return true, indexRetryPause
}

// reportIndexDelay reports the error of a step that will be repeated. It reports at most one in each indexCalmPeriod.
func (s *Store) reportIndexDelay(err error) {
	if isFull(err) && !errors.Is(err, register.ErrFull) {
		err = fmt.Errorf("%w: %w", register.ErrFull, err)
	}
	now := s.cfg.Clock()
	s.mu.Lock()
	if x := &s.m.index; x.live == nil || !x.live.complete {
		x.delay = err
	}
	report := now.Sub(s.indexDelayedAt) >= indexCalmPeriod
	if report {
		s.indexDelayedAt = now
	}
	s.mu.Unlock()
	if f := s.cfg.Events.IndexDelayed; f != nil && report {
		f(err)
	}
}

// mergeIndex carries out one merge, if one is due. It leaves out the runs beyond the saved checkpoint, because a restart
// needs a chain that ends exactly there.
func (s *Store) mergeIndex(l *liveIndex, pace func() error) (due bool, err error) {
	usage, _ := s.space.lastUsage()
	room := usage.Free - usage.ReserveBytes
	_, live := s.totals()
	s.mu.Lock()
	if l.fullMergeDue {
		l.fullMergeDue, live = false, 0 // as if all entries were dead
	}
	s.mu.Unlock()
	s.mu.RLock()
	runs := l.runs
	if len(runs) >= indexRunsCrowded {
		room = max(room, indexBorrowBytes)
	}
	for len(runs) > 0 && runs[len(runs)-1].To.Segment > s.m.index.saved {
		runs = runs[:len(runs)-1]
	}
	if runs = runs.NextMerge(live, room); runs == nil || s.m.index.live != l {
		s.mu.RUnlock()
		return false, nil
	}
	for _, r := range runs {
		r.Retain()
	}
	meta := l.meta(runs[0].From, runs[len(runs)-1].To, &s.m.state.trust)
	s.mu.RUnlock()
	defer runs.Release()
	merged, err := s.indexFolder().Write(meta, index.View{Runs: runs, Discarded: s.isEndedGeneration}, pace)
	if err != nil {
		return true, fmt.Errorf("merge files of the index: %w", err)
	}
	replace := func() {
		i := slices.Index(l.runs, runs[0])
		l.runs = slices.Concat(l.runs[:i], index.Runs{merged}, l.runs[i+len(runs):])
	}
	if s.installRun(l, merged, replace) {
		s.indexFolder().Delete(runs)
	}
	return true, nil
}

var errIndexWrong = errors.New("the index does not match the digest of the key files")

// requestIndexCheck makes the indexer call checkIndex, and merge all runs. That merge takes the names of purged keys off
// the disk, however few they are.
func (s *Store) requestIndexCheck() {
	s.mu.Lock()
	if l := s.m.index.live; l != nil {
		l.checkDue, l.fullMergeDue = true, true
	}
	s.mu.Unlock()
	notify(s.indexWork)
}

// checkIndex reads the whole index from the disk, and compares it with the digests of the same moment. The scrub ties
// the digests to the key files.
func (s *Store) checkIndex(pace func() error) error {
	var state snapshot
	var unverified map[inventory.LeafID]uint64
	s.mu.Lock()
	if l := s.m.index.live; l != nil {
		l.checkDue = false
	}
	s.mu.Unlock()
	l, view, err := s.viewIndex(func(l *liveIndex) { state, unverified = s.m.state.clone(), maps.Clone(l.unverified) })
	if err != nil {
		return nil // the index was lost meanwhile
	}
	defer view.Runs.Release()
	for _, r := range view.Runs {
		r.DropCache()
	}
	skipped, err := s.subtractIndex(&state, view, pace)
	if err != nil {
		return err
	}
	for part := range state.parts {
		for leaf, rest := range state.parts[part].leaves() {
			if rest != 0 && !skipped[inventory.LeafID{Partition: part, Leaf: leaf}] {
				return fmt.Errorf("%w in leaf %d of partition %d", errIndexWrong, leaf, part)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(l.unverified, func(leafID inventory.LeafID, addition uint64) bool {
		return unverified[leafID] == addition && !skipped[leafID]
	})
	return nil
}

// subtractIndex removes each entry's share from the digests, which leaves zeros if the index is right. It returns the
// leaves whose digest proves nothing. Each of them is or will become suspect, and is checked again once it is cleared.
func (s *Store) subtractIndex(state *snapshot, view index.View, pace func() error) (skipped map[inventory.LeafID]bool, err error) {
	skipped = make(map[inventory.LeafID]bool)
	for leafID := range state.trust.suspects {
		skipped[leafID] = true
	}
	for k, m := range state.trust.marks { // a rebuilt index has no ballot for these keys
		state.parts[m.part].xorLeaf(m.leaf, recordHash(s.hash(k), m.prior.Ballot))
		if !m.shareKnown {
			skipped[inventory.LeafID{Partition: m.part, Leaf: m.leaf}] = true
		}
	}
	view.Discarded = func(part int, gen uint32) bool { return part >= len(state.parts) || gen < state.parts[part].gen }
	return skipped, view.Each(pace, func(e *index.Entry) {
		if _, marked := state.trust.marks[e.Key]; !marked {
			hash := s.hash(e.Key)
			state.parts[e.Part].xorLeaf(leafOf(hash), recordHash(hash, e.Ballot))
		}
	})
}
