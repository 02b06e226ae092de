package archive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/tarfile"
)

func TestImportKeepsExistingKeysUnlessToldOtherwise(t *testing.T) {
	archive, want := newFakeCluster(t, awkwardKeys()).export(t), awkwardKeys()
	c := newFakeCluster(t, map[string]value{"a": {Data: "mine"}})
	lost := map[string]bool{}
	c.fault = func(r *http.Request, _ int) int { // the first answer for each key is lost
		if lost[r.URL.Path] {
			return -1
		}
		lost[r.URL.Path] = true
		return 0
	}
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openTar(t, archive), false))
	want["a"] = value{Data: "mine"}
	c.expect(t, want)
	if stored, kept := j.Progress.Keys.Load(), j.Progress.Skipped.Load(); stored != int64(len(want)-1) || kept != 1 {
		t.Errorf("%d stored and %d kept, want %d and 1", stored, kept, len(want)-1)
	}
	j.expect(t, j.Import(t.Context(), openTar(t, archive), true))
	c.expect(t, awkwardKeys())
}

func TestImportRefusesAnArchiveCutAtAnyBlock(t *testing.T) {
	want := map[string]value{"a": {Data: strings.Repeat("\x00", 2048)}, "b": {}, "c\n": {Data: "c"}}
	archive, c := newFakeCluster(t, want).export(t), newFakeCluster(t, nil)
	j := c.job(t)
	for length := 0; length < len(archive); length += 512 {
		b, err := OpenTar(t.Context(), bytes.NewReader(archive[:length]))
		if err == nil {
			err = j.Import(t.Context(), b, false)
		}
		if !errors.Is(err, tarfile.ErrCut) {
			t.Fatalf("cut at %d of %d: %v", length, len(archive), err)
		}
	}
	c.expect(t, want) // each run kept what the earlier ones had stored, so none has stored a fragment
}

func TestImportNeverStoresAWrongValue(t *testing.T) {
	archive, want := newFakeCluster(t, awkwardKeys()).export(t), awkwardKeys()
	archive[bytes.LastIndex(archive, []byte("0123456789"))]++
	archive[bytes.Index(archive, []byte("value of a.txt"))]++
	c := newFakeCluster(t, nil)
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openTar(t, archive), false), "long", "checksum", "a.txt", "checksum")
	delete(want, "long")
	delete(want, "a.txt")
	c.expect(t, want)
}

func TestImportSelectsAndRenames(t *testing.T) {
	archive, c := newFakeCluster(t, map[string]value{"a/1": {}, "b/1": {}}).export(t), newFakeCluster(t, nil)
	j := c.job(t)
	j.Into, j.Prefix = "old/", "old/b"
	j.expect(t, j.Import(t.Context(), openTar(t, archive), false))
	c.expect(t, map[string]value{"old/b/1": {}})
	j.expect(t, j.Verify(t.Context(), openTar(t, archive)))
	j.Into, j.Prefix = "", "c/"
	wantError(t, j.Import(t.Context(), openTar(t, archive), false), "-into")
}

func writeFiles(t *testing.T, dir string, files map[string]value) {
	t.Helper()
	for name, v := range files {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(v.Data), 0o600))
	}
}

func TestImportTakesWhatTarProgramsWrite(t *testing.T) {
	dir, long := t.TempDir(), strings.Repeat("long/", 60)+"é name"
	want := map[string]value{"BZh": {Data: "1"}, "d/empty": {}, long: {Data: "2"}, "sparse": {Data: "head"}}
	writeFiles(t, dir, want)
	must(t, errors.Join(
		os.Truncate(dir+"/sparse", 2<<20), os.Link(dir+"/"+long, dir+"/hard"), os.Symlink("BZh", dir+"/soft"), os.Mkdir(dir+"/no files", 0o700)))
	want["sparse"], want["hard"] = value{Data: "head" + strings.Repeat("\x00", 2<<20-4)}, want[long]
	for _, line := range []string{
		"tar -c", "tar -cz", "tar -cj", "tar -cS --format=gnu -V label", "tar -cS --format=posix", "tar -c --format=oldgnu -g SNAPSHOT",
		"bsdtar -c", "bsdtar -cj", "bsdtar -cz --format=pax", "busybox tar -c",
	} {
		t.Run(line, func(t *testing.T) {
			args := append(strings.Fields(strings.ReplaceAll(line, "SNAPSHOT", t.TempDir()+"/snapshot")), "-f", "-", "-C", dir, ".")
			archive, err := exec.Command(args[0], args[1:]...).Output()
			_, noBzip2 := exec.LookPath("bzip2")
			if errors.Is(err, exec.ErrNotFound) || line == "tar -cj" && noBzip2 != nil {
				t.Skip("the program is not installed; 'make test' needs no extra packages, and .ci/run installs it")
			}
			must(t, err)
			c := newFakeCluster(t, nil)
			j := c.job(t)
			j.expect(t, j.Import(t.Context(), openTar(t, archive), false), "soft", "symbolic link")
			c.expect(t, want)
			j.expect(t, j.Verify(t.Context(), openTar(t, archive)), "soft", "symbolic link")
		})
	}
}

