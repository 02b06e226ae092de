package store

import (
	"fmt"
	"runtime"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

const (
	maxRetainedBuffer = 2 * defaultBatchBytes // size in bytes of the largest batch buffer kept for reuse
	maxSyncedMembers  = 128                   // maximum length of Synced.Members
)

// newBatchWriter returns a function that writes one batch of queued entries to the journal and syncs it. The function
// first calls Gosched, so that runnable goroutines can queue their entries. Otherwise the first entry would get a sync
// of its own, and all others would wait for the next sync. Gosched costs nothing if no goroutine is runnable.
func (s *Store) newBatchWriter() func() (more bool, pause time.Duration) {
	var buf []byte
	return func() (bool, time.Duration) {
		runtime.Gosched()
		s.mu.Lock()
		b, ok := s.m.nextBatch()
		s.mu.Unlock()
		if !ok {
			return false, 0
		}
		buf = journal.EncodeBatch(buf, s.m.state.salt, b.header, b.entries()) // needs no lock: the salt is constant
		event, err := s.writeBatch(b, buf)
		s.finishBatch(b, int64(len(buf)), err)
		if f := s.cfg.Events.Synced; f != nil {
			f(event)
		}
		if cap(buf) > maxRetainedBuffer {
			buf = nil
		}
		return true, 0
	}
}

// nextBatch returns queued entries as one batch, unless another batch is in flight.
func (m *machine) nextBatch() (*batch, bool) {
	if m.inFlight != nil || len(m.queue) == 0 || m.failed != nil {
		return nil, false
	}
	n, bytes := 0, int64(0)
	for n < len(m.queue) && bytes < m.limits.batchBytes {
		bytes += m.queue[n].Size()
		n++
	}
	items := m.queue[:n:n]
	m.queue = m.queue[n:]
	if len(m.queue) == 0 {
		m.queue = nil // the batch owns the array now
	}
	m.batches++
	cur := m.currentSegment()
	m.inFlight = &batch{
		header: journal.Header{At: journal.Position{Segment: cur.id, Offset: cur.end}, Durable: m.durable, PrevSegmentEnd: m.prevSegmentEnd(), Number: m.batches},
		items:  items,
		bytes:  bytes,
	}
	return m.inFlight, true
}

// prevSegmentEnd returns the end of the previous segment.
func (m *machine) prevSegmentEnd() journal.Position {
	if len(m.segments) < 2 {
		return m.checkpoint.droppedEnd
	}
	s := m.segments[len(m.segments)-2]
	return journal.Position{Segment: s.id, Offset: s.end}
}

// writeBatch appends a batch to the journal with one write and one sync.
func (s *Store) writeBatch(b *batch, buf []byte) (Synced, error) {
	s.mu.RLock()
	f := s.segmentFiles[b.header.At.Segment]
	s.mu.RUnlock()
	ev := Synced{Batch: b.header.Number, Entries: len(b.items), Bytes: int64(len(buf)), Started: time.Now()}
	if s.cfg.Events.Synced != nil {
		for _, it := range b.items[:min(len(b.items), maxSyncedMembers)] {
			ev.Members = append(ev.Members, it.ctx)
		}
	}
	if s.cfg.Events.Durable != nil {
		for _, it := range b.items {
			it.waited = ev.Started.Sub(it.queuedAt)
		}
	}
	_, err := f.WriteAt(buf, b.header.At.Offset)
	written := time.Now()
	ev.Write = written.Sub(ev.Started)
	if err == nil {
		err = f.Sync()
	}
	ev.Sync = time.Since(written)
	if err != nil {
		err = fmt.Errorf("write %s: %w", journal.FileName(b.header.At.Segment), err)
	}
	ev.Err = err
	return ev, err
}

// finishBatch records the result of writeBatch, and sends that result to each caller with an entry in the batch.
func (s *Store) finishBatch(b *batch, length int64, writeErr error) {
	if writeErr != nil {
		s.mu.Lock()
		s.m.batchFailed()
		s.mu.Unlock()
		err := &register.UnknownError{Cause: s.fail(writeErr)}
		for _, it := range b.items {
			it.done <- err
		}
		return
	}
	now := s.cfg.Clock()
	s.mu.Lock()
	for _, it := range b.items {
		s.invalidate(it)
	}
	s.m.state.trust.now = now
	s.m.batchDone(length)
	for _, it := range b.items {
		if it.Kind == journal.Discard {
			gen := s.m.state.parts[it.Part].gen
			s.folders[it.Part] = folderName(it.Part, gen)
			s.generations[it.Part].Store(gen)
			s.recent.discard(it.Part)
		}
		if it.Kind == journal.ClearSuspect {
			notify(s.indexWork)
		}
	}
	s.lastBatchAt = time.Now()
	if b.header.At.Offset == 0 {
		s.firstBatchAt = s.lastBatchAt
	}
	if s.m.hasRoom() { // entries may have used less journal space than they reserved
		s.wakeWriters()
	}
	s.mu.Unlock()
	for _, it := range b.items {
		if f := s.cfg.Events.Durable; f != nil {
			f(it.ctx, b.header.Number, it.waited)
		}
		it.ctx = nil // otherwise the item would keep the request in memory until the key file is written
		it.done <- nil
	}
	notify(s.fileWork)
	notify(s.checkpointWork)
}

// invalidate drops the cached state that the item (a journal entry) makes stale. It also reports the item to each
// running audit (a check of key files). invalidate is called when the item becomes durable. The caller holds mu.
func (s *Store) invalidate(it *item) {
	for _, a := range s.audits {
		a.observe(it)
	}
	switch it.Kind {
	case journal.Put, journal.Staged, journal.Purge, journal.MarkDamaged:
		st := s.stripe(it.hash)
		st.seq++
		st.lastHead = nil
		if it.Rec.Kind == register.Tombstone {
			s.tombstones[it.Part].Store(tombstonesPossible)
		}
		// Do not cache the new record yet. cacheWritten does that once the key file is written. Several quick writes of
		// a key can then share one cache update.
		if s.cache != nil {
			s.cache.Invalidate(it.Key)
			s.heads.Invalidate(it.Key)
		}
	case journal.Discard, journal.ClearSuspect:
		for i := range s.stripes {
			s.stripes[i].seq++
			s.stripes[i].lastHead = nil
		}
		// Discarding a partition need not clear the cache. The discard raises the partition's generation number, and
		// reads ignore cached records of older generations.
		if s.cache != nil && it.Kind == journal.ClearSuspect {
			s.cache.InvalidateAll()
			s.heads.InvalidateAll()
		}
	}
}

// batchDone records that the batch in flight is durable. The length argument is the batch's size in the journal, in
// bytes. After this call, the batch's records may be read and acknowledged.
func (m *machine) batchDone(length int64) {
	b := m.inFlight
	m.inFlight = nil
	m.queuedBytes -= b.bytes
	cur := m.currentSegment()
	cur.end += length
	cur.entries += int64(len(b.items))
	m.liveBytes += length
	m.entries += int64(len(b.items))
	m.durable = journal.Position{Segment: cur.id, Offset: cur.end}
	m.lsn.Store(m.durable.LSN())
	for _, it := range b.items {
		it.segment = cur.id
		m.apply(it)
	}
	m.switchSegment()
}

// batchFailed ends the batch under way after its write or sync failed. The disk's state is unknown: the next start may
// still find the batch. The caller must make the store refuse all writes.
func (m *machine) batchFailed() { m.inFlight = nil }
