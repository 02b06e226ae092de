package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// Values and tombstones have different paths, which a read tries in turn. The read must not miss a record that moves
// from one path to the other between the two lookups.
func TestReadFindsRecordWhoseFileMoves(t *testing.T) {
	t.Parallel()
	fs := &hookedFS{FS: newSimDisk(t)}
	s := startStore(t, Config{FS: fs, CacheBytes: -1})
	if err := s.remove("k", 1); err != nil {
		t.Fatal(err)
	}
	writtenBack := func() bool { return s.Status().Pending == 0 }
	poll.UntilTrue(t, waitTimeout, "the tombstone is written to its file", writtenBack)
	if err := s.syncAll(); err != nil { // so that the store forgets which record the file must hold
		t.Fatal(err)
	}
	fs.once("open", deletedDir+"/k-k", func() {
		s.mustPut("k", 2, []byte("v"))
		poll.UntilTrue(t, waitTimeout, "the value is written to its file", writtenBack)
	})
	s.mustGet("k", []byte("v"))
}

// If a record is removed while it is being read, the read must not return it. The next write must not treat the removed
// record as the one that it replaces, or the digest would be wrong.
func TestReadDoesNotReturnRecordRemovedMeanwhile(t *testing.T) {
	h := &hookedFS{FS: newSimDisk(t)}
	s := startStore(t, Config{FS: h, CacheBytes: -1})
	s.mustPut("k", 1, []byte("old"))
	s.waitForWriteback()
	_, part := simLocate("k")
	h.once("opened", "/k-k", func() {
		if err := s.Discard(t.Context(), part, 2); err != nil {
			t.Error(err)
		}
	})
	if rec, err := s.Head(t.Context(), "k"); err != nil || !rec.Ballot.IsZero() {
		t.Errorf("Head returned ballot %v, %v; want no record", rec.Ballot, err)
	}
	s.mustPut("k", 2, []byte("new"))
	s.waitForWriteback()
	if got, want := s.Digest(part), s.recomputeDigest(part); !equal(got, want) {
		t.Error("the digest does not match the records")
	}
}

// A reader that overlaps a write into the same file must not report damage. It must retry.
func TestReadDuringOverwriteReportsNoDamage(t *testing.T) {
	for name, read := range map[string]func(t *testing.T, s *runningStore) error{
		"head": func(t *testing.T, s *runningStore) error { _, err := s.Head(t.Context(), "k"); return err },
		"read": func(_ *testing.T, s *runningStore) error { _, _, err := s.get("k"); return err },
		"list": func(t *testing.T, s *runningStore) error {
			_, part := simLocate("k")
			return s.List(t.Context(), part, func(int) bool { return true }, func(e inventory.Entry) error {
				if e.Damaged {
					return errors.New("the key is listed as damaged")
				}
				return nil
			})
		},
		"scrub": func(t *testing.T, s *runningStore) error {
			sc := &scrubber{s: s.Store, write: s.write}
			for passDone := false; !passDone; {
				var err error
				if _, passDone, err = sc.step(t.Context(), nil); err != nil {
					return err
				}
			}
			if sc.status.Damaged+sc.status.Suspects > 0 {
				return fmt.Errorf("the scrub found %+v, want no damage", sc.status)
			}
			return nil
		},
	} {
		for nth := range int64(3) {
			for _, sizes := range [][2]int{{3000, 10}, {10, 3000}, {700, 701}} {
				t.Run(fmt.Sprintf("%s, read %d, %d then %d bytes", name, nth+1, sizes[0], sizes[1]), func(t *testing.T) {
					t.Parallel()
					fs := &hookedFS{FS: newSimDisk(t)}
					s := startStore(t, Config{FS: fs, CacheBytes: -1, Partitions: simPartitions, Locate: simLocate, Events: Events{
						Damaged: func(_ context.Context, where, what, foundBy string) {
							t.Errorf("the %s finds damage in %s: %s", foundBy, where, what)
						},
					}})
					writtenBack := func() bool { return s.Status().Pending == 0 }
					s.mustPut("k", 1, pattern(sizes[0]))
					poll.UntilTrue(t, waitTimeout, "the old value is written to its file", writtenBack)
					s.mu.Lock()
					clear(s.stripes[:])
					s.mu.Unlock()
					fs.onNth(nth+1, "read", "/k-k", func() {
						s.mustPut("k", 2, pattern(sizes[1]))
						poll.UntilTrue(t, waitTimeout, "the new value is written to its file", writtenBack)
					})
					if err := read(t, s); err != nil {
						t.Error(err)
					}
				})
			}
		}
	}
}

