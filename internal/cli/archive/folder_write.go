package archive

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/estorajed/estorajed/internal/model/tarfile"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// lostAndFound is the folder that an empty ext4 file system has.
const lostAndFound = "lost+found"

// checkEmpty returns the entries that the storage keeps in the folder, such as .snapshot. It fails if the folder holds
// anything else, because old files would pass for keys of the new backup.
func checkEmpty(folder string) (ignore []tarfile.Text, err error) {
	dir, err := os.OpenFile(folder, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer dir.Close()
	entries, err := dir.ReadDir(walkBatch)
	if err != nil && err != io.EOF {
		return nil, err
	}
	for _, e := range entries {
		if !datadir.BelongsToVolume(e) || len(entries) == walkBatch {
			return nil, fmt.Errorf("%s is not empty, and an export overwrites nothing: name a new or empty folder", folder)
		}
		ignore = append(ignore, tarfile.Text(e.Name()))
	}
	return ignore, nil
}

// A folderWriter is a sink that makes a file of each key. All paths go through an os.Root, so none leaves the folder.
type folderWriter struct {
	root     *os.Root
	manifest *os.File
	buffered *bufio.Writer
	lines    *json.Encoder
	names    tarfile.Namer
	tally    tarfile.Tally
	ignore   []tarfile.Text // see tarfile.Begin
}

func (w *folderWriter) open(folder string, begin tarfile.Begin) (err error) {
	if err := os.MkdirAll(folder, 0o777); err != nil {
		return err
	}
	if w.root, err = os.OpenRoot(folder); err != nil {
		return err
	}
	if w.manifest, err = w.create(manifestName); err != nil {
		return err
	}
	begin.Ignore = w.ignore
	w.buffered = bufio.NewWriter(w.manifest)
	w.lines = json.NewEncoder(w.buffered)
	w.lines.SetEscapeHTML(false)
	return cmp.Or(w.lines.Encode(manifestLine{Begin: &begin}), w.buffered.Flush())
}

func (w *folderWriter) Add(e tarfile.Entry, value io.Reader) error {
	w.tally.Add(&e)
	if e.Damaged {
		return w.lines.Encode(lineOf(&e, ""))
	}
	name := w.names.Name(e.Key)
	top, _, _ := strings.Cut(name, "/")
	if slices.ContainsFunc(w.ignore, func(entry tarfile.Text) bool { return strings.EqualFold(string(entry), top) }) {
		name = tarfile.HashedName(e.Key)
	}
	f, err := w.create(name)
	if err != nil && name == e.Key { // the file system may ignore case, or refuse some characters
		name = tarfile.HashedName(e.Key)
		f, err = w.create(name)
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(f, value)
	if err := cmp.Or(err, f.Close()); err != nil {
		return err
	}
	_ = w.root.Chtimes(name, e.Time, e.Time) // some file systems refuse this, and no import needs the time
	return w.lines.Encode(lineOf(&e, name))
}

// create makes a new file, and the folders above it. It neither replaces a file nor follows a link in its place.
func (w *folderWriter) create(name string) (*os.File, error) {
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	f, err := w.root.OpenFile(name, flags, 0o666)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	if err := w.root.MkdirAll(path.Dir(name), 0o777); err != nil {
		return nil, err
	}
	return w.root.OpenFile(name, flags, 0o666)
}

// Close makes the files durable before it ends the manifest, so that no power cut leaves a complete manifest without them.
func (w *folderWriter) Close(mayLackKeys bool) error {
	if err := cmp.Or(w.buffered.Flush(), syncFileSystem(w.manifest)); err != nil {
		return err
	}
	end := w.tally.End(mayLackKeys)
	return cmp.Or(w.lines.Encode(manifestLine{End: &end}), w.buffered.Flush(), w.manifest.Sync())
}

func (w *folderWriter) release() {
	if w.manifest != nil {
		w.manifest.Close()
	}
	if w.root != nil {
		w.root.Close()
	}
}
