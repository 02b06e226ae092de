package store

import (
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// leafCount is the number of leaves of one partition's digest; a power of two.
const leafCount = inventory.LeafCount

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
