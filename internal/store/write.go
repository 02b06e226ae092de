package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// Put stores rec as the record of k, replacing any previous record. It returns when the journal entry is on stable
// storage. The record becomes visible at that moment. Once the entry is queued, Put waits for the result even if ctx
// ends. The caller must ensure that successive records of a key have increasing ballots.
//
// The value's bytes are normally inline in rec, or staged: already written to a file by Stage. Otherwise Put reuses the
// bytes of the key's current record, whose Version must equal rec.Version. The epoch argument is the epoch of the
// replica set that accepted the record. Put refuses the record if the partition was discarded in a later epoch.
//
// A *register.NotWrittenError means that nothing was written, and nothing will be. It wraps the cause:
// register.ErrFull, ErrFailed, ErrStopped, ErrOverload, ctx.Err(), or a problem with the value's bytes. A
// *register.UnknownError means that the sync failed, so the record may or may not be on the disk.
func (s *Store) Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error {
	it, err := s.newPutItem(ctx, k, epoch, rec)
	if err != nil {
		return &register.NotWrittenError{Cause: err}
	}
	if err = s.write(ctx, it); err == nil && s.cfg.Events.Replaced != nil {
		s.cfg.Events.Replaced(inventory.Summary{Key: k, Kind: it.Prior.Kind, Length: it.Prior.Length}, inventory.Summary{Key: k, Kind: rec.Kind, Length: rec.Value.Length, Version: rec.Version, Type: rec.MediaType()})
	}
	return err
}

// Discard durably removes all records of a partition, and raises its Generation to the given epoch. It does nothing if
// Generation has already reached that epoch. The caller must not Put records of that epoch until Discard has returned.
func (s *Store) Discard(ctx context.Context, part int, epoch uint64) error {
	if s.Generation(part) >= epoch {
		return nil
	}
	return s.write(ctx, &item{Entry: journal.Entry{Kind: journal.Discard, Part: part, Gen: uint32(epoch)}, ctx: ctx})
}

// Generation returns the epoch in which a partition's records were last discarded; 1 if they never were.
func (s *Store) Generation(part int) uint64 { return uint64(s.generations[part].Load()) }

// RaiseCeiling raises the promise ceiling to t, and returns once the change is durable. The ceiling is an upper bound
// on the time of every ballot that this node has promised, accepted or issued.
func (s *Store) RaiseCeiling(ctx context.Context, t register.Time) error {
	return s.write(ctx, &item{Entry: journal.Entry{Kind: journal.Ceiling, Ceiling: t}, ctx: ctx})
}

// LowerCeiling sets the promise ceiling to t. The journal can only raise it, so a start finds the old ceiling until a
// checkpoint has saved the new one. That is safe, because the old one is an upper bound too.
func (s *Store) LowerCeiling(ctx context.Context, t register.Time) error {
	s.mu.Lock()
	s.m.state.ceiling = min(s.m.state.ceiling, t)
	s.mu.Unlock()
	if err := s.RaiseCeiling(ctx, t); err != nil { // an empty journal gets no checkpoint
		return err
	}
	s.mu.Lock()
	s.m.requestCheckpoint()
	s.mu.Unlock()
	notify(s.checkpointWork)
	return nil
}

// newPutItem makes the journal entry of a record. It first reserves disk space and stages the value if necessary.
func (s *Store) newPutItem(ctx context.Context, k key.Key, epoch uint64, rec register.Record) (*item, error) {
	it := &item{Entry: journal.Entry{Kind: journal.Put, Key: k, Rec: rec}, epoch: epoch, ctx: ctx}
	it.hash, it.Part = s.cfg.Locate(k)
	if rec.Kind != register.Tombstone { // deletes may use the disk space that is kept in reserve
		if err := s.reserve(ctx, k, &rec); err != nil {
			s.Unstage(rec.Value)
			return nil, err
		}
	}
	if rec.Present() && rec.Value.Inline == nil && rec.Value.Length > 0 {
		if err := s.stageBytes(ctx, it); err != nil {
			return nil, err
		}
	}
	return it, nil
}

