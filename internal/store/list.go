package store

import (
	"context"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// List yields a partition's records, in no particular order. It skips a record if wanted is false for the record's
// leaf. It includes records whose key files are not written yet. If a key is written meanwhile, List may yield it twice
// or in an older state. A record that exists throughout the call is always yielded. A record that was replaced, purged
// or discarded before the call is never yielded.
//
// List does not read values. Like Read, it uses the page cache, so it may miss damage that is only on the disk. It
// holds no lock during disk I/O or calls to yield. Errors come from the disk, ctx or yield.
func (s *Store) List(ctx context.Context, part int, wanted func(leaf int) bool, yield func(e inventory.Entry) error) error {
	a, err := s.audit(part, wanted)
	if err != nil {
		return err
	}
	defer a.close()
	if err := a.list(ctx, yield); err != nil {
		return err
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
		if err := a.yieldRecord(k, &rec, err != nil, yield); err != nil {
			return err
		}
	}
	return nil
}

// Tombstones yields the tombstones of a partition, in no particular order. It skips copies that may be damaged or
// outdated, and may miss keys that are written during the call. It does not touch the disk if the partition has no
// tombstones.
func (s *Store) Tombstones(ctx context.Context, part int, yield func(k key.Key, ballot register.Stamp) error) error {
	if s.Tally(part).Tombstones == 0 {
		return nil
	}
	a, err := s.auditFolders(part, func(int) bool { return true }, register.Tombstone)
	if err != nil {
		return err
	}
	defer a.close()
	return a.list(ctx, func(e inventory.Entry) error {
		if e.Kind != register.Tombstone || e.Damaged {
			return nil
		}
		return yield(e.Key, e.Ballot)
	})
}

// list yields the entries in a.inMemory, and then those of a.files. It skips the file of a key in a.inMemory: until
// writeback, that file shows a record that was replaced or purged.
func (a *audit) list(ctx context.Context, yield func(e inventory.Entry) error) error {
	a.useCache = true
	for _, e := range a.inMemory {
		if e.Kind == register.None && !e.Damaged {
			continue // purged
		}
		if err := yield(e); err != nil {
			return err
		}
	}
	for {
		report, more, err := a.next(false, nil)
		if err == nil {
			err = ctx.Err()
		}
		if err != nil || !more || a.s.Generation(a.part) != uint64(a.gen) {
			return err // after a discard, the remaining files are obsolete
		}
		_, inMemory := a.inMemory[report.key]
		if inMemory || !report.wanted || report.rec.Kind == register.None && report.damage == nil {
			continue
		}
		if report.damage != nil {
			_ = a.s.reportDamage(ctx, report.key, report.damage)
		}
		if err := a.yieldRecord(report.key, &report.rec, report.damage != nil, yield); err != nil {
			return err
		}
	}
}

func (a *audit) yieldRecord(k key.Key, rec *register.Record, damaged bool, yield func(e inventory.Entry) error) error {
	a.s.mu.RLock()
	e := a.s.inventoryEntry(k, rec)
	a.s.mu.RUnlock()
	e.Damaged = e.Damaged || damaged
	return yield(e)
}

// inventoryEntry describes a record for a listing. The caller holds mu.
func (s *Store) inventoryEntry(k key.Key, rec *register.Record) inventory.Entry {
	hash, part := s.cfg.Locate(k)
	untrusted := s.m.state.trust.untrustedReason(part, hash, k) != ""
	return inventory.Entry{Key: k, Ballot: rec.Ballot, Kind: rec.Kind, Length: rec.Value.Length, Damaged: untrusted}
}

// HighestBallot reads all records, and returns the latest time of their ballots. It may miss writes during the call.
func (s *Store) HighestBallot(ctx context.Context) (highest register.Time, err error) {
	for part := 0; part < s.cfg.Partitions && err == nil; part++ {
		err = s.List(ctx, part, func(int) bool { return true }, func(e inventory.Entry) error {
			if !e.Damaged {
				highest = max(highest, e.Ballot.Time)
			}
			return nil
		})
	}
	return highest, err
}
