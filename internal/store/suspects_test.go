package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// A key in a suspect leaf is trusted again once it has been repaired, by a new write or by dropping its copy. If an
// older file of the key then reappears, the key must no longer count as repaired. The other keys of the leaf stay
// trusted.
func TestClearSuspectDetectsLaterChanges(t *testing.T) {
	oneLeaf := func(k key.Key) (uint64, int) {
		h, part := simLocate(k)
		return h &^ (leafCount - 1), part
	}
	for _, end := range []string{"put", "clear"} {
		t.Run(end, func(t *testing.T) {
			dir := t.TempDir()
			var names []key.Key // keys that share one partition
			for i := 0; len(names) < 3; i++ {
				k := key.Key(string(rune('a' + i)))
				if _, part := simLocate(k); part == 0 {
					names = append(names, k)
				}
			}
			lost, k, other := names[0], names[1], names[2]
			s := start(t, Config{FS: onDisk(t, dir), CacheBytes: -1, Partitions: simPartitions, Locate: oneLeaf})
			file := func(k key.Key) string { return filepath.Join(dir, folderName(0, 1), key.FileName(k)) }
			for i, k := range names {
				s.mustPut(k, uint64(i+1), pattern(100))
			}
			s.settle()
			older, err := os.ReadFile(file(k))
			if err := errors.Join(err, os.Remove(file(lost))); err != nil {
				t.Fatal(err)
			}
			if at := s.pass(); at.Suspects != 1 {
				t.Fatalf("the scrub found %+v, want one suspect leaf", at)
			}
			repair := func(k key.Key, ballot uint64) {
				if end == "clear" {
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
			s.settle()
			if err := os.WriteFile(file(k), older, 0o600); err != nil {
				t.Fatal(err)
			}
			at, later := inventory.Suspect{Partition: 0, Leaf: 0}, time.Now().Add(clearAfter+time.Second)
			if err := s.ClearSuspect(t.Context(), at, later); !errors.Is(err, errChanged) {
				t.Errorf("ClearSuspect returned %v, want errChanged", err)
			}
			if rec, err := s.Head(t.Context(), k); !isDamage(err) {
				t.Errorf("Head of an outdated copy returned %v, %v; want a DamageError", rec.Ballot, err)
			}
			s.mustGet(other, []byte("other"))
			repair(k, 20)
			s.checkpoint()
			if err := s.ClearSuspect(t.Context(), at, later.Add(time.Minute)); err != nil || len(s.suspects()) > 0 {
				t.Errorf("the leaf was not cleared although all its keys are repaired: %v", err)
			}
			if got, want := s.Digest(0), s.recounted(0); !equal(got, want) {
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
		r.journal(k, n)
		r.file()
		r.checkpoint()
	}
	clearSuspect := func(at inventory.Suspect) (err error) {
		later := time.Now().Add(clearAfter + time.Second)
		r.run(r.ClearSuspect(at, later, func() {}, func(e error) { err = e }))
		return err
	}
	var names []key.Key // in one partition, each in its own leaf
	for i := 0; len(names) < 2; i++ {
		k := key.Key(fmt.Sprint("k", i))
		if _, part := simLocate(k); part == 0 {
			names = append(names, k)
		}
	}
	lost, rotten := names[0], names[1]
	for i, k := range names {
		write(k, uint64(i+1))
	}
	r.disk.Vanish(keyPath(folderName(0, 1), lost, register.Data))
	r.run(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	at := r.AllSuspects()[0]
	write(lost, 10)
	if got := r.Status(); got.Keys != 3 {
		t.Fatalf("%d keys are counted; want 3, with the lost key counted twice", got.Keys)
	}
	r.disk.Rot(keyPath(folderName(0, 1), rotten, register.Data), -1)
	if err := clearSuspect(at); !errors.Is(err, errUncounted) {
		t.Errorf("ClearSuspect with an unreadable file in the partition returned %v, want errUncounted", err)
	}
	mark, ok := r.MarkDamage()
	if !ok {
		t.Fatal("the unreadable file was not queued for marking")
	}
	r.run(mark)
	if got := slices.Collect(r.Damaged); !slices.Equal(got, []key.Key{rotten}) {
		t.Errorf("damaged: %v, want %v", got, rotten)
	}
	write(rotten, 11)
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

// A write that this node acknowledged and then lost may still be on its way to other nodes. Their listings would miss
// it, so listings taken too early must not be used to clear a leaf. The store therefore waits for clearAfter before it
// offers the leaf for repair.
func TestSuspectIsNotClearedTooSoon(t *testing.T) {
	now := time.Unix(1e9, 0)
	d := simulated(t)
	s := start(t, Config{FS: d, CacheBytes: -1, Clock: func() time.Time { return now }})
	s.mustPut("k", 1, []byte("v"))
	s.settle()
	_, part := simLocate("k")
	d.Vanish(keyPath(folderName(part, 1), "k", register.Data))
	s.pass()
	at := s.suspects()[0]
	s.stop()
	now = now.Add(time.Hour)
	s = start(t, Config{FS: d, CacheBytes: -1, Clock: func() time.Time { return now }})
	if err := s.ClearSuspect(t.Context(), at, now.Add(clearAfter-1)); !errors.Is(err, errTooSoon) || len(s.Suspects()) > 0 {
		t.Errorf("before clearAfter: ClearSuspect = %v, Suspects = %v; want errTooSoon and no leaves", err, s.Suspects())
	}
	now = now.Add(clearAfter)
	if got := s.Suspects(); len(got) != 1 || got[0] != at {
		t.Errorf("after clearAfter: Suspects = %v, want the key's leaf", got)
	}
	if err := s.ClearSuspect(t.Context(), at, now); err != nil || len(s.suspects()) > 0 {
		t.Errorf("after clearAfter: ClearSuspect = %v, want the leaf cleared", err)
	}
}

// A file vanishes while its record is still in the journal. The leaf is repaired without the record, because no other
// node knows it. After the leaf was cleared, a replay must not bring the record back: neither as an answer nor as a
// file that the digest does not count.
func TestReplayDoesNotRestoreRecordsOfClearedLeaf(t *testing.T) {
	r := newRig(t)
	now := time.Unix(1e9, 0)
	r.s.cfg.Clock = func() time.Time { return now }
	b := register.Stamp{Time: 1, Node: 1}
	r.put(b, register.Value{Length: 3, Inline: []byte("old")})
	hash, part := simLocate("k")
	r.disk.Vanish(keyPath(folderName(part, 1), "k", register.Data))
	r.run(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	if len(r.AllSuspects()) != 1 {
		t.Fatalf("after the scrub the suspect leaves are %v, want exactly one", r.AllSuspects())
	}
	clear := func() (result error) {
		result = errors.New("ClearSuspect did not finish")
		r.run(r.ClearSuspect(r.Leaf("k"), now, func() {}, func(err error) { result = err }))
		return result
	}
	now = now.Add(clearAfter)
	if err := clear(); err == nil || len(r.Suspects()) > 0 {
		t.Errorf("the leaf was cleared or offered for repair while the journal holds the record: %v", err)
	}
	r.checkpoint()
	if got := r.Suspects(); len(got) != 1 {
		t.Errorf("after a checkpoint Suspects = %v, want one leaf", got)
	}
	if err := clear(); err != nil {
		t.Error(err)
	}
	for _, when := range []string{"cleared", "after a restart"} {
		rec, err := r.Head("k")
		if got := r.Digest(part)[leafOf(hash)]; rec.Kind != register.None || err != nil || got != 0 {
			t.Errorf("%s: Head returned %v, %v, and the digest holds %x; want no record and 0", when, rec.Ballot, err, got)
		}
		r.kill()
	}
}

// While a leaf is being cleared, one of its files is written and then becomes unreadable. The digest includes the
// file's record, but the damage mark does not say which record that is. Either the leaf must stay suspect, or the
// digest must be correct after the next write of the key.
func TestClearSuspectKeepsDigestRightAfterLateDamage(t *testing.T) {
	r := newRig(t)
	now := time.Unix(1e9, 0)
	r.s.cfg.Clock = func() time.Time { return now }
	at := func(n uint64) register.Stamp { return register.Stamp{Time: register.Time(n), Node: 1} }
	write := func(n uint64) {
		r.Put("k", 1, register.Record{Ballot: at(n), Version: at(n), Operation: at(n), Kind: register.Data, Value: register.Value{Length: 3, Inline: []byte("new")}}, func(error) {})
		do, _ := r.Batch()
		do()
	}
	hash, part := simLocate("k")
	name := keyPath(folderName(part, 1), "k", register.Data)
	r.put(at(1), register.Value{Length: 3, Inline: []byte("old")})
	r.disk.Vanish(name)
	r.run(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	r.checkpoint()
	write(2)
	now = now.Add(clearAfter)
	clearing := r.ClearSuspect(r.Leaf("k"), now, func() {}, func(error) {})
	clearing.Step()
	r.file()
	r.disk.Rot(name, -1)
	r.s.stripe(hash).memo = nil
	if _, err := r.Head("k"); !isDamage(err) {
		t.Fatalf("Head of the corrupt file returned %v, want a DamageError", err)
	}
	mark, _ := r.MarkDamage()
	r.run(mark)
	r.run(clearing)
	write(3)
	if got, want := r.Digest(part)[leafOf(hash)], mix(hash, at(3)); got != want && !r.Doubted(r.Leaf("k")) {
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
	r.disk.Vanish(name)
	r.run(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(error) {}))
	r.checkpoint()
	now = now.Add(clearAfter)
	r.disk.Plant(name, bytes)
	var err error
	r.run(r.ClearSuspect(r.Leaf("k"), now, func() {}, func(e error) { err = e }))
	if _, head := r.Head("k"); !errors.Is(err, errChanged) || !isDamage(head) {
		t.Errorf("ClearSuspect returned %v and Head returned %v; want errChanged and a DamageError", err, head)
	}
}

// A key of a suspect leaf is written again, and then its new file vanishes, too. Neither a scrub nor the clearing of
// the leaf may treat the key as absent.
func TestVanishedFileOfSuspectLeafIsDetected(t *testing.T) {
	for _, how := range []string{"scrub", "clear"} {
		r := newRig(t)
		_, part := simLocate("k")
		name := keyPath(folderName(part, 1), "k", register.Data)
		at := inventory.Suspect{Partition: part, Leaf: leafOf(r.s.hash("k"))}
		scrub := func() {
			c := &scrubber{s: r.s, write: r.now}
			for over := false; !over; {
				var err error
				if _, over, err = c.step(t.Context(), nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		vanish := func() {
			t.Helper()
			for do, ok := r.Checkpoint(); ok; do, ok = r.Checkpoint() {
				do()
			}
			if !r.disk.Vanish(name) {
				t.Fatal("there is no key file to remove")
			}
			r.kill()
		}
		b, next := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
		r.put(b, register.Value{Length: 3, Inline: []byte("old")})
		r.AskCheckpoint()
		vanish()
		scrub()
		r.put(next, register.Value{Length: 3, Inline: []byte("new")})
		scrub()
		if rec, err := r.Head("k"); rec.Ballot != next || err != nil {
			t.Errorf("%s: after the rewrite, Head returned %v, %v; want ballot 2", how, rec.Ballot, err)
		}
		r.AskCheckpoint()
		vanish()
		if how == "scrub" {
			scrub()
		} else if err := r.s.clearSuspect(t.Context(), at, time.Now().Add(clearAfter), r.now); !errors.Is(err, errChanged) {
			t.Fatal(err)
		}
		for range 2 {
			if rec, err := r.Head("k"); !isDamage(err) {
				t.Errorf("%s: Head of a vanished copy returned %v, %v; want a DamageError", how, rec.Ballot, err)
			}
			if got := r.s.m.state.doubts.leaves(); !slices.Equal(got, []inventory.Suspect{at}) {
				t.Errorf("%s: the suspect leaves are %v, want only the key's leaf", how, got)
			}
			r.kill()
		}
	}
}
