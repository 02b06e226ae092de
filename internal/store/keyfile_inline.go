package store

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/keyfile"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// installInline writes the file of a record whose value is in memory.
func (s *Store) installInline(job fileJob, target string) error {
	rec := &job.item.Rec
	value := rec.Value.Inline
	buf := s.blocks.get()
	defer s.blocks.Put(buf)
	b := append(buf[:0], value...)
	b = keyfile.AppendTrailer(b, job.key, rec, keyfile.Checksums(value))
	if job.item.Prior.Kind != rec.Kind && s.createInPlace(target, b) {
		return nil
	}
	if done, err := s.overwrite(target, b); done {
		return err
	}
	return s.replaceKeyFile(target, b)
}

// createInPlace creates the file of a new key or tombstone under its final name, which saves a rename. It is safe for
// the same reasons as overwrite, and also refuses a name that is only a hash. It returns false if the caller must write
// the file in another way. With Config.SyncEach it always does, because a failed sync must not lead to a second try.
func (s *Store) createInPlace(target string, b []byte) (created bool) {
	if s.cfg.SyncEach || !namesKey(target) {
		return false
	}
	f, err := s.fs.Create(target)
	if err != nil {
		return false
	}
	if err := s.writeAndClose(f, target, b); err != nil {
		_ = s.removeFile(target) // if this fails, the next try overwrites the file
		return false
	}
	return true
}

// namesKey reports whether the path of a key file alone identifies the key.
func namesKey(path string) bool { return key.IsDecodable(path[len(parent(path))+1:]) }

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
	if !namesKey(target) {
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
