package store

import (
	"errors"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A checkpoint makes the key files durable, so that the journal's old segments (files) can be removed. A checkpoint
// goes through the phases below, in order.
type phase int

const (
	phaseIdle      phase = iota
	phaseCreating        // the next segment is being created
	phaseWaiting         // waiting for the current batch (journal write) to end; later batches go to the next segment
	phaseWriteback       // waiting until all records of the old segments are written to their key files
	phaseSyncing         // those files, and the index, are being made durable
	phaseSaving          // the snapshot (checkpointer.state) is being saved
	phaseDropping        // the old segments are being removed
)

func (p phase) String() string {
	return [...]string{"idle", "creating", "waiting", "filing", "syncing", "saving", "dropping"}[p]
}

// checkpointer is the part of the store's state machine that runs checkpoints, which limit the journal's size.
type checkpointer struct {
	phase     phase
	began     time.Time // when this checkpoint began; used only for Events.Checkpointed
	busy      bool      // the current phase's checkpointStep is running
	requested bool      // a checkpoint was requested although the segment is not full
	// fileFailed is true if a key file could not be written since phaseWriteback began. In that phase, the store
	// normally writes only the key files that the checkpoint waits for. After a failure, the disk may be full. So the
	// store also works on the other pending key files, because a deletion among them would free space.
	fileFailed  bool
	files       int              // how many phaseWriteback had to write when it began
	nextSegment uint64           // ID of the segment being created
	state       snapshot         // the state to save; copied when the journal switched to the new segment
	droppedEnd  journal.Position // the end of the last segment that was dropped
}

// A checkpointStep is one piece of work of a checkpoint. Its result is reported to stepDone.
type checkpointStep struct {
	phase    phase
	segment  uint64   // the segment to create
	snapshot snapshot // the state to save
	dropIDs  []uint64 // the segments to drop
}

// requestCheckpoint requests a checkpoint even if the segment is not full. It does nothing if the journal is empty.
func (m *machine) requestCheckpoint() {
	if m.entries > 0 {
		m.checkpoint.requested = true
	}
}

// runCheckpointStep runs the next checkpoint step, if one is due. It returns whether a step ran, and how long to pause
// before the next call.
func (s *Store) runCheckpointStep() (bool, time.Duration) {
	s.mu.Lock()
	st, ok := s.m.nextStep()
	if ok && st.phase == phaseCreating {
		s.m.checkpoint.began = time.Now()
	}
	s.mu.Unlock()
	if !ok {
		return false, 0
	}
	err := s.executeStep(st)
	s.finishStep(st, err)
	if retryable(err) {
		return true, retryPause
	}
	return true, 0
}

// nextStep returns the next step of a checkpoint, if one is due and none is under way.
func (m *machine) nextStep() (checkpointStep, bool) {
	c := &m.checkpoint
	if c.busy || m.failed != nil {
		return checkpointStep{}, false
	}
	switch c.phase {
	case phaseIdle:
		cur := m.currentSegment()
		if !c.requested && cur.end < m.limits.segmentBytes && cur.entries < m.limits.segmentEntries && !m.index.tableFull() {
			return checkpointStep{}, false
		}
		c.requested = false
		c.phase = phaseCreating
		c.nextSegment = cur.id + 1
	case phaseWaiting:
		return checkpointStep{}, false
	case phaseWriteback:
		if m.checkpointBacklog() > 0 {
			return checkpointStep{}, false
		}
		c.phase = phaseSyncing
	}
	c.busy = true
	st := checkpointStep{phase: c.phase, segment: c.nextSegment, snapshot: c.state}
	if c.phase == phaseDropping {
		for _, s := range m.segments[:len(m.segments)-1] {
			st.dropIDs = append(st.dropIDs, s.id)
		}
	}
	return st, true
}

// executeStep performs the disk I/O of one checkpoint step.
func (s *Store) executeStep(st checkpointStep) error {
	switch st.phase {
	case phaseCreating:
		return s.createSegment(st.segment)
	case phaseSyncing:
		s.flushIndex()
		return s.syncFiles()
	case phaseSaving:
		return s.saveCheckpoint(&st.snapshot)
	case phaseDropping:
		return s.dropSegments(st.dropIDs)
	}
	return fmt.Errorf("unexpected checkpoint phase %q", st.phase)
}

// createSegment creates a segment's file and allocates its space. The file and its space are durable before the first
// batch is written to it.
func (s *Store) createSegment(id uint64) error {
	name := journal.FileName(id)
	if err := s.removeFile(name); err != nil { // left by an interrupted attempt
		return err
	}
	f, err := s.fs.Create(name)
	if err != nil {
		return err
	}
	err = f.Allocate(s.cfg.segmentSize())
	if err == nil {
		err = s.syncFile(f, name)
	}
	if err == nil {
		err = s.syncDir(journal.Dir)
	}
	if err != nil {
		f.Close()
		return errors.Join(err, s.removeFile(name))
	}
	s.mu.Lock()
	s.segmentFiles[id] = f
	s.mu.Unlock()
	return nil
}

// dropSegments removes the segments that the saved checkpoint covers.
func (s *Store) dropSegments(ids []uint64) error {
	for _, id := range ids {
		s.mu.Lock()
		f := s.segmentFiles[id]
		delete(s.segmentFiles, id)
		s.mu.Unlock()
		if f != nil {
			f.Close()
		}
		if err := s.removeFile(journal.FileName(id)); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) finishStep(st checkpointStep, err error) {
	s.mu.Lock()
	s.m.stepDone(st, err == nil)
	s.updateStall(err)
	if err == nil {
		s.wakeWriters()
	}
	if err == nil && st.phase == phaseSaving {
		s.lastCheckpointAt = time.Now()
		notify(s.indexWork)
	}
	took := time.Since(s.m.checkpoint.began)
	s.mu.Unlock()
	notify(s.journalWork)
	notify(s.fileWork) // the checkpoint may now be waiting for key files to be written
	if err != nil && !retryable(err) && !errors.Is(err, register.ErrFailed) {
		err = s.fail(fmt.Errorf("checkpoint failed in phase %q: %w", st.phase, err))
	}
	if f := s.cfg.Events.Checkpointed; f != nil && (err != nil || st.phase == phaseDropping) {
		f(took, err)
	}
}

// stepDone records that a step was carried out. If ok is false, the step must be tried again.
func (m *machine) stepDone(st checkpointStep, ok bool) {
	c := &m.checkpoint
	c.busy = false
	if !ok {
		return
	}
	switch st.phase {
	case phaseCreating:
		c.phase = phaseWaiting
		m.switchSegment()
	case phaseSyncing:
		c.phase = phaseSaving
	case phaseSaving:
		c.phase = phaseDropping
		m.index.saved = c.state.firstSegment
		c.state = snapshot{}
	case phaseDropping:
		m.dropOldSegments()
		c.phase = phaseIdle
	}
}

// switchSegment directs batches to the next segment, once no batch of the old segment is under way. It also takes the
// snapshot of the store's state that the checkpoint will save. No batch is under way at that moment, so the snapshot
// covers exactly the entries of the old segments.
func (m *machine) switchSegment() {
	c := &m.checkpoint
	if c.phase != phaseWaiting || m.inFlight != nil {
		return
	}
	m.segments = append(m.segments, &segment{id: c.nextSegment})
	m.sealed = false
	c.state = m.state.clone()
	c.state.firstSegment = c.nextSegment
	m.index.freeze(&c.state)
	c.phase, c.fileFailed, c.files = phaseWriteback, false, m.checkpointBacklog()
}

// outrunsCheckpoint reports whether writers must wait for a checkpoint's key files. Otherwise they could fill the new
// segment, and then all stand still until the checkpoint ends. So the segment fills only as the files are written. A
// quarter is free at once, and another is left for the last phases.
func (m *machine) outrunsCheckpoint() bool {
	c, cur := &m.checkpoint, m.currentSegment()
	if c.phase != phaseWriteback || c.fileFailed || c.files == 0 {
		return false
	}
	filled := max(float64(cur.end)/float64(m.limits.segmentBytes), float64(cur.entries)/float64(m.limits.segmentEntries))
	return filled > 0.75-0.5*float64(m.checkpointBacklog())/float64(c.files)
}

// dropOldSegments removes the old segments from the machine's state.
func (m *machine) dropOldSegments() {
	old := m.segments[:len(m.segments)-1]
	for _, s := range old {
		m.liveBytes -= s.end
		m.entries -= s.entries
		m.checkpoint.droppedEnd = journal.Position{Segment: s.id, Offset: s.end}
	}
	m.segments = m.segments[len(m.segments)-1:]
}
