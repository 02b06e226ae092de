package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

func TestOpenDetectsMissingFiles(t *testing.T) {
	populatedFS := func(t *testing.T) vfs.FS {
		d := newSimDisk(t)
		s := startStore(t, Config{FS: d})
		s.mustPut("k", 1, []byte("v"))
		s.stop()
		return d
	}
	var remove func(t *testing.T, d vfs.FS, dir string)
	remove = func(t *testing.T, d vfs.FS, dir string) {
		names, err := d.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if d.Remove(dir+"/"+name) != nil {
				remove(t, d, dir+"/"+name)
			}
		}
		if err := d.Remove(dir); err != nil {
			t.Fatal(err)
		}
	}
	for name, removeFiles := range map[string]func(t *testing.T, d vfs.FS){
		"the keys":    func(t *testing.T, d vfs.FS) { remove(t, d, keysDir) },
		"the journal": func(t *testing.T, d vfs.FS) { remove(t, d, journal.Dir) },
		"everything": func(t *testing.T, d vfs.FS) {
			remove(t, d, keysDir)
			remove(t, d, journal.Dir)
			if err := d.Remove(checkpointName); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := populatedFS(t)
			removeFiles(t, d)
			for range 2 { // twice: the first Open must not hide the loss by recreating what is missing
				_, err := Open(Config{FS: d, Partitions: simPartitions, Locate: simLocate, Existing: true})
				if !errors.Is(err, errIncompleteDataDir) {
					t.Errorf("Open returned %v, want errIncompleteDataDir", err)
				}
			}
		})
	}
	t.Run("a segment in the middle", func(t *testing.T) {
		var damage *journal.Error
		if err := checkConsecutive([]uint64{3, 5}, 3); !errors.As(err, &damage) || damage.File != journal.FileName(4) {
			t.Errorf("segments 3 and 5: got %v, want a journal error for segment 4", err)
		}
		if err := checkConsecutive(nil, 3); !errors.As(err, &damage) {
			t.Errorf("no segments: got %v, want a journal error", err)
		}
		if err := checkConsecutive([]uint64{3, 4}, 3); err != nil {
			t.Errorf("segments 3 and 4: got %v, want no error", err)
		}
	})
}

func TestOpenRefusesOtherPartitionCount(t *testing.T) {
	d := newSimDisk(t)
	startStore(t, Config{FS: d}).stop()
	_, err := Open(Config{FS: d, Partitions: 8, Locate: simLocate})
	if err == nil || !strings.Contains(err.Error(), "4 partitions, not 8") {
		t.Errorf("Open with a different partition count returned %v, want an error that names both counts", err)
	}
	if err := d.Remove(checkpointName); err != nil {
		t.Fatal(err)
	}
	s := startStore(t, Config{FS: d}) // with nothing written, this looks like an interrupted first start
	s.mustPut("k", 1, []byte("v"))
	s.stop()
	if err := d.Remove(checkpointName); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{FS: d, Partitions: simPartitions, Locate: simLocate}); !errors.Is(err, errIncompleteDataDir) {
		t.Errorf("Open with keys but no checkpoint returned %v, want errIncompleteDataDir", err)
	}
}

func TestRepeatedOpenUsesNoMoreSpace(t *testing.T) {
	d := newSimDisk(t)
	c := Config{FS: d, Partitions: simPartitions, Locate: simLocate}
	first := startStore(t, c)
	if err := first.Put(t.Context(), "k", 1, register.Record{Ballot: stampOf(1), Version: stampOf(1), Kind: register.Tombstone}); err != nil {
		t.Fatal(err)
	}
	first.stop()
	before := d.Names(journal.Dir)
	for range 3 {
		s, err := Open(c)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Abandon(); err != nil {
			t.Fatal(err)
		}
	}
	if got := d.Names(journal.Dir); !slices.Equal(got, before) {
		t.Errorf("the journal files changed from %v to %v; want no change", before, got)
	}
	restarted := startStore(t, c)
	if rec, err := restarted.Head(t.Context(), "k"); err != nil || rec.Ballot != stampOf(1) {
		t.Errorf("head: %+v, %v", rec, err)
	}
}

