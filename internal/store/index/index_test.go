package index

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

func unpaced() error { return nil }

func noneDiscarded(int, uint32) bool { return false }

func newFolder(t testing.TB) (Folder, *disktest.Disk) {
	d := disktest.New(rand.New(rand.NewPCG(1, 1)))
	f := Folder{FS: d, Salt: 7}
	if err := f.Reset(); err != nil {
		t.Fatal(err)
	}
	return f, d
}

func tableOf(entries []Entry) Sorted {
	t := &Table{}
	for i := range entries {
		t.Add(&entries[i])
	}
	return t.Snapshot().Sort()
}

func writeRun(t testing.TB, f Folder, from, to uint64, entries []Entry) *Run {
	t.Helper()
	r, err := f.Write(Meta{From: from, To: Checkpoint{Segment: to}}, View{Tables: []Sorted{tableOf(entries)}, Discarded: noneDiscarded}, unpaced)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func value(k string) Entry {
	return EntryOf(key.Key(k), &register.Record{Kind: register.Data, Ballot: register.Stamp{Time: 1}}, 0, 1)
}

func randomKey(rng *rand.Rand, long bool) string {
	k := make([]byte, 1+rng.IntN(6))
	for i := range k {
		k[i] = "\x00/ab\xff"[rng.IntN(5)]
	}
	if long {
		return string(k) + strings.Repeat("x", key.Max-len(k))
	}
	return string(k)
}

func randomEntries(rng *rand.Rand, n int, long bool) []Entry {
	entries := make([]Entry, n)
	for i := range entries {
		stamp := register.Stamp{Time: register.Time(rng.Uint64()), Node: 3}
		e := Entry{Part: rng.IntN(1 << 20), Gen: rng.Uint32N(8)}
		e.Summary = inventory.Summary{
			Deadline: register.Deadline(rng.Int64() * rng.Int64N(2)), Written: register.Date(rng.Int64() * rng.Int64N(2)),
			Key: key.Key(randomKey(rng, long)), Kind: []register.Kind{register.None, register.Data, register.Data, register.Tombstone}[rng.IntN(4)],
			Ballot: stamp, Version: register.Stamp{Time: stamp.Time - register.Time(rng.IntN(2)), Node: 3}, Length: rng.Int64(), Type: "text/plain"[:rng.IntN(11)],
		}
		if long && rng.IntN(20) == 0 {
			e.Type = strings.Repeat("t", typeBytesMax)
		}
		if rng.IntN(20) == 0 {
			e = Unknown(e.Key, e.Part, e.Gen)
		}
		entries[i] = e
	}
	return entries
}

func all(v View) (entries []Entry, err error) {
	err = v.Each(unpaced, func(e *Entry) { entries = append(entries, *e) })
	return entries, err
}

// records returns what a view of the entries must show, if the later entry wins and generation 0 is discarded.
func records(entries []Entry) (list []Entry) {
	newest := make(map[key.Key]Entry)
	for _, e := range entries {
		newest[e.Key] = e
	}
	for _, k := range slices.Sorted(maps.Keys(newest)) {
		if e := newest[k]; e.Kind != register.None && e.Gen > 0 {
			list = append(list, e)
		}
	}
	return list
}

func firstDiscarded(_ int, gen uint32) bool { return gen == 0 }

func TestViewAgreesWithAMap(t *testing.T) {
	levels := 0
	for seed := range uint64(60) {
		rng, long := rand.New(rand.NewPCG(seed, 2)), seed%3 == 0
		f, _ := newFolder(t)
		var history []Entry
		v, table, count := View{Discarded: firstDiscarded}, &Table{}, rng.Uint64N(5)+1
		for i := range count {
			entries := randomEntries(rng, rng.IntN(3)*rng.IntN(600), long)
			writeRun(t, f, i, i+1, entries).Release()
			history = append(history, entries...)
		}
		var err error
		if v.Runs, err = f.Load(Checkpoint{Segment: count}); err != nil {
			t.Fatal(err)
		}
		for _, e := range randomEntries(rng, rng.IntN(300), long) {
			table.Add(&e)
			history = append(history, e)
			if rng.IntN(50) == 0 {
				table.Snapshot().Sort()
			}
		}
		v.Tables, levels = []Sorted{table.Snapshot().Sort()}, max(levels, v.Runs[0].levels)
		want := records(history)
		if got, err := all(v); err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d: the view has %d entries that differ from the %d wanted: %v", seed, len(got), len(want), err)
		}
		for range 20 {
			r := inventory.ScanRequest{Prefix: randomKey(rng, false)[:rng.IntN(2)], From: randomKey(rng, false)[1:], Limit: 1 + rng.IntN(500)}
			r.Delimiter = []string{"", "/", "\xff", "ab"}[rng.IntN(4)]
			if err := checkScan(v, r, want); err != nil {
				t.Fatalf("seed %d, request %#v: %v", seed, r, err)
			}
		}
	}
	if levels < 4 {
		t.Errorf("the deepest run has %d levels; the test should reach 4", levels)
	}
}

