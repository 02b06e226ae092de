package store

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// load reads the checkpoint and the journal into the store's state machine, or initializes an empty data directory.
func (s *Store) load() (Recovered, error) {
	var stats Recovered
	if err := s.createLayout(); err != nil {
		return stats, err
	}
	for _, dir := range []string{".", journal.Dir} { // a killed process may have left these folders unsynced
		if err := s.syncDir(dir); err != nil {
			return stats, err
		}
	}
	if err := s.detectCaseFolding(); err != nil {
		return stats, err
	}
	state, err := s.loadCheckpoint(&stats)
	if err != nil {
		return stats, err
	}
	// The steps above tolerate a full disk. But a failed sync is fatal, even if the sync's error was 'disk full'.
	if s.m.failed != nil {
		return stats, fmt.Errorf("%w: %w", register.ErrFailed, s.m.failed)
	}
	segments, err := s.segmentIDs()
	if err != nil {
		return stats, err
	}
	s.m = newMachine(s.limits(), state)
	old, live := splitSegments(segments, state.firstSegment)
	if err := checkConsecutive(live, state.firstSegment); err != nil {
		return stats, err
	}
	parsed := make([]journal.Segment, 0, len(live))
	for _, id := range live {
		seg, err := s.readSegment(id, state.salt)
		if err != nil {
			return stats, err
		}
		stats.Bytes += seg.End
		stats.Torn += seg.TrailingBytes
		parsed = append(parsed, seg)
	}
	if err := journal.Trim(parsed); err != nil {
		return stats, err
	}
	s.loadIndex()
	if stats.Batches, stats.Entries, err = s.m.replay(parsed, s.hash); err != nil {
		return stats, err
	}
	stats.Segments, stats.Pending = len(live), len(s.m.slots)
	return stats, s.finishRecovery(segments[len(segments)-1]+1, old, &stats)
}