// The LSN (log sequence number) is the durable position in the journal.
func TestLSNGrowsWithWritesNotWithRestarts(t *testing.T) {
	r := newRig(t)
	last := r.s.LSN()
	checkIncreased := func(when string) {
		t.Helper()
		if got := r.s.LSN(); got <= last {
			t.Errorf("%s the LSN is %x, want more than %x", when, got, last)
		}
		last = r.s.LSN()
	}
	value := func(s string) register.Value { return register.Value{Length: int64(len(s)), Inline: []byte(s)} }
	r.put(stampOf(1), value("a"))
	checkIncreased("after a write")
	r.put(stampOf(2), value("b"))
	checkIncreased("after another write")
	for range 5 {
		r.killAndReopen()
		if got := r.s.LSN(); got != last {
			t.Errorf("after a restart the LSN is %x, want %x", got, last)
		}
	}
	r.put(stampOf(3), value("c"))
	checkIncreased("after a restart and a write")
	r.RequestCheckpoint()
	for run, due := r.NextCheckpointStep(); due; run, due = r.NextCheckpointStep() {
		run()
	}
	for i := range 5 {
		r.killAndReopen()
		if got := r.s.LSN(); got < last {
			t.Errorf("after a checkpoint and a restart the LSN is %x, want at least %x", got, last)
		}
		if i > 0 && r.s.LSN() != last {
			t.Errorf("a restart moved the LSN of an empty journal from %x to %x", last, r.s.LSN())
		}
		last = r.s.LSN()
	}
	r.put(stampOf(4), value("d"))
	checkIncreased("after a write to an empty journal")
}

func TestCheckpointOfOtherVersionIsNotReportedAsDamaged(t *testing.T) {
	s := snapshot{firstSegment: 7, parts: make([]partition, 4)}
	intact := s.encode()
	if got, err := decodeSnapshot(intact); err != nil || got.firstSegment != 7 {
		t.Fatalf("%+v, %v", got, err)
	}
	older := bytes.Replace(intact[:len(intact)-4], []byte("checkpoint 3"), []byte("checkpoint 2"), 1)
	older = binary.LittleEndian.AppendUint32(older, checksum(older))
	if _, err := decodeSnapshot(older); !errors.Is(err, errCheckpointVersion) {
		t.Errorf("checkpoint of an older version: got %v, want errCheckpointVersion", err)
	}
	corrupt := bytes.Clone(intact)
	corrupt[len(corrupt)/2] ^= 1
	for _, b := range [][]byte{nil, intact[:40], corrupt, bytes.Replace(intact, []byte("estorajed"), []byte("something"), 1)} {
		if _, err := decodeSnapshot(b); !errors.Is(err, errCheckpointDamaged) {
			t.Errorf("damaged checkpoint of %d bytes: got %v, want errCheckpointDamaged", len(b), err)
		}
	}
}

// With very many partitions, a checkpoint omits the digest leaves of the empty partitions.
func TestCheckpointOfLargeRingIsSmall(t *testing.T) {
	s := snapshot{parts: make([]partition, 2*maxDensePartitions), trust: newTrustState()}
	s.parts[5] = partition{gen: 3, Tally: journal.Tally{Keys: 1, Bytes: 9}}
	s.parts[5].xorLeaf(7, 8)
	b := s.encode()
	got, err := decodeSnapshot(b)
	if err != nil || !reflect.DeepEqual(got, s) || len(b) > 40*len(s.parts) {
		t.Errorf("the checkpoint has %d bytes, and partition 5 decodes to %+v, error %v; want an exact round trip in at most 40 bytes per partition", len(b), got.parts[5], err)
	}
	for end := range 100 {
		if _, err := decodeSnapshot(b[:len(b)-end*len(b)/100-1]); err == nil {
			t.Fatal("a truncated checkpoint was accepted; want an error")
		}
	}
}

func TestCheckpointRoundTripAndDamage(t *testing.T) {
	s := snapshot{firstSegment: 9, salt: 3, ceiling: 12, parts: make([]partition, 4), trust: newTrustState()}
	p := journal.Prior{Ballot: register.Stamp{Time: 5, Node: 2}, Kind: register.Tombstone}
	s.trust.marks["k"] = mark{part: 3, leaf: 31, prior: p, shareKnown: true}
	s.trust.marks["l"] = mark{part: 2, leaf: 255, prior: journal.Prior{Kind: register.Data, Length: 1 << 40}}
	s.trust.suspects[inventory.LeafID{Partition: 2, Leaf: 255}] = &suspectLeaf{trusted: trustedShares{7: 8, 1 << 63: 0}}
	s.trust.suspects[inventory.LeafID{Partition: 0, Leaf: 0}], s.trust.trustedKeys = &suspectLeaf{trusted: trustedShares{}}, 2
	for i := range s.parts {
		s.parts[i] = partition{gen: uint32(i + 1), Tally: journal.Tally{Keys: 5, Tombstones: 6, Bytes: 1 << 40}}
		s.parts[i].xorLeaf(31, 1<<63)
	}
	b := s.encode()
	got, err := decodeSnapshot(b)
	if err != nil || !reflect.DeepEqual(got, s) {
		t.Errorf("read back %+v, %v", got, err)
	}
	for i := range b {
		c := bytes.Clone(b)
		c[i] ^= 4
		if _, err := decodeSnapshot(c); err == nil {
			t.Fatalf("a change to byte %d was not detected", i)
		}
	}
}

