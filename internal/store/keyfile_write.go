package store

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/keyfile"
	"github.com/estorajed/estorajed/internal/store/vfs"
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

// installInline writes the file of a record whose value is in memory.
func (s *Store) installInline(job fileJob, target string) error {
	rec := &job.item.Rec
	value := rec.Value.Inline
	buf := s.blocks.get()
	defer s.blocks.Put(buf)
	b := append(buf[:0], value...)
	b = keyfile.AppendTrailer(b, job.key, rec, keyfile.Checksums(value))
	if done, err := s.overwrite(target, b); done {
		return err
	}
	return s.replaceKeyFile(target, b)
}

// overwrite writes the new contents into the existing file. This costs a fraction of creating a new file and removing
// the old one. The journal holds the record until the next checkpoint. So if a crash tears the file, recovery can
// rewrite it before the first read. A concurrent reader detects the write through a sequence number, and retries (see
// Store.racedWithWrite and Store.readConsistent).
//
// overwrite returns false if the caller must replace the file instead:
//   - There is no file yet.
//   - The file's name is only a hash of the key. If a crash tore the contents, nothing would identify the key.
//   - The file is large, so a reader may be streaming it block by block.
//   - The file cannot be opened or written, for example because of a bad block under the old contents. A new file may
//     work.
//
// overwrite returns an error only if it fails to sync the file, or to close it after the sync.
func (s *Store) overwrite(target string, b []byte) (overwritten bool, err error) {
	if !key.IsDecodable(target[len(parent(target))+1:]) {
		return false, nil
	}
	f, err := s.fs.OpenReadWrite(target)
	if err != nil {
		return false, nil
	}
	size, err := f.Size()
	overwritten = err == nil && size <= register.InlineMax
	if overwritten {
		_, err = f.WriteAt(b, 0)
		if err == nil && size > int64(len(b)) {
			err = f.Truncate(int64(len(b)))
		}
		overwritten = err == nil
	}
	if overwritten && s.cfg.SyncEach {
		err = s.syncFile(f, target)
		return true, errors.Join(err, f.Close())
	}
	closed := f.Close() == nil
	return overwritten && closed, nil
}

// maxMkdirAttempts bounds how often a missing folder is created for one file. A second try is needed only if
// removeIfEmpty removed the folder again. But some file systems report 'not found' for a name that they cannot store.
// That error looks like a missing folder, so without a limit replaceKeyFile would retry forever.
const maxMkdirAttempts = 100

// replaceKeyFile writes a temporary file beside the target, then renames that file over the target. One shared folder
// for all temporary files would be slower. On ext4, files created in one folder share a region of the disk, and stay
// there after a rename. So all key files would crowd into that region. Searching it for free blocks would cost more
// than the rest of the write.
func (s *Store) replaceKeyFile(target string, b []byte) error {
	temp := tempPath(target)
	f, err := s.fs.Create(temp)
	if errors.Is(err, fs.ErrExist) { // left by a process that ended before the rename
		if err := s.removeFile(temp); err != nil {
			return err
		}
		f, err = s.fs.Create(temp)
	}
	for tries := 0; errors.Is(err, fs.ErrNotExist) && tries < maxMkdirAttempts; tries++ {
		if err := s.makeFolder(target); err != nil {
			return err
		}
		f, err = s.fs.Create(temp)
	}
	if err != nil {
		return err
	}
	err = s.writeAndClose(f, temp, b)
	if err == nil {
		err = s.fs.Rename(temp, target)
	}
	if err != nil {
		return errors.Join(err, s.removeFile(temp))
	}
	return nil
}

func (s *Store) writeAndClose(f vfs.File, name string, b []byte) error {
	_, err := f.WriteAt(b, 0)
	if err == nil && s.cfg.SyncEach {
		err = s.syncFile(f, name)
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// makeFolder creates the folders on the path to a key's file.
func (s *Store) makeFolder(target string) error {
	folder := parent(target)
	if strings.HasSuffix(folder, "/"+deletedDir) {
		if err := s.mkdir(parent(folder)); err != nil {
			return err
		}
	}
	return s.mkdir(folder)
}

func (s *Store) mkdir(dir string) error {
	if err := s.fs.Mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	s.dirty.add(parent(dir))
	return nil
}
