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

// caseInsensitiveFS is a case-insensitive, case-preserving file system: each name keeps the spelling of its first use.
type caseInsensitiveFS struct {
	vfs.FS
	mu    sync.Mutex
	names map[string]string // the first spelling of each name, keyed by its lower-case path
}

// canonical returns the path with each element in the spelling of its first use.
func (f *caseInsensitiveFS) canonical(name string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	parts := strings.Split(name, "/")
	for i, p := range parts {
		lower := strings.ToLower(strings.Join(parts[:i+1], "/"))
		if _, ok := f.names[lower]; !ok {
			f.names[lower] = p
		}
		parts[i] = f.names[lower]
	}
	return strings.Join(parts, "/")
}

func (f *caseInsensitiveFS) Create(name string) (vfs.File, error) {
	return f.FS.Create(f.canonical(name))
}

func (f *caseInsensitiveFS) Open(name string) (vfs.File, error) { return f.FS.Open(f.canonical(name)) }

func (f *caseInsensitiveFS) OpenReadWrite(name string) (vfs.File, error) {
	return f.FS.OpenReadWrite(f.canonical(name))
}

func (f *caseInsensitiveFS) Rename(from, to string) error {
	return f.FS.Rename(f.canonical(from), f.canonical(to))
}

func (f *caseInsensitiveFS) Remove(name string) error { return f.FS.Remove(f.canonical(name)) }

func (f *caseInsensitiveFS) Mkdir(name string) error { return f.FS.Mkdir(f.canonical(name)) }

func (f *caseInsensitiveFS) List(dir string) ([]string, error) { return f.FS.List(f.canonical(dir)) }

func (f *caseInsensitiveFS) SyncDir(dir string) error { return f.FS.SyncDir(f.canonical(dir)) }

func (f *caseInsensitiveFS) Walk(dir string, yield func(string) error) error {
	return f.FS.Walk(f.canonical(dir), yield)
}

func TestKeysDifferingInCaseHaveSeparateFiles(t *testing.T) {
	fs := &caseInsensitiveFS{FS: newSimDisk(t), names: make(map[string]string)}
	config := Config{FS: fs, Partitions: 1, Locate: func(k key.Key) (uint64, int) { // all in one folder
		hash, _ := simLocate(k)
		return hash, 0
	}}
	s := startStore(t, config)
	s.mustPut("Foo", 1, []byte("upper"))
	s.mustPut("foo", 2, []byte("lower"))
	if err := s.remove("FOO", 3); err != nil {
		t.Fatal(err)
	}
	s.stop() // this writes all files
	s = startStore(t, config)
	s.mustGet("Foo", []byte("upper"))
	s.mustGet("foo", []byte("lower"))
	if rec, _, err := s.get("FOO"); err != nil || rec.Kind != register.Tombstone {
		t.Errorf("FOO has kind %v, error %v; want a tombstone", rec.Kind, err)
	}
}

func TestOldFilesAreRenamedOnCaseInsensitiveFileSystem(t *testing.T) {
	disk := newSimDisk(t)
	s := startStore(t, Config{FS: disk}) // writes case-sensitive file names, as older releases do everywhere
	s.mustPut("Foo", 1, []byte("upper"))
	if err := s.remove("Bar", 2); err != nil {
		t.Fatal(err)
	}
	s.stop()
	fs := &caseInsensitiveFS{FS: disk, names: make(map[string]string)}
	for _, k := range []key.Key{"Foo", "Bar"} { // register the spellings of the existing files
		_, part := simLocate(k)
		kind := register.Data
		if k == "Bar" {
			kind = register.Tombstone
		}
		fs.canonical(keyPath(folderName(part, 1), k, kind))
	}
	s = startStore(t, Config{FS: fs})
	s.mustGet("Foo", []byte("upper"))
	if rec, _, err := s.get("Bar"); err != nil || rec.Kind != register.Tombstone {
		t.Errorf("Bar has kind %v, error %v; want a tombstone", rec.Kind, err)
	}
}

func TestDirectoryCopiedToCaseSensitiveFileSystemKeepsItsKeys(t *testing.T) {
	disk := newSimDisk(t)
	s := startStore(t, Config{FS: &caseInsensitiveFS{FS: disk, names: make(map[string]string)}})
	s.mustPut("Foo", 1, []byte("upper"))
	s.mustPut("foo", 2, []byte("lower"))
	if err := s.remove("Bar", 3); err != nil {
		t.Fatal(err)
	}
	s.stop()
	for range 2 {
		s = startStore(t, Config{FS: disk})
		s.mustGet("Foo", []byte("upper"))
		s.mustGet("foo", []byte("lower"))
		if rec, _, err := s.get("Bar"); err != nil || rec.Kind != register.Tombstone {
			t.Errorf("Bar has kind %v, error %v; want a tombstone", rec.Kind, err)
		}
		s.stop()
	}
}
