package store

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// filedTwice returns a store whose key k was written and synced, and then written again into the same file. It also
// returns the path of that file.
func filedTwice(t *testing.T, d *disktest.Disk) (*Stepped, string) {
	s, err := OpenStepped(Config{FS: d, CacheBytes: -1, Partitions: simPartitions, Locate: simLocate})
	if err != nil {
		t.Fatal(err)
	}
	put := func(ballot uint64, value string) {
		s.Put("k", 1, data(ballot, []byte(value)), func(err error) {
			if err != nil {
				t.Errorf("put %s: %v", value, err)
			}
		})
		work(s)
	}
	put(1, "old")
	s.AskCheckpoint()
	work(s)
	put(2, "new")
	_, part := simLocate("k")
	return s, keyPath(folderName(part, 1), "k", register.Data)
}

func data(ballot uint64, value []byte) register.Record {
	b := register.Stamp{Time: register.Time(ballot), Node: 1}
	return register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: register.Value{Inline: value, Length: int64(len(value))}}
}

// work does all pending work.
func work(s *Stepped) {
	for {
		if do, ok := s.Batch(); ok {
			do()
		} else if do, ok := s.File(); ok {
			do()
		} else if do, ok := s.Checkpoint(); ok {
			do()
		} else {
			return
		}
	}
}

// forget evicts a file from the simulated page cache.
func forget(t *testing.T, d *disktest.Disk, name string) {
	f, err := d.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	f.Forget()
	f.Close()
}

// If the disk silently loses an overwrite, the old value reappears once the file leaves the page cache. Its checksum is
// valid, but the store must not mistake it for the newest value.
func TestRevertedFileIsNotTakenForNewest(t *testing.T) {
	d := simulated(t)
	s, name := filedTwice(t, d)
	clear(s.s.stripes[:]) // the store must read the file
	d.Lose(name)
	forget(t, d, name)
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
		work(s)
		if s.Failed() == nil {
			t.Error("the store did not fail; want it to sync the file and hit the injected error")
		}
	}
	d.Inject(nil) // the kernel reports a sync error only once: from here on, syncs succeed
	scrub := s.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {})
	for scrub.Step() {
		work(s)
	}
	if rec, err := s.Head("k"); !isDamage(err) {
		t.Errorf("after a scrub, Head returned ballot %v, %v; want a DamageError", rec.Ballot, err)
	}
	again, err := OpenStepped(Config{FS: d.Kill(), CacheBytes: -1, Partitions: simPartitions, Locate: simLocate})
	if err != nil {
		t.Fatal(err)
	}
	if rec, body, err := again.Read("k"); err != nil || rec.Ballot != data(2, nil).Ballot {
		t.Errorf("after a restart, Read returned ballot %v, %v; want ballot 2 from the journal", rec.Ballot, err)
	} else if b, _ := io.ReadAll(body); string(b) != "new" {
		t.Errorf("after a restart the value is %q, want the new value", b)
	}
}

// A record whose sync failed may still have reached the disk, and would then take effect at the next start. Until that
// start, reads of its key must fail, because the recovered record could contradict an answer based on the older one.
func TestKeyWithFailedSyncCannotBeRead(t *testing.T) {
	d := simulated(t)
	s, _ := filedTwice(t, d)
	s.Put("other", 1, data(1, []byte("x")), func(error) {})
	work(s)
	d.Inject(func(op, _ string) error {
		if op == "sync" {
			return syscall.EIO
		}
		return nil
	})
	s.Put("k", 1, data(3, []byte("newest")), func(err error) {
		if _, unknown := errors.AsType[*register.UnknownError](err); !unknown {
			t.Errorf("Put returned %v, want an UnknownError", err)
		}
	})
	work(s)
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
	d := simulated(t)
	s, _ := filedTwice(t, d)
	before := d.Handles()
	for b, size := range []int{200_000, 10, register.InlineMax, 10, 20, 0} {
		rec := data(uint64(b+3), nil)
		var err error
		if rec.Value, err = s.s.Stage(t.Context(), rec.Ballot, bytes.NewReader(pattern(size)), int64(size)); err != nil {
			t.Fatal(err)
		}
		s.Put("k", 1, rec, func(e error) { err = e })
		work(s)
		if now := d.Handles(); now != before || err != nil {
			t.Errorf("after writing %d bytes, %d files are open, want %d (error %v)", size, now, before, err)
		}
	}
}