// A large value is read block by block. Its replacement is written to a new file, so a reader of the old value can
// finish.
func TestReadOfReplacedLargeValueFinishes(t *testing.T) {
	t.Parallel()
	s := startStore(t, Config{FS: newSimDisk(t)})
	writtenBack := func() bool { return s.Status().Pending == 0 }
	s.mustPut("k", 1, pattern(200_000))
	poll.UntilTrue(t, waitTimeout, "the large value is at its final path", writtenBack)
	_, body, err := s.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	s.mustPut("k", 2, []byte("small"))
	poll.UntilTrue(t, waitTimeout, "the small value is written to its file", writtenBack)
	if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, pattern(200_000)) {
		t.Errorf("read %d bytes, error %v; want the whole old value", len(got), err)
	}
	s.mustGet("k", []byte("small"))
}

// While a key is being written, reads are answered from memory, without the cache. The cache gets the record once its
// file is written.
func TestKeyBeingWrittenIsReadFromMemory(t *testing.T) {
	fs := &hookedFS{FS: newSimDisk(t)}
	d, err := OpenStepped(Config{FS: fs, Partitions: simPartitions, Locate: simLocate})
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{T: t, Stepped: d}
	cached := func() bool {
		_, ok := d.s.cache.GetEntryQuietly("k")
		return ok
	}
	value := func(s string) register.Value { return register.Value{Length: int64(len(s)), Inline: []byte(s)} }
	r.put(stampOf(1), value("old"))
	if !cached() {
		t.Error("the cache lacks a record whose file was just written")
	}
	failOnAccess := func(op, name string) { t.Errorf("a read of a pending record accessed the disk: %s %s", op, name) }
	fs.hook.Store(&failOnAccess)
	for n := uint64(2); n < 5; n++ {
		r.putJournalOnly("k", n)
		if cached() {
			t.Errorf("the cache holds the key while record %d waits for its file", n)
		}
		rec, body, err := d.Read("k")
		if err != nil || rec.Ballot.Time != register.Time(n) || body == nil {
			t.Errorf("read %v, %v; want ballot %d", rec.Ballot, err, n)
		}
		if rec, err := d.Head("k"); err != nil || rec.Ballot.Time != register.Time(n) {
			t.Errorf("head %v, %v; want ballot %d", rec.Ballot, err, n)
		}
	}
	fs.hook.Store(nil)
	r.writeNextFile()
	if !cached() {
		t.Error("the cache lacks the last record after its file was written")
	}
}

// A slow reader may still hold an old record when a newer one becomes durable. The old record must stay out of the
// cache. It must also stay out of stripe.lastHead, where Head keeps the last record that it read from a file.
func TestStaleRecordIsNotCached(t *testing.T) {
	t.Parallel()
	fs := &hookedFS{FS: newSimDisk(t)}
	s := startStore(t, Config{FS: fs})
	writtenBack := func() bool { return s.Status().Pending == 0 }
	for i, read := range []func(){
		func() { _, _, _ = s.get("k") },
		func() { _, _ = s.Head(t.Context(), "k") },
	} {
		b := uint64(10 * (i + 1))
		s.mustPut("k", b, []byte("old"))
		poll.UntilTrue(t, waitTimeout, "the old value is written to its file", writtenBack)
		s.cache.InvalidateAll()
		s.heads.InvalidateAll()
		s.mu.Lock()
		clear(s.stripes[:])
		s.mu.Unlock()
		fs.once("close", "/k-k", func() { // the reader has read everything that it needs
			s.mustPut("k", b+1, []byte("new"))
			poll.UntilTrue(t, waitTimeout, "the new value is written to its file", writtenBack)
		})
		read()
		s.mustGet("k", []byte("new"))
		if rec, err := s.Head(t.Context(), "k"); err != nil || rec.Ballot.Time != register.Time(b+1) {
			t.Errorf("Head returned ballot %v, %v; want %d", rec.Ballot, err, b+1)
		}
	}
}

