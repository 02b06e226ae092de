package store

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// purgeRig is a store on a simulated disk. It does no background work: the test triggers every step.
type purgeRig struct {
	*testing.T
	*Stepped
	disk *disktest.Disk
}

func openPurgeRig(t *testing.T, disk *disktest.Disk) *purgeRig {
	t.Helper()
	d, err := OpenStepped(Config{FS: disk, Partitions: simPartitions, Locate: simLocate, CacheBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	return &purgeRig{t, d, disk}
}

// wait starts an asynchronous store call and writes all queued journal batches. It fails the test unless the call has
// then succeeded.
func (r *purgeRig) wait(call func(done func(error))) {
	r.Helper()
	completed := false
	call(func(err error) {
		completed = true
		if err != nil {
			r.Fatal(err)
		}
	})
	for run, ok := r.NextBatch(); ok; run, ok = r.NextBatch() {
		run()
	}
	if !completed {
		r.Fatal("the call did not complete after all batches were written")
	}
}

func (r *purgeRig) put(kind register.Kind, ballot int) register.Stamp {
	r.Helper()
	b := register.Stamp{Time: register.Time(ballot), Node: 1}
	rec := register.Record{Ballot: b, Version: b, Operation: b, Kind: kind}
	if kind == register.Data {
		rec.Value = register.Value{Length: 5, Inline: []byte("value")}
	}
	r.wait(func(done func(error)) { r.Put("k", 1, rec, done) })
	return b
}

// writeFiles writes all pending key files.
func (r *purgeRig) writeFiles() {
	for run, ok := r.NextFile(); ok; run, ok = r.NextFile() {
		run()
	}
}

// expect checks that the record of key "k" has the given kind, and that the digest matches the record.
func (r *purgeRig) expect(kind register.Kind) {
	r.Helper()
	rec, err := r.Head("k")
	if err != nil || rec.Kind != kind {
		r.Fatalf("Head returned kind %v, error %v; want kind %v", rec.Kind, err, kind)
	}
	hash, part := simLocate("k")
	want := partition{gen: 1}
	want.replace(hash, journal.Prior{}, &rec)
	if got := r.s.m.state.parts[part]; got.Tally != want.Tally || got.gen != want.gen || got.leaves() != want.leaves() {
		r.Errorf("the digest is %+v, want %+v", got, want)
	}
}

// A purged tombstone must not reappear after a restart. This holds whether or not the value, the tombstone and the
// purge had reached the key files.
func TestPurgedTombstoneDoesNotReturn(t *testing.T) {
	for name, writeAfterStep := range map[string][3]bool{
		"no file was written": {}, "value file written": {true}, "value and tombstone files written": {true, true}, "both files written and purged": {true, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := openPurgeRig(t, disktest.New(rand.New(rand.NewPCG(1, 2))))
			maybeWriteFiles := func(i int) {
				if writeAfterStep[i] {
					r.writeFiles()
				}
			}
			r.put(register.Data, 1)
			maybeWriteFiles(0)
			tombstone := r.put(register.Tombstone, 2)
			maybeWriteFiles(1)
			r.wait(func(done func(error)) { r.Purge("k", tombstone, done) })
			maybeWriteFiles(2)
			r.expect(register.None)
			for range 2 {
				r = openPurgeRig(t, r.disk.PowerCut())
				r.expect(register.None)
				r.writeFiles()
				r.expect(register.None)
			}
			r.put(register.Data, 3)
			r = openPurgeRig(t, r.disk.PowerCut())
			r.expect(register.Data)
		})
	}
}

// Clear moves a damaged copy to quarantine. The copy must not reappear, even after a power cut.
func TestClearedDamagedCopyDoesNotReturn(t *testing.T) {
	r := openPurgeRig(t, disktest.New(rand.New(rand.NewPCG(1, 2))))
	r.put(register.Data, 1)
	r.writeFiles()
	r.RequestCheckpoint()
	for run, ok := r.NextCheckpointStep(); ok; run, ok = r.NextCheckpointStep() {
		run()
	}
	_, part := simLocate("k")
	if !r.disk.Corrupt(folderName(part, 1)+"/k-k", -1) {
		t.Fatal("there is no key file to damage")
	}
	damage := (*register.DamageError)(nil)
	if _, err := r.Head("k"); !errors.As(err, &damage) {
		t.Fatalf("Head returned %v, want a DamageError", err)
	}
	r.wait(func(done func(error)) { r.Clear("k", done) })
	checkAbsent := func() {
		t.Helper()
		if rec, err := r.Head("k"); err != nil || rec.Kind != register.None {
			t.Errorf("Head returned kind %v, error %v; want no record", rec.Kind, err)
		}
	}
	checkAbsent()
	r = openPurgeRig(t, r.disk.PowerCut())
	checkAbsent()
	r.writeFiles()
	checkAbsent()
	if quarantined := r.disk.Names("quarantine"); len(quarantined) != 1 || !strings.Contains(quarantined[0], "k-k") {
		t.Errorf("quarantine holds %v, want only the damaged file", quarantined)
	}
}
