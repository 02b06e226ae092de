package store

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// newOverwrittenStore returns a store whose key k was written and synced, and then written again into the same file. It
// also returns the path of that file.
func newOverwrittenStore(t *testing.T, d *disktest.Disk) (*Stepped, string) {
	s, err := OpenStepped(Config{FS: d, CacheBytes: -1, Partitions: simPartitions, Locate: simLocate})
	if err != nil {
		t.Fatal(err)
	}
	put := func(ballot uint64, value string) {
		s.Put("k", 1, dataRecord(ballot, []byte(value)), func(err error) {
			if err != nil {
				t.Errorf("put %s: %v", value, err)
			}
		})
		runUntilIdle(s)
	}
	put(1, "old")
	s.RequestCheckpoint()
	runUntilIdle(s)
	put(2, "new")
	_, part := simLocate("k")
	return s, keyPath(folderName(part, 1), "k", register.Data)
}

func dataRecord(ballot uint64, value []byte) register.Record {
	b := register.Stamp{Time: register.Time(ballot), Node: 1}
	return register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: register.Value{Inline: value, Length: int64(len(value))}}
}

// runUntilIdle does all pending work.
func runUntilIdle(s *Stepped) {
	for {
		if run, ok := s.NextBatch(); ok {
			run()
		} else if run, ok := s.NextFile(); ok {
			run()
		} else if run, ok := s.NextCheckpointStep(); ok {
			run()
		} else {
			return
		}
	}
}

// dropCache evicts a file from the simulated page cache.
func dropCache(t *testing.T, d *disktest.Disk, name string) {
	f, err := d.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	f.DropCache()
	f.Close()
}

// If the disk silently loses an overwrite, the old value reappears once the file leaves the page cache. Its checksum is
// valid, but the store must not mistake it for the newest value.
func TestRevertedFileIsNotTakenForNewest(t *testing.T) {
	d := newSimDisk(t)
	s, name := newOverwrittenStore(t, d)
	clear(s.s.stripes[:]) // the store must read the file
	d.DropUnsynced(name)
	dropCache(t, d, name)
	for range 2 { // before and after the failed sync
		if rec, err := s.Head("k"); !isDamage(err) {
			t.Errorf("Head returned ballot %v, %v; want a DamageError, because the file lost ballot 2", rec.Ballot, err)
		}
		if rec, body, err := s.Read("k"); !isDamage(err) {
			t.Errorf("Read returned ballot %v, %v, %v; want a DamageError, because the file lost ballot 2", rec.Ballot, body, err)
		}
		d.Inject(func(op, _ string) error {
			if op == "syncall" {
				return syscall.EIO
			}
			return nil
		})
		runUntilIdle(s)
		if s.Failed() == nil {
			t.Error("the store did not fail; want it to sync the file and hit the injected error")
		}
	}
	d.Inject(nil) // the kernel reports a sync error only once: from here on, syncs succeed
	scrub := s.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {})
	for scrub.Step() {
		runUntilIdle(s)
	}
	if rec, err := s.Head("k"); !isDamage(err) {
		t.Errorf("after a scrub, Head returned ballot %v, %v; want a DamageError", rec.Ballot, err)
	}
	restarted, err := OpenStepped(Config{FS: d.Kill(), CacheBytes: -1, Partitions: simPartitions, Locate: simLocate})
	if err != nil {
		t.Fatal(err)
	}
	if rec, body, err := restarted.Read("k"); err != nil || rec.Ballot != dataRecord(2, nil).Ballot {
		t.Errorf("after a restart, Read returned ballot %v, %v; want ballot 2 from the journal", rec.Ballot, err)
	} else if b, _ := io.ReadAll(body); string(b) != "new" {
		t.Errorf("after a restart the value is %q, want the new value", b)
	}
}

// A record whose sync failed may still have reached the disk, and would then take effect at the next start. Until that
// start, reads of its key must fail. They could return only the older record, which the recovered record might later
// contradict.
func TestKeyWithFailedSyncCannotBeRead(t *testing.T) {
	d := newSimDisk(t)
	s, _ := newOverwrittenStore(t, d)
	s.Put("other", 1, dataRecord(1, []byte("x")), func(error) {})
	runUntilIdle(s)
	d.Inject(func(op, _ string) error {
		if op == "sync" {
			return syscall.EIO
		}
		return nil
	})
	s.Put("k", 1, dataRecord(3, []byte("newest")), func(err error) {
		if _, unknown := errors.AsType[*register.UnknownError](err); !unknown {
			t.Errorf("Put returned %v, want an UnknownError", err)
		}
	})
	runUntilIdle(s)
	if rec, err := s.Head("k"); !errors.Is(err, register.ErrFailed) {
		t.Errorf("Head returned ballot %v, %v; want ErrFailed", rec.Ballot, err)
	}
	if rec, _, err := s.Read("k"); !errors.Is(err, register.ErrFailed) {
		t.Errorf("Read returned ballot %v, %v; want ErrFailed", rec.Ballot, err)
	}
	if _, err := s.Head("other"); err != nil {
		t.Errorf("Head of an unaffected key failed: %v", err)
	}
}

// Writing a record to its key file must leave no file open, whether the existing file is overwritten or replaced.
func TestWritebackClosesAllFiles(t *testing.T) {
	d := newSimDisk(t)
	s, _ := newOverwrittenStore(t, d)
	before := d.OpenFiles()
	for b, size := range []int{200_000, 10, register.InlineMax, 10, 20, 0} {
		rec := dataRecord(uint64(b+3), nil)
		var err error
		if rec.Value, err = s.s.Stage(t.Context(), rec.Ballot, bytes.NewReader(pattern(size)), int64(size)); err != nil {
			t.Fatal(err)
		}
		s.Put("k", 1, rec, func(e error) { err = e })
		runUntilIdle(s)
		if got := d.OpenFiles(); got != before || err != nil {
			t.Errorf("after writing %d bytes, %d files are open, want %d (error %v)", size, got, before, err)
		}
	}
}
