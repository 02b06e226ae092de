package store

import (
	"strings"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// keyPath returns the path of a key's file on a file system that distinguishes upper from lower case.
func keyPath(folder string, k key.Key, kind register.Kind) string {
	return new(Store).keyPath(folder, k, kind)
}

// folding is a case-insensitive, case-preserving file system: each name keeps the spelling of its first use.
type folding struct {
	vfs.FS
	mu    sync.Mutex
	names map[string]string // the first spelling of each name, keyed by its lower-case path
}

// spelled returns the path with each element in the spelling of its first use.
func (f *folding) spelled(name string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	parts := strings.Split(name, "/")
	for i, p := range parts {
		at := strings.ToLower(strings.Join(parts[:i+1], "/"))
		if _, ok := f.names[at]; !ok {
			f.names[at] = p
		}
		parts[i] = f.names[at]
	}
	return strings.Join(parts, "/")
}

func (f *folding) Create(name string) (vfs.File, error) { return f.FS.Create(f.spelled(name)) }

func (f *folding) Open(name string) (vfs.File, error) { return f.FS.Open(f.spelled(name)) }

func (f *folding) Update(name string) (vfs.File, error) { return f.FS.Update(f.spelled(name)) }

func (f *folding) Rename(from, to string) error { return f.FS.Rename(f.spelled(from), f.spelled(to)) }

func (f *folding) Remove(name string) error { return f.FS.Remove(f.spelled(name)) }

func (f *folding) Mkdir(name string) error { return f.FS.Mkdir(f.spelled(name)) }

func (f *folding) List(dir string) ([]string, error) { return f.FS.List(f.spelled(dir)) }

func (f *folding) SyncDir(dir string) error { return f.FS.SyncDir(f.spelled(dir)) }

func (f *folding) Walk(dir string, yield func(string) error) error {
	return f.FS.Walk(f.spelled(dir), yield)
}

func TestKeysDifferingInCaseHaveSeparateFiles(t *testing.T) {
	fs := &folding{FS: simulated(t), names: make(map[string]string)}
	config := Config{FS: fs, Partitions: 1, Locate: func(k key.Key) (uint64, int) { // all in one folder
		hash, _ := simLocate(k)
		return hash, 0
	}}
	s := start(t, config)
	s.mustPut("Foo", 1, []byte("upper"))
	s.mustPut("foo", 2, []byte("lower"))
	if err := s.remove("FOO", 3); err != nil {
		t.Fatal(err)
	}
	s.stop() // this writes all files
	s = start(t, config)
	s.mustGet("Foo", []byte("upper"))
	s.mustGet("foo", []byte("lower"))
	if rec, _, err := s.get("FOO"); err != nil || rec.Kind != register.Tombstone {
		t.Errorf("FOO has kind %v, error %v; want a tombstone", rec.Kind, err)
	}
}

func TestOldFilesAreRenamedOnCaseInsensitiveFileSystem(t *testing.T) {
	disk := simulated(t)
	s := start(t, Config{FS: disk}) // name the files as releases without a case-sensitivity check did
	s.mustPut("Foo", 1, []byte("upper"))
	if err := s.remove("Bar", 2); err != nil {
		t.Fatal(err)
	}
	s.stop()
	fs := &folding{FS: disk, names: make(map[string]string)}
	for _, k := range []key.Key{"Foo", "Bar"} { // register the spellings of the existing files
		_, part := simLocate(k)
		kind := register.Data
		if k == "Bar" {
			kind = register.Tombstone
		}
		fs.spelled(keyPath(folderName(part, 1), k, kind))
	}
	s = start(t, Config{FS: fs})
	s.mustGet("Foo", []byte("upper"))
	if rec, _, err := s.get("Bar"); err != nil || rec.Kind != register.Tombstone {
		t.Errorf("Bar has kind %v, error %v; want a tombstone", rec.Kind, err)
	}
}

func TestDirectoryCopiedToCaseSensitiveFileSystemKeepsItsKeys(t *testing.T) {
	disk := simulated(t)
	s := start(t, Config{FS: &folding{FS: disk, names: make(map[string]string)}})
	s.mustPut("Foo", 1, []byte("upper"))
	s.mustPut("foo", 2, []byte("lower"))
	if err := s.remove("Bar", 3); err != nil {
		t.Fatal(err)
	}
	s.stop()
	for range 2 {
		s = start(t, Config{FS: disk})
		s.mustGet("Foo", []byte("upper"))
		s.mustGet("foo", []byte("lower"))
		if rec, _, err := s.get("Bar"); err != nil || rec.Kind != register.Tombstone {
			t.Errorf("Bar has kind %v, error %v; want a tombstone", rec.Kind, err)
		}
		s.stop()
	}
}
