package archive

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/tarfile"
)

func exportFolder(t *testing.T, keys map[string]value) string {
	t.Helper()
	folder, j := filepath.Join(t.TempDir(), "backup"), newFakeCluster(t, keys).job(t)
	j.expect(t, j.ExportFolder(t.Context(), folder))
	return folder
}

func TestAnyKeyRoundTripsThroughAFolder(t *testing.T) {
	folder := exportFolder(t, awkwardKeys())
	if beside, _ := os.ReadDir(filepath.Dir(folder)); len(beside) != 1 {
		t.Errorf("the export wrote outside its folder: %v", beside)
	}
	if text, err := os.ReadFile(folder + "/a.txt"); string(text) != "value of a.txt" {
		t.Errorf("a.txt holds %q, %v", text, err)
	}
	c := newFakeCluster(t, nil)
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openFolder(t, folder, false), false))
	c.expect(t, awkwardKeys())
	j.expect(t, j.Verify(t.Context(), openFolder(t, folder, false)))
	wantError(t, j.ExportFolder(t.Context(), folder), "not empty")
}

func TestExportToANewVolumeLeavesItsOwnFoldersOut(t *testing.T) {
	volume, keys := t.TempDir(), map[string]value{"a": {Data: "1"}, ".snapshot/key": {Data: "2"}, ".hidden/key": {Data: "3"}, ".keep": {Data: "4"}}
	writeFiles(t, volume, map[string]value{".snapshot/hourly/old": {}, "lost+found/#12": {}, ".keep": {}})
	j := newFakeCluster(t, keys).job(t)
	j.expect(t, j.ExportFolder(t.Context(), volume))
	writeFiles(t, volume, map[string]value{".snapshot/daily/a": {}})
	for _, edited := range []bool{false, true} {
		c := newFakeCluster(t, nil)
		j := c.job(t)
		j.expect(t, j.Import(t.Context(), openFolder(t, volume, edited), false))
		c.expect(t, keys)
	}
}

func TestFolderWriterNeitherOverwritesNorFollowsALink(t *testing.T) {
	folder, outside := t.TempDir(), t.TempDir()
	w := &folderWriter{}
	must(t, w.open(folder, tarfile.Begin{}))
	defer w.release()
	must(t, errors.Join(os.Symlink(outside, folder+"/dir"), os.Symlink(outside+"/file", folder+"/file"), os.WriteFile(folder+"/taken", []byte("old"), 0o600)))
	for _, k := range []string{"dir/x", "file", "taken"} {
		must(t, w.Add(tarfile.Entry{Key: k}, strings.NewReader("new")))
		if text, err := os.ReadFile(filepath.Join(folder, tarfile.HashedName(k))); string(text) != "new" {
			t.Errorf("%s was saved as %q, %v", k, text, err)
		}
	}
	escaped, _ := os.ReadDir(outside)
	if text, _ := os.ReadFile(folder + "/taken"); len(escaped) > 0 || string(text) != "old" {
		t.Errorf("outside the folder: %v; the existing file holds %q", escaped, text)
	}
}

func TestFileThatCannotBeAKeyIsNamed(t *testing.T) {
	folder, outside, deep := t.TempDir(), t.TempDir(), strings.Repeat(strings.Repeat("d", 200)+"/", 5)+strings.Repeat("f", 20)
	want := map[string]value{"ok/_x": {Data: "1"}, "new\nline %41 ?#": {Data: "2"}, ".hidden": {}}
	writeFiles(t, folder, want)
	writeFiles(t, folder, map[string]value{"_x": {}, "metrics": {}, deep: {}, "large": {}, "huge": {}})
	writeFiles(t, outside, map[string]value{"secret": {}})
	must(t, errors.Join(
		os.Symlink(outside, folder+"/dir"), os.Symlink(outside+"/secret", folder+"/file"), syscall.Mkfifo(folder+"/pipe", 0o600),
		os.Truncate(folder+"/large", fakeValueMax+1), os.Truncate(folder+"/huge", valueBytesMax+1)))
	c := newFakeCluster(t, nil)
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openFolder(t, folder, false), false),
		"_x", "reserved", "metrics", "reserved", deep, "1025 bytes", "large", "too long", "huge", "no value may have",
		"dir", "symbolic link", "file", "symbolic link", "pipe", "not a regular file")
	c.expect(t, want)
	j = c.job(t)
	j.Prefix = "dir/se"
	j.expect(t, j.Import(t.Context(), openFolder(t, folder, false), false), "dir", "symbolic link")
}

func TestChangesToAnExportedFolderNeedTheFlag(t *testing.T) {
	folder := exportFolder(t, map[string]value{"changed": {Data: "old", Type: "t"}, "removed": {}, "same": {}, "z": {}})
	writeFiles(t, folder, map[string]value{"changed": {Data: "new"}, "added": {}})
	must(t, errors.Join(os.Remove(folder+"/removed"), os.Remove(folder+"/z")))
	c := newFakeCluster(t, nil)
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openFolder(t, folder, false), false), "changed", "checksum", "removed", "missing", "z", "missing")
	c.expect(t, map[string]value{"added": {}, "same": {}})
	j = c.job(t)
	j.expect(t, j.Import(t.Context(), openFolder(t, folder, true), false))
	c.expect(t, map[string]value{"added": {}, "same": {}, "changed": {Data: "new", Type: "t"}})
}

func TestManifestMayBeResavedButNotChanged(t *testing.T) {
	folder := exportFolder(t, map[string]value{"a": {Type: "text/a"}, "b\n": {}})
	original, err := os.ReadFile(filepath.Join(folder, manifestName))
	must(t, err)
	read := func(text string) error {
		_, _, err := readManifest(strings.NewReader(text), func(tarfile.Entry, string) error { return nil })
		return err
	}
	must(t, read("\ufeff"+strings.ReplaceAll(string(original), "\n", "\r\n")+"\r\n"))
	wantError(t, read(strings.Replace(string(original), "text/a", "text/b", 1)), "damaged")
	for length := range len(original) - 1 {
		if read(string(original[:length])) == nil {
			t.Fatalf("a manifest was accepted with %d of %d bytes", length, len(original))
		}
	}
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(`{"begin":{"format":1}}` + "\n" + `{"key":"a%00","file":"../x","xxh64":"1"}` + "\n" + `{"end":{"keys":1}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var keys int64
		begin, end, err := readManifest(bytes.NewReader(text), func(e tarfile.Entry, file string) error {
			if keys++; file != e.Key && file != tarfile.HashedName(e.Key) {
				t.Errorf("the key %q got the file %q", e.Key, file)
			}
			return nil
		})
		if err == nil && (begin == nil || end.Keys != keys) {
			t.Errorf("accepted %d keys between %+v and %+v", keys, begin, end)
		}
	})
}
