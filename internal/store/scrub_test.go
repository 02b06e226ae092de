package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// pass scrubs everything once, without pauses.
func (r *running) pass() ScrubStatus {
	r.t.Helper()
	c := &scrubber{s: r.Store, write: r.Store.write}
	for {
		_, over, err := c.step(r.t.Context(), nil)
		if err != nil {
			r.t.Fatalf("scrub: %v", err)
		}
		if over {
			return c.status
		}
	}
}

// suspects returns all suspect leaves, including those that are too recent for Store.Suspects to return.
func (r *running) suspects() []inventory.Suspect {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m.state.doubts.leaves()
}

// recounted computes a partition's digest from the files and the records in memory.
func (r *running) recounted(part int) []uint64 {
	r.t.Helper()
	leaves := make([]uint64, leafCount)
	seen := map[key.Key]bool{}
	err := r.List(r.t.Context(), part, func(int) bool { return true }, func(e inventory.Entry) error {
		if hash, _ := r.cfg.Locate(e.Key); !seen[e.Key] {
			leaves[leafOf(hash)] ^= mix(hash, e.Ballot)
		}
		seen[e.Key] = true
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return leaves
}

// settle waits until all pending key files are written.
func (r *running) settle() {
	r.t.Helper()
	until(r.t, "all files are written", func() bool { r.notifyAll(); return r.Status().Pending == 0 })
}

// checkpoint requests a checkpoint, and waits until it has dropped the current journal entries.
func (r *running) checkpoint() {
	r.t.Helper()
	r.mu.Lock()
	last := r.m.current().id
	r.m.askCheckpoint()
	r.mu.Unlock()
	until(r.t, "the journal is dropped", func() bool {
		r.notifyAll()
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.m.entries == 0 || r.m.segments[0].id > last
	})
}

// One scrub pass detects that an operator or the disk has changed a key's file. The key then counts as damaged, even
// after a restart, until it is repaired.
func TestScrubDetectsChangedFiles(t *testing.T) {
	const k, other = key.Key("k"), key.Key("other")
	hash, part := simLocate(k)
	value := filepath.Join(folderName(part, 1), key.FileName(k))
	tombstone := filepath.Join(folderName(part, 1), deletedDir, key.FileName(k))
	foreign := func(dir string) error {
		_, p := simLocate(other)
		b, err := os.ReadFile(filepath.Join(dir, folderName(p, 1), key.FileName(other)))
		return errors.Join(err, os.WriteFile(filepath.Join(dir, value), b, 0o600))
	}
	for _, tc := range []struct {
		name    string
		deleted bool
		tamper  func(dir, older string) error
		suspect bool
	}{
		{"flipped bit in the value", false, func(dir, _ string) error { return flip(10)(filepath.Join(dir, value), 0) }, false},
		{"flipped bit in the trailer", false, flipAt(value, 1010), true},
		{"flipped bit in the footer", false, flipAt(value, -40), true},
		{"flipped bit in a tombstone", true, flipAt(tombstone, -40), true},
		{"truncated", false, func(dir, _ string) error { return os.Truncate(filepath.Join(dir, value), 500) }, true},
		{"emptied", false, func(dir, _ string) error { return os.Truncate(filepath.Join(dir, value), 0) }, true},
		{"a value removed", false, func(dir, _ string) error { return os.Remove(filepath.Join(dir, value)) }, true},
		{"a tombstone removed", true, func(dir, _ string) error { return os.Remove(filepath.Join(dir, tombstone)) }, true},
		{"an older version put back", false, func(dir, older string) error { return os.WriteFile(filepath.Join(dir, value), []byte(older), 0o600) }, true},
		{"a deleted value put back", true, func(dir, older string) error { return os.WriteFile(filepath.Join(dir, value), []byte(older), 0o600) }, true},
		{"another key's file", false, func(dir, _ string) error { return foreign(dir) }, true},
	} {
		for _, end := range []string{"put", "clear"} {
			t.Run(tc.name+"/"+end, func(t *testing.T) {
				dir := t.TempDir()
				s := start(t, Config{FS: onDisk(t, dir), CacheBytes: -1})
				s.mustPut(other, 1, []byte("other"))
				s.mustPut(k, 2, pattern(1000))
				s.settle()
				older, err := os.ReadFile(filepath.Join(dir, value))
				if err != nil {
					t.Fatal(err)
				}
				s.mustPut(k, 3, pattern(1000))
				if tc.deleted {
					if err := s.remove(k, 4); err != nil {
						t.Fatal(err)
					}
				}
				s.settle()
				if at := s.pass(); at.Damaged+at.Suspects+at.Strays > 0 {
					t.Fatalf("no file is damaged yet, but the scrub found %+v", at)
				}
				if err := tc.tamper(dir, string(older)); err != nil {
					t.Fatal(err)
				}
				if at := s.pass(); at.Damaged+at.Suspects == 0 {
					t.Fatalf("the scrub missed the changed file: %+v", at)
				}
				for _, when := range []string{"after the scrub", "after a restart"} {
					_, err := s.Head(t.Context(), k)
					_, _, err2 := s.get(k)
					if !isDamage(err) || !isDamage(err2) {
						t.Fatalf("%s: Head: %v, Read: %v; want damage", when, err, err2)
					}
					if got := len(s.suspects()) > 0; got != tc.suspect {
						t.Errorf("%s: suspects %v, want some: %v", when, s.suspects(), tc.suspect)
					}
					s.mustGet(other, []byte("other"))
					s.stop()
					s = start(t, Config{FS: onDisk(t, dir), CacheBytes: -1})
				}
				if end == "put" {
					s.mustPut(k, 9, []byte("anew"))
					s.mustGet(k, []byte("anew"))
				} else {
					if err := s.Clear(t.Context(), k); err != nil {
						t.Fatal(err)
					}
					if rec, err := s.Head(t.Context(), k); err != nil || rec.Kind != register.None {
						t.Fatalf("after Clear: %v, %v", rec.Kind, err)
					}
				}
				s.settle()
				for _, at := range s.suspects() {
					if at != (inventory.Suspect{Partition: part, Leaf: leafOf(hash)}) {
						t.Errorf("leaf %v is suspect; want only the leaf of the changed key", at)
					}
					if err := s.ClearSuspect(t.Context(), at, time.Now().Add(clearAfter)); err != nil {
						t.Fatal(err)
					}
				}
				if at := s.pass(); at.Damaged+at.Suspects > 0 || len(s.suspects()) > 0 || s.Status().Damaged > 0 {
					t.Errorf("after the repair, the scrub still found %+v; suspects %v", at, s.suspects())
				}
				if got, want := s.Digest(part), s.recounted(part); !equal(got, want) {
					t.Errorf("the digest does not match the records")
				}
			})
		}
	}
}

func flipAt(name string, at int64) func(dir, older string) error {
	return func(dir, _ string) error {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		return flip(at)(filepath.Join(dir, name), info.Size())
	}
}

func equal(a, b []uint64) bool {
	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return len(a) == len(b)
}

func TestScrubReportsStrayFileAndKeepsIt(t *testing.T) {
	dir := t.TempDir()
	var strays []string
	s := start(t, Config{FS: onDisk(t, dir), Events: Events{Stray: func(file string) { strays = append(strays, file) }}})
	s.mustPut("k", 1, []byte("v"))
	s.settle()
	_, part := simLocate("k")
	name := folderName(part, 1) + "/notes.txt"
	if err := os.WriteFile(filepath.Join(dir, name), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if at := s.pass(); at.Strays != 1 || at.Damaged+at.Suspects > 0 || len(strays) != 1 || strays[0] != name {
		t.Errorf("the scrub found %+v and reported %q; want one stray file and no damage", at, strays)
	}
	if b, err := os.ReadFile(filepath.Join(dir, name)); string(b) != "mine" {
		t.Errorf("the stray file holds %q, error %v; want it unchanged", b, err)
	}
}

// A scrub reads a file from the disk even if the file is in the page cache.
func TestScrubBypassesPageCache(t *testing.T) {
	d := simulated(t)
	s := start(t, Config{FS: d, CacheBytes: -1})
	s.mustPut("k", 1, pattern(1000))
	s.settle()
	if err := d.SyncAll(); err != nil {
		t.Fatal(err)
	}
	_, part := simLocate("k")
	if !d.Decay(folderName(part, 1)+"/k-k", 10) {
		t.Fatal("there is no key file to damage")
	}
	s.mustGet("k", pattern(1000))
	if at := s.pass(); at.Damaged != 1 {
		t.Errorf("the scrub found %+v, want one damaged file", at)
	}
}

func TestScrubDuringWritesReportsNoDamage(t *testing.T) {
	d := simulated(t)
	s := start(t, Config{FS: d, SegmentBytes: 64 << 10, SegmentEntries: 200, CacheBytes: -1})
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var ops atomic.Int64
	for writer := range 3 {
		all.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(writer), 5))
			for n := uint64(writer + 1); ctx.Err() == nil; n += 3 { // each ballot is used only once
				ops.Add(1)
				k := key.Key(fmt.Sprintf("%d/%d", writer, rng.IntN(60)))
				switch rng.IntN(40) {
				case 0:
					_ = s.Discard(ctx, rng.IntN(simPartitions), n+1)
				case 1, 2, 3, 4, 5, 6, 7, 8:
					_ = s.remove(k, n)
					_ = s.Purge(ctx, k, register.Stamp{Time: register.Time(n), Node: 1})
				case 9:
					_ = s.put(k, n, pattern(70_000))
				default:
					_ = s.put(k, n, []byte(k))
				}
			}
		})
	}
	for range 25 {
		before := ops.Load()
		until(t, "the writers make progress", func() bool { return ops.Load() >= before+100 })
		if at := s.pass(); at.Damaged+at.Suspects+at.Strays > 0 {
			t.Errorf("the scrub found %+v, want no findings", at)
		}
	}
	stop()
	all.Wait()
	s.settle()
	for p := range simPartitions {
		if got, want := s.Digest(p), s.recounted(p); !equal(got, want) {
			t.Errorf("the digest of partition %d does not match the records", p)
		}
	}
}

