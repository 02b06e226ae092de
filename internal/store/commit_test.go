package store

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestOneSyncCommitsAllQueuedWrites(t *testing.T) {
	d := newSimDisk(t)
	gate := make(chan struct{})
	var syncs atomic.Int64
	s := startStore(t, Config{FS: d, SegmentBytes: 1 << 20})
	d.Inject(func(op, name string) error {
		if op == "sync" && strings.HasPrefix(name, journal.Dir) {
			syncs.Add(1)
		}
		return nil
	})
	slow := &slowFS{FS: d, gate: gate}
	s.mu.Lock()
	for id, f := range s.segmentFiles {
		s.segmentFiles[id] = &slowFile{File: f, fs: slow}
	}
	s.mu.Unlock()
	const writers = 64
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() { s.mustPut(key.Key(fmt.Sprintf("k%d", i)), 1, []byte("v")) })
	}
	poll.UntilTrue(t, waitTimeout, "all writers wait", func() bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return len(s.m.slots) == writers
	})
	close(gate)
	wg.Wait()
	if n := syncs.Load(); n > 2 {
		t.Errorf("%d writers took %d syncs, want 2: one for the first writer, and one for all that queued behind it", writers, n)
	}
}

type slowFS struct {
	vfs.FS
	gate chan struct{}
}

// slowFile delays syncs until the gate opens.
type slowFile struct {
	vfs.File
	fs *slowFS
}

func (f *slowFile) Sync() error {
	<-f.fs.gate
	return f.File.Sync()
}

func TestFailedSyncStopsAllLaterWrites(t *testing.T) {
	for _, failingPath := range []string{journal.Dir, "."} {
		t.Run(failingPath, func(t *testing.T) {
			d := newSimDisk(t)
			var reported atomic.Int64
			s := startStore(t, Config{FS: d, Events: Events{Failed: func(error) { reported.Add(1) }}})
			s.mustPut("before", 1, []byte("kept"))
			var once sync.Once
			d.Inject(func(op, name string) (err error) {
				if (op == "sync" || op == "syncall") && strings.HasPrefix(name, failingPath) {
					// Fail only once, like a real kernel: a second sync succeeds although the data is lost.
					once.Do(func() { err = syscall.EIO })
				}
				return err
			})
			if failingPath == journal.Dir {
				err := s.put("during", 2, []byte("lost"))
				var unknown *register.UnknownError
				if !errors.As(err, &unknown) || !errors.Is(err, register.ErrFailed) {
					t.Errorf("the write whose sync failed got %v, want an UnknownError that wraps ErrFailed", err)
				}
			} else {
				s.mu.Lock()
				s.m.requestCheckpoint()
				s.mu.Unlock()
				s.notifyAll()
			}
			poll.UntilTrue(t, waitTimeout, "the store fails", func() bool { return s.Status().Failed != nil })
			d.Inject(nil)
			if err := s.put("after", 3, []byte("x")); !errors.Is(err, register.ErrFailed) {
				t.Errorf("a later write got %v, want ErrFailed", err)
			}
			s.mustGet("before", []byte("kept"))
			if rec, _, err := s.get("during"); rec.Kind != register.None || errors.Is(err, register.ErrFailed) != (failingPath == journal.Dir) {
				t.Errorf("the read returned kind %v, error %v; want no record, with ErrFailed exactly if the key's own sync failed", rec.Kind, err)
			}
			poll.UntilTrue(t, waitTimeout, "the failure is reported", func() bool { return reported.Load() > 0 })
			if reported.Load() != 1 {
				t.Errorf("the failure was reported %d times, want once", reported.Load())
			}
		})
	}
}

func TestFailureAnswersAllQueuedWrites(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	gate := make(chan struct{})
	slow := &slowFS{FS: d, gate: gate}
	s.mu.Lock()
	for id, f := range s.segmentFiles {
		s.segmentFiles[id] = &slowFile{File: f, fs: slow}
	}
	s.mu.Unlock()
	results := make(chan error, 10)
	for i := range 10 {
		go func() { results <- s.put(key.Key("k"+string(rune('0'+i))), 1, []byte("v")) }()
		poll.UntilTrue(t, waitTimeout, "the first write is in a batch and the others are queued behind it", func() bool {
			s.mu.RLock()
			defer s.mu.RUnlock()
			return s.m.inFlight != nil && len(s.m.slots) == i+1
		})
	}
	d.Inject(func(op, _ string) error {
		if op == "sync" {
			return errors.New("injected")
		}
		return nil
	})
	close(gate)
	unknown, nothing := 0, 0
	for range 10 {
		err := <-results
		var u *register.UnknownError
		var n *register.NotWrittenError
		switch {
		case errors.As(err, &u):
			unknown++
		case errors.As(err, &n) && errors.Is(err, register.ErrFailed):
			nothing++
		default:
			t.Errorf("a writer got %v, want an UnknownError or a NotWrittenError that wraps ErrFailed", err)
		}
	}
	if unknown != 1 || nothing != 9 {
		t.Errorf("%d writers got an UnknownError and %d got a NotWrittenError; want 1 and 9", unknown, nothing)
	}
}

// Each queued entry reserves its maximum size in the journal, so later writers may have to wait for space. They must be
// woken when the entries turn out to be smaller. Whether any writer has to wait depends on timing, so the test repeats
// the scenario.
func TestRefusedWritersAreWokenWhenThereIsRoom(t *testing.T) {
	for range 20 {
		writeBeyondJournalLimit(t)
	}
}

func writeBeyondJournalLimit(t *testing.T) {
	s := startStore(t, Config{FS: newSimDisk(t), SegmentBytes: 64 << 10, IdleCheckpoint: time.Hour})
	defer s.stop()
	results := make(chan error, 300)
	for i := range cap(results) {
		go func() { results <- s.put(key.Key(fmt.Sprintf("k%d", i)), 1, []byte("v")) }()
	}
	timeout := time.After(waitTimeout)
	for i := range cap(results) {
		select {
		case err := <-results:
			if err != nil {
				t.Fatal(err)
			}
		case <-timeout:
			t.Fatalf("only %d of %d writers were answered", i, cap(results))
		}
	}
}

func TestStoreWithFullJournalStopsAtOnce(t *testing.T) {
	d := newSimDisk(t)
	startStore(t, Config{FS: d}).stop()
	d.Inject(func(op, _ string) error {
		if op == "allocate" {
			return syscall.ENOSPC
		}
		return nil
	})
	s := startStore(t, Config{FS: d})
	began := time.Now()
	s.stop()
	if took := time.Since(began); took > drainTimeout/2 {
		t.Errorf("stopping with nothing to write took %v", took)
	}
}

// Thousands of durable records may wait for their files. If they kept the contexts of their requests, each garbage
// collection would cost several times as much.
func TestDurableRecordKeepsNothingOfItsRequest(t *testing.T) {
	r := newRig(t)
	r.putJournalOnly("k", 1)
	if it := r.s.m.slots["k"].durable; it == nil || it.ctx != nil {
		t.Errorf("the pending item is %+v, want an item without a context", it)
	}
}