func TestLargeValueEvictsCachedSmallOne(t *testing.T) {
	t.Parallel()
	s := startStore(t, Config{FS: newSimDisk(t)})
	s.mustPut("k", 1, []byte("small"))
	poll.UntilTrue(t, waitTimeout, "the file is written", func() bool { return s.Status().Pending == 0 })
	s.mustGet("k", []byte("small"))
	s.mustGet("k", []byte("small"))
	s.mustPut("k", 2, pattern(200_000))
	s.mustGet("k", pattern(200_000))
	if err := s.remove("k", 3); err != nil {
		t.Fatal(err)
	}
	if rec, _, err := s.get("k"); err != nil || rec.Kind != register.Tombstone {
		t.Errorf("after the delete: got kind %v, error %v; want a tombstone", rec.Kind, err)
	}
}

func TestVersionIsReadFromItsFileOnlyOnce(t *testing.T) {
	t.Parallel()
	fs := &hookedFS{FS: newSimDisk(t)}
	s := startStore(t, Config{FS: fs})
	for ballot := uint64(1); ballot <= 2; ballot++ {
		s.mustPut("k", ballot, pattern(200_000)) // too large for the cache of values
		poll.UntilTrue(t, waitTimeout, "the file is written", func() bool { return s.Status().Pending == 0 })
		for _, cached := range []bool{false, true} {
			s.mu.Lock()
			clear(s.stripes[:])
			s.mu.Unlock()
			opened := false
			fs.once("open", "/k-k", func() { opened = true })
			if rec, err := s.Head(t.Context(), "k"); err != nil || rec.Ballot.Time != register.Time(ballot) || opened == cached {
				t.Errorf("Head returned ballot %v, %v, and opened the file: %v; want %d and %v", rec.Ballot, err, opened, ballot, !cached)
			}
			fs.hook.Store(nil)
		}
	}
}

func TestPeekReturnsOnlyWhatIsInMemory(t *testing.T) {
	t.Parallel()
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	near := func(when string, k key.Key, ballot uint64, wantHead, wantValue bool) {
		t.Helper()
		b, gotHead := s.Peek(k, false)
		if _, gotValue := s.Peek(k, true); gotHead != wantHead || gotValue != wantValue || b.Time != register.Time(ballot) {
			t.Errorf("%s: Peek(%q) returned ballot %v, record in memory %v, value in memory %v; want ballot %d, %v, %v", when, k, b, gotHead, gotValue, ballot, wantHead, wantValue)
		}
	}
	near("never asked for", "none", 0, false, false)
	if _, err := s.Head(t.Context(), "none"); err != nil {
		t.Fatal(err)
	}
	near("known to be absent", "none", 0, true, true)
	s.mustPut("small", 1, []byte("small"))
	s.mustPut("large", 1, pattern(200_000))
	near("durable, file not written yet", "small", 1, true, true)
	poll.UntilTrue(t, waitTimeout, "the files are written", func() bool { return s.Status().Pending == 0 })
	near("kept by the cache", "small", 1, true, true)
	near("in its file", "large", 0, false, false)
	if _, err := s.Head(t.Context(), "large"); err != nil {
		t.Fatal(err)
	}
	near("after a call of Head", "large", 1, true, false)
	s.stop()
	restarted := startStore(t, Config{FS: d})
	if b, near := restarted.Peek("small", false); near || !b.IsZero() {
		t.Error("Peek found the key in memory after a restart; want a miss")
	}
}
