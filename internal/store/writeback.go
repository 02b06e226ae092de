package store

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

const writebackIdleDelay = 100 * time.Millisecond // key files are written once the journal is idle this long

// A fileJob writes the key file of a durable record. Store.finishFile records the result.
type fileJob struct {
	key    key.Key
	item   *item
	folder string
}

// writeNextFile writes one key file. If none is due, it removes obsolete files instead (see cleanupJob). It returns
// whether to call it again, and how long to pause first.
func (s *Store) writeNextFile() (bool, time.Duration) {
	s.mu.Lock()
	due := s.m.filesDue(s.stopped || time.Since(s.lastBatchAt) > writebackIdleDelay)
	var job fileJob
	if due {
		job, due = s.m.nextFile(isFull(s.stallErr))
	}
	s.mu.Unlock()
	if !due {
		return s.cleanUpNext()
	}
	notify(s.fileWork) // another worker may take the next file
	start := time.Now()
	err := s.writeFile(job)
	s.finishFile(job, err)
	if f := s.cfg.Events.WrittenBack; f != nil {
		f(job.item.Rec.Value.Length, time.Since(start), err)
	}
	if retryable(err) {
		return true, retryPause
	}
	return true, 0
}

// filesDue reports whether it is time to write key files. This work is called writeback. While the journal is busy,
// writeback is deferred until the pending records (those not yet in key files) reach a memory limit. Deferring lets
// several writes of one key share a single file write, and leaves the CPU free for requests.
func (m *machine) filesDue(idle bool) bool {
	return idle || m.checkpoint.phase == phaseWriteback || m.overMemoryLimit()
}

// overMemoryLimit reports whether pending records use so much memory that writeback must start now.
func (m *machine) overMemoryLimit() bool {
	return int64(len(m.slots)) > m.limits.segmentEntries/4 || m.unwrittenBytes > m.limits.segmentBytes/4
}

// nextFile returns the job for the key that has waited longest for writeback.
//
// A checkpoint cannot drop old journal segments until their records are in key files. Meanwhile, new records go to the
// newest segment. If that segment fills up before the checkpoint ends, all writes stop. So while a checkpoint waits,
// nextFile picks only records from the old segments, and defers those in the newest segment. Deferring also saves file
// writes for hot keys. nextFile stops deferring if pending records take too much memory (see overMemoryLimit), or if a
// file write has failed (see checkpointer.fileFailed).
//
// On a full disk, deletions come first, because they free space for the other files.
func (m *machine) nextFile(diskFull bool) (fileJob, bool) {
	if diskFull {
		m.rotateToDeletion()
	}
	checkpointOnly := m.checkpoint.phase == phaseWriteback && !m.checkpoint.fileFailed && !m.overMemoryLimit()
	if checkpointOnly && m.checkpointBacklog() <= m.filesInFlight {
		return fileJob{}, false // every file that the checkpoint waits for is already being written
	}
	for tries := len(m.writebackQueue); tries > 0 && m.failed == nil; tries-- {
		k := m.writebackQueue[0]
		m.writebackQueue = m.writebackQueue[1:]
		s := m.slots[k]
		if s == nil || !s.enqueued {
			continue // discarded meanwhile
		}
		if checkpointOnly && s.durable != nil && s.durable.segment == m.currentSegment().id {
			m.writebackQueue = append(m.writebackQueue, k)
			continue
		}
		s.enqueued = false
		if s.durable == nil || s.writing != nil {
			continue
		}
		s.writing = s.durable
		m.filesInFlight++
		return fileJob{key: k, item: s.durable, folder: folderName(s.durable.Part, s.durable.Gen)}, true
	}
	if len(m.writebackQueue) == 0 {
		m.writebackQueue = nil
	}
	return fileJob{}, false
}

// rotateToDeletion rotates the writeback queue so that its first deletion, if any, is at the front. The skipped keys go
// to the end, so the next call need not look at them again.
func (m *machine) rotateToDeletion() {
	for range m.writebackQueue {
		if s := m.slots[m.writebackQueue[0]]; s != nil && s.durable != nil && s.writing == nil && s.durable.isDeletion() {
			return
		}
		m.writebackQueue = append(m.writebackQueue[1:], m.writebackQueue[0])
	}
}

// isDeletion reports whether the item's file job frees space.
func (it *item) isDeletion() bool {
	return it.Kind == journal.Purge || it.Rec.Kind == register.Tombstone
}

// checkpointBacklog returns how many files a checkpoint waits for.
func (m *machine) checkpointBacklog() (n int) {
	for _, s := range m.segments[:len(m.segments)-1] {
		n += s.unwritten
	}
	return n
}

