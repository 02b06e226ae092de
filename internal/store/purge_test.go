package store

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// stepped is a store on a simulated disk. It does no background work: the test triggers every step.
type stepped struct {
	*testing.T
	*Stepped
	disk *disktest.Disk
}

func openOn(t *testing.T, disk *disktest.Disk) *stepped {
	t.Helper()
	d, err := OpenStepped(Config{FS: disk, Partitions: simPartitions, Locate: simLocate, CacheBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	return &stepped{t, d, disk}
}

// wait starts an asynchronous store call and writes all queued journal batches. It fails the test unless the call has
// then succeeded.
func (s *stepped) wait(call func(done func(error))) {
	s.Helper()
	told := false
	call(func(err error) {
		told = true
		if err != nil {
			s.Fatal(err)
		}
	})
	for do, ok := s.Batch(); ok; do, ok = s.Batch() {
		do()
	}
	if !told {
		s.Fatal("the call did not complete after all batches were written")
	}
}

func (s *stepped) put(kind register.Kind, at int) register.Stamp {
	s.Helper()
	b := register.Stamp{Time: register.Time(at), Node: 1}
	rec := register.Record{Ballot: b, Version: b, Operation: b, Kind: kind}
	if kind == register.Data {
		rec.Value = register.Value{Length: 5, Inline: []byte("value")}
	}
	s.wait(func(done func(error)) { s.Put("k", 1, rec, done) })
	return b
}

// files writes all pending key files.
func (s *stepped) files() {
	for do, ok := s.File(); ok; do, ok = s.File() {
		do()
	}
}

// expect checks that the record of key "k" has the given kind, and that the digest matches the record.
func (s *stepped) expect(kind register.Kind) {
	s.Helper()
	rec, err := s.Head("k")
	if err != nil || rec.Kind != kind {
		s.Fatalf("Head returned kind %v, error %v; want kind %v", rec.Kind, err, kind)
	}
	hash, part := simLocate("k")
	want := partition{gen: 1}
	want.replace(hash, journal.Prior{}, &rec)
	if got := s.s.m.state.parts[part]; got.Tally != want.Tally || got.gen != want.gen || got.leaves() != want.leaves() {
		s.Errorf("the digest is %+v, want %+v", got, want)
	}
}

// A purged tombstone must not reappear after a restart. This holds whether or not the value, the tombstone and the
// purge had reached the key files.
func TestPurgedTombstoneDoesNotReturn(t *testing.T) {
	for name, filed := range map[string][3]bool{
		"no file was written": {}, "value file written": {true}, "value and tombstone files written": {true, true}, "both files written and purged": {true, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := openOn(t, disktest.New(rand.New(rand.NewPCG(1, 2))))
			files := func(i int) {
				if filed[i] {
					s.files()
				}
			}
			s.put(register.Data, 1)
			files(0)
			grave := s.put(register.Tombstone, 2)
			files(1)
			s.wait(func(done func(error)) { s.Purge("k", grave, done) })
			files(2)
			s.expect(register.None)
			for range 2 {
				s = openOn(t, s.disk.Cut())
				s.expect(register.None)
				s.files()
				s.expect(register.None)
			}
			s.put(register.Data, 3)
			s = openOn(t, s.disk.Cut())
			s.expect(register.Data)
		})
	}
}

// Clear moves a damaged copy to quarantine. The copy must not reappear, even after a power cut.
func TestClearedDamagedCopyDoesNotReturn(t *testing.T) {
	s := openOn(t, disktest.New(rand.New(rand.NewPCG(1, 2))))
	s.put(register.Data, 1)
	s.files()
	s.AskCheckpoint()
	for do, ok := s.Checkpoint(); ok; do, ok = s.Checkpoint() {
		do()
	}
	_, part := simLocate("k")
	if !s.disk.Rot(folderName(part, 1)+"/k-k", -1) {
		t.Fatal("there is no key file to damage")
	}
	damage := (*register.DamageError)(nil)
	if _, err := s.Head("k"); !errors.As(err, &damage) {
		t.Fatalf("Head returned %v, want a DamageError", err)
	}
	s.wait(func(done func(error)) { s.Clear("k", done) })
	gone := func() {
		t.Helper()
		if rec, err := s.Head("k"); err != nil || rec.Kind != register.None {
			t.Errorf("Head returned kind %v, error %v; want no record", rec.Kind, err)
		}
	}
	gone()
	s = openOn(t, s.disk.Cut())
	gone()
	s.files()
	gone()
	if aside := s.disk.Names("quarantine"); len(aside) != 1 || !strings.Contains(aside[0], "k-k") {
		t.Errorf("quarantine holds %v, want only the damaged file", aside)
	}
}