// reserve reserves the space that a record's file will need. On a full disk, a small value may still replace another
// small value, because the existing file is overwritten.
func (s *Store) reserve(ctx context.Context, k key.Key, rec *register.Record) error {
	length := int64(len(rec.Value.Inline))
	reserveErr := s.space.reserve(length, 1)
	if !errors.Is(reserveErr, register.ErrFull) || rec.Value.Length > length {
		return reserveErr
	}
	old, err := s.Head(ctx, k)
	if err != nil || old.Kind != register.Data || old.Value.Length > register.InlineMax {
		return reserveErr
	}
	if extraBlocks := diskBlocks(length) - diskBlocks(old.Value.Length); extraBlocks > 0 {
		return s.space.reserve(extraBlocks*fileOverhead, 0)
	}
	return nil
}

// diskBlocks returns the maximum number of disk blocks that a small value takes.
func diskBlocks(length int64) int64 { return (length + fileOverhead - 1) / fileOverhead }

// write queues an item (a pending journal entry) once the journal has room, and waits until the item is durable.
func (s *Store) write(ctx context.Context, it *item) error {
	it.done = s.resultChans.Get().(chan error)
	defer s.resultChans.Put(it.done)
	for {
		wait, err := s.enqueue(ctx, it)
		if err != nil {
			return s.abandonItem(it, err)
		}
		if wait == nil {
			notify(s.journalWork)
			return <-it.done
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return s.abandonItem(it, ctx.Err())
		}
	}
}

// enqueue queues an item. If the journal has no room, enqueue returns a channel instead. The caller should retry when
// that channel is closed.
func (s *Store) enqueue(ctx context.Context, it *item) (wait <-chan struct{}, err error) {
	for {
		seq, err := uint64(0), error(nil)
		switch {
		case it.Kind == journal.MarkDamaged:
			seq, err = s.confirmDamage(it)
		case it.HasKey():
			seq, err = s.loadPrior(ctx, it)
		}
		if err != nil {
			return nil, err
		}
		wait, err := s.submit(it, seq)
		if !errors.Is(err, errStalePrior) {
			return wait, err
		}
	}
}

// errStalePrior means that a newer record reached the key's file after the writer had read that file.
var errStalePrior = errors.New("the prior state is out of date")

// submit queues an item. The caller has read the key's previous state into item.Prior. seq is the sequence number of
// the key's stripe (its hash bucket) at the time of that read. Each write in the stripe raises that number. If it has
// changed since the read, item.Prior may be out of date.
func (s *Store) submit(it *item, seq uint64) (wait <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(); err != nil {
		return nil, err
	}
	if !s.m.hasRoom() || s.stallErr == nil && it.HasKey() && s.m.outrunsCheckpoint() {
		if s.stallErr != nil {
			return nil, diskError("the journal is waiting for disk space", s.stallErr)
		}
		s.writersWaiting = true
		return s.journalRoom, nil
	}
	if it.HasKey() && !s.m.isPending(it.Key) && s.stripe(it.hash).seq != seq {
		return nil, errStalePrior
	}
	if (it.Kind == journal.Put || it.Kind == journal.Staged) && it.epoch < uint64(s.m.gens[it.Part]) {
		return nil, errEarlierEpoch
	}
	if it.check != nil {
		if err := it.check(); err != nil {
			return nil, err
		}
	}
	if it.HasKey() && it.Damaged && s.m.state.trust.trustedKeys >= maxTrustedKeys {
		return nil, fmt.Errorf("%w: this node cannot overwrite more damaged copies until background repair catches up", register.ErrOverload)
	}
	if s.cfg.Events.Durable != nil {
		it.queuedAt = time.Now()
	}
	s.m.submit(it)
	return nil, nil
}

