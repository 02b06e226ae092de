package archive

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/tarfile"
)

func TestExportResumesWhereverTheStreamIsCut(t *testing.T) {
	for seed := range uint64(6) {
		c := newFakeCluster(t, awkwardKeys())
		want := c.export(t)
		rng, cuts := rand.New(rand.NewPCG(seed, 0)), 2
		c.change(func() {
			c.fault = func(_ *http.Request, length int) int {
				if cuts--; cuts < 0 {
					return -1
				}
				return []int{rng.IntN(min(length, 30_000)), rng.IntN(length), length - 1 - rng.IntN(3000)}[rng.IntN(3)]
			}
		})
		if !bytes.Equal(c.export(t), want) {
			t.Errorf("seed %d: the archive differs from one without cuts", seed)
		}
	}
}

func TestValueThatChangesDuringACutIsExportedWhole(t *testing.T) {
	c := newFakeCluster(t, awkwardKeys())
	c.fault = func(_ *http.Request, length int) int {
		c.keys["long"], c.fault = value{Data: "short now"}, nil
		return length / 2
	}
	archive, j := c.export(t), c.job(t)
	j.expect(t, j.Verify(t.Context(), openTar(t, archive)))
}

func TestFailedExportLeavesNoValidArchive(t *testing.T) {
	for want, sabotage := range map[string]func(c *fakeCluster) int{
		"gave up after":   func(*fakeCluster) int { return 20_000 },
		"another cluster": func(c *fakeCluster) int { c.id, c.keys, c.fault = "second", nil, nil; return 20_000 },
	} {
		c := newFakeCluster(t, awkwardKeys())
		c.keys["0"] = value{Data: "first"}
		c.keys["z"] = value{Data: "last"}
		c.fault = func(_ *http.Request, length int) int { return min(sabotage(c), length-1) }
		var b bytes.Buffer
		wantError(t, c.job(t).Export(t.Context(), &b), want)
		backup, err := OpenTar(t.Context(), &b)
		if err == nil {
			err = c.job(t).Check(t.Context(), backup)
		}
		if !errors.Is(err, tarfile.ErrCut) {
			t.Errorf("%s: reading the archive gives %v", want, err)
		}
	}
}

func TestDamageIsNamedByExportAndAgainByImport(t *testing.T) {
	c := newFakeCluster(t, map[string]value{"bad": {Damaged: true}, "good": {Data: "1"}})
	c.mayLackKeys = true
	var b bytes.Buffer
	folder, toTar, toFolder := t.TempDir(), c.job(t), c.job(t)
	toTar.expect(t, toTar.Export(t.Context(), &b), "bad", "no intact copy", "", "may be missing")
	toFolder.expect(t, toFolder.ExportFolder(t.Context(), folder), "bad", "no intact copy", "", "may be missing")
	for _, backup := range []Backup{openTar(t, b.Bytes()), openFolder(t, folder, false)} {
		target := newFakeCluster(t, nil)
		j := target.job(t)
		j.expect(t, j.Import(t.Context(), backup, false), "bad", "was damaged", "", "may be missing")
		target.expect(t, map[string]value{"good": {Data: "1"}})
	}
}

func TestVerifyNamesEachDifferenceWithinTheExportedPrefix(t *testing.T) {
	c := newFakeCluster(t, map[string]value{"p/0": {}, "p/1": {Data: "a"}, "p/2": {}, "p/3": {}, "p/4": {}, "p/5": {}, "p/9": {}, "q": {}})
	var b bytes.Buffer
	export := c.job(t)
	export.Prefix = "p/"
	export.expect(t, export.Export(t.Context(), &b))
	c.change(func() {
		c.keys = map[string]value{"p/1": {Data: "b"}, "p/2": {Type: "t"}, "p/3": {Encoding: "e"}, "p/4": {Damaged: true}, "p/5": {}, "p/6": {}, "r": {}}
	})
	j := c.job(t)
	j.expect(t, j.Verify(t.Context(), openTar(t, b.Bytes())),
		"p/0", "only in the backup", "p/1", "values differ", "p/2", "type", "p/3", "encoding", "p/4", "damaged", "p/6", "only in the cluster", "p/9", "only in the backup")
	j.Prefix = "r"
	wantError(t, j.Verify(t.Context(), openTar(t, b.Bytes())), `only keys that begin with "p/"`)
}

