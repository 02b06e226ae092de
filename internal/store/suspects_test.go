package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A key in a suspect leaf is trusted again once it has been repaired, by a new write or by dropping its copy. If an
// older file of the key then reappears, the key must no longer count as repaired. The other keys of the leaf stay
// trusted.
func TestClearSuspectDetectsLaterChanges(t *testing.T) {
	oneLeaf := func(k key.Key) (uint64, int) {
		h, part := simLocate(k)
		return h &^ (leafCount - 1), part
	}
	for _, repairOp := range []string{"put", "clear"} {
		t.Run(repairOp, func(t *testing.T) {
			dir := t.TempDir()
			var keys []key.Key // keys that share one partition
			for i := 0; len(keys) < 3; i++ {
				k := key.Key(string(rune('a' + i)))
				if _, part := simLocate(k); part == 0 {
					keys = append(keys, k)
				}
			}
			lost, k, other := keys[0], keys[1], keys[2]
			s := startStore(t, Config{FS: openDisk(t, dir), CacheBytes: -1, Partitions: simPartitions, Locate: oneLeaf})
			file := func(k key.Key) string { return filepath.Join(dir, folderName(0, 1), key.FileName(k)) }
			for i, k := range keys {
				s.mustPut(k, uint64(i+1), pattern(100))
			}
			s.waitForWriteback()
			older, err := os.ReadFile(file(k))
			if err := errors.Join(err, os.Remove(file(lost))); err != nil {
				t.Fatal(err)
			}
			if found := s.scrubOnce(); found.Suspects != 1 {
				t.Fatalf("the scrub found %+v, want one suspect leaf", found)
			}
			repair := func(k key.Key, ballot uint64) {
				if repairOp == "clear" {
					if err := s.Clear(t.Context(), k); err != nil {
						t.Fatal(err)
					}
					return
				}
				s.mustPut(k, ballot, []byte("anew"))
			}
			repair(lost, 10)
			repair(k, 11)
			s.mustPut(other, 12, []byte("other"))
			s.waitForWriteback()
			if err := os.WriteFile(file(k), older, 0o600); err != nil {
				t.Fatal(err)
			}
			found, later := inventory.LeafID{Partition: 0, Leaf: 0}, time.Now().Add(suspectRepairDelay+time.Second)
			if err := s.ClearSuspect(t.Context(), found, later); !errors.Is(err, errFilesChanged) {
				t.Errorf("ClearSuspect returned %v, want errFilesChanged", err)
			}
			if rec, err := s.Head(t.Context(), k); !isDamage(err) {
				t.Errorf("Head of an outdated copy returned %v, %v; want a DamageError", rec.Ballot, err)
			}
			s.mustGet(other, []byte("other"))
			repair(k, 20)
			s.checkpoint()
			if err := s.ClearSuspect(t.Context(), found, later.Add(time.Minute)); err != nil || len(s.suspects()) > 0 {
				t.Errorf("the leaf was not cleared although all its keys are repaired: %v", err)
			}
			if got, want := s.Digest(0), s.recomputeDigest(0); !equal(got, want) {
				t.Error("the digest does not match the records")
			}
		})
	}
}

// Clearing a suspect leaf makes the store trust it again. Clearing the last one in a partition also corrects the
// partition's tally of keys and bytes. That correction must wait until all unreadable files in the partition are marked
// as damaged, because their contribution to the tally is unknown.
func TestClearingLastSuspectCorrectsTally(t *testing.T) {
	r := newRig(t) // a rig marks a copy as damaged only when the test asks it to
	write := func(k key.Key, n uint64) {
		t.Helper()
		r.putJournalOnly(k, n)
		r.writeNextFile()
		r.checkpoint()
	}
	clearSuspect := func(leafID inventory.LeafID) (err error) {
		later := time.Now().Add(suspectRepairDelay + time.Second)
		r.runTask(r.ClearSuspect(leafID, later, func() {}, func(e error) { err = e }))
		return err
	}
	var keys []key.Key // in one partition, each in its own leaf
	for i := 0; len(keys) < 2; i++ {
		k := key.Key(fmt.Sprint("k", i))
		if _, part := simLocate(k); part == 0 {
			keys = append(keys, k)
		}
	}
	lost, corrupt := keys[0], keys[1]
	for i, k := range keys {
		write(k, uint64(i+1))
	}
	r.disk.DeleteFile(keyPath(folderName(0, 1), lost, register.Data))
	r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	leafID := r.AllSuspects()[0]
	write(lost, 10)
	if got := r.Status(); got.Keys != 3 {
		t.Fatalf("%d keys are counted; want 3, with the lost key counted twice", got.Keys)
	}
	r.disk.Corrupt(keyPath(folderName(0, 1), corrupt, register.Data), -1)
	if err := clearSuspect(leafID); !errors.Is(err, errCannotCount) {
		t.Errorf("ClearSuspect with an unreadable file in the partition returned %v, want errCannotCount", err)
	}
	mark, ok := r.MarkDamage()
	if !ok {
		t.Fatal("the unreadable file was not queued for marking")
	}
	r.runTask(mark)
	if got := slices.Collect(r.Damaged); !slices.Equal(got, []key.Key{corrupt}) {
		t.Errorf("damaged: %v, want %v", got, corrupt)
	}
	write(corrupt, 11)
	// The unreadable copy's contribution to the digest was unknown, so its leaf became suspect too.
	for _, leaf := range r.AllSuspects() {
		if err := clearSuspect(leaf); err != nil {
			t.Errorf("ClearSuspect failed: %v", err)
		}
	}
	if got := r.Status(); got.Suspects > 0 || got.Keys != 2 || got.Bytes != 2 {
		t.Errorf("%d leaves are suspect, %d keys and %d bytes are counted, want 0, 2 and 2", got.Suspects, got.Keys, got.Bytes)
	}
}