// segmentIDs lists the journal's segments in order. Any other file in the journal's folder is an error: someone may
// have renamed or compressed the newest segment. Ignoring that file would lose acknowledged writes.
func (s *Store) segmentIDs() ([]uint64, error) {
	names, err := s.fs.List(journal.Dir)
	if err != nil {
		return nil, err
	}
	var ids []uint64
	for _, name := range names {
		id, ok := journal.ParseFileName(name)
		if !ok {
			return nil, fmt.Errorf("%s/%s is not a journal segment: if it is a renamed or compressed segment, restore it; otherwise move it out of that folder", journal.Dir, name)
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids, nil
}

// splitSegments separates the journal segments that the checkpoint covers (old) from those to replay (live).
func splitSegments(ids []uint64, first uint64) (old, live []uint64) {
	i, _ := slices.BinarySearch(ids, first)
	return ids[:i], ids[i:]
}

// checkConsecutive checks that none of the segments to be replayed is missing. Segments are created one after the
// other, and only a checkpoint drops them.
func checkConsecutive(live []uint64, first uint64) error {
	for i := range max(len(live), 1) {
		if want := first + uint64(i); i >= len(live) || live[i] != want {
			return &journal.Error{File: journal.FileName(want), Offset: 0, Problem: "the file is missing"}
		}
	}
	return nil
}

// readSegment reads a segment from the disk, not from the page cache. After a failed sync, the page cache may hold data
// that never reached the disk. readSegment syncs the file before reading it, because recovered records must be durable
// before the store serves them.
func (s *Store) readSegment(id uint64, salt uint32) (journal.Segment, error) {
	f, err := s.fs.Open(journal.FileName(id))
	if err != nil {
		return journal.Segment{}, err
	}
	defer f.Close()
	if err := f.Sync(); err != nil {
		return journal.Segment{}, fmt.Errorf("sync %s: %w", journal.FileName(id), err)
	}
	f.DropCache()
	size, err := f.Size()
	if err != nil {
		return journal.Segment{}, err
	}
	seg, err := journal.Parse(id, salt, f, size)
	if err != nil {
		return journal.Segment{}, fmt.Errorf("read %s: %w", journal.FileName(id), err)
	}
	return seg, nil
}

// replay applies the entries of the segments to the state machine, which must already hold the checkpoint's state.
func (m *machine) replay(segments []journal.Segment, hash func(key.Key) uint64) (batches, entries int, err error) {
	for _, s := range segments {
		seg := &segment{id: s.ID, end: s.End}
		m.segments = append(m.segments, seg)
		m.liveBytes += s.End
		for _, b := range s.Chain {
			for e, err := range b.Entries() {
				if err == nil && e.Kind != journal.Ceiling && (uint(e.Part) >= uint(len(m.state.parts)) || uint(e.Leaf) >= leafCount) {
					err = fmt.Errorf("there is no leaf %d in partition %d", e.Leaf, e.Part)
				}
				if err != nil {
					return 0, 0, &journal.Error{File: journal.FileName(s.ID), Offset: b.At.Offset, Problem: err.Error()}
				}
				seg.entries++
				m.replayEntry(seg, e, hash)
				entries++
			}
			batches++
		}
		m.entries += seg.entries
	}
	for i := range m.gens {
		m.gens[i] = m.state.parts[i].gen
	}
	return batches, entries, nil
}

// replayEntry applies one entry during recovery. Each discard of a partition raises its generation number, and entries
// of older generations are ignored. For each key, the higher ballot wins.
func (m *machine) replayEntry(seg *segment, e journal.Entry, hash func(key.Key) uint64) {
	it := &item{Entry: e, segment: seg.id, recovered: true}
	if e.HasKey() {
		if e.Gen < m.state.parts[e.Part].gen {
			// This cannot happen: in the journal, a generation's entries all precede the discard that ends it.
			// The check is a safeguard: such an entry would bring back discarded records.
			return
		}
		s := m.slotFor(e.Key, e.Part)
		purge := e.Kind == journal.Purge
		switch {
		case s.durable == nil:
		case e.Kind == journal.MarkDamaged: // always applies, whatever the ballot of the key's record
		case purge && !e.Damaged && !e.Prior.Ballot.IsZero() && s.durable.Rec.Ballot != e.Prior.Ballot:
			return // the purge targeted an older record
		case !purge && !s.durable.Rec.Ballot.Less(e.Rec.Ballot):
			return
		}
		it.hash = hash(e.Key)
		s.last = it
		s.unsynced++
	}
	m.apply(it)
}

// finishRecovery creates the journal segment that this process will append to, and removes what recovery no longer
// needs. The removal must come after the replay, because only the replay shows which staged files are still needed (see
// clearStaging).
func (s *Store) finishRecovery(next uint64, old []uint64, stats *Recovered) error {
	m := s.m
	last := m.currentSegment()
	m.durable = journal.Position{Segment: last.id, Offset: last.end}
	m.lsn.Store(m.recoveredPosition().LSN())
	s.lastStageID.Store(next << 32) // above every id in the journal
	switch err := s.createSegment(next); {
	case err == nil:
		m.segments = append(m.segments, &segment{id: next})
		m.requestCheckpoint()
	case retryable(err): // reads work now; writes resume once the disk has space
		m.sealed, m.checkpoint.requested = true, true
		s.stallErr = err
	default:
		return err
	}
	if err := s.dropSegments(old); err != nil {
		return err
	}
	if err := s.clearStaging(stats); err != nil {
		return err
	}
	return s.queueOldFolders()
}

// recoveredPosition returns the journal position that determines the log sequence number (LSN) after a replay. The
// position is the end of the last entry, or the start of the first segment if the journal is empty.
//
// Every start creates an empty segment, which must not raise the LSN. When a node is restored from an old backup, its
// LSN drops, and that is how peers detect the restore. If each restart raised the LSN, restarts could hide the drop.
func (m *machine) recoveredPosition() journal.Position {
	for _, s := range slices.Backward(m.segments) {
		if s.entries > 0 {
			return journal.Position{Segment: s.id, Offset: s.end}
		}
	}
	return journal.Position{Segment: m.state.firstSegment, Offset: 0}
}

// clearStaging removes the staged files that no durable record refers to. A staged file holds a value that is too large
// for the journal.
func (s *Store) clearStaging(stats *Recovered) error {
	referenced := make(map[string]bool)
	for _, sl := range s.m.slots {
		if sl.durable != nil && sl.durable.Kind == journal.Staged {
			referenced[stagePath(sl.durable.Rec.Value.Stage)] = true
		}
	}
	names, err := s.fs.List(stagingDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		path := stagingDir + "/" + name
		if referenced[path] || !isStagingPath(path) {
			continue
		}
		if err := s.fs.Remove(path); err != nil {
			return err
		}
		stats.Staged++
	}
	return nil
}

// queueOldFolders queues the removal of the folders left by discarded partitions.
func (s *Store) queueOldFolders() error {
	names, err := listPartitionFolders(s.fs)
	if err != nil {
		return err
	}
	s.m.cleanups = nil // the loop below finds the obsolete folders again
	s.dirty.add(keysDir)
	for _, name := range names {
		s.dirty.add(keysDir + "/" + name) // a killed process may have left unsynced files in it
		part, gen, ok := parseFolder(name)
		if ok && part < len(s.m.state.parts) && gen < s.m.state.parts[part].gen {
			s.m.cleanups = append(s.m.cleanups, cleanupJob{folder: keysDir + "/" + name})
		}
	}
	return nil
}

func (s *Store) readFile(name string) ([]byte, error) {
	f, err := s.fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readAll(f, name)
}

func readAll(f vfs.File, name string) ([]byte, error) {
	size, err := f.Size()
	if err != nil {
		return nil, fmt.Errorf("size of %s: %w", name, err)
	}
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); err != nil && (n < len(b) || !errors.Is(err, io.EOF)) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return b, nil
}
