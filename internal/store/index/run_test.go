package index

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
)

// loadAll reads every entry of an index that ends at segment 1.
func loadAll(f Folder) ([]Entry, error) {
	runs, err := f.Load(Checkpoint{Segment: 1})
	if err != nil {
		return nil, err
	}
	defer runs.Release()
	v := View{Runs: runs, Discarded: noneDiscarded}
	if _, err := v.Scan(inventory.ScanRequest{From: "a", Delimiter: "/", Limit: 100}); err != nil {
		return nil, err
	}
	return all(v)
}

func TestEveryChangeOfARunIsNoticed(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 4))
	f, d := newFolder(t)
	r := writeRun(t, f, 0, 1, randomEntries(rng, 500, false))
	r.Release()
	intact := d.Bytes(r.name)
	for i := range 1000 {
		b, at := slices.Clone(intact), rng.IntN(len(intact))
		switch {
		case i < 100:
			b[len(b)-1-i] ^= 1
		case i%2 == 0:
			b[at] ^= 1 << rng.IntN(8)
		default:
			b = b[:at]
		}
		d.WriteFile(r.name, b)
		if _, err := loadAll(f); !errors.Is(err, ErrDamaged) {
			t.Fatalf("change %d, at byte %d of %d: error %v, want ErrDamaged", i, at, len(intact), err)
		}
	}
	d.WriteFile(r.name, intact)
	if _, err := loadAll(Folder{FS: d, Salt: f.Salt + 1}); !errors.Is(err, ErrDamaged) {
		t.Errorf("another store's run: error %v, want ErrDamaged", err)
	}
	if _, err := loadAll(f); err != nil || d.OpenFiles() > 0 {
		t.Errorf("the intact run: error %v, %d files open", err, d.OpenFiles())
	}
}

func TestLoadNeedsAChainToTheCheckpoint(t *testing.T) {
	for _, tc := range []struct {
		name        string
		runs        [][2]uint64
		fingerprint uint64
		want        int
		err         error
	}{
		{"a chain", [][2]uint64{{0, 2}, {2, 5}}, 0, 2, nil},
		{"a merged run replaces its sources", [][2]uint64{{0, 2}, {2, 5}, {0, 5}}, 0, 1, nil},
		{"a run beyond the checkpoint is dropped", [][2]uint64{{0, 5}, {5, 6}}, 0, 1, nil},
		{"no run", nil, 0, 0, ErrMissing},
		{"no oldest run", [][2]uint64{{2, 5}}, 0, 0, ErrOutdated},
		{"a gap", [][2]uint64{{0, 2}, {3, 5}}, 0, 0, ErrOutdated},
		{"too short", [][2]uint64{{0, 4}}, 0, 0, ErrOutdated},
		{"too long", [][2]uint64{{0, 6}}, 0, 0, ErrOutdated},
		{"another history", [][2]uint64{{0, 5}}, 1, 0, ErrOutdated},
	} {
		f, d := newFolder(t)
		d.WriteFile(Dir+"/.DS_Store", nil)
		for _, r := range tc.runs {
			writeRun(t, f, r[0], r[1], nil).Release()
		}
		runs, err := f.Load(Checkpoint{5, tc.fingerprint})
		if !errors.Is(err, tc.err) || len(runs) != tc.want || d.OpenFiles() != tc.want || err == nil && len(d.Names(Dir)) != tc.want+1 {
			t.Errorf("%s: %d runs, files %v, error %v; want %d runs, error %v", tc.name, len(runs), d.Names(Dir), err, tc.want, tc.err)
		}
		if err := f.Reset(); err != nil || !slices.Equal(d.Names(Dir), []string{Dir + "/.DS_Store"}) {
			t.Errorf("%s: Reset leaves %v, want only the stray: %v", tc.name, d.Names(Dir), err)
		}
	}
}

// FuzzRun reads runs with any contents. It gives them valid checksums, or the parser would see none of those contents.
func FuzzRun(f *testing.F) {
	var leaf, root blockWriter
	for _, k := range []string{"a/1", "a/2", "b"} {
		leaf.add([]byte(k), new(value(k)).append(nil))
	}
	leafExtent := extent{0, int64(len(leaf.buf) + 4)}
	root.add(leaf.lastKey, leafExtent.append(nil))
	foot := footer{Meta: Meta{To: Checkpoint{Segment: 1}}, levels: 2, root: extent{leafExtent.size, int64(len(root.buf) + 4)}}
	f.Add(leaf.buf, root.buf, foot.append(nil))
	f.Fuzz(func(t *testing.T, leaf, root, foot []byte) {
		folder, d := newFolder(t)
		var file bytes.Buffer
		w := newRunWriter(&file, folder.Salt)
		for _, b := range [][]byte{leaf, root, foot} {
			w.write(slices.Clone(b))
		}
		if err := w.out.Flush(); err != nil {
			t.Fatal(err)
		}
		d.WriteFile(Dir+"/"+runName(0, 1), append(binary.LittleEndian.AppendUint32(file.Bytes(), uint32(len(foot)+4)), magic...))
		entries, err := loadAll(folder)
		if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrOutdated) {
			t.Fatal(err)
		}
		for i := 1; i < len(entries); i++ {
			if entries[i-1].Key >= entries[i].Key {
				t.Fatalf("%q comes before %q", entries[i-1].Key, entries[i].Key)
			}
		}
	})
}
