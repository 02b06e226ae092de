package store

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

func TestScrubResumesAfterRestart(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, CacheBytes: -1})
	for i := range 40 {
		s.mustPut(key.Key(fmt.Sprint(i)), 1, []byte("v"))
	}
	s.waitForWriteback()
	sc := &scrubber{s: s.Store, write: s.write}
	for slices := 0; slices < 2; {
		sliceDone, _, err := sc.step(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if sliceDone {
			slices++
		}
	}
	sc.status.Started = time.Unix(1_700_000_000, 0)
	if err := sc.save(); err != nil {
		t.Fatal(err)
	}
	s.stop()
	s = startStore(t, Config{FS: d, CacheBytes: -1})
	resumed := &scrubber{s: s.Store, write: s.write}
	resumed.load()
	if resumed.part != 2 || resumed.leaf != 0 || resumed.status.Files != sc.status.Files || !resumed.status.Started.Equal(sc.status.Started) {
		t.Errorf("the scrub resumes at partition %d, leaf %d, with %+v; want partition 2 with %+v", resumed.part, resumed.leaf, resumed.status, sc.status)
	}
	if !d.Corrupt(progressName, 20) {
		t.Fatal("there is no progress file to damage")
	}
	fresh := &scrubber{s: s.Store, write: s.write}
	fresh.load()
	if fresh.part != 0 || fresh.status.Files != 0 {
		t.Errorf("a damaged progress file was used: partition %d, %+v; want a fresh start", fresh.part, fresh.status)
	}
}

func TestScrubKeepsItsPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var ends []time.Time
		s := startStore(t, Config{FS: newSimDisk(t), CacheBytes: -1, Events: Events{ScrubCompleted: func(ScrubStatus) {
			mu.Lock()
			ends = append(ends, time.Now())
			mu.Unlock()
		}}})
		const n = 100
		for i := range n {
			s.mustPut(key.Key(fmt.Sprint(i)), 1, pattern(20_000))
		}
		s.waitForWriteback()
		began := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Scrub(ctx, Pace{Period: 24 * time.Hour, BytesPerSecond: 1 << 20}) }()
		time.Sleep(73 * time.Hour)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		minDuration := time.Duration(n*(20_000+fileOverhead)) * time.Second / scrubRateMin
		if len(ends) != 4 || ends[0].Sub(began) < minDuration*9/10 || ends[0].Sub(began) > 2*minDuration || ends[1].Sub(ends[0]) < 23*time.Hour {
			t.Errorf("passes ended at %v, and the scrub started at %v; want 4 daily passes, the first taking about %v", ends, began, minDuration)
		}
	})
}

func TestScrubRunsAfterClockWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var passes atomic.Int64
		s := startStore(t, Config{FS: newSimDisk(t), CacheBytes: -1, Events: Events{ScrubCompleted: func(ScrubStatus) { passes.Add(1) }}})
		future := time.Now().Add(1000 * time.Hour)
		last := &scrubber{s: s.Store, status: ScrubStatus{Started: future, Finished: future, Done: 1}}
		if err := last.save(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Scrub(ctx, Pace{Period: 24 * time.Hour, BytesPerSecond: 1 << 20}) }()
		time.Sleep(25 * time.Hour)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if n := passes.Load(); n != 2 {
			t.Errorf("%d passes in 25 hours, want one at once and one a day later", n)
		}
	})
}

func TestScrubPaceFollowsFromPeriodAndData(t *testing.T) {
	p := Pace{Period: 100 * time.Hour, BytesPerSecond: 10 << 20}
	for _, tc := range []struct {
		bytes, files int64
		want         float64
	}{
		{0, 0, scrubRateMin},
		{1 << 40, 0, (1 << 40) / (100 * 3600 * scrubPeriodFraction)},
		{1 << 50, 0, 10 << 20},
		{0, 1 << 30, 10 << 20},
	} {
		if got := p.rate(tc.bytes, tc.files); got != tc.want {
			t.Errorf("%d bytes in %d files: %v bytes a second, want %v", tc.bytes, tc.files, got, tc.want)
		}
	}
}

// largeFolderFS is a file system that simulates one huge folder by generating its file names on demand.
type largeFolderFS struct {
	vfs.FS
	dir   string
	names func(yield func(name string) error) error
}

func (m largeFolderFS) Walk(dir string, yield func(name string) error) error {
	if dir != m.dir {
		return m.FS.Walk(dir, yield)
	}
	return m.names(yield)
}

// The scrub works through a partition in slices (ranges of leaves), to limit how many file names it holds in memory.
func TestScrubSliceOfLargeFolderIsSmall(t *testing.T) {
	const n = 100_000
	dir := folderName(0, 1)
	fs := largeFolderFS{newSimDisk(t), dir, func(yield func(name string) error) error {
		for i := range n {
			if err := yield(key.FileName(key.Key(fmt.Sprint(i)))); err != nil {
				return err
			}
		}
		return nil
	}}
	s := startStore(t, Config{FS: fs, Partitions: 1, Locate: func(k key.Key) (uint64, int) { h, _ := simLocate(k); return h, 0 }})
	s.mu.Lock()
	s.m.state.parts[0].Keys = n
	s.mu.Unlock()
	sc := &scrubber{s: s.Store}
	listed := 0
	for sc.part == 0 {
		if err := sc.beginSlice(); err != nil {
			t.Fatal(err)
		}
		if names := len(sc.slice.files); names > 2*sliceFiles {
			t.Errorf("a slice of %d leaves holds %d names, want at most 2*sliceFiles", sc.endLeaf-sc.leaf, names)
		}
		listed += len(sc.slice.files)
		sc.slice.close()
		sc.advance()
	}
	if listed != n {
		t.Errorf("the slices hold %d names, want %d", listed, n)
	}
}
