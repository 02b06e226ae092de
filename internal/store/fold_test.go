package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/keyfile"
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

// A power cut could undo the rename of a key's old file, but keep the key's next file. The next start would then rename
// the old file over the new one. The journal cannot restore a large value.
func TestRenamedFileDoesNotReplaceNewerValueAfterPowerCut(t *testing.T) {
	forEachPowerCut(t, func(t *testing.T, disk *disktest.Disk, syncEach bool) {
		s := startStore(t, Config{FS: disk})
		s.mustPut("Foo", 1, []byte("old"))
		s.stop()

		r := &rig{T: t, Stepped: mustOpenStepped(t, ignoringCase(disk), syncEach)}
		b, large := stampOf(2), pattern(register.InlineMax+1)
		rec := register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: r.stage(b, string(large))}
		err := errors.New("not durable yet")
		r.Put("Foo", 1, rec, func(e error) { err = e })
		run, _ := r.NextBatch()
		run()
		if err != nil {
			t.Fatal(err)
		}
		r.writeNextFile()

		startStore(t, Config{FS: ignoringCase(disk.PowerCut()), SyncEach: syncEach}).mustGet("Foo", large)
	})
}

// A start that finds nothing to rename must still sync the renames of an interrupted start, before it removes the
// marker file. Otherwise a power cut could bring back names that no later start corrects.
func TestRenamesOfInterruptedStartSurvivePowerCut(t *testing.T) {
	forEachPowerCut(t, func(t *testing.T, disk *disktest.Disk, syncEach bool) {
		s := startStore(t, Config{FS: ignoringCase(disk)})
		s.mustPut("Foo", 1, []byte("upper"))
		if err := s.remove("Bar", 2); err != nil {
			t.Fatal(err)
		}
		s.stop()

		disk.Inject(func(op, name string) error {
			if op == "syncall" || op == "syncdir" && strings.HasPrefix(name, keysDir+"/") {
				return syscall.EMFILE
			}
			return nil
		})
		if _, err := Open(Config{FS: disk, Partitions: simPartitions, Locate: simLocate, SyncEach: syncEach}); err == nil {
			t.Fatal("Open succeeded; want it to stop before it syncs its renames")
		}
		disk = disk.Kill()
		mustOpenStepped(t, disk, syncEach)

		s = startStore(t, Config{FS: disk.PowerCut(), SyncEach: syncEach})
		s.mustGet("Foo", []byte("upper"))
		if rec, _, err := s.get("Bar"); err != nil || rec.Kind != register.Tombstone {
			t.Errorf("Bar has kind %v, error %v; want a tombstone", rec.Kind, err)
		}
	})
}

// An older release does not find a key's hashed file, and writes a second file for the key.
func TestNewerOfTwoFilesOfOneKeySurvivesRenaming(t *testing.T) {
	t.Parallel()
	_, part := simLocate("Foo")
	folder := folderName(part, 1)
	hashed := key.HashedName("Foo")
	for _, tc := range []struct{ name, older, newer string }{
		{"hashed value is older", hashed, "k-Foo"},
		{"hashed value is newer", "k-Foo", hashed},
		{"hashed tombstone is newer than the value", "k-Foo", "deleted/" + hashed},
		{"hashed value is older than the tombstone", hashed, "deleted/k-Foo"},
		{"hashed tombstone is older than the value", "deleted/" + hashed, "k-Foo"},
	} {
		for _, ignoreCase := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,ignoreCase=%v", tc.name, ignoreCase), func(t *testing.T) {
				fs := newFoldedDisk(t, ignoreCase)
				plantKeyFile(t, fs, folder+"/"+tc.older, "Foo", 1)
				plantKeyFile(t, fs, folder+"/"+tc.newer, "Foo", 2)
				if rec, _, err := startStore(t, Config{FS: fs}).get("Foo"); err != nil || rec.Ballot != stampOf(2) {
					t.Errorf("Foo has ballot %v, error %v; want %v", rec.Ballot, err, stampOf(2))
				}
			})
		}
	}
}

// The old value must leave its folder durably before the tombstone gets its name. Otherwise both files would have
// correct names after a power cut, and reads would find the value first.
func TestDeletedKeyStaysDeletedIfPowerFailsDuringRenaming(t *testing.T) {
	_, part := simLocate("Foo")
	folder := folderName(part, 1)
	forEachPowerCut(t, func(t *testing.T, disk *disktest.Disk, syncEach bool) {
		startStore(t, Config{FS: ignoringCase(disk)}).stop()
		plantKeyFile(t, disk, folder+"/k-Foo", "Foo", 1)
		plantKeyFile(t, disk, folder+"/deleted/"+key.HashedName("Foo"), "Foo", 2)
		if err := disk.SyncAll(); err != nil {
			t.Fatal(err)
		}
		renames := 0
		disk.Inject(func(op, _ string) error {
			if renames == 2 { // the value went to quarantine, and the tombstone got its name
				return syscall.EMFILE
			}
			if op == "rename" {
				renames++
			}
			return nil
		})
		if _, err := Open(Config{FS: disk, Partitions: simPartitions, Locate: simLocate, SyncEach: syncEach}); err == nil {
			t.Fatal("Open succeeded; want it to stop before it syncs its renames")
		}
		if rec, _, err := startStore(t, Config{FS: disk.PowerCut(), SyncEach: syncEach}).get("Foo"); err != nil || rec.Kind != register.Tombstone {
			t.Errorf("Foo has kind %v, error %v; want a tombstone", rec.Kind, err)
		}
	})
}

