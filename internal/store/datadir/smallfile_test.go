package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A view stands in for cluster.View.
type view struct{ Members []string }

// newJoinedDir creates and closes the data directory of a node that has joined a cluster. It returns the path and the
// saved view.
func newJoinedDir(t *testing.T) (dir string, _ view) {
	t.Helper()
	d := openWithStarts(t, t.TempDir(), 1)
	defer d.Close()
	v := view{Members: []string{"n1"}}
	if err := errors.Join(d.Join("a", 1, 1), d.MarkInitialized(), d.Save(ViewFile, &v)); err != nil {
		t.Fatal(err)
	}
	return d.Path, v
}

// reopen opens an existing data directory as a starting node does, and returns the stored identity and view.
func reopen(dir string) (id Identity, v view, err error) {
	d, err := Open(dir)
	if err != nil {
		return id, v, err
	}
	defer d.Close()
	_, err = Load(d, ViewFile, &v)
	return *d.Identity, v, err
}

func TestDamagedFileIsReadFromItsCopy(t *testing.T) {
	for _, name := range []string{identityName, ViewFile} {
		for kind, damage := range map[string]func(text []byte) []byte{
			"emptied":       func([]byte) []byte { return nil },
			"cut off":       func(b []byte) []byte { return b[:len(b)/2] },
			"zeros":         func(b []byte) []byte { return make([]byte, len(b)) },
			"changed digit": func(b []byte) []byte { return bytes.Replace(b, []byte("1"), []byte("2"), 1) }, // still valid JSON
		} {
			t.Run(name+" "+kind, func(t *testing.T) {
				dir, want := newJoinedDir(t)
				path := filepath.Join(dir, name)
				intact, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, damage(intact), 0o600); err != nil {
					t.Fatal(err)
				}
				id, got, err := reopen(dir)
				if err != nil || id.Name != "n1" || !reflect.DeepEqual(got, want) {
					t.Errorf("got identity %+v, view %+v, error %v; want the contents from before the damage", id, got, err)
				}
			})
		}
	}
}

func TestFailedRestoreIsReportedAsWriteError(t *testing.T) {
	dir, _ := newJoinedDir(t)
	path := filepath.Join(dir, ViewFile)
	temp := path + newSuffix // a folder in this place makes the restore fail
	if err := errors.Join(os.Truncate(path, 1), os.RemoveAll(temp), os.Mkdir(temp, 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := reopen(dir); err == nil || !strings.Contains(err.Error(), "cannot be written") {
		t.Errorf("the error is %v, want it to say that the directory cannot be written", err)
	}
}

func loadPeerProgress(d *Dir) (list []string, err error) {
	_, err = Load(d, PeerProgressFile, &list)
	return list, err
}

func TestFileAndCopyRepairEachOther(t *testing.T) {
	d := openWithStarts(t, t.TempDir(), 1)
	want := []string{"n2"}
	if err := d.Save(PeerProgressFile, want); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(d.Path, PeerProgressFile)
	for _, damaged := range []string{path, path + copySuffix, path} {
		if err := os.WriteFile(damaged, []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := loadPeerProgress(d); err != nil || !slices.Equal(got, want) {
			t.Fatalf("with %s damaged: %v, %v", damaged, got, err)
		}
	}
	if !slices.Equal(d.Repaired, []string{PeerProgressFile, PeerProgressFile}) {
		t.Errorf("repaired files: %v, want PeerProgressFile twice", d.Repaired)
	}
}

func TestRemovedFileDoesNotReturnFromItsCopy(t *testing.T) {
	d := openWithStarts(t, t.TempDir(), 1)
	if err := d.Save(PeerProgressFile, []string{"n2"}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(d.Path, PeerProgressFile)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got, err := loadPeerProgress(d); got != nil || err != nil {
			t.Errorf("loading the removed file gave %v, %v; want nil, nil", got, err)
		}
	}
	if _, err := os.Stat(path + copySuffix); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the copy is still there: %v", err)
	}
}

func TestCopyOfMissingFileIsKept(t *testing.T) {
	dir, _ := newJoinedDir(t)
	for _, name := range []string{identityName, ViewFile} {
		path := filepath.Join(dir, name)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, _, err := reopen(dir); err == nil || !strings.Contains(err.Error(), "in that directory, copy "+name+".copy to "+name) {
				t.Fatalf("without %s: got %v, want advice to restore it from its copy", name, err)
			}
		}
		if err := os.Rename(path+copySuffix, path); err != nil {
			t.Fatal(err)
		}
		if _, _, err := reopen(dir); err != nil {
			t.Fatal(err)
		}
	}
}

// Older releases write neither checksums nor backup copies. If such a release rewrites a file, the backup copy becomes
// stale, so the file must take precedence.
func TestFileWrittenByOlderVersionWinsOverCopy(t *testing.T) {
	d := openWithStarts(t, t.TempDir(), 1)
	if err := d.Save(PeerProgressFile, []string{"n2"}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(d.Path, PeerProgressFile), []byte("[\n  \"n3\"\n]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := loadPeerProgress(d); err != nil || !slices.Equal(got, []string{"n3"}) {
		t.Errorf("loaded %v, %v; want [n3]", got, err)
	}
}

func TestChecksumDetectsEveryChange(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		text := make([]byte, rng.IntN(200))
		for i := range text {
			text[i] = " \t\n{}x1"[rng.IntN(7)]
		}
		checksummed := appendChecksum(text)
		if valid, hasChecksum := verifyChecksum(checksummed); !valid || !hasChecksum {
			t.Fatalf("%q does not match its own checksum", text)
		}
		checksummed[rng.IntN(len(checksummed))] ^= 1 << rng.IntN(8)
		if valid, _ := verifyChecksum(checksummed); valid {
			t.Fatalf("a flipped bit in %q was not detected", checksummed)
		}
	}
}

func TestDamagedPeerListMayBeRemoved(t *testing.T) {
	d := openWithStarts(t, t.TempDir(), 1)
	for _, name := range []string{PeerProgressFile, PeerProgressFile + copySuffix} {
		if err := os.WriteFile(filepath.Join(d.Path, name), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := loadPeerProgress(d); err == nil || !strings.Contains(err.Error(), "remove that file") {
		t.Errorf("with the file and its copy damaged: got %v, want advice to remove the file", err)
	}
}