// A write that this node acknowledged and then lost may still be on its way to other nodes. Repair asks those nodes to
// list the keys of the suspect leaf. A listing taken too early would miss the write, so it must not be used to clear
// the leaf. The store therefore waits for suspectRepairDelay before it offers the leaf for repair.
func TestSuspectIsNotClearedTooSoon(t *testing.T) {
	now := time.Unix(1e9, 0)
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, CacheBytes: -1, Clock: func() time.Time { return now }})
	s.mustPut("k", 1, []byte("v"))
	s.waitForWriteback()
	_, part := simLocate("k")
	d.DeleteFile(keyPath(folderName(part, 1), "k", register.Data))
	s.scrubOnce()
	leafID := s.suspects()[0]
	s.stop()
	now = now.Add(time.Hour)
	s = startStore(t, Config{FS: d, CacheBytes: -1, Clock: func() time.Time { return now }})
	if err := s.ClearSuspect(t.Context(), leafID, now.Add(suspectRepairDelay-1)); !errors.Is(err, errListedTooSoon) || len(s.Suspects()) > 0 {
		t.Errorf("before suspectRepairDelay: ClearSuspect = %v, Suspects = %v; want errListedTooSoon and no leaves", err, s.Suspects())
	}
	now = now.Add(suspectRepairDelay)
	if got := s.Suspects(); len(got) != 1 || got[0] != leafID {
		t.Errorf("after suspectRepairDelay: Suspects = %v, want the key's leaf", got)
	}
	if err := s.ClearSuspect(t.Context(), leafID, now); err != nil || len(s.suspects()) > 0 {
		t.Errorf("after suspectRepairDelay: ClearSuspect = %v, want the leaf cleared", err)
	}
}

// A file vanishes while its record is still in the journal. The leaf is repaired without the record, because no other
// node knows it. After the leaf is cleared, its digest no longer includes the record. So a journal replay must not
// bring the record back, whether in memory or as a file.
func TestReplayDoesNotRestoreRecordsOfClearedLeaf(t *testing.T) {
	r := newRig(t)
	now := time.Unix(1e9, 0)
	r.s.cfg.Clock = func() time.Time { return now }
	b := register.Stamp{Time: 1, Node: 1}
	r.put(b, register.Value{Length: 3, Inline: []byte("old")})
	hash, part := simLocate("k")
	r.disk.DeleteFile(keyPath(folderName(part, 1), "k", register.Data))
	r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	if len(r.AllSuspects()) != 1 {
		t.Fatalf("after the scrub the suspect leaves are %v, want exactly one", r.AllSuspects())
	}
	clearSuspect := func() (result error) {
		result = errors.New("ClearSuspect did not finish")
		r.runTask(r.ClearSuspect(r.Leaf("k"), now, func() {}, func(err error) { result = err }))
		return result
	}
	now = now.Add(suspectRepairDelay)
	if err := clearSuspect(); err == nil || len(r.Suspects()) > 0 {
		t.Errorf("the leaf was cleared or offered for repair while the journal holds the record: %v", err)
	}
	r.checkpoint()
	if got := r.Suspects(); len(got) != 1 {
		t.Errorf("after a checkpoint Suspects = %v, want one leaf", got)
	}
	if err := clearSuspect(); err != nil {
		t.Error(err)
	}
	for _, when := range []string{"cleared", "after a restart"} {
		rec, err := r.Head("k")
		if got := r.Digest(part)[leafOf(hash)]; rec.Kind != register.None || err != nil || got != 0 {
			t.Errorf("%s: Head returned %v, %v, and the digest holds %x; want no record and 0", when, rec.Ballot, err, got)
		}
		r.killAndReopen()
	}
}