// errEarlierEpoch means that the partition's records were discarded after the given record was accepted. Storing the
// record could resurrect a key that has since been deleted and purged.
var errEarlierEpoch = errors.New("the partition's copies were discarded after this record was accepted")

// loadPrior finds the durable state that a new record replaces. It also returns the seq argument for Store.submit.
//
// A partition's digest combines the hashes of its records by XOR. Each write must XOR the old record's hash out of the
// digest. The old record is therefore needed even if the copy may be damaged or outdated. If the file is unreadable,
// only the record's kind is known: the folder shows whether it is a value or a tombstone.
func (s *Store) loadPrior(ctx context.Context, it *item) (seq uint64, err error) {
	rec, seq, err := s.head(ctx, it.Key, true)
	it.Prior, it.Damaged = journal.PriorOf(&rec), false
	if damage, ok := errors.AsType[*register.DamageError](err); ok {
		it.Damaged = true
		it.Prior.Kind = register.Data
		if strings.Contains(damage.Where, "/"+deletedDir+"/") {
			it.Prior.Kind = register.Tombstone
		}
		return seq, nil
	}
	s.mu.RLock()
	it.Damaged = s.m.state.trust.untrustedReason(it.Part, it.hash, it.Key) != ""
	if len(s.damagedFiles) > 0 { // a read may have found the value damaged although the metadata is intact
		_, found := s.damagedFiles[s.keyPath(s.folders[it.Part], it.Key, rec.Kind)]
		it.Damaged = it.Damaged || found
	}
	s.mu.RUnlock()
	return seq, err
}

// abandonItem cleans up after an item that will not be written. It removes the item's staged file, if any, and returns
// the error to report to the writer.
func (s *Store) abandonItem(it *item, cause error) error {
	if it.Kind == journal.Staged {
		_ = s.removeFile(stagePath(it.Rec.Value.Stage)) // if this fails, the next start removes the file
	}
	return &register.NotWrittenError{Cause: cause}
}

// Writable returns an error if a value of the given size would be refused now. A size of -1 means unknown. For a small
// value, only Put can tell whether the disk is too full, because the value may fit into the key's existing file.
func (s *Store) Writable(size int64) error {
	s.mu.RLock()
	err := s.writable()
	s.mu.RUnlock()
	if err != nil || size <= register.InlineMax {
		return err
	}
	return s.space.checkFileFits(size)
}

// writable returns nil while the store accepts writes. The caller holds mu.
func (s *Store) writable() error {
	switch {
	case s.m.failed != nil:
		return fmt.Errorf("%w: %w", register.ErrFailed, s.m.failed)
	case s.stopped:
		return register.ErrStopped
	}
	return nil
}

// A purge removes a key's record. It is journalled like a put. Once the entry is durable, reads find no record,
// although the key's files are removed only later. Until a checkpoint has made the removal durable, recovery replays
// the entry.
//
// A purge names the tombstone to remove, and is queued only if that tombstone is still the key's newest record. So a
// purge never removes any other record. In a replay, a purge replaces the key's earlier entries, and later entries
// replace the purge.

// Purge removes the tombstone with the given ballot if it is the newest record of k. Otherwise it does nothing. It
// returns when its journal entry is on stable storage, and takes effect at that moment. Errors as for Put.
func (s *Store) Purge(ctx context.Context, k key.Key, ballot register.Stamp) error {
	return ignoreNothingToPurge(s.write(ctx, s.newPurgeItem(ctx, k, ballot)))
}

// Clear drops the damaged copy of k. When it returns, there is no record of k here. If the copy is intact, or a write
// of k is pending, Clear returns an error and does nothing. Other errors are as for Put.
func (s *Store) Clear(ctx context.Context, k key.Key) error {
	return ignoreNothingToPurge(s.write(ctx, s.newPurgeItem(ctx, k, register.Stamp{})))
}

// errNotDamaged means that Clear found an intact copy, or a pending write of the key.
var errNotDamaged = errors.New("the copy is not damaged, or is no longer damaged")

