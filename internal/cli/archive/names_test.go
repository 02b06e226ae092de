package archive

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/japanese"

	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// zipOf packs files with the content x, as Windows does.
func zipOf(t testing.TB, files ...zip.FileHeader) []byte {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, h := range files {
		h.CRC32, h.CompressedSize64, h.UncompressedSize64 = crc32.ChecksumIEEE([]byte("x")), 1, 1
		content := "x"
		if h.Comment == "empty" {
			content, h.CRC32, h.CompressedSize64, h.UncompressedSize64 = "", 0, 0, 0
		}
		file, err := w.CreateRaw(&h)
		must(t, err)
		_, err = io.WriteString(file, content)
		must(t, err)
	}
	must(t, w.Close())
	return b.Bytes()
}

func zipOfNames(t testing.TB, names ...string) []byte {
	var files []zip.FileHeader
	for _, name := range names {
		files = append(files, zip.FileHeader{Name: name})
	}
	return zipOf(t, files...)
}

// tarOfNames packs files with the content x. A name a=b is a hard link to b.
func tarOfNames(t testing.TB, names ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range names {
		if name, target, isLink := strings.Cut(name, "="); isLink {
			must(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeLink, Name: name, Linkname: target}))
			continue
		}
		must(t, w.WriteHeader(&tar.Header{Name: name, Size: 1, Format: tar.FormatGNU}))
		_, err := io.WriteString(w, "x")
		must(t, err)
	}
	must(t, w.Close())
	return b.Bytes()
}

func unicodeField(name, unicode string) []byte {
	field := binary.LittleEndian.AppendUint16([]byte("\xfe\xca\x00\x00\x75\x70"), uint16(5+len(unicode))) // after another field
	return append(binary.LittleEndian.AppendUint32(append(field, 1), crc32.ChecksumIEEE([]byte(name))), unicode...)
}