// finishFile records the end of a fileJob. After a retryable error, the job is tried again. After any other error, the
// store takes no more writes.
func (s *Store) finishFile(job fileJob, err error) {
	s.mu.Lock()
	if err == nil {
		s.cacheWritten(job)
		if !s.cfg.SyncEach && job.item.Gen == s.m.state.parts[job.item.Part].gen {
			s.recent.add(job.item)
		}
	}
	s.m.fileDone(job, err == nil)
	if err != nil || !job.item.isDeletion() { // a successful deletion does not prove that the disk has space
		s.updateStall(err)
	}
	checkpointWaits := s.m.checkpoint.phase == phaseWriteback
	if s.writersWaiting && checkpointWaits && s.m.hasRoom() && (!s.m.outrunsCheckpoint() || s.m.checkpointBacklog() == 0) {
		s.wakeWriters()
	}
	s.mu.Unlock()
	if err != nil && !retryable(err) && !errors.Is(err, register.ErrFailed) {
		_ = s.fail(fmt.Errorf("write a key file: %w", err))
	}
	if checkpointWaits {
		notify(s.checkpointWork)
	}
}

// updateStall records whether writeback is stalled, for example by a full disk. During a stall the journal cannot be
// emptied. So when the journal is full, writers get an error instead of waiting. The caller holds mu.
func (s *Store) updateStall(err error) {
	if err != nil && retryable(err) {
		s.stallErr = err
		s.wakeWriters()
		return
	}
	s.stallErr = nil
}

// fileDone records the end of a fileJob. If ok is false, the file must be tried again.
func (m *machine) fileDone(job fileJob, ok bool) {
	m.filesInFlight--
	m.checkpoint.fileFailed = m.checkpoint.fileFailed || !ok
	s := m.slots[job.key]
	s.writing = nil
	switch {
	case s.durable == nil: // discarded meanwhile
	case ok && s.durable == job.item:
		m.segmentOf(job.item).unwritten--
		m.unwrittenBytes -= int64(len(job.item.Rec.Value.Inline))
		if s.last == job.item {
			s.last = nil
		}
		s.durable = nil
	default:
		m.enqueueFile(job.key, s)
	}
	if job.item.Kind == journal.Staged && s.durable != job.item {
		// The staged file is obsolete, if it is still there.
		m.cleanups = append(m.cleanups, cleanupJob{file: stagePath(job.item.Rec.Value.Stage)})
	}
	if job.item.Gen < m.state.parts[job.item.Part].gen {
		// The partition was discarded while the job ran. The job may have recreated the discarded folder.
		m.cleanups = append(m.cleanups, cleanupJob{folder: job.folder})
	}
	m.releaseSlot(job.key, s)
}

func (m *machine) enqueueFile(k key.Key, s *slot) {
	if s.writing == nil && !s.enqueued {
		s.enqueued = true
		m.writebackQueue = append(m.writebackQueue, k)
	}
}

// A cleanupJob removes something obsolete: the staged (temporary) file of a large value, or the folder of a discarded
// partition. The job is not urgent. If the process ends first, the next start finds the leftovers.
type cleanupJob struct {
	file   string
	folder string
}

func (s *Store) cleanUpNext() (bool, time.Duration) {
	s.mu.Lock()
	job, ok := s.m.nextCleanup()
	s.mu.Unlock()
	if !ok {
		return false, 0
	}
	more, err := s.cleanUp(job)
	switch {
	case err == nil && more:
		s.mu.Lock()
		s.m.requeueCleanup(job)
		s.mu.Unlock()
		return true, 0
	case err == nil:
		return true, 0
	case retryable(err) || errors.Is(err, syscall.ENOTEMPTY): // a file was being written there
		s.mu.Lock()
		s.m.requeueCleanup(job)
		s.mu.Unlock()
		return false, 0 // the cleanup is retried when a worker is next woken
	}
	_ = s.fail(fmt.Errorf("remove obsolete files: %w", err))
	return false, 0
}

func (m *machine) nextCleanup() (cleanupJob, bool) {
	if len(m.cleanups) == 0 || m.failed != nil {
		return cleanupJob{}, false
	}
	job := m.cleanups[0]
	m.cleanups = m.cleanups[1:]
	return job, true
}

// requeueCleanup puts an unfinished cleanup at the end of the queue.
func (m *machine) requeueCleanup(job cleanupJob) { m.cleanups = append(m.cleanups, job) }

// cleanupBatchSize is the number of files that a cleanup removes before it yields to writeback.
const cleanupBatchSize = 256

// cleanUp carries out a cleanupJob, or a part of it. If a folder has files that the store did not create, it keeps those
// files and the folder.
func (s *Store) cleanUp(job cleanupJob) (more bool, err error) {
	if job.file != "" {
		return false, s.removeFile(job.file)
	}
	hasStrays := false
	for _, dir := range []string{job.folder + "/" + deletedDir, job.folder} {
		var names []string
		err := s.fs.Walk(dir, func(name string) error {
			if !isKeyFileName(name) && !isTempName(name) {
				hasStrays = hasStrays || dir+"/"+name != job.folder+"/"+deletedDir
				return nil
			}
			if names = append(names, name); len(names) == cleanupBatchSize {
				return errCleanupLimit
			}
			return nil
		})
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil && !errors.Is(err, errCleanupLimit) {
			return false, err
		}
		for _, name := range names {
			if err := s.removeFile(dir + "/" + name); err != nil {
				return false, err
			}
		}
		if len(names) == cleanupBatchSize {
			return true, nil
		}
		if hasStrays {
			continue
		}
		if err := s.removeFile(dir); err != nil {
			return false, err
		}
	}
	return false, nil
}

var errCleanupLimit = errors.New("the cleanup reached its file limit")
