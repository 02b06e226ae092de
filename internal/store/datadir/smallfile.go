package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
)

// The node's own small files are stored twice, as NAME and NAME.copy, so that the node survives one bad block. NAME is
// written first, then its copy. The node acts on new contents only after both writes are durable. So both files contain
// every change that the node has acted on. There is one exception: if NAME.copy cannot be updated, the node removes it
// and goes on with NAME alone. If the stale copy were kept, a later restore from it would roll NAME back.
//
// Each file ends with a checksum, encoded as tabs and spaces. JSON allows trailing whitespace, so jq and older releases
// of estorajed can still read the file. A file without a checksum was written by an older release or by hand. It is
// accepted if it can be parsed.

const (
	copySuffix = ".copy"
	newSuffix  = ".new" // a write fills NAME.new and swaps it with NAME, leaving the old contents in NAME.new
)

// Names of the small files. One more small file holds the node's identity; see identity.go.
const (
	ViewFile         = "cluster" // holds a cluster.View
	PeerProgressFile = "heard"   // holds each other node's last known peer.Progress; optional
	KeepHistoryFile  = "kept"    // holds retention.Periods; optional
	KeepStartFile    = "started" // holds the latest start of a release after 0.5, which 0.5 leaves alone; optional
	TokenUsesFile    = "used"    // holds each token's last use; optional
	AddressesFile    = "hosts"   // holds the last addresses of host names; optional
	PolicyFile       = "policy"  // holds a policy.Record; see Identity.HasPolicy
)

// Load reads one of those files. If the file is missing, Load leaves *dst unchanged. A missing ViewFile is an
// error once the store has been initialized. Errors: *Error.
func Load[T any](d *Dir, name string, dst *T) (found bool, err error) {
	err = load(d, name, dst)
	if !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	if name == ViewFile && d.Identity.Initialized {
		return false, d.missingFileError(name)
	}
	d.removeStaleCopy(name)
	return false, nil
}

// load reads a small file. If the file is damaged, load restores it from its copy. Errors: *Error, or fs.ErrNotExist if
// the file is missing. A missing file is assumed to have been removed on purpose, so it is not restored.
func load[T any](d *Dir, name string, dst *T) error {
	path := filepath.Join(d.Path, name)
	text, loadErr := os.ReadFile(path)
	switch {
	case errors.Is(loadErr, fs.ErrNotExist):
		return fs.ErrNotExist
	case loadErr == nil:
		loadErr = decode(text, dst)
	case !isCorruption(loadErr):
		return d.readError(loadErr)
	}
	backup, err := os.ReadFile(path + copySuffix)
	if loadErr == nil {
		if err != nil || !bytes.Equal(text, backup) {
			return d.writeError(d.saveCopy(name, text))
		}
		return nil
	}
	if valid, _ := verifyChecksum(backup); err == nil && valid && decode(backup, dst) == nil {
		d.Repaired = append(d.Repaired, name)
		return d.writeError(d.replace(name, backup))
	}
	remedy := "restore the directory from a backup, or give an empty directory"
	if name == PeerProgressFile {
		remedy = "remove that file; it only records how up to date the other nodes were"
	} else if name == KeepHistoryFile {
		remedy = "remove that file; it only records when the rules of -keep have changed"
	}
	return d.Errorf("has a damaged file %s (%s): %s", name, loadErr, remedy)
}

// decode sets *dst only if the whole text is valid.
func decode[T any](text []byte, dst *T) error {
	if valid, hasChecksum := verifyChecksum(text); hasChecksum && !valid {
		return errors.New("it does not match its checksum")
	}
	var v T
	err := json.Unmarshal(text, &v)
	if err == nil {
		*dst = v
	}
	return err
}

// readError returns the error for a small file that cannot be read, or nil if err is nil.
func (d *Dir) readError(err error) error {
	if err == nil {
		return nil
	}
	return d.Errorf("cannot be read: %v: grant read access to the user running estorajed", err)
}

// Save durably replaces one of the files that Load reads. Errors: *Error.
func (d *Dir) Save(name string, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return d.writeError(err)
	}
	return d.save(name, text)
}

// save durably replaces a small file and then its copy.
func (d *Dir) save(name string, text []byte) error {
	text = appendChecksum(text)
	if err := d.replace(name, text); err != nil {
		return d.writeError(err)
	}
	return d.writeError(d.saveCopy(name, text))
}

// writeError returns the error for a small file that cannot be written, or nil if err is nil.
func (d *Dir) writeError(err error) error {
	if err == nil {
		return nil
	}
	return d.Errorf("cannot be written: %v: free some disk space, or grant write access to the user running estorajed", err)
}

// replace durably replaces a file. The old file is kept as NAME.new. The next write can reuse that file's blocks, even
// if the disk is full.
func (d *Dir) replace(name string, text []byte) error {
	path := filepath.Join(d.Path, name)
	if err := overwrite(path+newSuffix, text); err != nil {
		return err
	}
	if err := exchange(path+newSuffix, path); err != nil {
		return err
	}
	return syncFolder(d.Path)
}

// saveCopy overwrites NAME.copy in place, which works even if the disk is full. The checksum reveals a partial write.
func (d *Dir) saveCopy(name string, text []byte) error {
	path := filepath.Join(d.Path, name+copySuffix)
	_, statErr := os.Lstat(path)
	if err := overwrite(path, text); err != nil {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	} else if statErr == nil {
		return nil
	}
	return syncFolder(d.Path)
}

// overwrite writes a file in place, and syncs it.
func overwrite(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Truncate(int64(len(text))), f.Sync(), f.Close())
}

// checksumSize is the length of the encoded checksum: a leading tab and one character per bit.
const checksumSize = 1 + 32

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendChecksum appends a checksum and a newline to a text.
func appendChecksum(text []byte) []byte {
	sum := crc32.Checksum(text, castagnoli)
	text = append(text[:len(text):len(text)], '\t')
	for bit := 31; bit >= 0; bit-- {
		text = append(text, " \t"[sum>>bit&1])
	}
	return append(text, '\n')
}

// verifyChecksum reports whether the text matches its checksum, and whether it has a checksum at all.
func verifyChecksum(text []byte) (valid, hasChecksum bool) {
	end := len(text) - checksumSize - 1
	if end < 0 || text[end] != '\t' || len(bytes.Trim(text[end:], " \t\n")) > 0 {
		return false, false
	}
	return bytes.Equal(text, appendChecksum(text[:end])), true
}