// checkScan compares one page, and the place at which it ends.
func checkScan(v View, r inventory.ScanRequest, entries []Entry) error {
	scan, err := v.Scan(r)
	if err != nil {
		return err
	}
	var want []inventory.Summary
	shown := ""
	for _, e := range entries {
		k := string(e.Key)
		folder := inventory.Folder(k, r.Prefix, r.Delimiter)
		if k < r.From || !strings.HasPrefix(k, r.Prefix) || scan.End != "" && k >= scan.End || folder != "" && folder == shown {
			continue
		}
		if want = append(want, e.Summary); e.Kind == register.Data && !e.Ballot.IsZero() {
			shown = folder
		}
	}
	if !slices.Equal(scan.Entries, want) || len(want) > r.Limit || scan.End != "" && scan.End <= r.From {
		return fmt.Errorf("the scan ends at %q with %d entries that differ from the %d wanted", scan.End, len(scan.Entries), len(want))
	}
	return nil
}

func TestSnapshotIgnoresLaterEntries(t *testing.T) {
	table := &Table{}
	table.Add(new(value("b")))
	early := table.Snapshot()
	table.Add(new(value("a")))
	table.Snapshot().Sort()
	if got, _ := all(View{Tables: []Sorted{early.Sort()}, Discarded: noneDiscarded}); !slices.Equal(got, []Entry{value("b")}) {
		t.Errorf("the early snapshot has %v, want only b", got)
	}
}

func TestScanIsBounded(t *testing.T) {
	var removed, large []Entry
	for i := range skippedMax + 1 {
		removed = append(removed, Entry{Summary: inventory.Summary{Key: key.Key(fmt.Sprintf("%06d", i))}})
	}
	for i := range 100 {
		large = append(large, value(fmt.Sprintf("%06d", i)))
		large[i].Type = strings.Repeat("t", typeBytesMax)
	}
	for end, entries := range map[string][]Entry{"016384": removed, "000064": large} {
		scan, err := View{Tables: []Sorted{tableOf(entries)}, Discarded: noneDiscarded}.Scan(inventory.ScanRequest{Limit: 1000})
		if err != nil || scan.End != end {
			t.Errorf("the scan ends at %q, want %q: %v", scan.End, end, err)
		}
	}
}

func TestScanReadsOnlyItsPage(t *testing.T) {
	f, d := newFolder(t)
	var entries []Entry
	for i := range 100_000 {
		entries = append(entries, value(fmt.Sprintf("%d/%06d", i/20_000, i)))
	}
	v := View{Runs: Runs{writeRun(t, f, 0, 1, entries)}, Discarded: noneDiscarded}
	for want, r := range map[int]inventory.ScanRequest{100: {From: "3/", Limit: 100}, 5: {Delimiter: "/", Limit: 100}} {
		before := d.Calls()
		scan, err := v.Scan(r)
		if reads := d.Calls() - before; err != nil || len(scan.Entries) != want || reads > 12 {
			t.Errorf("%+v: %d entries in %d reads, want %d in at most 12: %v", r, len(scan.Entries), reads, want, err)
		}
	}
}