func TestJobsSayWhenATokenSawOnlySomeKeys(t *testing.T) {
	c := newFakeCluster(t, map[string]value{"a/1": {}, "b/1": {}})
	whole := c.export(t)
	c.change(func() { c.within = []tarfile.Text{"a/"} })
	part := c.export(t)
	j := c.job(t)
	j.expect(t, j.Verify(t.Context(), openTar(t, whole)), "b/1", "the token may not read it")
	j = c.job(t)
	j.expect(t, j.Delete(t.Context(), func(int64, int64) error { return nil }), "", "neither counted nor deleted")

	c.change(func() { c.within = nil })
	importer, verifier := c.job(t), c.job(t)
	importer.expect(t, importer.Import(t.Context(), openTar(t, part), false))
	verifier.expect(t, verifier.Verify(t.Context(), openTar(t, part)))
	if want := []tarfile.Text{"a/"}; !slices.Equal(importer.Within, want) || !slices.Equal(verifier.Within, want) {
		t.Errorf("import knows the prefixes %q and verify %q, want %q", importer.Within, verifier.Within, want)
	}
}

func TestDeleteTouchesOnlyWhatWasCounted(t *testing.T) {
	c := newFakeCluster(t, map[string]value{"p/\xff": {Data: "12"}, "p/changed": {}, "p/gone": {}, "p/lost answer": {}, "q": {}})
	j := c.job(t)
	j.Prefix = "p/"
	wantError(t, j.Delete(t.Context(), func(int64, int64) error { return errors.New("declined") }), "declined")
	j.expect(t, j.Delete(t.Context(), func(keys, bytes int64) error {
		c.change(func() {
			c.keys["p/changed"], c.keys["p/new"] = value{Data: "new"}, value{}
			delete(c.keys, "p/gone")
			c.fault = func(r *http.Request, _ int) int {
				if r.URL.Path != "/p/lost answer" {
					return -1
				}
				c.fault = nil
				return 0
			}
		})
		if keys != 4 || bytes != 2 {
			return fmt.Errorf("counted %d keys and %d bytes, want 4 and 2", keys, bytes)
		}
		return nil
	}), "p/changed", "written after")
	c.expect(t, map[string]value{"p/changed": {Data: "new"}, "p/new": {}, "q": {}})
	if deleted, gone := j.Progress.Keys.Load(), j.Progress.Skipped.Load(); deleted != 2 || gone != 1 {
		t.Errorf("%d deleted and %d gone, want 2 and 1", deleted, gone)
	}
}

func TestSorterIsStableAndKeepsLittleOpen(t *testing.T) {
	for _, n := range []int{0, 1, 3, 47, 48, 49, 1000} {
		rng := rand.New(rand.NewPCG(uint64(n), 0))
		s := newSorter(func(d *counted) string { return d.Key })
		s.capacity = 3
		var want, got []counted
		for i := range n {
			want = append(want, counted{Key: string([]byte{0xf0 + byte(rng.IntN(16))}), Size: int64(i)})
			must(t, s.add(want[i]))
			if len(s.records) >= s.capacity || len(s.runs) > 2*mergeRuns {
				t.Fatalf("%d records in memory, and %d runs", len(s.records), len(s.runs))
			}
		}
		must(t, s.sorted().each(func(d *counted) error { got = append(got, *d); return nil }))
		s.close()
		if slices.SortStableFunc(want, func(a, b counted) int { return strings.Compare(a.Key, b.Key) }); !slices.Equal(got, want) {
			t.Errorf("%d records are not in stable order", n)
		}
	}
}

func TestLongValueIsNotHeldInMemory(t *testing.T) {
	long := strings.Repeat("x", memoryBytesMax+1)
	s, err := newSpool(strings.NewReader(long), int64(len(long)))
	must(t, err)
	if s.close(); len(s.memory) != 0 {
		t.Errorf("%d bytes are in memory", len(s.memory))
	}
	t.Setenv("TMPDIR", "/nonexistent")
	_, err = newSpool(strings.NewReader(long), int64(len(long)))
	wantError(t, err, "set TMPDIR")
	_, err = spoolStream(t.Context(), strings.NewReader(long))
	wantError(t, err, "set TMPDIR")
}