func TestShortageOfResourcesIsNotReportedAsDamage(t *testing.T) {
	for _, short := range []error{syscall.EMFILE, syscall.ENOMEM, syscall.EIO} {
		d := simulated(t)
		s := start(t, Config{FS: d, CacheBytes: -1})
		s.mustPut("k", 1, pattern(1000))
		s.settle()
		d.Inject(func(op, name string) error {
			if op == "read" && strings.HasSuffix(name, "/k-k") {
				return short
			}
			return nil
		})
		_, err := s.Head(t.Context(), "k")
		if short == syscall.EIO {
			if !isDamage(err) {
				t.Errorf("%v: Head returned %v, want a DamageError", short, err)
			}
			continue
		}
		if !errors.Is(err, register.ErrOverload) || isDamage(err) {
			t.Errorf("%v: Head returned %v, want ErrOverload", short, err)
		}
		d.Inject(nil)
		if at := s.pass(); at.Damaged > 0 {
			t.Errorf("%v: the scrub found %+v, want no damage", short, at)
		}
	}
}

// A pending write of a key hides from the scrub that the key's file has vanished. If that write is then lost, the scrub
// must not count the key's range of leaves as checked.
func TestScrubDoesNotCountPendingWrites(t *testing.T) {
	for _, seen := range []string{"the write knows what it replaces", "the write finds nothing to replace"} {
		t.Run(seen, func(t *testing.T) {
			r := newRig(t)
			b, next := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
			r.put(b, register.Value{Length: 3, Inline: []byte("old")})
			hash, part := simLocate("k")
			vanish := func() { r.disk.Vanish(keyPath(folderName(part, 1), "k", register.Data)) }
			if seen == "the write finds nothing to replace" {
				// Act as if the key had just been repaired.
				r.s.m.state.doubts.suspect(inventory.Suspect{Partition: part, Leaf: leafOf(hash)}, trusted{hash: mix(hash, b)}, 0)
				r.s.stripe(hash).memo = nil
				vanish()
			}
			r.Put("k", 1, register.Record{Ballot: next, Version: next, Operation: next, Kind: register.Data, Value: register.Value{Length: 3, Inline: []byte("new")}}, func(error) {})
			vanish()
			c := &scrubber{s: r.s, write: func(_ context.Context, it *item) error {
				if it.decide != nil {
					if _, err := it.decide(); err != nil {
						return err
					}
				}
				return errors.New("the power fails")
			}}
			over, err := false, error(nil)
			for !over && err == nil {
				_, over, err = c.step(t.Context(), nil)
			}
			if err == nil {
				t.Error("the pass finished although journal writes fail; want an error")
			}
			if c.part != part {
				t.Errorf("the scrub stopped in partition %d, want %d", c.part, part)
			}
		})
	}
}
