package store

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/vfs"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestFullDiskRefusesValuesAndAcceptsDeletes(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	s.mustPut("a", 1, []byte("v"))
	for _, tc := range []struct {
		name  string
		usage vfs.Usage
	}{
		{"out of space", vfs.Usage{Size: 1 << 30, Free: 1 << 20, Inodes: 1 << 20, FreeInodes: 1 << 19}},
		{"out of inodes", vfs.Usage{Size: 1 << 30, Free: 1 << 29, Inodes: 1 << 20, FreeInodes: 100}},
	} {
		d.SetUsage(tc.usage)
		if err := s.space.refresh(); err != nil {
			t.Fatal(err)
		}
		if err := s.put("b", 2, []byte("v")); !errors.Is(err, register.ErrFull) {
			t.Errorf("%s: a write got %v, want ErrFull", tc.name, err)
		}
		if err := s.put("big", 2, pattern(100_000)); !errors.Is(err, register.ErrFull) {
			t.Errorf("%s: a large write got %v, want ErrFull", tc.name, err)
		}
		if err := s.Writable(register.InlineMax + 1); !errors.Is(err, register.ErrFull) {
			t.Errorf("%s: Writable says %v, want ErrFull", tc.name, err)
		}
		s.mustGet("a", []byte("v"))
		if err := s.remove("gone", 3); err != nil {
			t.Errorf("%s: a delete failed: %v", tc.name, err)
		}
	}
	d.SetUsage(vfs.Usage{Size: 1 << 30, Free: 1 << 29})
	s.mustPut("b", 4, []byte("v")) // the store notices the free space by itself
}

func TestWritebackIsRetriedAfterFullDisk(t *testing.T) {
	t.Parallel()
	d := newSimDisk(t)
	var refused atomic.Int64
	s := startStore(t, Config{FS: d})
	d.Inject(func(op, name string) error {
		if op == "create" && strings.HasPrefix(name, keysDir) {
			refused.Add(1)
			return syscall.ENOSPC
		}
		return nil
	})
	s.mustPut("a", 1, []byte("v"))
	s.mustGet("a", []byte("v"))
	poll.UntilTrue(t, waitTimeout, "creating the file fails", func() bool { return refused.Load() > 0 })
	d.Inject(nil)
	poll.UntilTrue(t, waitTimeout, "the file is written", func() bool { return s.Status().Pending == 0 })
	s.mustGet("a", []byte("v"))
}

func TestStoreRecoversFromShortageOfDescriptors(t *testing.T) {
	t.Parallel()
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, CacheBytes: -1})
	s.mustPut("a", 1, []byte("v"))
	poll.UntilTrue(t, waitTimeout, "the file is written", func() bool { return s.Status().Pending == 0 })
	d.Inject(func(op, name string) error {
		if op == "create" || op == "open" || op == "syncdir" {
			return syscall.EMFILE
		}
		return nil
	})
	if _, _, err := s.get("a"); !errors.Is(err, register.ErrOverload) {
		t.Errorf("a read without descriptors got %v, want ErrOverload", err)
	}
	if err := s.put("big", 2, pattern(100_000)); !errors.Is(err, register.ErrOverload) {
		t.Errorf("a large write without descriptors got %v, want ErrOverload", err)
	}
	s.mu.Lock()
	s.m.requestCheckpoint()
	s.mu.Unlock()
	s.notifyAll()
	poll.UntilTrue(t, waitTimeout, "the checkpoint runs out of file descriptors", func() bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return s.stallErr != nil
	})
	d.Inject(nil)
	s.mustPut("b", 3, []byte("v"))
	poll.UntilTrue(t, waitTimeout, "all files are written", func() bool { return s.Status().Pending == 0 })
	s.mustGet("a", []byte("v"))
	if err := s.Status().Failed; err != nil {
		t.Errorf("the store failed permanently: %v", err)
	}
}

func TestFullJournalRefusesWritesAtOnce(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, SegmentBytes: 4 << 10})
	d.Inject(func(op, _ string) error {
		if op == "create" {
			return syscall.ENOSPC
		}
		return nil
	})
	b := uint64(1)
	poll.UntilTrue(t, waitTimeout, "removals are refused", func() bool {
		b++
		return errors.Is(s.remove("k", b), register.ErrFull)
	})
	s.mu.RLock()
	if end := s.m.currentSegment().end; end > s.cfg.segmentSize() || b > 200 {
		t.Errorf("%d removals grew the segment to %d bytes; want at most 200 removals and the %d bytes allocated", b, end, s.cfg.segmentSize())
	}
	s.mu.RUnlock()
	d.Inject(nil)
	poll.UntilTrue(t, waitTimeout, "removals are accepted again", func() bool {
		b++
		return s.remove("k", b) == nil
	})
}

