package tarfile

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/google/go-cmp/cmp"
)

type stored struct {
	Entry
	Value string
}

// randomKeys returns sorted keys that often are prefixes of each other, or cannot be file names.
func randomKeys(rng *rand.Rand, n int) (keys []string) {
	pieces := []string{"a", "a", "b", "/", "/", ".", "..", ".txt", "é", " ", "%", "\\", "\x00", "\n", "\xff", strings.Repeat("x", 130)}
	for range n {
		var k strings.Builder
		for range 1 + rng.IntN(6) {
			k.WriteString(pieces[rng.IntN(len(pieces))])
		}
		keys = append(keys, k.String())
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func randomValues(seed uint64, n int) (all []stored) {
	rng := rand.New(rand.NewPCG(seed, 0))
	for _, k := range randomKeys(rng, n) {
		s := stored{Entry: Entry{Key: k, Exported: true, Time: time.Unix(1e9, 0), Damaged: rng.IntN(10) == 0}}
		if !s.Damaged {
			s.Value = strings.Repeat(string(rune(rng.IntN(2))), []int{0, 1, 511, 512, 1024, 1500}[rng.IntN(6)]) // zeros look like an end
			s.Size, s.Sum, s.ETag = int64(len(s.Value)), xxhash.Sum64String(s.Value), `"1-1"`
			s.Type, s.Encoding = []string{"", "text/x; a=\"\xe9=\""}[rng.IntN(2)], []string{"", "gzip"}[rng.IntN(2)]
			if len(k)%3 == 0 {
				s.Expires = time.UnixMilli(2e12 + int64(len(k))).UTC()
			}
		}
		all = append(all, s)
	}
	return all
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t testing.TB, all []stored) []byte {
	var b bytes.Buffer
	w, err := NewWriter(&b, Begin{Cluster: "c", Time: time.Unix(1e9, 0)})
	must(t, err)
	for i, s := range all {
		must(t, w.Add(s.Entry, strings.NewReader(s.Value)))
		if i == 1 {
			must(t, w.KeepAlive())
		}
	}
	must(t, w.Close(false))
	return b.Bytes()
}

// read returns the values that arrived intact, and the error that ended the archive.
func read(archive []byte) (all []stored, _ error) {
	r, err := NewReader(bytes.NewReader(archive))
	for err == nil {
		var m Member
		var value []byte
		if m, err = r.Next(); err == io.EOF {
			return all, nil
		} else if err == nil {
			value, err = io.ReadAll(io.LimitReader(r, 1<<20))
		}
		if err == nil {
			all = append(all, stored{m.Entry, string(value)})
		}
	}
	return all, err
}

// repack copies an archive's members as edit leaves them. edit returns false to drop a member.
func repack(t testing.TB, archive []byte, edit func(i int, h *tar.Header) bool) []byte {
	var b bytes.Buffer
	r, w := tar.NewReader(bytes.NewReader(archive)), tar.NewWriter(&b)
	for i := 0; ; i++ {
		h, err := r.Next()
		if err == io.EOF {
			must(t, w.Close())
			return b.Bytes()
		}
		must(t, err)
		if h.Typeflag != tar.TypeXGlobalHeader && edit(i, h) {
			must(t, w.WriteHeader(h))
			_, err = io.Copy(w, r)
			must(t, err)
		}
	}
}

func ordinaryCopy(t testing.TB, archive []byte) []byte {
	return repack(t, archive, func(_ int, h *tar.Header) bool {
		h.PAXRecords, h.Xattrs, h.Format = nil, nil, tar.FormatGNU //lint:ignore SA1019 the reader fills it, and the writer would use it
		return true
	})
}

func zipped(t testing.TB, archive []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write(archive)
	must(t, errors.Join(err, w.Close()))
	return b.Bytes()
}

func TestAnyKeysRoundTrip(t *testing.T) {
	for seed := range uint64(40) {
		want := randomValues(seed, int(seed))
		archive := write(t, want)
		inParts := slices.Concat(zipped(t, archive[:700]), zipped(t, nil), zipped(t, archive[700:]), make([]byte, seed))
		for _, input := range [][]byte{archive, inParts, append(archive, make([]byte, 10240)...)} {
			if got, err := read(input); err != nil || !cmp.Equal(got, want) {
				t.Fatalf("seed %d: %v\n%s", seed, err, cmp.Diff(want, got))
			}
		}
	}
}

// A reader of format 1 ignores the deadline's record. It must then refuse the key, and not keep it for good.
func TestOnlyDeadlinesNeedFormatTwo(t *testing.T) {
	for expires, want := range map[time.Time]int{{}: 0, time.Unix(2e9, 0): 2} {
		archive := write(t, []stored{{Entry: Entry{Key: "k", Sum: xxhash.Sum64(nil), Expires: expires}}})
		r, err := NewReader(bytes.NewReader(archive))
		must(t, err)
		for err == nil {
			_, err = r.Next()
		}
		if err != io.EOF || r.Begin.Format != 1 || r.End.Format != want {
			t.Errorf("deadline %v: formats %d and %d, %v", expires, r.Begin.Format, r.End.Format, err)
		}
		if all, err := read(bytes.ReplaceAll(archive, []byte(".expires="), []byte(".unknown="))); (err != nil) != (want == 2) || err != nil && len(all) > 0 {
			t.Errorf("deadline %v, without its record: %v, %v", expires, all, err)
		}
	}
}

func TestCutArchiveIsRefused(t *testing.T) {
	exported := write(t, randomValues(1, 20))
	for name, archive := range map[string][]byte{"exported": exported, "ordinary": ordinaryCopy(t, exported), "gzip": zipped(t, exported)} {
		step := map[bool]int{false: blockBytes / 2, true: 7}[name == "gzip"]
		for length := 0; length < len(archive); length += step {
			if _, err := read(archive[:length]); !errors.Is(err, ErrCut) {
				t.Fatalf("%s, cut at %d of %d: %v", name, length, len(archive), err)
			}
		}
	}
}

func TestArchiveWithoutAMemberIsRefused(t *testing.T) {
	values := randomValues(2, 8)
	archive := write(t, values)
	for _, drop := range []int{0, 1, 2, len(values) + 1, len(values) + 2} { // the keep-alive is member 3
		if _, err := read(repack(t, archive, func(i int, _ *tar.Header) bool { return i != drop })); err == nil {
			t.Errorf("the archive was accepted without member %d", drop)
		}
	}
}

func TestFlippedBitNeverChangesAValue(t *testing.T) {
	want := randomValues(3, 5)
	archive := write(t, want)
	same := func(a, b stored) bool {
		return a.Value == b.Value && bytes.Equal(a.appendFields(nil), b.appendFields(nil))
	}
	rng := rand.New(rand.NewPCG(3, 0))
	for at := range archive {
		if archive[at] == 0 && rng.IntN(20) > 0 { // mostly padding
			continue
		}
		damaged := slices.Clone(archive)
		damaged[at] ^= 1 << rng.IntN(8)
		got, err := read(damaged)
		if len(got) > len(want) || !slices.EqualFunc(got, want[:len(got)], same) || err == nil && len(got) < len(want) {
			t.Fatalf("a bit in byte %d: %v\n%s", at, err, cmp.Diff(want, got))
		}
	}
}

func TestOtherInputNamesItsCause(t *testing.T) {
	archive := write(t, randomValues(4, 3))
	badSum := zipped(t, ordinaryCopy(t, archive))
	badSum[len(badSum)-6]++
	for input, want := range map[string]string{
		"": "it is empty", "hello": "not a tar file", strings.Repeat("hello", 500): "not a tar file",
		"\x28\xb5\x2f\xfd...": "damaged", "\xfd7zXZ\x00...": "cut off", "\x04\x22\x4d\x18...": "lz4 -dc", "\xff\xfe_\x00": "PowerShell",
		string(archive) + string(archive):                        "more data follows",
		string(archive[:len(archive)-1024]) + string(archive[:]): "added after the end",
		strings.Repeat("\x00", 10240):                            "holds nothing",
		string(badSum):                                           "damaged: gzip: invalid checksum",
	} {
		if _, err := read([]byte(input)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v, want %q", input, err, want)
		}
	}
}

func FuzzReader(f *testing.F) {
	archive := write(f, randomValues(5, 2))
	f.Add(archive)
	f.Add(ordinaryCopy(f, archive))
	f.Add(zipped(f, archive))
	f.Fuzz(func(t *testing.T, input []byte) {
		all, _ := read(input)
		for i, s := range all {
			if s.Exported && !s.Damaged && len(s.Value) < 1<<20 && (xxhash.Sum64String(s.Value) != s.Sum || i > 0 && s.Key <= all[i-1].Key) {
				t.Errorf("%q was accepted with a wrong checksum, or out of order", s.Key)
			}
		}
	})
}

// checkNames checks that all files of the sorted keys can exist side by side, below one folder.
func checkNames(t *testing.T, keys []string) {
	var namer Namer
	files := map[string]bool{}
	for _, k := range keys {
		name := namer.Name(k)
		if back, _ := keyOfName(name); !fs.ValidPath(name) || files[name] || back != name || strings.ContainsAny(name, "\x00\n\x1b") {
			t.Fatalf("%q is named %q", k, name)
		}
		below := false
		for dir := path.Dir(k); dir != "." && dir != "/"; dir = path.Dir(dir) {
			below = below || files[dir]
		}
		if (name == k) != (isPlainPath(k) && !below) {
			t.Fatalf("%q is named %q; below a file: %v", k, name, below)
		}
		files[name] = true
		var back Text
		if err := back.UnmarshalText([]byte(Text(k).escaped())); err != nil || string(back) != k {
			t.Fatalf("%q comes back as %q, %v", k, back, err)
		}
	}
}

func TestNamesNeverCollideOrEscape(t *testing.T) {
	checkNames(t, []string{"a", "a.txt", "a/b", "a/b/c", "ab/c"})
	for seed := range uint64(100) {
		checkNames(t, randomKeys(rand.New(rand.NewPCG(seed, 0)), 200))
	}
}

func FuzzNames(f *testing.F) {
	f.Add("a,a.txt,a/b,../x,a//b,_estorajed/end")
	f.Fuzz(func(t *testing.T, list string) {
		checkNames(t, slices.Compact(slices.Sorted(strings.SplitSeq(list, ","))))
	})
}
