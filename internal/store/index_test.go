package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/index"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// scanKeys returns the keys of all entries, and the suspect leaves.
func scanKeys(s *Store) (keys []key.Key, suspect []inventory.LeafID, err error) {
	for r := (inventory.ScanRequest{Limit: 1000}); ; {
		scan, err := s.Scan(r)
		for _, e := range scan.Entries {
			keys = append(keys, e.Key)
		}
		if r.From = scan.End; err != nil || scan.End == "" {
			return keys, scan.Suspect, err
		}
	}
}

// save writes keys, their files and a checkpoint.
func (r *rig) save(ballot uint64, keys ...key.Key) {
	for _, k := range keys {
		r.putJournalOnly(k, ballot)
		r.writeNextFile()
	}
	r.checkpoint()
}

// maintainIndex runs the indexer through all its pauses.
func (r *rig) maintainIndex() {
	for range 4 {
		r.runTask(r.MaintainIndex())
	}
}

func (r *rig) wantScan(want ...key.Key) {
	r.Helper()
	if got, suspect, err := scanKeys(r.s); err != nil || !slices.Equal(got, want) || len(suspect) > 0 {
		r.Fatalf("the scan has the keys %q and the suspect leaves %v, error %v; want %q", got, suspect, err, want)
	}
}

func (r *rig) wantNoScan() {
	r.Helper()
	if got, _, err := scanKeys(r.s); !errors.Is(err, inventory.ErrIndexBuilding) {
		r.Fatalf("the scan has the keys %q, error %v; want ErrIndexBuilding", got, err)
	}
}

func (r *rig) pathOf(k key.Key) string {
	_, part := simLocate(k)
	return keyPath(folderName(part, 1), k, register.Data)
}

func TestIndexOfNewStoreIsCompleteAtOnce(t *testing.T) {
	r := newRig(t)
	r.wantScan()
	r.putJournalOnly("a", 1)
	r.killAndReopen()
	r.wantScan("a")
	for _, limit := range []int{-1, 0, inventory.ScanEntriesMax + 1} {
		if _, err := r.Scan(inventory.ScanRequest{Limit: limit}); err == nil {
			t.Errorf("a scan with the limit %d succeeds", limit)
		}
	}
}

func TestIndexIsRightAfterADowngrade(t *testing.T) {
	for _, checkpoints := range []bool{false, true} {
		r := newRig(t)
		r.save(1, "a")
		r.disk = r.disk.Kill()
		r.disk.Inject(hideIndex)
		r.open()
		r.putJournalOnly("b", 2)
		if checkpoints {
			r.writeNextFile()
			r.checkpoint()
		}
		r.killAndReopen()
		if checkpoints {
			r.wantNoScan()
			r.maintainIndex()
		}
		r.wantScan("a", "b")
		r.disk = r.disk.PowerCut()
		r.open()
		r.wantScan("a", "b")
	}
}

func TestIndexOfAnotherHistoryIsRefused(t *testing.T) {
	r := newRig(t)
	backup := r.disk.Clone()
	r.killAndReopen()
	r.save(1, "later")
	name := r.disk.Names(index.Dir)[0]
	run := r.disk.Bytes(name)
	r.disk = backup
	r.open()
	r.save(1, "restored")
	if !slices.Contains(r.disk.Names(index.Dir), name) || !r.disk.WriteFile(name, run) {
		t.Fatalf("the restored store has no run %s", name)
	}
	r.killAndReopen()
	r.wantNoScan()
	r.maintainIndex()
	r.wantScan("restored")
}

func TestIndexFaultsOnlyCauseARebuild(t *testing.T) {
	for op, fault := range map[string]error{
		"create": syscall.EMFILE, "write": syscall.ENOSPC, "sync": syscall.EIO, "rename": syscall.EROFS, "syncdir": syscall.EIO, "read": syscall.EIO,
	} {
		t.Run(op, func(t *testing.T) {
			r := newRig(t)
			r.save(1, "a")
			r.disk.Inject(func(o, name string) error {
				if o == op && strings.HasPrefix(name, index.Dir) {
					return fault
				}
				return nil
			})
			r.save(2, "b")
			r.wantNoScan()
			if err := r.Status().Index.Err; !errors.Is(err, fault) {
				t.Errorf("the status names the cause %v, want %v", err, fault)
			}
			r.runTask(r.MaintainIndex())
			r.save(3, "c")
			if st := r.Status(); st.Failed != nil || st.JournalEntries > 0 || st.Keys != 3 {
				t.Fatalf("after the fault, the status is %+v", st)
			}
			r.disk.Inject(nil)
			r.maintainIndex()
			r.wantScan("a", "b", "c")
			if r.disk.OpenFiles() != 1+r.Status().Index.Runs {
				t.Errorf("%d files are open; want the journal and %d runs", r.disk.OpenFiles(), r.Status().Index.Runs)
			}
		})
	}
}