// errNothingToPurge means that the tombstone is not the key's newest record.
var errNothingToPurge = errors.New("there is nothing to purge")

func ignoreNothingToPurge(err error) error {
	if errors.Is(err, errNothingToPurge) {
		return nil
	}
	return err
}

// newPurgeItem returns the item that purges the tombstone with the given ballot. If ballot is zero, the item drops a
// damaged copy instead.
func (s *Store) newPurgeItem(ctx context.Context, k key.Key, ballot register.Stamp) *item {
	it := &item{Entry: journal.Entry{Kind: journal.Purge, Key: k}, ctx: ctx}
	it.hash, it.Part = s.cfg.Locate(k)
	it.check = func() error {
		if s.m.gens[it.Part] != s.m.state.parts[it.Part].gen { // a discard is queued ahead of this item
			return errNothingToPurge
		}
		if ballot.IsZero() {
			if pending := s.m.isPending(k) && s.m.slots[k].last.Kind != journal.MarkDamaged; pending || !it.Damaged {
				return errNotDamaged // not errNothingToPurge, which Clear would report as success
			}
			return nil
		}
		if it.Damaged || !s.m.holdsTombstone(k, ballot, it.Prior) {
			return errNothingToPurge
		}
		return nil
	}
	return it
}

// unlink removes a key's files after a purge, or moves them to quarantine if the copy is damaged. It handles both the
// value file and the tombstone file. The value file still exists if the tombstone was journalled but has not yet
// replaced that file.
func (s *Store) unlink(job fileJob) error {
	it := job.item
	remove := func(kind register.Kind) error { return s.removeFile(s.keyPath(job.folder, job.key, kind)) }
	switch {
	case it.Prior.Ballot.IsZero() || it.Damaged:
		remove = func(kind register.Kind) error { return s.moveToQuarantine(job, kind) }
	case it.recovered:
		newer, err := s.newerOnDisk(job)
		if newer || err != nil {
			return err
		}
	}
	for _, kind := range []register.Kind{register.Data, register.Tombstone} {
		if err := remove(kind); err != nil {
			return err
		}
		name := s.keyPath(job.folder, job.key, kind)
		if it.recovered {
			if err := s.removeFile(tempPath(name)); err != nil {
				return err
			}
		}
		s.dirty.add(parent(name))
	}
	if s.Tally(it.Part).Tombstones <= 0 { // to try costs as much as the purge itself
		s.removeIfEmpty(job.folder + "/" + deletedDir)
	}
	return nil
}

// diskError prefixes err with a description of the failed operation. A full disk becomes register.ErrFull. A lack of
// descriptors or memory becomes register.ErrOverload. Neither means that the disk is broken.
func diskError(op string, err error) error {
	switch {
	case isFull(err):
		return fmt.Errorf("%s: %w: %w", op, register.ErrFull, err)
	case isResourceShortage(err):
		return fmt.Errorf("%s: %w: %w", op, register.ErrOverload, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}

// isFull reports whether the file system has no space at the moment.
func isFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// isResourceShortage reports whether the process or the system lacks descriptors or memory at the moment. The call that
// failed did nothing. These errors never come from a sync.
func isResourceShortage(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// retryable reports whether an operation may succeed later, because the disk was full or the system lacked resources. A
// failed sync may also report a full disk, and so look retryable. That is harmless, because Store.fail stops all writes
// as soon as a sync fails.
func retryable(err error) bool { return isFull(err) || isResourceShortage(err) }

// damageError turns a read error into a *register.DamageError. A lack of descriptors or memory is not damage.
func damageError(name string, err error) error {
	if isResourceShortage(err) {
		return diskError("read "+name, err)
	}
	return &register.DamageError{Where: name, What: err.Error()}
}

func isDamage(err error) bool {
	_, ok := errors.AsType[*register.DamageError](err)
	return ok
}

func ignoreDamage(err error) error {
	if isDamage(err) {
		return nil
	}
	return err
}
