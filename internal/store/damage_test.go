package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disk"
	"github.com/estorajed/estorajed/internal/store/keyfile"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestDamagedCopyIsNotServedUntilRewritten(t *testing.T) {
	for _, tc := range []struct {
		name   string
		size   int
		damage func(path string, size int64) error
	}{
		{"a byte of a small value", 1000, flipBit(10)},
		{"a byte of a large value", 300_000, flipBit(200_000)},
		{"a byte of the trailer", 1000, flipBit(1010)},
		{"a byte of the footer", 1000, flipBit(-40)},
		{"half of the file gone", 1000, func(path string, size int64) error { return os.Truncate(path, size/2) }},
		{"the file emptied", 1000, func(path string, _ int64) error { return os.Truncate(path, 0) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			s := startStore(t, Config{FS: openDisk(t, dir), CacheBytes: -1})
			s.mustPut("k", 1, pattern(tc.size))
			s.stop()
			var path string
			_ = filepath.WalkDir(filepath.Join(dir, keysDir), func(p string, e fs.DirEntry, _ error) error {
				if !e.IsDir() {
					path = p
				}
				return nil
			})
			info, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := tc.damage(path, info.Size()); err != nil {
				t.Fatal(err)
			}
			var found atomic.Int64
			s = startStore(t, Config{FS: openDisk(t, dir), CacheBytes: -1, Events: Events{
				Damaged: func(context.Context, string, string, string) { found.Add(1) },
			}})
			for range 2 {
				_, got, err := s.get("k")
				var damage *register.DamageError
				if !errors.As(err, &damage) || !bytes.HasPrefix(pattern(tc.size), got) {
					t.Fatalf("got %d bytes and %v, want a DamageError", len(got), err)
				}
			}
			if found.Load() != 1 || s.Status().Damaged != 1 {
				t.Errorf("the damage was reported %d times and Status counts %d damaged files, want 1 and 1", found.Load(), s.Status().Damaged)
			}
			s.mustPut("k", 2, []byte("anew"))
			s.mustGet("k", []byte("anew"))
			s.stop()
			quarantined, _ := os.ReadDir(filepath.Join(dir, quarantineDir))
			if len(quarantined) != 1 || !strings.HasSuffix(quarantined[0].Name(), ".value.k-k") {
				t.Errorf("in quarantine: %v, want the damaged file", quarantined)
			}
			if st := s.Status(); st.Damaged != 0 || st.Keys != 1 {
				t.Errorf("%d damaged files of %d keys, want 0 of 1", st.Damaged, st.Keys)
			}
		})
	}
}