func TestIndexIsCheckedByTheScrub(t *testing.T) {
	for name, spoil := range map[string]func(r *rig){
		"a wrong entry":      func(r *rig) { r.s.m.index.live.table.Add(&index.Entry{Gen: 1, Summary: inventory.Summary{Key: "a"}}) },
		"damage on the disk": func(r *rig) { r.disk.CorruptOnDisk(r.disk.Names(index.Dir)[0], 5) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.save(1, "a", "b")
			for losses := range int64(2) {
				r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
				r.maintainIndex()
				r.wantScan("a", "b")
				if got := r.Status().Index.Losses; got != losses {
					t.Fatalf("the index was given up %d times, want %d", got, losses)
				}
				spoil(r)
			}
		})
	}
}

func TestIndexBuildVouchesForNoDamagedOrLostFile(t *testing.T) {
	r := newRig(t)
	long := key.Key(strings.Repeat("x", key.Max)) // the name of its file does not tell the key
	r.save(1, "damaged", "intact", "lost", long, long[1:])
	r.disk.Corrupt(r.pathOf("damaged"), -20)
	r.disk.Corrupt(r.pathOf(long), -20)
	r.disk.DeleteFile(r.pathOf("lost"))
	r.disk.DeleteFile(r.disk.Names(index.Dir)[0])
	r.killAndReopen()
	r.maintainIndex()
	scan, err := r.Scan(inventory.ScanRequest{Limit: 10})
	if err != nil || len(scan.Entries) != 3 || !scan.Entries[0].Ballot.IsZero() || scan.Entries[1].Ballot.IsZero() || scan.Entries[2].Key != long[1:] {
		t.Fatalf("the scan is %+v, error %v; want the damaged key without a ballot, and the two intact ones", scan, err)
	}
	for _, k := range []key.Key{"lost", long} {
		if !slices.Contains(scan.Suspect, r.Leaf(k)) {
			t.Errorf("the leaf of %.10q is not among the suspect ones, %v", k, scan.Suspect)
		}
	}
}

func TestIndexNamesLostKeysUnlessItIsBuiltAfterTheLoss(t *testing.T) {
	for name, spoil := range map[string]func(*rig){
		"a new index": func(r *rig) {
			r.s.loseIndex(r.s.m.index.live, errIndexWrong)
			r.maintainIndex()
		},
		"a run of an earlier release": func(r *rig) {
			runs := r.s.m.index.live.runs
			run, err := r.s.indexFolder().Write(index.Meta{To: runs[len(runs)-1].To}, index.View{Runs: runs, Discarded: r.s.isEndedGeneration}, func() error { return nil })
			if err != nil {
				r.Fatalf("%v", err)
			}
			run.Release()
			r.killAndReopen()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			wantIndexed := func(want ...inventory.LeafID) {
				t.Helper()
				for i := range uint64(2) {
					if scan, err := r.Scan(inventory.ScanRequest{Limit: 10}); err != nil || len(scan.Suspect) != 1 || !slices.Equal(scan.Indexed, want) {
						t.Fatalf("the scan is %+v, error %v; want the indexed leaves %v", scan, err, want)
					}
					r.save(2+i, key.Key(fmt.Sprint("kept", len(want), i)))
					r.killAndReopen()
					r.maintainIndex()
				}
			}
			r.save(1, "lost")
			r.disk.DeleteFile(r.pathOf("lost"))
			r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
			wantIndexed(r.Leaf("lost"))
			spoil(r)
			wantIndexed()
		})
	}
}

func TestIndexBuildOutlivesTheRemovalOfItsFolder(t *testing.T) {
	r := newRig(t)
	r.save(1, "a")
	r.s.loseIndex(r.s.m.index.live, errIndexWrong)
	task := r.MaintainIndex()
	for r.s.m.index.live == nil {
		task.Step()
	}
	if err := r.disk.Remove(index.Dir); err != nil {
		t.Fatal(err)
	}
	r.runTask(task)
	r.maintainIndex()
	r.wantScan("a")
}