func TestSorterSortsMoreThanItsMemoryHolds(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 3))
	f, d := newFolder(t)
	errNoRoom := errors.New("no room")
	s := Sorter{Folder: f, Discarded: firstDiscarded, TableBytes: 1, Reserve: func(int64) error {
		return []error{errNoRoom, nil, nil, nil}[rng.IntN(4)]
	}}
	history := randomEntries(rng, 1500, false)
	for i := range history {
		history[i].Gen++ // a key's generation never falls, so a discarded entry never hides a valid one
		s.Add(&history[i])
		if err := s.Spill(unpaced); err != nil && !errors.Is(err, errNoRoom) || d.OpenFiles() > 3*sortFanIn {
			t.Fatalf("%d files are open: %v", d.OpenFiles(), err)
		}
	}
	s.Reserve = func(int64) error { return nil }
	run, err := s.Finish(Meta{To: Checkpoint{Segment: 1}}, unpaced)
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	if got, err := all(View{Runs: Runs{run}, Discarded: noneDiscarded}); err != nil || !slices.Equal(got, records(history)) {
		t.Errorf("the run has %d entries that differ from the %d wanted: %v", len(got), len(records(history)), err)
	}
	if names := d.Names(Dir); len(names) != 1 || d.OpenFiles() != 1 {
		t.Errorf("%d files are open, and the folder has %v; want only the run", d.OpenFiles(), names)
	}
}

func TestNextMerge(t *testing.T) {
	for _, tc := range []struct {
		name       string
		sizes      []int64
		live, room int64
		want       int
	}{
		{"three runs stay", []int64{1, 1, 1}, 3, 100, 0},
		{"four runs of one size merge", []int64{1, 1, 1, 1}, 4, 100, 4},
		{"a large run stays", []int64{50, 1, 1, 1, 1}, 54, 100, 4},
		{"all merge if most entries are dead", []int64{50, 1}, 25, 100, 2},
		{"a sole run stays", []int64{50}, 0, 100, 0},
		{"a merge leaves out what does not fit", []int64{4, 1, 1, 1, 1}, 0, 7, 4},
		{"a full disk allows none", []int64{1, 1, 1, 1}, 0, 0, 0},
	} {
		var runs Runs
		for i, size := range tc.sizes {
			runs = append(runs, &Run{size: size, footer: footer{Meta: Meta{From: uint64(i)}, entries: size}})
		}
		if got := runs.NextMerge(tc.live, tc.room); !slices.Equal(got, runs[len(runs)-tc.want:]) {
			t.Errorf("%s: %d runs merge, want the newest %d", tc.name, len(got), tc.want)
		}
	}
}

func TestAddAllocatesOnlyToGrow(t *testing.T) {
	table, e := &Table{}, value("photos/2024/holiday/0001.jpeg")
	if n := testing.AllocsPerRun(1, func() {
		for range 10_000 {
			table.Add(&e)
		}
	}); n > 50 {
		t.Errorf("10,000 entries take %v allocations, want at most 50", n)
	}
}

// BenchmarkWrite measures all that the index does for one write: the table, its run, and the later merges.
func BenchmarkWrite(b *testing.B) {
	f, _ := newFolder(b)
	rng, table := rand.New(rand.NewPCG(1, 1)), &Table{}
	var runs Runs
	write := func(from, to uint64, v View) *Run {
		v.Discarded = noneDiscarded
		r, err := f.Write(Meta{From: from, To: Checkpoint{Segment: to}}, v, unpaced)
		if err != nil {
			b.Fatal(err)
		}
		return r
	}
	for n, segment := int64(1), uint64(0); b.Loop(); n++ {
		if table.Add(new(value("photos/2024/" + strconv.FormatUint(rng.Uint64(), 10)))); n%(64<<10) != 0 {
			continue
		}
		runs = append(runs, write(segment, segment+1, View{Tables: []Sorted{table.Snapshot().Sort()}}))
		table, segment = &Table{}, segment+1
		if old := runs.NextMerge(n, 1<<40); old != nil {
			merged := write(old[0].From, segment, View{Runs: old})
			f.Delete(old)
			runs = append(runs[:len(runs)-len(old)], merged)
		}
	}
}
