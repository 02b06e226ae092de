package archive

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func TestSymbolicLinksAreFollowedWithinTheBackupOrSkipped(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]value{"secret": {Data: "s"}, "doc/d/z": {Data: "z"}})
	must(t, errors.Join(os.Symlink("d/z", dir+"/doc/a"), os.Symlink("d", dir+"/doc/e"), os.Symlink("../secret", dir+"/doc/out"), os.Symlink(".", dir+"/doc/self")))
	archive, err := exec.Command("tar", "-cf", "-", "-C", dir+"/doc", "a", "d", "out").Output()
	must(t, err)
	z := value{Data: "z"}
	for _, tc := range []struct {
		links    Links
		isFolder bool
		want     map[string]value
		problems []string
	}{
		{SkipLinks, true, map[string]value{"d/z": z}, nil},
		{SkipLinks, false, map[string]value{"d/z": z}, nil},
		{FollowLinks, true, map[string]value{"a": z, "d/z": z, "e/z": z}, []string{"out", "nothing within", "self", "circle"}},
		{FollowLinks, false, map[string]value{"a": z, "d/z": z}, []string{"out", "nothing within"}},
	} {
		c := newFakeCluster(t, nil)
		j, backup := c.job(t), Backup(openTar(t, archive))
		if j.Links = tc.links; tc.isFolder {
			folder, err := OpenFolder(t.Context(), dir+"/doc", false, tc.links)
			must(t, err)
			defer folder.Close()
			backup = folder
		}
		j.expect(t, j.Import(t.Context(), backup, false), tc.problems...)
		c.expect(t, tc.want)
	}
}

// packed returns the file d/é in each further format.
func packed(t testing.TB) map[string][]byte {
	var tarred, zipped bytes.Buffer
	tw, zw := tar.NewWriter(&tarred), zip.NewWriter(&zipped)
	must(t, tw.WriteHeader(&tar.Header{Name: "d/é", Size: 5}))
	file, err := zw.CreateHeader(&zip.FileHeader{Name: "d\\\x82", NonUTF8: true}) // as Windows writes it
	must(t, err)
	_, err = io.WriteString(io.MultiWriter(tw, file), "hello")
	must(t, errors.Join(err, tw.Close(), zw.Close()))
	encoder, err := zstd.NewWriter(nil)
	must(t, err)
	return map[string][]byte{"zip": zipped.Bytes(), "zstd": encoder.EncodeAll(tarred.Bytes(), nil), "xz": []byte(packedXZ)}
}

// packedXZ is a tar file that xz has compressed. The library only reads the format.
const packedXZ = "\xfd\x37\x7a\x58\x5a\x00\x00\x04\xe6\xd6\xb4\x46\x02\x00\x21\x01\x16\x00\x00\x00\x74\x2f\xe5\xa3\xe0\x27\xff\x00\x58\x5d\x00\x32\x0b\xd4\x6a\x90\x07\x29\xe8\xa4" +
	"\x4d\xec\x0d\xa5\x2a\x95\xc5\x9e\xdf\x16\xfd\x17\xba\x27\x87\x01\x16\x2c\xd1\x28\x17\x62\xeb\x6d\xc5\xc6\x67\xa3\xd8\xe3\x40\x64\x44\x24\x1a\x0d\x17\xa5\x4e\x50" +
	"\x09\xa6\xcb\x20\xfd\xdd\xb5\x64\xf9\x45\x1b\x0f\x8a\xf3\x49\xcb\x46\xe1\x4f\x99\x17\x32\x61\xa4\x34\x20\xcb\x59\x66\xa8\x0b\xf3\x95\xc1\x27\x3b\x3f\x60\x00\x00" +
	"\x0b\xfb\xdc\xa7\xdd\x26\x03\xd2\x00\x01\x74\x80\x50\x00\x00\x00\x3a\x24\x0d\x29\xb1\xc4\x67\xfb\x02\x00\x00\x00\x00\x04\x59\x5a"

func TestFurtherFormatsAreReadWholeOrRefused(t *testing.T) {
	for name, archive := range packed(t) {
		t.Run(name, func(t *testing.T) {
			c := newFakeCluster(t, nil)
			j := c.job(t)
			j.expect(t, j.Import(t.Context(), openTar(t, archive), false))
			c.expect(t, map[string]value{"d/é": {Data: "hello"}})
			for length := range len(archive) {
				if check(t, archive[:length]) == nil {
					t.Fatalf("it is accepted if it is cut at byte %d of %d", length, len(archive))
				}
			}
		})
	}
}

func TestArchiveCannotAskForMuchMemory(t *testing.T) {
	wantError(t, check(t, []byte("\x28\xb5\x2f\xfd\x00\xa8\x01\x00\x00")), "128 MiB of memory")                                                                                             // a window of 2 GiB
	wantError(t, check(t, []byte("\xfd\x37\x7a\x58\x5a\x00\x00\x04\xe6\xd6\xb4\x46\x02\x00\x21\x01\x24\x00\x00\x00\x5e\x1f\xc7\xf9\xe0\x27\xff\x00\x58\x5d\x00\x32")), "128 MiB of memory") // a dictionary of 1 GiB
}

func TestHugeNamesAreNotHeld(t *testing.T) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	must(t, errors.Join(w.WriteHeader(&tar.Header{Name: strings.Repeat("n", 900<<10)}), w.Close()))
	held := 0
	must(t, (&Job{Problem: func(name, _ string) { held = len(name) }}).Check(t.Context(), openTar(t, archive.Bytes())))
	if held == 0 || held > 2<<10 {
		t.Errorf("a name of %d bytes is reported", held)
	}
}

func FuzzFurtherFormats(f *testing.F) {
	for _, archive := range packed(f) {
		f.Add(archive)
	}
	f.Add(append(tarOfNames(f, "a"), pixzIndex...))
	f.Fuzz(func(t *testing.T, archive []byte) {
		if err := check(t, archive); err != nil && err.Error() == "" {
			t.Error("the error says nothing")
		}
	})
}

func check(t *testing.T, archive []byte) error {
	b, err := OpenTar(t.Context(), bytes.NewReader(archive))
	if err != nil {
		return err
	}
	return (&Job{Problem: func(string, string) {}}).Check(t.Context(), b)
}