// A lost record that no other node has is given up when its leaf is cleared. Its entry must go, too.
func TestIndexForgetsRecordsOfAClearedLeaf(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r := newRig(t)
		r.save(1, "kept", "lost")
		r.disk.DeleteFile(r.pathOf("lost"))
		r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
		r.checkpoint()
		r.maintainIndex()
		r.runTask(r.ClearSuspect(r.Leaf("lost"), time.Now().Add(time.Hour), func() {}, func(err error) {
			if err != nil {
				t.Error(err)
			}
		}))
		if restart {
			r.checkpoint()
			r.killAndReopen()
		}
		if _, suspect, err := scanKeys(r.s); err != nil || !slices.Contains(suspect, r.Leaf("lost")) {
			t.Fatalf("before the check, the scan has the suspect leaves %v, error %v; want the cleared one", suspect, err)
		}
		r.maintainIndex()
		r.wantScan("kept")
	}
}

func TestIndexOnAFullDiskKeepsFewRuns(t *testing.T) {
	r := newRig(t)
	r.save(1, "a")
	r.disk.SetUsage(vfs.Usage{Size: 1 << 40, Free: 1 << 20})
	if err := r.s.space.refresh(); err != nil {
		t.Fatal(err)
	}
	most := 0
	for i := range uint64(2 * indexRunsCrowded) {
		r.save(2+i, "a")
		r.maintainIndex()
		most = max(most, r.Status().Index.Runs)
	}
	if r.wantScan("a"); most != indexRunsCrowded-1 {
		t.Errorf("the index had up to %d runs, want %d", most, indexRunsCrowded-1)
	}
	r.s.loseIndex(r.s.m.index.live, errIndexWrong)
	r.maintainIndex()
	if err := r.Status().Index.Err; !errors.Is(err, register.ErrFull) {
		t.Errorf("the build is held up by %v, want the full disk", err)
	}
	if _, _, err := scanKeys(r.s); !errors.Is(err, inventory.ErrIndexBuilding) || !strings.Contains(err.Error(), "disk is too full") {
		t.Errorf("a scan got %v, want an error that names the full disk", err)
	}
	r.disk.SetUsage(vfs.Usage{Size: 1 << 40, Free: 2 * indexBorrowBytes}) // still within the reserve
	r.maintainIndex()
	if r.wantScan("a"); r.Status().Index.Err != nil {
		t.Errorf("the complete index still reports %v", r.Status().Index.Err)
	}
}

func TestIndexTableStartsACheckpointWhenItIsLarge(t *testing.T) {
	r := newRig(t)
	e := index.Entry{Summary: inventory.Summary{Key: key.Key(strings.Repeat("k", key.Max)), Type: strings.Repeat("t", 8<<10)}}
	for table := r.s.m.index.live.table; r.s.m.checkpoint.phase == phaseIdle; r.NextCheckpointStep() {
		if table.Add(&e); table.Bytes() > indexTableBytesMax {
			t.Fatalf("the table takes %d bytes, and no checkpoint has begun", table.Bytes())
		}
	}
}

func TestIndexIsBuiltWhileTheStoreServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSimDisk(t)
		config := Config{FS: d, SegmentEntries: 50}
		s := startStore(t, config)
		var want []key.Key
		write := func() {
			want = append(want, key.Key(fmt.Sprintf("%04d", len(want))))
			s.mustPut(want[len(want)-1], 1, []byte("v"))
		}
		for range 600 {
			write()
		}
		s.stop()
		for _, name := range append(d.Names(index.Dir), index.Dir) {
			if err := d.Remove(name); err != nil {
				t.Fatal(err)
			}
		}
		// The build hangs at one file until the writes are done.
		hooked, proceed, built := &hookedFS{FS: d}, make(chan struct{}), make(chan int64, 1)
		hooked.once("open", ".g1/k-0007", func() { <-proceed })
		config.FS, config.Events.IndexBuilt = hooked, func(entries int64, _ time.Duration) { built <- entries }
		s = startStore(t, config)
		for range 200 {
			write()
		}
		if _, _, err := scanKeys(s.Store); !errors.Is(err, inventory.ErrIndexBuilding) || !errors.Is(s.Status().Index.Err, index.ErrMissing) {
			t.Errorf("during the build, a scan returns %v, and the status is %+v", err, s.Status().Index)
		}
		close(proceed)
		if entries := <-built; entries < 600 {
			t.Errorf("the build found %d keys, want at least 600", entries)
		}
		for range 300 { // scans overlap with checkpoints and merges
			write()
			if got, _, err := scanKeys(s.Store); err != nil || !slices.Equal(got, want) {
				t.Fatalf("the scan has %d keys, want %d: %v", len(got), len(want), err)
			}
		}
		s.stop()
		if _, _, err := scanKeys(s.Store); !errors.Is(err, register.ErrStopped) || d.OpenFiles() > 0 {
			t.Errorf("after the stop, %d files are open, and a scan returns %v", d.OpenFiles(), err)
		}
	})
}
