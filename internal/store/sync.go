package store

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// recentWrites tracks which records were written to key files since the file system was last synced as a whole.
//
// The kernel may fail to flush such a file to disk, and the failure is not reported until the next sync. Reads return
// the new contents while they are in the page cache. After eviction, reads return the old contents, which look valid
// but are out of date (Rebello and others, 'Can Applications Recover from fsync Failures?', ATC 2020). The sync that
// reports the failure may be minutes away. So every read of a key file consults recentWrites, and rejects a record that
// is older than the one last written.
type recentWrites struct {
	// Both maps are indexed by key hash. The journal's size limits the number of their entries.
	sinceSync  map[uint64]writtenRecord // written since the latest sync began
	beforeSync map[uint64]writtenRecord // written before the latest sync began; kept until the sync has succeeded
}

// A writtenRecord describes the record that was written to a key's file.
type writtenRecord struct {
	journal.Prior
	part int
}

// add notes that the item's file was written or removed.
func (r *recentWrites) add(it *item) {
	if it.Kind == journal.Purge || it.Kind == journal.MarkDamaged {
		delete(r.sinceSync, it.hash)
		delete(r.beforeSync, it.hash)
		return
	}
	if r.sinceSync == nil {
		r.sinceSync = make(map[uint64]writtenRecord)
	}
	r.sinceSync[it.hash] = writtenRecord{journal.PriorOf(&it.Rec), it.Part}
}

// lookup returns the ballot, kind and length of the record that was last written to the key's file. A file that holds
// an older record is outdated. The result is zero if the file was not written recently.
func (r *recentWrites) lookup(hash uint64) journal.Prior {
	if f, ok := r.sinceSync[hash]; ok {
		return f.Prior
	}
	return r.beforeSync[hash].Prior
}

// beginSync records the start of a sync of the whole file system.
func (r *recentWrites) beginSync() { r.beforeSync, r.sinceSync = r.sinceSync, nil }

// endSync records that the sync succeeded.
func (r *recentWrites) endSync() { r.beforeSync = nil }

// hasPartition reports whether any recently written file belongs to the partition.
func (r *recentWrites) hasPartition(part int) bool {
	for _, records := range []map[uint64]writtenRecord{r.sinceSync, r.beforeSync} {
		for _, f := range records {
			if f.part == part {
				return true
			}
		}
	}
	return false
}

func (r *recentWrites) discard(part int) {
	for _, records := range []map[uint64]writtenRecord{r.sinceSync, r.beforeSync} {
		maps.DeleteFunc(records, func(_ uint64, f writtenRecord) bool { return f.part == part })
	}
}

// syncAll ensures that everything written before the call is durable.
func (s *Store) syncAll() error {
	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	s.mu.Lock()
	// Do not sync again after a failure. The kernel reports an error only once, so a second sync would succeed even if
	// data was lost.
	if err := s.m.failed; err != nil {
		s.mu.Unlock()
		return fmt.Errorf("%w: %w", register.ErrFailed, err)
	}
	s.recent.beginSync()
	s.mu.Unlock()
	if err := s.fs.SyncAll(); err != nil {
		return s.fail(fmt.Errorf("sync the file system: %w", err)) // s.recent still lists the files that may be lost
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent.endSync()
	return nil
}

// syncPartition calls syncAll if a recently written file belongs to the partition.
func (s *Store) syncPartition(part int) error {
	s.mu.RLock()
	recent := s.recent.hasPartition(part)
	s.mu.RUnlock()
	if !recent {
		return nil
	}
	return s.syncAll()
}

// reportOutdated returns the error for a key file that is missing or lacks the latest write. It also requests a
// checkpoint, whose sync of the file system will reveal the cause. If the disk lost the write, the sync fails, and the
// next start recovers the record from the journal. If the sync succeeds, the file was changed outside the store.
func (s *Store) reportOutdated(folder string, k key.Key) error {
	s.mu.Lock()
	s.m.requestCheckpoint()
	s.mu.Unlock()
	notify(s.checkpointWork)
	return &register.DamageError{Where: s.keyPath(folder, k, register.Data), What: "the file is missing, or does not contain the latest write"}
}

// dirtyFolders are the folders whose directory entries a checkpoint must sync. They are tracked only if Config.SyncEach
// is set; otherwise one sync of the whole file system covers them.
type dirtyFolders struct {
	enabled bool
	mu      sync.Mutex
	set     map[string]bool
}

func (d *dirtyFolders) add(folder string) {
	if !d.enabled {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.set == nil {
		d.set = make(map[string]bool)
	}
	d.set[folder] = true
}

func (d *dirtyFolders) take() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	folders := slices.Sorted(maps.Keys(d.set))
	d.set = nil
	return folders
}

// syncFiles ensures that all key files written before the call are durable.
func (s *Store) syncFiles() error {
	if !s.cfg.SyncEach {
		return s.syncAll()
	}
	folders := s.dirty.take()
	for i, dir := range folders {
		err := s.fs.SyncDir(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist): // the folder was removed meanwhile
		case isResourceShortage(err):
			for _, dir := range folders[i:] {
				s.dirty.add(dir)
			}
			return err
		case err != nil:
			return s.fail(fmt.Errorf("sync %s: %w", dir, err))
		}
	}
	return nil
}

// syncFile and syncDir stop all writes if the sync fails, because the disk's state is then unknown.
func (s *Store) syncFile(f vfs.File, name string) error {
	if err := f.Sync(); err != nil {
		return s.fail(fmt.Errorf("sync %s: %w", name, err))
	}
	return nil
}

func (s *Store) syncDir(dir string) error {
	err := s.fs.SyncDir(dir)
	// A lack of descriptors, memory or permission only prevents opening the folder. No sync has failed in those cases,
	// so the store can go on writing.
	if err != nil && !isResourceShortage(err) && !errors.Is(err, fs.ErrPermission) {
		return s.fail(fmt.Errorf("sync %s: %w", dir, err))
	}
	return err
}