// The file of a large value vanishes after it was renamed to its final path, while its entry is still in the journal.
// The store must report the copy as damaged, and keep working.
func TestVanishedLargeValueIsReportedAsDamage(t *testing.T) {
	t.Parallel()
	dir, copyDir := t.TempDir(), t.TempDir()
	s := startStore(t, Config{FS: openDisk(t, dir), CacheBytes: -1})
	s.mustPut("k", 1, pattern(300_000))
	var paths []string
	poll.UntilTrue(t, waitTimeout, "the file is at its final path", func() bool {
		paths, _ = filepath.Glob(filepath.Join(dir, keysDir, "*", key.FileName("k")))
		return len(paths) == 1 && s.Status().Pending == 0
	})
	if err := os.CopyFS(copyDir, os.DirFS(dir)); err != nil { // as if the process had been killed
		t.Fatal(err)
	}
	s.stop()
	name, err := filepath.Rel(dir, paths[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(copyDir, name)); err != nil {
		t.Fatal(err)
	}
	s = startStore(t, Config{FS: openDisk(t, copyDir), CacheBytes: -1})
	poll.UntilTrue(t, waitTimeout, "the journal is replayed", func() bool { return s.Status().Pending == 0 || s.Status().Failed != nil })
	s.mustPut("other", 2, []byte("v"))
	if _, got, err := s.get("k"); !isDamage(err) {
		t.Errorf("got %d bytes and %v, want a DamageError", len(got), err)
	}
	s.mustPut("k", 3, []byte("anew"))
	s.mustGet("k", []byte("anew"))
}

// flipBit returns a function that flips one bit at the given offset of a file. A negative offset counts from the end.
func flipBit(off int64) func(string, int64) error {
	return func(path string, size int64) error {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		if off < 0 {
			off += size
		}
		b := make([]byte, 1)
		_, err = f.ReadAt(b, off)
		b[0] ^= 0x10
		_, err2 := f.WriteAt(b, off)
		return errors.Join(err, err2, f.Close())
	}
}

// The store marks a damaged copy by recording the damage in the journal. If marking fails, the next read must trigger
// another attempt.
func TestMarkingOfDamageIsRetried(t *testing.T) {
	d := newSimDisk(t)
	// Run is not active, so only this test marks copies.
	s, err := Open(Config{FS: d, Partitions: simPartitions, Locate: simLocate, CacheBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	s.damagedFiles["f"] = &damagedFile{key: "k", name: "f"}
	s.toMark = []*damagedFile{s.damagedFiles["f"]}
	d.Inject(func(op, _ string) error {
		if op == "open" {
			return syscall.EMFILE
		}
		return nil
	})
	s.markNextDamaged(context.Background(), s.write)
	d.Inject(nil)
	if len(s.damagedFiles) > 0 {
		t.Error("the damage still counts as known after marking failed; want it forgotten, so that it is retried")
	}
	var damage error = &register.DamageError{Where: "f"}
	_ = s.reportDamage(t.Context(), "k", damage)
	if len(s.toMark) != 1 {
		t.Error("the next read did not queue the copy for marking")
	}
}

// A damaged file is rewritten after the scrub has read it, but before the scrub marks it as damaged. The new file must
// not be marked.
func TestCopyRewrittenDuringScrubIsNotMarked(t *testing.T) {
	d := newSimDisk(t)
	h := &hookedFS{FS: d}
	s := startStore(t, Config{FS: h, CacheBytes: -1})
	s.mustPut("k", 1, pattern(1000))
	s.waitForWriteback()
	_, part := simLocate("k")
	if !d.Corrupt(folderName(part, 1)+"/k-k", 10) {
		t.Fatal("there is no key file to damage")
	}
	h.once("close", "/k-k", func() {
		s.mustPut("k", 2, []byte("anew"))
		s.waitForWriteback()
	})
	if status := s.scrubOnce(); status.Suspects+status.Damaged > 0 {
		t.Errorf("the scrub found %+v, want no damage", status)
	}
	s.mustGet("k", []byte("anew"))
}

// A read finds the damage. The file is written again before markNextDamaged looks at it, so it must not be marked.
func TestCopyRewrittenBeforeMarkingIsNotMarked(t *testing.T) {
	d := newSimDisk(t)
	s, name := newOverwrittenStore(t, d)
	clear(s.s.stripes[:])
	if !d.Corrupt(name, -1) {
		t.Fatal("there is no key file to damage")
	}
	if _, err := s.Head("k"); !isDamage(err) {
		t.Fatalf("Head of a corrupt copy returned %v, want a DamageError", err)
	}
	s.Put("k", 1, dataRecord(3, []byte("anew")), func(err error) {
		if err != nil {
			t.Error(err)
		}
	})
	runUntilIdle(s)
	mark, ok := s.MarkDamage()
	if !ok {
		t.Fatal("the damaged copy was not queued for marking")
	}
	for mark.Step() {
		runUntilIdle(s)
	}
	if rec, err := s.Head("k"); err != nil || rec.Ballot != dataRecord(3, nil).Ballot {
		t.Errorf("Head returned ballot %v, error %v; want ballot 3", rec.Ballot, err)
	}
}

func TestDamageBeyondTheLimitOfMarksMakesItsLeafSuspect(t *testing.T) {
	d := newSimDisk(t)
	s, name := newOverwrittenStore(t, d)
	clear(s.s.stripes[:])
	for i := range maxMarks {
		s.s.m.state.trust.marks[key.Key(fmt.Sprint("other", i))] = mark{}
	}
	if !d.Corrupt(name, -1) {
		t.Fatal("there is no key file to damage")
	}
	if _, err := s.Head("k"); !isDamage(err) {
		t.Fatalf("Head of a corrupt copy returned %v, want a DamageError", err)
	}
	task, ok := s.MarkDamage()
	if !ok {
		t.Fatal("the damaged copy was not queued for marking")
	}
	for task.Step() {
		runUntilIdle(s)
	}
	if marks, suspect := len(s.s.m.state.trust.marks), s.s.IsSuspect(s.Leaf("k")); marks != maxMarks || !suspect {
		t.Errorf("%d marks, suspect leaf: %v; want %d marks and a suspect leaf", marks, suspect, maxMarks)
	}
}

// A journal entry records whether the copy that it replaces is damaged. So even after a crash, the damaged file is
// moved to quarantine instead of being overwritten.
func TestDamagedFileIsQuarantinedAfterCrash(t *testing.T) {
	r := newRig(t)
	b := register.Stamp{Time: 1, Node: 1}
	r.put(b, register.Value{Length: 3, Inline: []byte("old")})
	for run, ok := r.NextCheckpointStep(); ok; run, ok = r.NextCheckpointStep() {
		run()
	}
	_, part := simLocate("k")
	if !r.disk.Corrupt(keyPath(folderName(part, 1), "k", register.Data), -20) {
		t.Fatal("there is no key file to damage")
	}
	next := register.Stamp{Time: 2, Node: 1}
	r.Put("k", 1, register.Record{Ballot: next, Version: next, Operation: next, Kind: register.Data, Value: register.Value{Length: 3, Inline: []byte("new")}}, func(error) {})
	run, _ := r.NextBatch()
	run()
	r.killAndReopen()
	r.writeNextFile()
	if quarantined := r.disk.Names(quarantineDir); len(quarantined) != 1 || !strings.HasSuffix(quarantined[0], ".value.k-k") {
		t.Errorf("in quarantine: %v, want the damaged file", quarantined)
	}
}

// A write replaces a copy whose file is temporarily unreadable. The store therefore cannot remove the old record's
// contribution from the digest. The leaf must stay suspect, even across a restart, until its digest is recomputed. The
// new record must be readable throughout.
func TestWriteOverUnreadableCopyMakesLeafSuspect(t *testing.T) {
	r := newRig(t)
	b, next := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
	r.put(b, register.Value{Length: 3, Inline: []byte("old")})
	hash, part := simLocate("k")
	leafID := inventory.LeafID{Partition: part, Leaf: leafOf(hash)}
	r.checkpoint()
	r.s.stripe(hash).lastHead = nil
	r.disk.Inject(func(op, _ string) error {
		if op == "read" {
			return syscall.EIO
		}
		return nil
	})
	r.Put("k", 1, register.Record{Ballot: next, Version: next, Operation: next, Kind: register.Tombstone}, func(error) {})
	r.disk.Inject(nil)
	run, _ := r.NextBatch()
	run()
	check := func(when string, suspects ...inventory.LeafID) {
		t.Helper()
		if got := r.s.m.state.trust.suspectLeaves(); !slices.Equal(got, suspects) {
			t.Errorf("%s: suspects %v, want %v", when, got, suspects)
		}
		if rec, err := r.Head("k"); rec.Ballot != next || err != nil {
			t.Errorf("%s: Head returned ballot %v, error %v; want ballot 2", when, rec.Ballot, err)
		}
	}
	check("at once", leafID)
	r.killAndReopen()
	check("after a restart", leafID)
	r.writeNextFile()
	check("after the file was written", leafID)
	r.checkpoint()
	if err := r.s.clearSuspect(t.Context(), leafID, time.Now().Add(suspectRepairDelay), r.writeNow); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"after a recount", "after a recount and a restart"} {
		check(when)
		if got, want := r.s.m.state.parts[part].leaves()[leafID.Leaf], recordHash(hash, next); got != want {
			t.Errorf("%s: the digest holds %x, want %x", when, got, want)
		}
		r.killAndReopen()
	}
}

func TestVerifyKeyFileFindsAllDamage(t *testing.T) {
	const k = key.Key("a key")
	value := make([]byte, 3*keyfile.BlockSize/2)
	rec := register.Record{Ballot: register.Stamp{Time: 7, Node: 1}, Version: register.Stamp{Time: 7, Node: 1}, Kind: register.Data}
	rec.Value.Length = int64(len(value))
	encoded := keyfile.AppendTrailer(value, k, &rec, keyfile.Checksums(value))
	flipped := func(off int) []byte {
		b := append([]byte{}, encoded...)
		b[off] ^= 1
		return b
	}
	for _, tc := range []struct {
		name    string
		file    string
		content []byte
		intact  bool
	}{
		{"intact", key.FileName(k), encoded, true},
		{"flipped bit in the value", key.FileName(k), flipped(keyfile.BlockSize + 1), false},
		{"flipped bit in the trailer", key.FileName(k), flipped(len(value) + 3), false},
		{"truncated", key.FileName(k), encoded[:len(encoded)-1], false},
		{"empty", key.FileName(k), nil, false},
		{"another key's name", key.FileName("another"), encoded, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			root := t.TempDir()
			fsys, err := disk.Open(root)
			if err != nil {
				t.Fatal(err)
			}
			defer fsys.Close()
			if err := os.WriteFile(filepath.Join(root, tc.file), tc.content, 0o600); err != nil {
				t.Fatal(err)
			}
			gotKey, got, err := VerifyKeyFile(fsys, tc.file)
			if damage := (*register.DamageError)(nil); err != nil && !errors.As(err, &damage) || (err == nil) != tc.intact {
				t.Fatalf("VerifyKeyFile returned error %v; the file is intact: %v", err, tc.intact)
			}
			if tc.intact && (gotKey != k || got.Ballot != rec.Ballot) {
				t.Errorf("the file holds %q at %v, want %q at %v", gotKey, got.Ballot, k, rec.Ballot)
			}
		})
	}
}