func TestNoFileIsDroppedOrRenamedInSilence(t *testing.T) {
	const table = "\x95\\" // 表 in cp932
	for _, tc := range []struct {
		name                 string
		archive              []byte
		codePage, keys, note string
		problems             []string
	}{
		{"the Unicode field counts", zipOf(t, zip.FileHeader{Name: table, Extra: unicodeField(table, "表")}), "cp866", "表", "", nil},
		{"a stale Unicode field does not", zipOf(t, zip.FileHeader{Name: "new", Extra: unicodeField("old", "öld")}), "", "new", "", nil},
		{"the mark for UTF-8 counts", zipOf(t, zip.FileHeader{Name: "é", Flags: 1 << 11}), "cp932", "é", "", nil},
		{"a guess is said", zipOfNames(t, "\x82\\a", "\x81"), "", "é/a ü", "cp437", nil},
		{"a guess of UTF-8 is said", zipOfNames(t, "é"), "", "é", "as UTF-8", nil},
		{"a folder is no file", zipOf(t, zip.FileHeader{Name: `d\`, Comment: "empty"}, zip.FileHeader{Name: `d\a`}), "", "d/a", "", nil},
		{"a file is no folder", zipOfNames(t, table), "", "", "cp437", []string{"ò", "-code-page"}},
		{"nor is an empty one", zipOf(t, zip.FileHeader{Name: table, Comment: "empty"}), "", "", "cp437", []string{"ò", "-code-page"}},
		{"a guess joins two names", zipOfNames(t, table+`\a`, table+"a"), "", "ò/a", "cp437", []string{"ò/a", "different files"}},
		{"a code page joins two names", zipOfNames(t, "\x81\xe0", "\x87\x90"), "cp932", "≒", "", []string{"≒", "different files"}},
		{"Windows has joined two names", zipOfNames(t, "??", "??"), "", "??", "question mark", []string{"??", "different files"}},
		{"cp932", zipOfNames(t, table+`\`+table, table+".txt"), "Shift_JIS", "表/表 表.txt", "", nil},
		{"gbk that is also UTF-8", zipOfNames(t, "\xcd\xbc\xc6\xac"), "cp936", "图片", "also valid UTF-8", nil},
		{"a wrong code page", zipOfNames(t, "a\x81"), "932", "", "", []string{"a\x81", "not in the encoding"}},
		{"tar keeps its bytes", tarOfNames(t, "\xe9", "ü"), "", "\xe9 ü", "same bytes", nil},
		{"tar with a code page", tarOfNames(t, "\xe9", "\xe8=\xe9", "ü"), "windows-1252", "é è ü", "not applied", nil},
		{"tar with a backslash", tarOfNames(t, table, `a\b`), "cp932", `表 a\b`, "", nil},
		{"tar with a name in two encodings", tarOfNames(t, "\xe9", "é"), "latin1", "é", "not applied", []string{"é", "different files"}},
		{"tar with a file twice", tarOfNames(t, "a", "./a"), "", "a", "", nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newFakeCluster(t, nil)
			for _, run := range []func(*testJob, Backup) error{
				func(j *testJob, b Backup) error { return j.DryRun(t.Context(), b, true) },
				func(j *testJob, b Backup) error { return j.Import(t.Context(), b, true) },
				func(j *testJob, b Backup) error { return j.Verify(t.Context(), b) },
			} {
				j, notes := c.job(t), []string{}
				j.CodePage, _ = tarfile.FindCodePage(tc.codePage)
				j.Note = func(text string) { notes = append(notes, text) }
				j.expect(t, run(j, openTar(t, tc.archive)), tc.problems...)
				if len(notes) != min(len(tc.note), 1) || !strings.Contains(strings.Join(notes, ""), tc.note) {
					t.Errorf("the notes are %q, want %q", notes, tc.note)
				}
			}
			want := map[string]value{}
			for k := range strings.FieldsSeq(tc.keys) {
				want[k] = value{Data: "x"}
			}
			c.expect(t, want)
		})
	}
}

// checkAccounted checks that each file of a zip gets a key of its own, unless there is a problem.
func checkAccounted(t *testing.T, codePage string, files ...zip.FileHeader) (keys map[string]bool) {
	keys = map[string]bool{}
	j := &Job{Problem: func(string, string) {}}
	j.CodePage, _ = tarfile.FindCodePage(codePage)
	b, err := OpenTar(t.Context(), bytes.NewReader(zipOf(t, files...)))
	if err == nil {
		err = j.summarize(t.Context(), b, func(e tarfile.Entry) error { keys[e.Key] = true; return nil })
	}
	if err == nil && j.Progress.Problems.Load() == 0 && len(keys) != len(files) {
		t.Fatalf("%d files became %v without a problem", len(files), keys)
	}
	return keys
}

func TestJapaneseNamesAreKeptOrQuestioned(t *testing.T) {
	pieces := []string{"表", "ソ", "能", "あ", "a", `表\a`, `ソ\表`}
	for seed := range uint64(100) {
		rng, names := rand.New(rand.NewPCG(seed, 0)), map[string]bool{}
		var files []zip.FileHeader
		for range 1 + rng.IntN(5) {
			name := pieces[rng.IntN(len(pieces))] + pieces[rng.IntN(len(pieces))]
			raw, err := japanese.ShiftJIS.NewEncoder().String(name)
			must(t, err)
			if name = strings.ReplaceAll(name, `\`, "/"); !names[name] {
				names[name], files = true, append(files, zip.FileHeader{Name: raw})
			}
		}
		checkAccounted(t, "", files...)
		keys := checkAccounted(t, "cp932", files...)
		for name := range names {
			if !keys[name] {
				t.Fatalf("seed %d: %q is not among %v", seed, name, keys)
			}
		}
	}
}

func FuzzZipNames(f *testing.F) {
	f.Add("\x95\\a", "\x95\\\\a", []byte{}, "")
	f.Add("\x82", "\x95\\", unicodeField("a\x82", "aé"), "cp932")
	f.Fuzz(func(t *testing.T, first, second string, extra []byte, codePage string) {
		// Slashes may make folders, or two spellings of one name.
		if all := first + second + string(extra); first != second && len(all) < 1000 && !strings.ContainsAny(all, "/_") {
			checkAccounted(t, codePage, zip.FileHeader{Name: "a" + first, Extra: extra}, zip.FileHeader{Name: "a" + second})
		}
	})
}

func TestCodePagesHaveTheirUsualNames(t *testing.T) {
	for want, names := range map[bool]string{
		true:  "cp437 437 CP850 cp858 cp866 ibm866 cp874 cp932 windows-932 sjis shift-jis ms932 cp936 gbk gb2312 gb18030 cp949 euc-kr cp950 big5 cp1251 1252 windows-1252 latin1 iso-8859-15 koi8-r utf8 macintosh",
		false: "cp cp1 klingon utf-16 cp037 utf-7",
	} {
		for name := range strings.FieldsSeq(names) {
			if _, known := tarfile.FindCodePage(name); known != want {
				t.Errorf("%s is known: %v", name, known)
			}
		}
	}
}

// pixzIndex lists the file a, and then the end of the archive.
const pixzIndex = "\xa6\x4c\x32\x2e\xd6\x14\xae\xdb" + "a\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x08\x00\x00\x00\x00\x00\x00"

func TestIndexOfPixzIsSkipped(t *testing.T) {
	archive := string(tarOfNames(t, "a"))
	must(t, check(t, []byte(archive+pixzIndex)))
	wantError(t, check(t, []byte(archive+pixzIndex+archive)), "more data follows")
	for length := 1; length < len(pixzIndex); length++ {
		wantError(t, check(t, []byte(archive+pixzIndex[:length])), "more data follows")
	}
}

func TestUnreadableArchivesAreRefusedWithAdvice(t *testing.T) {
	encoder, err := zstd.NewWriter(nil)
	must(t, err)
	long := strings.Repeat("x", 1000)
	for name, archive := range map[string][]byte{
		"Deflate64":            zipOf(t, zip.FileHeader{Name: "a", Method: 9}),
		"bzip2 in a zip":       zipOf(t, zip.FileHeader{Name: "a", Method: 12}),
		"encrypted":            zipOf(t, zip.FileHeader{Name: "a", Flags: 1}),
		"first part of a zip":  []byte("PK\x07\x08PK\x03\x04" + long),
		"last part of a zip":   []byte(long + "PK\x05\x06"),
		"zip that was cut up":  zipOfNames(t, "a")[:40],
		"7z":                   []byte("7z\xbc\xaf\x27\x1c"),
		"rar":                  []byte("Rar!\x1a\x07\x01\x00"),
		"lz4":                  []byte("\x04\x22\x4d\x18"),
		"short unknown format": []byte("LZIP"),
		"padded zstd":          append(encoder.EncodeAll(tarOfNames(t, "a"), nil), make([]byte, 1000)...),
	} {
		t.Run(name, func(t *testing.T) { wantError(t, check(t, archive), "unpack the archive, and name the folder") })
	}
}