// The first release could put a value of register.InlineMax+1 bytes into the journal.
func TestOversizedInlineValueIsRecovered(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	value, b := bytes.Repeat([]byte("v"), register.InlineMax+1), register.Stamp{Time: 1, Node: 1}
	rec := register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data}
	rec.Value = register.Value{Length: int64(len(value)), Sum: xxhash.Sum64(value), Inline: value}
	if err := s.Put(t.Context(), "k", maxEpoch, rec); err != nil {
		t.Fatal(err)
	}
	crashed := d.Clone()
	for range 2 { // the first start replays the journal, and the second has only the key file
		s = startStore(t, Config{FS: crashed})
		s.mustGet("k", value)
		s.stop()
	}
}

func TestDamagedCheckpointIsReadFromItsCopy(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	s.mustPut("k", 1, []byte("v"))
	s.stop()
	for _, name := range []string{checkpointName, checkpointCopy} {
		if !d.Corrupt(name, 100) {
			t.Fatalf("there is no %s to damage", name)
		}
		usedCopy := false
		s = startStore(t, Config{FS: d, Events: Events{Recovered: func(r Recovered) { usedCopy = r.UsedBackup }}})
		s.mustGet("k", []byte("v"))
		s.stop() // the last checkpoint rewrites both files
		if usedCopy != (name == checkpointName) {
			t.Errorf("with %s damaged, Recovered.UsedBackup is %v; want the copy used only if the main checkpoint is damaged", name, usedCopy)
		}
	}
}

// A sync that fails for lack of space may have lost data, like any other failed sync.
func TestFailedSyncDuringCheckpointRepairStopsTheStart(t *testing.T) {
	for _, damaged := range []string{checkpointName, checkpointCopy} {
		t.Run(damaged, func(t *testing.T) {
			d := newSimDisk(t)
			s := startStore(t, Config{FS: d})
			s.mustPut("k", 1, []byte("v"))
			s.stop()
			if !d.Corrupt(damaged, 100) {
				t.Fatal("there is no file to damage")
			}
			d.Inject(func(op, name string) error {
				if op == "sync" && name == checkpointTemp {
					return syscall.ENOSPC
				}
				return nil
			})
			if _, err := Open(Config{FS: d, Partitions: simPartitions, Locate: simLocate}); !errors.Is(err, register.ErrFailed) {
				t.Fatalf("Open returned %v, want ErrFailed", err)
			}
			d.Inject(nil)
			startStore(t, Config{FS: d}).mustGet("k", []byte("v"))
		})
	}
}

func TestDamagedVersionOfCheckpointDoesNotStopTheStart(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	s.mustPut("k", 1, []byte("v"))
	s.stop()
	for off := range int64(len(checkpointMagic)) {
		if !d.Corrupt(checkpointName, off) {
			t.Fatal("there is no checkpoint to damage")
		}
		s = startStore(t, Config{FS: d})
		s.mustGet("k", []byte("v"))
		s.stop()
	}
}

func TestMissingCheckpointIsDistinguishedFromMissingDirectory(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	s.mustPut("k", 1, []byte("v"))
	s.stop()
	if err := d.Remove(checkpointName); err != nil {
		t.Fatal(err)
	}
	_, err := Open(Config{FS: d, Partitions: simPartitions, Locate: simLocate, Existing: true})
	if err == nil || !strings.Contains(err.Error(), "in that directory, copy checkpoint.copy to checkpoint") {
		t.Errorf("Open returned %v, want advice to restore the checkpoint from its copy", err)
	}
	if err := d.Rename(checkpointCopy, checkpointName); err != nil {
		t.Fatal(err)
	}
	s = startStore(t, Config{FS: d, Existing: true})
	s.mustGet("k", []byte("v"))
}
