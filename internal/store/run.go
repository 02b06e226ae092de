package store

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Timing and limits of the store's background goroutines.
const (
	retryPause           = 500 * time.Millisecond // pause before a retryable operation is tried again
	housekeepingInterval = time.Second            // interval between rounds of housekeeping
	drainTimeout         = 20 * time.Second       // time limit for the last key files and the checkpoint at shutdown
	// The journal holds the bytes of values that were deleted or replaced since. They must be gone within a minute.
	segmentAgeMax = 30 * time.Second
)

// Run serves writes until ctx ends. It then refuses new ones, brings all key files up to date, runs a checkpoint to
// empty the journal, and returns. After a failed sync, the store refuses writes but still serves reads, and Run keeps
// running. Run never returns the sync error.
func (s *Store) Run(ctx context.Context) error {
	var g errgroup.Group
	workCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g.Go(func() error { s.runWorker(workCtx, s.journalWork, s.newBatchWriter()); return nil })
	for range s.cfg.FileWriters {
		g.Go(func() error { s.runWorker(workCtx, s.fileWork, s.writeNextFile); return nil })
	}
	g.Go(func() error { s.runWorker(workCtx, s.checkpointWork, s.runCheckpointStep); return nil })
	g.Go(func() error {
		s.runWorker(workCtx, s.markWork, func() (bool, time.Duration) { return s.markNextDamaged(workCtx, s.write), 0 })
		return nil
	})
	g.Go(func() error { s.runIndexer(ctx); return nil })
	g.Go(func() error { s.housekeeping(workCtx); return nil })
	<-ctx.Done()
	s.drain()
	stop()
	s.failQueued(register.ErrStopped)
	err := g.Wait()
	s.closeJournal()
	s.closeIndex()
	return err
}

// runWorker calls runOnce repeatedly while there is more to do, then waits for a signal on the wake channel. After a
// failure, runOnce may ask for a pause. runWorker then ignores signals, and calls runOnce again when the pause is over.
func (s *Store) runWorker(ctx context.Context, wake chan struct{}, runOnce func() (more bool, pause time.Duration)) {
	for ctx.Err() == nil {
		more, pause := runOnce()
		if more && pause == 0 {
			continue
		}
		wakeC, retryC := wake, (<-chan time.Time)(nil)
		if pause > 0 {
			wakeC, retryC = nil, time.After(pause)
		}
		select {
		case <-ctx.Done():
			return
		case <-wakeC:
		case <-retryC:
		}
	}
}

// drain refuses new writes and waits until all files are written and the journal is empty. It gives up if the store has
// failed or drainTimeout has elapsed. In both cases, records whose key files were not written remain in the journal.
func (s *Store) drain() {
	s.mu.Lock()
	s.stopped = true
	s.wakeWriters()
	s.mu.Unlock()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(drainTimeout); time.Now().Before(deadline); {
		s.mu.Lock()
		drained := s.m.isDrained()
		if !drained && s.m.idle() {
			s.m.requestCheckpoint()
		}
		s.mu.Unlock()
		if drained {
			return
		}
		s.notifyAll()
		<-tick.C
	}
}

func (s *Store) notifyAll() {
	notify(s.journalWork)
	notify(s.fileWork)
	notify(s.checkpointWork)
}

// wakeWriters wakes all writers that are waiting for room in the journal. The caller holds mu.
func (s *Store) wakeWriters() {
	if !s.writersWaiting {
		return
	}
	s.writersWaiting = false
	close(s.journalRoom)
	s.journalRoom = make(chan struct{})
}

// fail makes the store refuse all further writes. After a failed sync the disk's contents are unknown, and a second
// sync might succeed although data was lost.
func (s *Store) fail(err error) error {
	s.mu.Lock()
	first := s.m.failed == nil
	s.m.fail(err)
	s.wakeWriters()
	s.mu.Unlock()
	err = fmt.Errorf("%w: %w", register.ErrFailed, err)
	s.failQueued(err)
	if f := s.cfg.Events.Failed; f != nil && first {
		f(err)
	}
	return err
}

// failQueued fails all queued writes with the given error.
func (s *Store) failQueued(cause error) {
	s.mu.Lock()
	refused := s.m.takeQueue()
	s.mu.Unlock()
	for _, it := range refused {
		it.done <- s.abandonItem(it, cause)
	}
}

// housekeeping periodically checks the free space, and starts a checkpoint when the journal is idle or old. It also
// removes large values that were uploaded (staged) but never used by a record.
func (s *Store) housekeeping(ctx context.Context) {
	full := false
	for range sleep.Every(ctx, housekeepingInterval) {
		s.mu.Lock()
		isOld := s.m.checkpoint.phase == phaseIdle && time.Since(s.firstBatchAt) > segmentAgeMax
		if isOld || s.m.idle() && time.Since(s.lastBatchAt) > s.cfg.IdleCheckpoint {
			s.m.requestCheckpoint()
		}
		s.mu.Unlock()
		notify(s.checkpointWork)
		notify(s.fileWork)
		s.expireStaged()
		if s.space.refresh() != nil {
			continue
		}
		usage, nowFull := s.space.lastUsage()
		if nowFull != full {
			full = nowFull
			report := s.cfg.Events.SpaceAvailable
			if full {
				report = s.cfg.Events.Full
			}
			if report != nil {
				report(usage)
			}
		}
	}
}

// closeJournal closes the journal's open files (segments).
func (s *Store) closeJournal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, f := range s.segmentFiles {
		f.Close()
		delete(s.segmentFiles, id)
	}
}

// Abandon closes an open store without running it. It removes the empty journal segment that Open created, because a
// segment's disk space is allocated in advance. If each start left one behind, a node in a restart loop would fill its
// disk.
func (s *Store) Abandon() error {
	defer s.closeJournal()
	defer s.closeIndex()
	cur := s.m.currentSegment()
	if s.m.sealed || cur.end > 0 || len(s.m.segments) < 2 { // keep a sole segment, because a replay needs one
		return nil
	}
	return s.dropSegments([]uint64{cur.id})
}
