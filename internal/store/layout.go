package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/keyfile"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// Layout of the data directory:
//
//	checkpoint                  the state from which journal replay starts (see snapshot)
//	checkpoint.copy             a copy of the checkpoint
//	scrub                       the progress of the scrub, the background check of all key files
//	folded                      empty; marks the file system as case-insensitive (see detectCaseFolding)
//	journal/0000000000000001    segments
//	index/FROM-TO               the sorted index of the keys; derived from the key files (see package index)
//	keys/p0311.g7/k-NAME        values of partition 311, generation 7
//	keys/p0311.g7/deleted/k-NAME  tombstones of the same partition
//	keys/p0311.g7/tkNAME        a temporary file, to be renamed
//	staging/                    large values: u-ID until a record refers to them, then s-ID
//	quarantine/                 files that were found damaged, or superseded by another file of the same key
//
// Any other name is a stray, such as .DS_Store or lost+found. The store ignores strays and leaves them in place.
// The exception is journal/: a stray there prevents the store from starting (see segmentIDs).
const (
	checkpointName   = "checkpoint"
	checkpointCopy   = "checkpoint.copy"
	checkpointTemp   = "staging/checkpoint"
	foldedMarkerName = "folded"
	keysDir          = "keys"
	stagingDir       = "staging"
	quarantineDir    = "quarantine"
	deletedDir       = "deleted"
)

// nameMax is the longest file name that file systems accept, in bytes (NAME_MAX).
const nameMax = 255

// folderName returns the path of a partition's folder. gen is the partition's generation, a number that rises whenever
// its records are discarded.
func folderName(part int, gen uint32) string {
	b := make([]byte, 0, 32)
	b = append(b, keysDir+"/p"...)
	for width := 1000; width > part && width > 1; width /= 10 {
		b = append(b, '0')
	}
	b = strconv.AppendInt(b, int64(part), 10)
	b = append(b, ".g"...)
	return string(strconv.AppendUint(b, uint64(gen), 10))
}

// parseFolder parses a folder's name, the last element of a path from folderName.
func parseFolder(name string) (part int, gen uint32, ok bool) {
	left, right, found := strings.Cut(name, ".g")
	if !found || !strings.HasPrefix(left, "p") {
		return 0, 0, false
	}
	p, err := strconv.ParseUint(left[1:], 10, 31)
	if err != nil {
		return 0, 0, false
	}
	g, err := strconv.ParseUint(right, 10, 32)
	return int(p), uint32(g), err == nil && folderName(int(p), uint32(g)) == keysDir+"/"+name
}

// listPartitionFolders returns the names in keys/, without strays.
func listPartitionFolders(fsys vfs.FS) ([]string, error) {
	names, err := fsys.List(keysDir)
	return slices.DeleteFunc(names, func(name string) bool {
		_, _, ok := parseFolder(name)
		return !ok
	}), err
}

// keyPath returns the path of a key's file. Values and tombstones are kept in different folders.
func (s *Store) keyPath(folder string, k key.Key, kind register.Kind) string {
	if kind == register.Tombstone {
		folder += "/" + deletedDir
	}
	return folder + "/" + s.fileName(k)
}

func (s *Store) fileName(k key.Key) string {
	if s.caseInsensitive {
		return key.FoldedName(k)
	}
	return key.FileName(k)
}

// isInternalName reports whether a name in a partition's folder is the tombstone folder or a temporary file.
func isInternalName(name string) bool { return name == deletedDir || isTempName(name) }

func isKeyFileName(name string) bool {
	_, _, err := key.FromFileName(name)
	return err == nil
}

// isTempName reports whether name is the last element of a path from tempPath.
func isTempName(name string) bool {
	return len(name) > 2 && name[0] == 't' && isKeyFileName(name[1:2]+"-"+name[2:])
}

// isStagingPath reports whether path is one that the store uses in staging/.
func isStagingPath(path string) bool {
	_, text, _ := strings.Cut(path, "-")
	id, err := register.ParseStamp(text)
	return path == checkpointTemp || path == progressTemp || err == nil && (path == uploadPath(id) || path == stagePath(id))
}

// uploadPath returns the path of a staged value that no record refers to yet.
func uploadPath(id register.Stamp) string { return stagingDir + "/u-" + id.String() }

// stagePath returns the path of a staged value once a record refers to it. The file is already a complete key file, and
// only needs to be renamed.
//
// No id is used twice, so the delayed removal of an old staged file cannot delete a newer one. An upload can arrive
// twice, so its id will not do: the store counts these files itself (see Store.lastStageID). Its ids name no node, and
// so differ from the uploads' ids, which the journal of an older release may hold.
func stagePath(id register.Stamp) string { return stagingDir + "/s-" + id.String() }