// While a leaf is being cleared, one of its files is written and then becomes unreadable. The digest includes the
// file's record, but the store can no longer read which record that is. Either the leaf must stay suspect, or the
// digest must be correct after the next write of the key.
func TestClearSuspectKeepsDigestRightAfterLateDamage(t *testing.T) {
	r := newRig(t)
	now := time.Unix(1e9, 0)
	r.s.cfg.Clock = func() time.Time { return now }
	stamp := func(n uint64) register.Stamp { return register.Stamp{Time: register.Time(n), Node: 1} }
	write := func(n uint64) {
		r.Put("k", 1, register.Record{Ballot: stamp(n), Version: stamp(n), Operation: stamp(n), Kind: register.Data, Value: register.Value{Length: 3, Inline: []byte("new")}}, func(error) {})
		run, _ := r.NextBatch()
		run()
	}
	hash, part := simLocate("k")
	name := keyPath(folderName(part, 1), "k", register.Data)
	r.put(stamp(1), register.Value{Length: 3, Inline: []byte("old")})
	r.disk.DeleteFile(name)
	r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	r.checkpoint()
	write(2)
	now = now.Add(suspectRepairDelay)
	clearing := r.ClearSuspect(r.Leaf("k"), now, func() {}, func(error) {})
	clearing.Step()
	r.writeNextFile()
	r.disk.Corrupt(name, -1)
	r.s.stripe(hash).lastHead = nil
	if _, err := r.Head("k"); !isDamage(err) {
		t.Fatalf("Head of the corrupt file returned %v, want a DamageError", err)
	}
	mark, _ := r.MarkDamage()
	r.runTask(mark)
	r.runTask(clearing)
	write(3)
	if got, want := r.Digest(part)[leafOf(hash)], recordHash(hash, stamp(3)); got != want && !r.IsSuspect(r.Leaf("k")) {
		t.Errorf("the digest holds %x, want %x", got, want)
	}
}

// A file reappears in a suspect leaf after repair has finished listing the leaf's keys. The file may be older than the
// acknowledged record, so the leaf must not be cleared.
func TestClearSuspectRefusesUnrepairedFile(t *testing.T) {
	r := newRig(t)
	now := time.Unix(1e9, 0)
	r.s.cfg.Clock = func() time.Time { return now }
	r.put(register.Stamp{Time: 1, Node: 1}, register.Value{Length: 3, Inline: []byte("old")})
	_, part := simLocate("k")
	name := keyPath(folderName(part, 1), "k", register.Data)
	bytes := r.disk.Bytes(name)
	r.disk.DeleteFile(name)
	r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	r.checkpoint()
	now = now.Add(suspectRepairDelay)
	r.disk.WriteFile(name, bytes)
	var err error
	r.runTask(r.ClearSuspect(r.Leaf("k"), now, func() {}, func(e error) { err = e }))
	if _, headErr := r.Head("k"); !errors.Is(err, errFilesChanged) || !isDamage(headErr) {
		t.Errorf("ClearSuspect returned %v and Head returned %v; want errFilesChanged and a DamageError", err, headErr)
	}
}

// A key of a suspect leaf is written again, and then its new file vanishes, too. Neither a scrub nor the clearing of
// the leaf may treat the key as absent.
func TestVanishedFileOfSuspectLeafIsDetected(t *testing.T) {
	for _, detectBy := range []string{"scrub", "clear"} {
		r := newRig(t)
		_, part := simLocate("k")
		name := keyPath(folderName(part, 1), "k", register.Data)
		leafID := inventory.LeafID{Partition: part, Leaf: leafOf(r.s.hash("k"))}
		scrub := func() {
			sc := &scrubber{s: r.s, write: r.writeNow}
			for passDone := false; !passDone; {
				var err error
				if _, passDone, err = sc.step(t.Context(), nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		deleteFile := func() {
			t.Helper()
			for run, ok := r.NextCheckpointStep(); ok; run, ok = r.NextCheckpointStep() {
				run()
			}
			if !r.disk.DeleteFile(name) {
				t.Fatal("there is no key file to remove")
			}
			r.killAndReopen()
		}
		b, next := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
		r.put(b, register.Value{Length: 3, Inline: []byte("old")})
		r.RequestCheckpoint()
		deleteFile()
		scrub()
		r.put(next, register.Value{Length: 3, Inline: []byte("new")})
		scrub()
		if rec, err := r.Head("k"); rec.Ballot != next || err != nil {
			t.Errorf("%s: after the rewrite, Head returned %v, %v; want ballot 2", detectBy, rec.Ballot, err)
		}
		r.RequestCheckpoint()
		deleteFile()
		if detectBy == "scrub" {
			scrub()
		} else if err := r.s.clearSuspect(t.Context(), leafID, time.Now().Add(suspectRepairDelay), r.writeNow); !errors.Is(err, errFilesChanged) {
			t.Fatal(err)
		}
		for range 2 {
			if rec, err := r.Head("k"); !isDamage(err) {
				t.Errorf("%s: Head of a vanished copy returned %v, %v; want a DamageError", detectBy, rec.Ballot, err)
			}
			if got := r.s.m.state.trust.suspectLeaves(); !slices.Equal(got, []inventory.LeafID{leafID}) {
				t.Errorf("%s: the suspect leaves are %v, want only the key's leaf", detectBy, got)
			}
			r.killAndReopen()
		}
	}
}