func TestStoreOpensOnFullDisk(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	s.mustPut("k", 1, []byte("v"))
	s.stop()
	d.Inject(func(op, _ string) error {
		if op == "allocate" {
			return syscall.ENOSPC
		}
		return nil
	})
	s = startStore(t, Config{FS: d})
	s.mustGet("k", []byte("v"))
	if !s.Status().JournalFull {
		t.Error("the status does not show the full journal before the first write")
	}
	if err := s.put("k", 2, []byte("w")); !errors.Is(err, register.ErrFull) {
		t.Errorf("a write got %v, want ErrFull", err)
	}
	if err := s.remove("k", 3); !errors.Is(err, register.ErrFull) {
		t.Errorf("a removal got %v, want ErrFull", err)
	}
	d.Inject(nil)
	poll.UntilTrue(t, waitTimeout, "writes are accepted again", func() bool { return s.put("k", 4, []byte("w")) == nil })
	s.mustGet("k", []byte("w"))
	s.stop()
	s = startStore(t, Config{FS: d})
	s.mustGet("k", []byte("w"))
}

func TestImpossibleFileNameStopsAllLaterWrites(t *testing.T) {
	t.Parallel()
	d := newSimDisk(t)
	failed := make(chan error, 1)
	s := startStore(t, Config{FS: d, Events: Events{Failed: func(err error) { failed <- err }}})
	d.Inject(func(op, name string) error {
		if op == "create" && strings.HasPrefix(name, keysDir) {
			return syscall.ENOENT // although the folder exists
		}
		return nil
	})
	s.mustPut("k", 1, []byte("v"))
	if err := <-failed; !errors.Is(err, syscall.ENOENT) {
		t.Errorf("the store failed with %v, want ENOENT", err)
	}
	s.mustGet("k", []byte("v"))
}

func TestSmallValueCanBeReplacedOnFullDisk(t *testing.T) {
	for _, tc := range []struct {
		name    string
		usage   vfs.Usage
		mayGrow bool // whether a value may grow by a few disk blocks
	}{
		{"out of space", vfs.Usage{Size: 1 << 30, Free: 1000, Inodes: 1 << 20, FreeInodes: 1 << 19}, false},
		{"out of inodes", vfs.Usage{Size: 1 << 40, Free: 1 << 39, Inodes: 1000, FreeInodes: 1}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := newSimDisk(t)
			s := startStore(t, Config{FS: d})
			s.mustPut("k", 1, []byte("old"))
			s.mustPut("large", 2, pattern(register.InlineMax+1))
			d.SetUsage(tc.usage)
			if err := s.space.refresh(); err != nil {
				t.Fatal(err)
			}
			s.mustPut("k", 3, []byte("new"))
			s.mustGet("k", []byte("new"))
			for _, write := range []struct {
				key      key.Key
				size     int
				wantFull bool
			}{{"another", 3, true}, {"large", 3, true}, {"k", register.InlineMax + 1, true}, {"k", 20_000, !tc.mayGrow}} {
				if err := s.put(write.key, 4, pattern(write.size)); errors.Is(err, register.ErrFull) != write.wantFull {
					t.Errorf("writing %d bytes to %q returned %v; want ErrFull exactly if the write needs the exhausted resource", write.size, write.key, err)
				}
			}
		})
	}
}

func TestRefusedValueIsRememberedUntilItFits(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	leave := func(room int64) {
		for range 2 { // the first turn finds the reserve
			d.SetUsage(vfs.Usage{Size: 1 << 30, Free: s.Status().Usage.ReserveBytes + room})
			if err := s.space.refresh(); err != nil {
				t.Fatal(err)
			}
		}
	}
	expect := func(when string, least, most int64) {
		if st := s.Status(); st.Full || st.RefusedBytes < least || st.RefusedBytes > most {
			t.Errorf("%s: full %v, refused %d; want %d to %d", when, st.Full, st.RefusedBytes, least, most)
		}
	}
	leave(3 << 20)
	for _, size := range []int64{8 << 20, 4 << 20, 6 << 20} {
		if err := s.Writable(size); !errors.Is(err, register.ErrFull) {
			t.Fatal(err)
		}
	}
	leave(3 << 20)
	expect("after refusals", 4<<20, 4<<20)
	leave(5 << 20)
	expect("with room", 0, 0)
	leave(32 << 10)
	_, _ = s.writeBlocks(t.Context(), nil, bytes.NewReader(pattern(1<<20)))
	expect("in mid-stream", 32<<10, 1<<20)
}