// tempPath returns the temporary path at which a key file is written before it is renamed to target. The path is in the
// same folder as target, and no other key uses it.
func tempPath(target string) string {
	i := strings.LastIndexByte(target, '/') + 1
	return target[:i] + "t" + target[i:i+1] + target[i+2:]
}

func parent(name string) string { return name[:strings.LastIndexByte(name, '/')] }

func (s *Store) removeFile(name string) error {
	if err := s.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeIfEmpty removes a folder of tombstones if it is empty. It relies on Remove failing for a non-empty folder.
// Keeping an empty folder in every partition would use more inodes than the tombstones themselves.
func (s *Store) removeIfEmpty(folder string) {
	if s.fs.Remove(folder) == nil {
		s.dirty.add(parent(folder))
	}
}

// errIncompleteDataDir reports that a file or folder is missing from an initialized data directory.
var errIncompleteDataDir = errors.New("a part of the data directory is missing: restore the data directory from a backup, or start with an empty directory")

// createLayout creates the folders that are missing. In a directory that was initialized before, a missing checkpoint,
// keys/ or journal/ is an error.
func (s *Store) createLayout() error {
	initialized := s.cfg.Existing
	f, err := s.fs.Open(checkpointName)
	switch {
	case err == nil:
		initialized = true
		f.Close()
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case initialized:
		return s.missingCheckpointError()
	}
	for _, dir := range []string{keysDir, journal.Dir, stagingDir, quarantineDir} {
		if initialized && (dir == keysDir || dir == journal.Dir) {
			if _, err := s.fs.List(dir); errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s/: %w", dir, errIncompleteDataDir)
			}
		}
		if err := s.fs.Mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// missingCheckpointError returns the error for a missing checkpoint. If nothing else is missing, it tells the operator
// to restore the checkpoint from its copy.
func (s *Store) missingCheckpointError() error {
	b, err := s.readFile(checkpointCopy)
	if err == nil {
		_, err = decodeSnapshot(b)
	}
	for _, dir := range []string{keysDir, journal.Dir} {
		if err == nil {
			_, err = s.fs.List(dir)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", checkpointName, errIncompleteDataDir)
	}
	return fmt.Errorf("the file %[1]s is missing from the data directory, but a backup copy exists: in that directory, copy %[2]s to %[1]s", checkpointName, checkpointCopy)
}

func (s *Store) createFirstCheckpoint() (snapshot, error) {
	segments, err := s.segmentIDs()
	if err != nil {
		return snapshot{}, err
	}
	folders, err := listPartitionFolders(s.fs)
	if err != nil {
		return snapshot{}, err
	}
	if len(folders) > 0 {
		return snapshot{}, fmt.Errorf("%s: %w", checkpointName, errIncompleteDataDir)
	}
	for _, id := range segments { // left by a first start that was interrupted
		seg, err := s.readSegment(id, 0)
		if err != nil {
			return snapshot{}, err
		}
		if seg.TrailingBytes > 0 || len(seg.Chain) > 0 {
			return snapshot{}, fmt.Errorf("%s: %w", checkpointName, errIncompleteDataDir)
		}
		if err := s.fs.Remove(journal.FileName(id)); err != nil {
			return snapshot{}, err
		}
	}
	state := snapshot{firstSegment: 1, salt: s.cfg.Salt(), parts: make([]partition, s.cfg.Partitions)}
	for i := range state.parts {
		state.parts[i].gen = 1
	}
	if err := s.createSegment(1); err != nil {
		return snapshot{}, err
	}
	return state, s.saveCheckpoint(&state)
}

// Some file systems treat 'Foo' and 'foo' as the same name. This applies to macOS and Windows, even inside a container,
// and is an option of ext4 and XFS. On such a file system, a key with a capital letter gets a file name made from the
// key's hash. This keeps 'Foo' and 'foo' in separate files.

// detectCaseFolding finds out whether the file system ignores case, and renames key files to the matching naming
// scheme. Files may follow the wrong scheme if the directory was copied from another file system, or written by a
// release without this check. A marker file (foldedMarkerName) records that the directory uses case-insensitive names.
func (s *Store) detectCaseFolding() error {
	_, err := s.fs.List(strings.ToUpper(journal.Dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.caseInsensitive = err == nil
	hasMarker, err := s.hasFoldedMarker()
	if err != nil || !s.caseInsensitive && !hasMarker {
		return err
	}
	if s.caseInsensitive && !hasMarker {
		if err := s.createFoldedMarker(); err != nil {
			return err
		}
	}
	folders, err := listPartitionFolders(s.fs)
	if err != nil {
		return err
	}
	for _, name := range folders {
		folder := keysDir + "/" + name
		for _, dir := range []string{folder, folder + "/" + deletedDir} {
			if err := s.fixFileNames(folder, dir); err != nil {
				return err
			}
		}
	}
	// Make the renames durable before any key is written. Otherwise a power cut could bring back a key's old file
	// beside its newer one.
	if err := s.syncFiles(); err != nil {
		return err
	}
	if s.caseInsensitive {
		return nil
	}
	// Remove the marker only after the sync. Once the marker is gone, no later start would redo a lost rename.
	return s.removeFile(foldedMarkerName)
}

func (s *Store) hasFoldedMarker() (bool, error) {
	f, err := s.fs.Open(foldedMarkerName)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, f.Close()
}

// createFoldedMarker creates the marker file foldedMarkerName. It runs before any key file gets a case-insensitive
// name. On a full disk, the store starts without the marker, and the next start tries again.
func (s *Store) createFoldedMarker() error {
	f, err := s.fs.Create(foldedMarkerName)
	if err == nil {
		err = errors.Join(f.Close(), s.syncDir("."))
	}
	if err != nil && !retryable(err) {
		return err
	}
	return nil
}

// fixFileNames makes the name of each file in dir match the key inside the file. dir is either the partition's folder
// or the tombstone folder inside it. Name and contents may disagree if two keys that differ only in case once shared a
// file.
//
// A damaged file is renamed too, so that reads report the key as damaged, not as missing. The key cannot be read from
// such a file, so it is taken from the file's name. If that name is a hash, the key is unknown and the name stays.
func (s *Store) fixFileNames(folder, dir string) error {
	names, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	s.dirty.add(dir) // even if all names are right: an interrupted start may have left its renames unsynced
	for _, name := range names {
		k, known, err := key.FromFileName(name)
		if err != nil || known && s.fileName(k) == name || !known && s.caseInsensitive {
			continue
		}
		t, err := s.peekTrailer(dir + "/" + name)
		if err != nil {
			return err
		}
		if t != nil {
			k = t.Key
			known = name == key.HashedName(k) || strings.EqualFold(name, key.FileName(k)) // false for strays: "k-Foo~"
		}
		if !known || s.fileName(k) == name {
			continue
		}
		if err := s.renameKeyFile(folder, dir+"/"+name, k, t); err != nil {
			return err
		}
	}
	return nil
}

// renameKeyFile gives k's file the name that this file system needs. t is the file's trailer, or nil if it is damaged.
//
// The key may have a value or tombstone under that name already. For example, this release stores 'Foo' under a hashed
// name. After a downgrade, the older release overlooks that file and writes a second one, k-Foo.
//
// If a key has two files, the one with the higher ballot stays, and the other moves to quarantine. A damaged file
// counts as the newer one, so that reads report damage instead of a record that may be outdated.
func (s *Store) renameKeyFile(folder, from string, k key.Key, t *keyfile.Trailer) error {
	for _, kind := range []register.Kind{register.Data, register.Tombstone} {
		rival := s.keyPath(folder, k, kind)
		if s.caseInsensitive && strings.EqualFold(rival, from) {
			continue // both names lead to the same file
		}
		r, err := s.peekTrailer(rival)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return err
		case r != nil && r.Key != k && parent(rival) != parent(from):
			continue // another key's file, which the rename does not replace
		case t != nil && (r == nil || r.Key == k && t.Rec.Ballot.Less(r.Rec.Ballot)):
			return s.quarantineFile(from, fileJob{key: k, folder: folder}, t.Rec.Kind)
		}
		if err := s.quarantineFile(rival, fileJob{key: k, folder: folder}, kind); err != nil {
			return err
		}
		// Sync before the rename. Otherwise a power cut could bring back an old value, which would hide a tombstone.
		if err := s.syncDir(parent(rival)); err != nil {
			return err
		}
	}
	return s.fs.Rename(from, parent(from)+"/"+s.fileName(k))
}

// peekTrailer returns the trailer of a key file, whichever key it holds. It returns nil if the trailer is damaged. A
// failed read is an error instead, because the next read may find the file intact.
func (s *Store) peekTrailer(name string) (*keyfile.Trailer, error) {
	f, err := s.fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	t, err := keyfile.ReadTrailer(f)
	if _, readFailed := errors.AsType[syscall.Errno](err); readFailed {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if err != nil {
		return nil, nil
	}
	return &t, nil
}
