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

	"github.com/estorajed/estorajed/internal/base/atomicfile"
)

const mayWrite = 2 // W_OK of access(2)

// A replacement is a hidden file that takes the place of another once it is whole.
type replacement struct {
	file *os.File
	path string
}

// newReplacement follows a symbolic link. If the file exists, its replacement is private until the commit.
func newReplacement(path string, mode fs.FileMode) (*replacement, error) {
	r := &replacement{path: path}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		r.path = target
	} else if _, err := os.Readlink(path); err == nil {
		return nil, fmt.Errorf("cannot write %s: it is a symbolic link to a file that does not exist", path)
	}
	_, err := os.Stat(r.path)
	if err == nil {
		if err := syscall.Access(r.path, mayWrite); err != nil { // a rename would ignore the file's protection
			return nil, fmt.Errorf("cannot write %s: %w", r.path, err)
		}
		mode = 0o600
	}
	folder, _ := filepath.Split(r.path)
	if r.file, err = os.OpenFile(folder+".estorajed-"+rand.Text(), os.O_RDWR|os.O_CREATE|os.O_EXCL, mode); err != nil {
		return nil, r.named(err)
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
	return r.commit()
}

// fill replaces what an earlier call has written.
func (r *replacement) fill(source io.Reader) error {
	err := r.file.Truncate(0)
	if err == nil {
		_, err = io.Copy(io.NewOffsetWriter(r.file, 0), source)
	}
	return r.named(err)
}

// commit makes the new contents durable under the file's name, with the rights that the file has now.
func (r *replacement) commit() error {
	switch err := atomicfile.CopyRights(r.file, r.path); {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, errors.ErrUnsupported), errors.Is(err, syscall.EINVAL): // the last: an owner outside a user namespace
		return r.overwrite()
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return r.named(err)
	}
	if err := cmp.Or(r.file.Sync(), r.file.Close()); err != nil {
		return r.named(err)
	}
	if err := os.Rename(r.file.Name(), r.path); errors.Is(err, syscall.EBUSY) {
		return fmt.Errorf("cannot replace %s, because it is a mount point: mount its folder instead, or redirect the output, as in: estorajed get KEY >FILE", r.path)
	} else if err != nil {
		return err
	}
	folder, _ := filepath.Split(r.path)
	if err := atomicfile.SyncFolder(folder + "."); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	syscall.Sync() // the user may write in the folder, but not open it
	return nil
}

// overwrite copies the contents into the old file. That is not atomic, but nothing else keeps rights that this user
// cannot give, such as another owner.
func (r *replacement) overwrite() error {
	f, err := os.OpenFile(r.path, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return r.named(err)
	}
	defer f.Close()
	oldSize, oldErr := f.Seek(0, io.SeekEnd)
	size, err := r.file.Seek(0, io.SeekEnd)
	if err := cmp.Or(oldErr, err, r.file.Sync()); err != nil {
		return r.named(err)
	}
	// The file grows first, so that a full disk leaves it as it was.
	if _, err := io.Copy(f, io.NewSectionReader(r.file, oldSize, size)); err != nil {
		return r.named(cmp.Or(f.Truncate(oldSize), err))
	}
	_, err = io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(r.file, 0, oldSize))
	if err := cmp.Or(err, f.Truncate(size), f.Sync()); err != nil {
		return fmt.Errorf("%w; it may be partly overwritten", r.named(err))
	}
	return nil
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
