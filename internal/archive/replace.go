package archive

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/estorajed/estorajed/internal/atomicfile"
)

const mayWrite = 2 // W_OK of access(2)

// A replacement is a hidden file that takes the place of another once it is whole.
type replacement struct {
	file *os.File
	path string
}

// newReplacement follows a symbolic link, and keeps the mode of a file that exists. It keeps the owner if it may.
func newReplacement(path string, mode fs.FileMode) (*replacement, error) {
	r := &replacement{path: path}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		r.path = target
	} else if _, err := os.Readlink(path); err == nil {
		return nil, fmt.Errorf("cannot write %s: it is a symbolic link to a file that does not exist", path)
	}
	old, err := os.Stat(r.path)
	if err == nil {
		if err := syscall.Access(r.path, mayWrite); err != nil { // a rename would ignore the file's protection
			return nil, fmt.Errorf("cannot write %s: %w", r.path, err)
		}
		mode = 0o600
	}
	folder, _ := filepath.Split(r.path)
	if r.file, err = os.OpenFile(folder+".estorajed-"+rand.Text(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode); err != nil {
		return nil, r.named(err)
	}
	if old != nil { // some file systems have neither owners nor modes
		if owner, ok := old.Sys().(*syscall.Stat_t); ok {
			_ = r.file.Chown(-1, int(owner.Gid)) // a member may keep the group, but only root the owner
			_ = r.file.Chown(int(owner.Uid), -1)
		}
		_ = r.file.Chmod(old.Mode().Perm())
	}
	return r, nil
}

// ReplaceFile gives a file what write produces. If that fails, the file stays as it was. A new file gets this mode.
func ReplaceFile(path string, mode fs.FileMode, write func(io.Writer) error) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("cannot write %s: it is not a regular file", path)
	}
	r, err := newReplacement(path, mode)
	if err != nil {
		return err
	}
	defer r.discard()
	if err := write(r.file); err != nil {
		return err
	}
	if err := r.commit(); err != nil {
		return err
	}
	return atomicfile.SyncFolder(filepath.Dir(r.path))
}

// fill replaces what an earlier call has written.
func (r *replacement) fill(source io.Reader) error {
	err := r.file.Truncate(0)
	if err == nil {
		_, err = io.Copy(io.NewOffsetWriter(r.file, 0), source)
	}
	return r.named(err)
}

func (r *replacement) commit() error {
	if err := cmp.Or(r.file.Sync(), r.file.Close()); err != nil {
		return r.named(err)
	}
	return os.Rename(r.file.Name(), r.path)
}

// discard does nothing after a commit.
func (r *replacement) discard() {
	r.file.Close()
	os.Remove(r.file.Name())
}

// named puts the user's name for the file into an error.
func (r *replacement) named(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("cannot write %s: %w", r.path, e.Err)
	}
	return err
}
