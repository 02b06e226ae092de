package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// Until writeback, a key's file shows a record that the journal has replaced. No listing may show that record.
func TestListingShowsNoReplacedRecord(t *testing.T) {
	for _, tc := range []struct {
		name             string
		written, pending []keyChange
		list, tombstones []string
	}{
		{"value deleted and purged", []keyChange{putValue(1)}, []keyChange{putTombstone(2), purge(2)}, nil, nil},
		{"tombstone purged", []keyChange{putTombstone(1)}, []keyChange{purge(1)}, nil, nil},
		{"tombstone replaced by a value", []keyChange{putTombstone(1)}, []keyChange{putValue(2)}, []string{"k 2"}, nil},
		{"tombstone replaced by a tombstone", []keyChange{putTombstone(1)}, []keyChange{putTombstone(2)}, []string{"k 2"}, []string{"k 2"}},
		{"value deleted", []keyChange{putValue(1)}, []keyChange{putTombstone(2)}, []string{"k 2"}, []string{"k 2"}},
		{"partition discarded", []keyChange{putTombstone(1)}, []keyChange{discard}, nil, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRig(t)
			r.putOtherTombstone()
			for _, change := range tc.written {
				change(r)
				r.writeNextFile()
			}
			for _, change := range tc.pending {
				change(r)
			}
			for _, when := range []string{"before a restart", "after a restart"} {
				if got := r.listed(); !slices.Equal(got, tc.list) {
					t.Errorf("%s, List shows %q, want %q", when, got, tc.list)
				}
				if got := r.listedTombstones(); !slices.Equal(got, tc.tombstones) {
					t.Errorf("%s, Tombstones shows %q, want %q", when, got, tc.tombstones)
				}
				r.killAndReopen()
			}
		})
	}
}

// These events fall between the listing of the folders and the reading of the files.
func TestListingOverlapsBackgroundWork(t *testing.T) {
	writeback := (*rig).writeNextFile
	for _, tc := range []struct {
		name      string
		before    []keyChange
		meanwhile keyChange
		want      []string
	}{
		{"a new key gets its file", []keyChange{putValue(1)}, writeback, []string{"k 1"}},
		{"the partition is discarded", []keyChange{putValue(1), writeback}, discard, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRig(t)
			for _, change := range tc.before {
				change(r)
			}
			_, part := simLocate("k")
			r.s.fs = afterWalkFS{r.s.fs, folderName(part, 1), func() { tc.meanwhile(r) }}
			if got := r.listed(); !slices.Equal(got, tc.want) {
				t.Errorf("List shows %q, want %q", got, tc.want)
			}
		})
	}
}

func TestListingReadsThePageCacheButAuditReadsTheDisk(t *testing.T) {
	r := newRig(t)
	putTombstone(1)(r)
	r.writeNextFile()
	r.checkpoint()
	hash, part := simLocate("k")
	if !r.disk.CorruptOnDisk(keyPath(folderName(part, 1), "k", register.Tombstone), 0) {
		t.Fatal("there is no synced file to damage")
	}
	want := []string{"k 1"}
	if list, tombstones := r.listed(), r.listedTombstones(); !slices.Equal(list, want) || !slices.Equal(tombstones, want) {
		t.Errorf("List shows %q and Tombstones shows %q, want %q from the page cache", list, tombstones, want)
	}
	_ = r.s.clearSuspect(t.Context(), inventory.LeafID{Partition: part, Leaf: leafOf(hash)}, r.s.cfg.Clock(), r.writeNow)
	if len(r.s.damagedFiles) != 1 {
		t.Error("the audit of the leaf missed the damage on the disk")
	}
}

// A keyChange affects the key "k" or its partition. It makes the change durable, but writes no key file.
type keyChange func(*rig)

func putValue(n uint64) keyChange { return func(r *rig) { r.putJournalOnly("k", n) } }

func putTombstone(n uint64) keyChange { return func(r *rig) { r.deleteJournalOnly("k", n) } }

func purge(n uint64) keyChange {
	return func(r *rig) {
		r.mustWrite(r.s.newPurgeItem(r.Context(), "k", register.Stamp{Time: register.Time(n), Node: 1}))
	}
}

func discard(r *rig) {
	_, part := simLocate("k")
	r.mustWrite(&item{Entry: journal.Entry{Kind: journal.Discard, Part: part, Gen: 2}, ctx: r.Context()})
}

func (r *rig) mustWrite(it *item) {
	if err := r.writeNow(r.Context(), it); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) deleteJournalOnly(k key.Key, n uint64) {
	b := register.Stamp{Time: register.Time(n), Node: 1}
	r.Put(k, 1, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Tombstone}, func(error) {})
	run, _ := r.NextBatch()
	run()
}

// putOtherTombstone writes the tombstone of another key in the partition of "k", and returns that key.
func (r *rig) putOtherTombstone() key.Key {
	k := neighborOf("k")
	r.deleteJournalOnly(k, 1)
	r.writeNextFile()
	return k
}

// neighborOf returns another key in the partition of k.
func neighborOf(k key.Key) key.Key {
	_, want := simLocate(k)
	for i := 0; ; i++ {
		other := key.Key(fmt.Sprint("other", i))
		if _, part := simLocate(other); part == want {
			return other
		}
	}
}

// listed returns what List shows of the key "k": the key and the ballot's time, for each entry.
func (r *rig) listed() (entries []string) {
	_, part := simLocate("k")
	err := r.Each(part, func(e inventory.Entry) error {
		if e.Key == "k" {
			entries = append(entries, fmt.Sprintf("k %d", e.Ballot.Time))
		}
		return nil
	})
	if err != nil {
		r.Fatal(err)
	}
	return entries
}

// listedTombstones is like listed, for Tombstones.
func (r *rig) listedTombstones() (entries []string) {
	_, part := simLocate("k")
	err := r.s.Tombstones(r.Context(), part, func(k key.Key, ballot register.Stamp) error {
		if k == "k" {
			entries = append(entries, fmt.Sprintf("k %d", ballot.Time))
		}
		return nil
	})
	if err != nil {
		r.Fatal(err)
	}
	return entries
}

// afterWalkFS calls a hook after one folder was listed.
type afterWalkFS struct {
	vfs.FS
	dir  string
	hook func()
}

func (f afterWalkFS) Walk(dir string, yield func(string) error) error {
	if dir == f.dir {
		defer f.hook()
	}
	return f.FS.Walk(dir, yield)
}