// A damaged file may have held the newer record, so the key's other file must not be served in its place.
func TestRenamingDoesNotHideDamage(t *testing.T) {
	for _, ignoreCase := range []bool{false, true} {
		fs := newFoldedDisk(t, ignoreCase)
		_, part := simLocate("Foo")
		plantKeyFile(t, fs, folderName(part, 1)+"/"+key.HashedName("Foo"), "Foo", 1)
		if err := (&Store{fs: fs}).replaceKeyFile(folderName(part, 1)+"/k-Foo", []byte("torn")); err != nil {
			t.Fatal(err)
		}
		if _, _, err := startStore(t, Config{FS: fs}).get("Foo"); !isDamage(err) {
			t.Errorf("ignoreCase=%v: reading Foo returned %v; want damage", ignoreCase, err)
		}
		if names, err := fs.List(quarantineDir); err != nil || len(names) == 0 {
			t.Errorf("ignoreCase=%v: the quarantine holds %q, error %v; want the intact file", ignoreCase, names, err)
		}
	}
}

// A read that fails once says nothing about the file. The start must not skip the file and then remove the marker.
func TestReadErrorDuringRenamingHidesNoKey(t *testing.T) {
	disk := newSimDisk(t)
	s := startStore(t, Config{FS: ignoringCase(disk)})
	s.mustPut("Foo", 1, []byte("v"))
	s.stop()

	disk.Inject(func(op, name string) error {
		if op == "read" && strings.HasPrefix(name, keysDir+"/") {
			return syscall.EIO
		}
		return nil
	})
	if _, err := Open(Config{FS: disk, Partitions: simPartitions, Locate: simLocate}); !errors.Is(err, syscall.EIO) {
		t.Errorf("Open returned %v; want the read error", err)
	}
	startStore(t, Config{FS: disk.Kill()}).mustGet("Foo", []byte("v"))
}

func TestRenamingLeavesEditorsBackupInPlace(t *testing.T) {
	fs := newFoldedDisk(t, true)
	_, part := simLocate("Foo")
	backup := folderName(part, 1) + "/k-Foo~"
	plantKeyFile(t, fs, backup, "Foo", 1)
	startStore(t, Config{FS: fs}).stop()
	if _, err := fs.Open(backup); err != nil {
		t.Errorf("%v; want the backup left in place", err)
	}
}

// On a file system that ignores case, the file's old and new names are the same file.
func TestRenamingKeepsFileSharedByTwoKeys(t *testing.T) {
	fs := newFoldedDisk(t, true)
	_, part := simLocate("foo")
	plantKeyFile(t, fs, folderName(part, 1)+"/k-Foo", "foo", 1)
	startStore(t, Config{FS: fs}).stop()
	if names, err := fs.List(quarantineDir); err != nil || len(names) > 0 {
		t.Errorf("the quarantine holds %q, error %v; want it empty", names, err)
	}
}

// newFoldedDisk returns an empty data directory that was initialized on a case-insensitive file system.
func newFoldedDisk(t *testing.T, stillIgnoresCase bool) vfs.FS {
	disk := openDisk(t, t.TempDir())
	fs := ignoringCase(disk)
	startStore(t, Config{FS: fs}).stop()
	if stillIgnoresCase {
		return fs
	}
	return disk
}

// plantKeyFile writes a key file behind the store's back. The folder in name decides between value and tombstone.
func plantKeyFile(t *testing.T, fs vfs.FS, name string, k key.Key, ballot uint64) {
	t.Helper()
	b := stampOf(ballot)
	rec := register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data}
	if strings.Contains(name, "/"+deletedDir+"/") {
		rec.Kind = register.Tombstone
	}
	if err := (&Store{fs: fs}).replaceKeyFile(name, keyfile.AppendTrailer(nil, k, &rec, keyfile.Checksums(nil))); err != nil {
		t.Fatal(err)
	}
}

// forEachPowerCut runs test on many disks, with and without Config.SyncEach. Each disk's seed decides which unsynced
// changes a power cut undoes.
func forEachPowerCut(t *testing.T, test func(t *testing.T, disk *disktest.Disk, syncEach bool)) {
	for _, syncEach := range []bool{false, true} {
		for seed := range uint64(16) {
			t.Run(fmt.Sprintf("SyncEach=%v,seed=%d", syncEach, seed), func(t *testing.T) {
				test(t, disktest.New(rand.New(rand.NewPCG(seed, 1))), syncEach)
			})
		}
	}
}

func ignoringCase(fs vfs.FS) vfs.FS {
	return &caseInsensitiveFS{FS: fs, names: make(map[string]string)}
}

func mustOpenStepped(t *testing.T, fs vfs.FS, syncEach bool) *Stepped {
	t.Helper()
	sd, err := OpenStepped(Config{FS: fs, Partitions: simPartitions, Locate: simLocate, SyncEach: syncEach})
	if err != nil {
		t.Fatal(err)
	}
	return sd
}
