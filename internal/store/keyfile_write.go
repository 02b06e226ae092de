package store

import (
	"errors"
	"io/fs"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// writeFile writes or removes a key file, as the job requires. The file needs no sync of its own, because the journal
// holds the record until the next checkpoint.
func (s *Store) writeFile(job fileJob) error {
	err := s.runFileJob(job)
	if err != nil && s.isDiscarded(job.item) {
		return nil // the partition was discarded, so its folder may have been removed meanwhile
	}
	return err
}

func (s *Store) runFileJob(job fileJob) error {
	it := job.item
	if it.Kind == journal.Purge || it.Kind == journal.MarkDamaged {
		return s.unlink(job)
	}
	if it.recovered {
		newer, err := s.newerOnDisk(job)
		if newer || err != nil {
			return err
		}
	}
	if it.Damaged && !s.isRenamed(it) {
		if err := s.quarantine(job); err != nil {
			return err
		}
	}
	target := s.keyPath(job.folder, job.key, it.Rec.Kind)
	other := s.keyPath(job.folder, job.key, register.Tombstone)
	if it.Rec.Kind == register.Tombstone {
		other = s.keyPath(job.folder, job.key, register.Data)
	}
	err := s.install(job, target)
	if isFull(err) && it.mayHaveOtherFile && it.Rec.Kind == register.Tombstone {
		// Remove the value's file to make space for the tombstone's file. This is safe: the journal holds the
		// tombstone, and reads see it already.
		if err = s.removeFile(other); err == nil {
			err = s.install(job, target)
		}
	}
	if err != nil || !it.mayHaveOtherFile {
		return err
	}
	return s.removeOtherFile(it, target, other)
}

// removeOtherFile removes the key's file of the other kind: the value that a tombstone replaced, or the reverse.
func (s *Store) removeOtherFile(it *item, target, other string) error {
	if err := s.removeFile(other); err != nil {
		return err
	}
	if it.Rec.Kind != register.Tombstone {
		s.removeIfEmpty(parent(other))
	}
	s.dirty.add(parent(other))
	if it.recovered {
		return errors.Join(s.removeFile(tempPath(other)), s.removeFile(tempPath(target)))
	}
	return nil
}

// newerOnDisk compares the key's file with a record replayed from the journal. It returns true if the file has the
// higher ballot, and must therefore be kept. That happens only if an operator has restored the file by hand.
func (s *Store) newerOnDisk(job fileJob) (bool, error) {
	file, err := s.openKey(job.folder, job.key)
	var damage *register.DamageError
	if errors.As(err, &damage) || file == nil && err == nil {
		return false, nil // the file is torn or missing, so the journal's record wins
	}
	if err != nil {
		return false, err
	}
	defer file.Close()
	ballot := job.item.Rec.Ballot
	if job.item.Kind == journal.Purge {
		ballot = job.item.Prior.Ballot
	}
	return ballot.Less(file.Rec.Ballot), nil
}

// isDiscarded reports whether a journal entry's partition was discarded after the entry was written.
func (s *Store) isDiscarded(it *item) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return it.Gen < s.m.state.parts[it.Part].gen
}

// install stores the record in the key file at the target path.
func (s *Store) install(job fileJob, target string) error {
	var err error
	if job.item.Kind == journal.Staged {
		err = s.installStaged(job, target)
	} else {
		err = s.installInline(job, target)
	}
	if err == nil {
		s.dirty.add(parent(target))
	}
	return err
}

func (s *Store) installStaged(job fileJob, target string) error {
	if err := s.makeFolderDurable(job); err != nil {
		return err
	}
	err := s.fs.Rename(stagePath(job.item.Rec.Value.Stage), target)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if installed, err := s.isInstalled(job, target); installed || err != nil {
		return err // the file was already renamed, or checking the target failed
	}
	return s.installEmpty(job, target)
}

// makeFolderDurable makes a partition's folder durable before a staged file is renamed into it. A staged file holds the
// only copy of a value that is too large for the journal. If a power cut undid the folder's creation, the value would
// be lost.
func (s *Store) makeFolderDurable(job fileJob) error {
	s.mu.RLock()
	durable := s.durableGens[job.item.Part] == job.item.Gen
	s.mu.RUnlock()
	if durable {
		return nil
	}
	if err := s.mkdir(job.folder); err != nil {
		return err
	}
	if err := s.syncDir(keysDir); err != nil {
		return err
	}
	s.mu.Lock()
	s.durableGens[job.item.Part] = job.item.Gen
	s.mu.Unlock()
	return nil
}

// isInstalled reports whether the staged file was already renamed to target. It is called only when the staged file is
// gone. If target is damaged, isInstalled assumes that the rename happened, so that the store can keep running. Reads
// will report the damage.
func (s *Store) isInstalled(job fileJob, target string) (bool, error) {
	file, err := s.openFile(target, job.key, false)
	if isDamage(err) {
		return true, nil
	}
	if err != nil || file == nil {
		return false, err
	}
	defer file.Close()
	return file.Rec.Ballot == job.item.Rec.Ballot, nil
}

// isRenamed reports whether the item's staged file became the key file before the last restart. If so, the key file
// holds the new record and must not be quarantined. The damaged copy that the item replaces is already gone.
func (s *Store) isRenamed(it *item) bool {
	if it.Kind != journal.Staged || !it.recovered {
		return false
	}
	f, err := s.fs.Open(stagePath(it.Rec.Value.Stage))
	if err == nil {
		f.Close()
	}
	return errors.Is(err, fs.ErrNotExist)
}

// installEmpty puts an empty file in place of a value whose bytes this node has lost. Reads then report damage rather
// than a missing key, and the store can keep running. Any existing file holds an older record and is moved to
// quarantine.
func (s *Store) installEmpty(job fileJob, target string) error {
	if err := s.moveToQuarantine(job, job.item.Rec.Kind); err != nil {
		return err
	}
	f, err := s.fs.Create(target)
	if err != nil {
		return err
	}
	return f.Close()
}