// ordinaryTar packs members that are written as "name=content" or "name>target".
func ordinaryTar(t *testing.T, members ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, m := range members {
		name, content, _ := strings.Cut(m, "=")
		h := &tar.Header{Name: name, Size: int64(len(content))}
		if name, target, isLink := strings.Cut(m, ">"); isLink {
			h = &tar.Header{Name: name, Linkname: target, Typeflag: tar.TypeLink}
		}
		must(t, w.WriteHeader(h))
		_, err := w.Write([]byte(content))
		must(t, err)
	}
	must(t, w.Close())
	return b.Bytes()
}

func TestImportNamesWhatItCannotTakeFromATarFile(t *testing.T) {
	archive := ordinaryTar(t, "/abs//x=1", "../up=1", "twice=old", "twice=new", "same=1", "same>same", "kept=theirs", "link>kept", "_r=1", "orphan>_r")
	c := newFakeCluster(t, map[string]value{"kept": {Data: "myown!"}})
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openTar(t, archive), false),
		"../up", "leads out", "twice", "more than once", "link", "hard link", "_r", "reserved", "orphan", "hard link")
	c.expect(t, map[string]value{"abs/x": {Data: "1"}, "twice": {Data: "old"}, "same": {Data: "1"}, "kept": {Data: "myown!"}})
	j = c.job(t)
	j.expect(t, j.Import(t.Context(), openTar(t, archive), true), "../up", "leads out", "_r", "reserved", "orphan", "hard link")
	c.expect(t, map[string]value{"abs/x": {Data: "1"}, "twice": {Data: "new"}, "same": {Data: "1"}, "kept": {Data: "theirs"}, "link": {Data: "theirs"}})
	j.expect(t, j.Verify(t.Context(), openTar(t, archive)), "../up", "leads out", "_r", "reserved", "orphan", "hard link")
}

func TestHardLinkThatALaterFileReplacesIsNamed(t *testing.T) {
	j := newFakeCluster(t, map[string]value{}).job(t)
	j.expect(t, j.Import(t.Context(), openTar(t, ordinaryTar(t, "a=old", "l>a", "l=new")), true), "l", "then as a file")
}

func TestCutBackupIsRefusedAfterTarHasUnpackedIt(t *testing.T) {
	j := newFakeCluster(t, map[string]value{}).job(t)
	wantError(t, j.Import(t.Context(), openTar(t, ordinaryTar(t, "a=1", "_estorajed/begin={}")), false), "cut off")
	dir := t.TempDir()
	writeFiles(t, dir, map[string]value{"a": {Data: "1"}, "_estorajed/begin": {Data: "{}"}})
	_, err := OpenFolder(t.Context(), dir, false, "")
	wantError(t, err, "cut off")
}

func TestDamagedGzipFileIsRefusedBeforeAValueIsUsed(t *testing.T) {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.NoCompression)
	_, err := w.Write(ordinaryTar(t, "a=right", "b="+strings.Repeat("x", 200_000)))
	path := filepath.Join(t.TempDir(), "a.tgz")
	must(t, errors.Join(err, w.Close()))
	must(t, os.WriteFile(path, bytes.Replace(b.Bytes(), []byte("right"), []byte("wrong"), 1), 0o600))
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	_, err = OpenTar(t.Context(), f)
	wantError(t, err, "invalid checksum")
}
