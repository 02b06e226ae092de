package store

import (
	"context"
	"slices"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// leafCount is the number of leaves of one partition's digest; a power of two.
const leafCount = 256

// partition is the in-memory summary of one partition's records. It covers all synced journal entries and no pending
// ones.
type partition struct {
	gen uint32 // generation number in the name of the partition's folder; rises when its records are discarded
	journal.Tally
	digest *digest // nil means that all leaves are 0, as in an empty partition
}

// A digest summarizes a partition's records as an array of hashes, called leaves. Each key contributes recordHash(key
// hash, accepted ballot) to one leaf, and the contributions are XORed. If a leaf is equal on two nodes, both hold the
// same records for that leaf; the chance of a collision is 2^-64.
type digest [leafCount]uint64

// leaves returns a copy of the digest.
func (p *partition) leaves() digest {
	if p.digest == nil {
		return digest{}
	}
	return *p.digest
}

// xorLeaf XORs a value into a leaf. Because XOR is its own inverse, the same call adds or removes a record.
func (p *partition) xorLeaf(leaf int, delta uint64) {
	if delta == 0 {
		return
	}
	if p.digest == nil {
		p.digest = new(digest)
	}
	p.digest[leaf] ^= delta
}

// replace removes the old record of a key from the digest and the record counts, and adds rec.
func (p *partition) replace(hash uint64, old journal.Prior, rec *register.Record) {
	p.xorLeaf(leafOf(hash), recordHash(hash, old.Ballot)^recordHash(hash, rec.Ballot))
	p.Count(old.Kind, old.Length, -1)
	p.Count(rec.Kind, rec.Value.Length, +1)
}

func leafOf(hash uint64) int { return inventory.LeafOf(hash, leafCount) }

func recordHash(hash uint64, ballot register.Stamp) uint64 { return inventory.RecordHash(hash, ballot) }

// Digest returns a copy of the leaves of a partition's digest. They cover all synced journal entries and no pending
// ones.
func (s *Store) Digest(part int) []uint64 {
	s.mu.RLock()
	leaves := s.m.state.parts[part].leaves()
	s.mu.RUnlock()
	return leaves[:]
}

// Empty reports whether the store has no records in the given partition.
func (s *Store) Empty(part int) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := &s.m.state.parts[part]
	return p.Tally == journal.Tally{} && p.leaves() == digest{}
}

// Tally returns the number of keys, tombstones and value bytes in a partition.
func (s *Store) Tally(part int) journal.Tally {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.state.parts[part].Tally
}

// List yields a partition's records, in no particular order. It skips a record if wanted is false for the record's
// leaf. It includes records whose key files are not written yet. If a key is written meanwhile, List may yield it twice
// or in an older state. A record that exists throughout the call is always yielded. List does not read values. It holds
// no lock during disk I/O or calls to yield. Errors come from the disk, ctx or yield.
func (s *Store) List(ctx context.Context, part int, wanted func(leaf int) bool, yield func(e inventory.Entry) error) error {
	yielded := make(map[key.Key]bool)
	a, err := s.audit(part, wanted)
	if err != nil {
		return err
	}
	defer a.close()
	for _, e := range a.inMemoryEntries() {
		yielded[e.Key] = true
		if err := yield(e); err != nil {
			return err
		}
	}
	for more := true; more; {
		var report fileReport
		if report, more, err = a.next(false, nil); err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		if !report.wanted || report.rec.Kind == register.None && report.damage == nil || yielded[report.key] {
			continue
		}
		e := s.inventoryEntry(report.key, &report.rec)
		if report.damage != nil {
			_ = s.reportDamage(ctx, report.key, report.damage)
			e.Damaged = true
		}
		if err := yield(e); err != nil {
			return err
		}
	}
	s.mu.RLock()
	touched := a.touched
	s.mu.RUnlock()
	// These keys were written during the listing. Values and tombstones are kept in separate folders, so a write may
	// have moved a key into a folder that was already listed. Read these keys again, so that none is missed.
	for _, k := range touched {
		rec, err := s.Head(ctx, k)
		if ignoreDamage(err) != nil {
			return err
		}
		if rec.Kind == register.None && err == nil {
			continue
		}
		if err := yield(s.inventoryEntry(k, &rec)); err != nil {
			return err
		}
	}
	return nil
}

// Tombstones yields the tombstones of a partition, in no particular order. It skips copies that may be damaged or
// outdated, and may miss keys that are written during the call. It does not touch the disk if the partition has no
// tombstones.
func (s *Store) Tombstones(ctx context.Context, part int, yield func(k key.Key, ballot register.Stamp) error) error {
	s.mu.RLock()
	noTombstones := s.m.state.parts[part].Tombstones == 0
	s.mu.RUnlock()
	if noTombstones {
		return nil
	}
	a, err := s.audit(part, func(int) bool { return true })
	if err != nil {
		return err
	}
	defer a.close()
	for _, e := range a.inMemoryEntries() {
		if e.Kind != register.Tombstone || e.Damaged {
			continue
		}
		if err := yield(e.Key, e.Ballot); err != nil {
			return err
		}
	}
	a.files = slices.DeleteFunc(a.files, func(f listedFile) bool { return f.kind != register.Tombstone })
	for more := true; more; {
		var report fileReport
		if report, more, err = a.next(false, nil); err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		if report.rec.Kind != register.Tombstone || s.inventoryEntry(report.key, &report.rec).Damaged {
			continue
		}
		if err := yield(report.key, report.rec.Ballot); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) inventoryEntry(k key.Key, rec *register.Record) inventory.Entry {
	hash, part := s.cfg.Locate(k)
	s.mu.RLock()
	untrusted := s.m.state.trust.untrustedReason(part, hash, k) != ""
	s.mu.RUnlock()
	return inventory.Entry{Key: k, Ballot: rec.Ballot, Kind: rec.Kind, Length: rec.Value.Length, Damaged: untrusted}
}

// inMemoryEntries returns the inventory entries that are known without reading a file. They describe copies marked as
// damaged, and records whose key files are not written yet. A key is skipped if a.wanted is false for its leaf.
func (a *audit) inMemoryEntries() (entries []inventory.Entry) {
	s := a.s
	s.mu.RLock()
	defer s.mu.RUnlock()
	for k, sl := range s.m.slots {
		it := sl.durable
		if it == nil || it.Part != a.part || it.Gen != a.gen || !a.wanted(leafOf(it.hash)) || it.Rec.Kind == register.None {
			continue
		}
		untrusted := s.m.state.trust.untrustedReason(a.part, it.hash, k) != ""
		entries = append(entries, inventory.Entry{Key: k, Ballot: it.Rec.Ballot, Kind: it.Rec.Kind, Length: it.Rec.Value.Length, Damaged: untrusted})
	}
	for k, m := range s.m.state.trust.marks {
		if m.part == a.part && a.wanted(m.leaf) {
			entries = append(entries, inventory.Entry{Key: k, Ballot: m.prior.Ballot, Kind: m.prior.Kind, Length: m.prior.Length, Damaged: true})
		}
	}
	return entries
}
