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

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// scrubOnce scrubs everything once, without pauses.
func (r *runningStore) scrubOnce() ScrubStatus {
	r.t.Helper()
	sc := &scrubber{s: r.Store, write: r.Store.write}
	for {
		_, passDone, err := sc.step(r.t.Context(), nil)
		if err != nil {
			r.t.Fatalf("scrub: %v", err)
		}
		if passDone {
			return sc.status
		}
	}
}

// suspects returns all suspect leaves, including those that are too recent for Store.Suspects to return.
func (r *runningStore) suspects() []inventory.LeafID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m.state.trust.suspectLeaves()
}

// recomputeDigest computes a partition's digest from the files and the records in memory.
func (r *runningStore) recomputeDigest(part int) []uint64 {
	r.t.Helper()
	leaves := make([]uint64, leafCount)
	seen := map[key.Key]bool{}
	err := r.List(r.t.Context(), part, func(int) bool { return true }, func(e inventory.Entry) error {
		if hash, _ := r.cfg.Locate(e.Key); !seen[e.Key] {
			leaves[leafOf(hash)] ^= recordHash(hash, e.Ballot)
		}
		seen[e.Key] = true
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return leaves
}

// waitForWriteback waits until all pending key files are written.
func (r *runningStore) waitForWriteback() {
	r.t.Helper()
	poll.UntilTrue(r.t, waitTimeout, "all files are written", func() bool { r.notifyAll(); return r.Status().Pending == 0 })
}

// checkpoint requests a checkpoint, and waits until it has dropped the current journal entries.
func (r *runningStore) checkpoint() {
	r.t.Helper()
	r.mu.Lock()
	last := r.m.currentSegment().id
	r.m.requestCheckpoint()
	r.mu.Unlock()
	poll.UntilTrue(r.t, waitTimeout, "the journal is dropped", func() bool {
		r.notifyAll()
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.m.entries == 0 || r.m.segments[0].id > last
	})
}

// One scrub pass detects that an operator or the disk has changed a key's file. The key then counts as damaged, even
// after a restart, until it is repaired.
func TestScrubDetectsChangedFiles(t *testing.T) {
	t.Parallel()
	const k, other = key.Key("k"), key.Key("other")
	hash, part := simLocate(k)
	value := filepath.Join(folderName(part, 1), key.FileName(k))
	tombstone := filepath.Join(folderName(part, 1), deletedDir, key.FileName(k))
	copyOtherKeyFile := func(dir string) error {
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
		{"flipped bit in the value", false, func(dir, _ string) error { return flipBit(10)(filepath.Join(dir, value), 0) }, false},
		{"flipped bit in the trailer", false, flipBitIn(value, 1010), true},
		{"flipped bit in the footer", false, flipBitIn(value, -40), true},
		{"flipped bit in a tombstone", true, flipBitIn(tombstone, -40), true},
		{"truncated", false, func(dir, _ string) error { return os.Truncate(filepath.Join(dir, value), 500) }, true},
		{"emptied", false, func(dir, _ string) error { return os.Truncate(filepath.Join(dir, value), 0) }, true},
		{"a value removed", false, func(dir, _ string) error { return os.Remove(filepath.Join(dir, value)) }, true},
		{"a tombstone removed", true, func(dir, _ string) error { return os.Remove(filepath.Join(dir, tombstone)) }, true},
		{"an older version put back", false, func(dir, older string) error { return os.WriteFile(filepath.Join(dir, value), []byte(older), 0o600) }, true},
		{"a deleted value put back", true, func(dir, older string) error { return os.WriteFile(filepath.Join(dir, value), []byte(older), 0o600) }, true},
		{"another key's file", false, func(dir, _ string) error { return copyOtherKeyFile(dir) }, true},
	} {
		for _, repairOp := range []string{"put", "clear"} {
			t.Run(tc.name+"/"+repairOp, func(t *testing.T) {
				dir := t.TempDir()
				s := startStore(t, Config{FS: openDisk(t, dir), CacheBytes: -1})
				s.mustPut(other, 1, []byte("other"))
				s.mustPut(k, 2, pattern(1000))
				s.waitForWriteback()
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
				s.waitForWriteback()
				if found := s.scrubOnce(); found.Damaged+found.Suspects+found.Strays > 0 {
					t.Fatalf("no file is damaged yet, but the scrub found %+v", found)
				}
				if err := tc.tamper(dir, string(older)); err != nil {
					t.Fatal(err)
				}
				if found := s.scrubOnce(); found.Damaged+found.Suspects == 0 {
					t.Fatalf("the scrub missed the changed file: %+v", found)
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
					s = startStore(t, Config{FS: openDisk(t, dir), CacheBytes: -1})
				}
				if repairOp == "put" {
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
				s.waitForWriteback()
				for _, found := range s.suspects() {
					if found != (inventory.LeafID{Partition: part, Leaf: leafOf(hash)}) {
						t.Errorf("leaf %v is suspect; want only the leaf of the changed key", found)
					}
					if err := s.ClearSuspect(t.Context(), found, time.Now().Add(suspectRepairDelay)); err != nil {
						t.Fatal(err)
					}
				}
				if found := s.scrubOnce(); found.Damaged+found.Suspects > 0 || len(s.suspects()) > 0 || s.Status().Damaged > 0 {
					t.Errorf("after the repair, the scrub still found %+v; suspects %v", found, s.suspects())
				}
				if got, want := s.Digest(part), s.recomputeDigest(part); !equal(got, want) {
					t.Errorf("the digest does not match the records")
				}
			})
		}
	}
}

func flipBitIn(name string, off int64) func(dir, older string) error {
	return func(dir, _ string) error {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		return flipBit(off)(filepath.Join(dir, name), info.Size())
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
	s := startStore(t, Config{FS: openDisk(t, dir), Events: Events{Stray: func(file string) { strays = append(strays, file) }}})
	s.mustPut("k", 1, []byte("v"))
	s.waitForWriteback()
	_, part := simLocate("k")
	name := folderName(part, 1) + "/notes.txt"
	if err := os.WriteFile(filepath.Join(dir, name), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if status := s.scrubOnce(); status.Strays != 1 || status.Damaged+status.Suspects > 0 || len(strays) != 1 || strays[0] != name {
		t.Errorf("the scrub found %+v and reported %q; want one stray file and no damage", status, strays)
	}
	if b, err := os.ReadFile(filepath.Join(dir, name)); string(b) != "mine" {
		t.Errorf("the stray file holds %q, error %v; want it unchanged", b, err)
	}
}

// A scrub reads a file from the disk even if the file is in the page cache.
func TestScrubBypassesPageCache(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, CacheBytes: -1})
	s.mustPut("k", 1, pattern(1000))
	s.waitForWriteback()
	if err := d.SyncAll(); err != nil {
		t.Fatal(err)
	}
	_, part := simLocate("k")
	if !d.CorruptOnDisk(folderName(part, 1)+"/k-k", 10) {
		t.Fatal("there is no key file to damage")
	}
	s.mustGet("k", pattern(1000))
	if status := s.scrubOnce(); status.Damaged != 1 {
		t.Errorf("the scrub found %+v, want one damaged file", status)
	}
}

func TestScrubDuringWritesReportsNoDamage(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, SegmentBytes: 64 << 10, SegmentEntries: 200, CacheBytes: -1})
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var ops atomic.Int64
	for writer := range 3 {
		wg.Go(func() {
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
		poll.UntilTrue(t, waitTimeout, "the writers make progress", func() bool { return ops.Load() >= before+100 })
		if status := s.scrubOnce(); status.Damaged+status.Suspects+status.Strays > 0 {
			t.Errorf("the scrub found %+v, want no findings", status)
		}
	}
	stop()
	wg.Wait()
	s.waitForWriteback()
	for p := range simPartitions {
		if got, want := s.Digest(p), s.recomputeDigest(p); !equal(got, want) {
			t.Errorf("the digest of partition %d does not match the records", p)
		}
	}
}

func TestShortageOfResourcesIsNotReportedAsDamage(t *testing.T) {
	for _, injected := range []error{syscall.EMFILE, syscall.ENOMEM, syscall.EIO} {
		d := newSimDisk(t)
		s := startStore(t, Config{FS: d, CacheBytes: -1})
		s.mustPut("k", 1, pattern(1000))
		s.waitForWriteback()
		d.Inject(func(op, name string) error {
			if op == "read" && strings.HasSuffix(name, "/k-k") {
				return injected
			}
			return nil
		})
		_, err := s.Head(t.Context(), "k")
		if injected == syscall.EIO {
			if !isDamage(err) {
				t.Errorf("%v: Head returned %v, want a DamageError", injected, err)
			}
			continue
		}
		if !errors.Is(err, register.ErrOverload) || isDamage(err) {
			t.Errorf("%v: Head returned %v, want ErrOverload", injected, err)
		}
		d.Inject(nil)
		if status := s.scrubOnce(); status.Damaged > 0 {
			t.Errorf("%v: the scrub found %+v, want no damage", injected, status)
		}
	}
}

// The scrub ignores the file of a key with a queued write, so it does not notice if that file has vanished. That is
// harmless only if the write becomes durable. If the write is lost, the scrub must not count the key's range of leaves
// as checked.
func TestScrubDoesNotCountPendingWrites(t *testing.T) {
	for _, scenario := range []string{"the write knows what it replaces", "the write finds nothing to replace"} {
		t.Run(scenario, func(t *testing.T) {
			r := newRig(t)
			b, next := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
			r.put(b, register.Value{Length: 3, Inline: []byte("old")})
			hash, part := simLocate("k")
			deleteFile := func() { r.disk.DeleteFile(keyPath(folderName(part, 1), "k", register.Data)) }
			if scenario == "the write finds nothing to replace" {
				// Act as if the key had just been repaired.
				r.s.m.state.trust.addSuspect(inventory.LeafID{Partition: part, Leaf: leafOf(hash)}, trustedShares{hash: recordHash(hash, b)}, 0)
				r.s.stripe(hash).lastHead = nil
				deleteFile()
			}
			r.Put("k", 1, register.Record{Ballot: next, Version: next, Operation: next, Kind: register.Data, Value: register.Value{Length: 3, Inline: []byte("new")}}, func(error) {})
			deleteFile()
			sc := &scrubber{s: r.s, write: func(_ context.Context, it *item) error {
				if it.check != nil {
					if err := it.check(); err != nil {
						return err
					}
				}
				return errors.New("the power fails")
			}}
			passDone, err := false, error(nil)
			for !passDone && err == nil {
				_, passDone, err = sc.step(t.Context(), nil)
			}
			if err == nil {
				t.Error("the pass finished although journal writes fail; want an error")
			}
			if sc.part != part {
				t.Errorf("the scrub stopped in partition %d, want %d", sc.part, part)
			}
		})
	}
}
