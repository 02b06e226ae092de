package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A read that finds a damaged copy reports the damage at once and queues the file for markNextDamaged, which runs in
// the background. If no write of the key is pending, markNextDamaged verifies the file again. If the file is still
// damaged, markNextDamaged writes a mark: a journal entry that declares the copy damaged. Until the mark is durable,
// each read detects the damage itself. Afterwards the mark makes reads fail, whatever happens to the file.
//
// After the mark is durable, the file moves to the quarantine folder. The move uses the same queue as writes of the
// key's file, so it never overlaps with them. A newer journal entry for the key supersedes the queued move.

// Values for the foundBy argument of Events.Damaged. The scrub is the background check of all key files.
const (
	FoundByRead  = "read"
	FoundByScrub = "scrub"
)

// maxDamagedFiles is the maximum number of damaged files that wait for markNextDamaged. Further files are not queued; a
// later read will find their damage again.
const maxDamagedFiles = 1024

// A damagedFile is a file that a read found damaged.
type damagedFile struct {
	key  key.Key
	name string
}

// reportDamage returns err unchanged. If err is a *register.DamageError, it also calls Events.Damaged and queues the
// file for markNextDamaged. It skips both steps if the file is already queued or marked.
func (s *Store) reportDamage(ctx context.Context, k key.Key, err error) error {
	var d *register.DamageError
	if !errors.As(err, &d) {
		return err
	}
	s.mu.Lock()
	_, known := s.damagedFiles[d.Where]
	_, marked := s.m.state.trust.marks[k]
	known = known || marked // the key may have been marked after this read began
	if !known && len(s.damagedFiles) < maxDamagedFiles {
		s.damagedFiles[d.Where] = &damagedFile{key: k, name: d.Where}
		s.toMark = append(s.toMark, s.damagedFiles[d.Where])
	}
	s.mu.Unlock()
	if f := s.cfg.Events.Damaged; f != nil && !known {
		f(ctx, d.Where, d.What, FoundByRead)
	}
	notify(s.markWork)
	return err
}

// markNextDamaged journals a mark for one of the copies that reads found damaged. It returns false if no copy is
// queued.
func (s *Store) markNextDamaged(ctx context.Context, write func(context.Context, *item) error) bool {
	s.mu.Lock()
	if len(s.toMark) == 0 {
		s.toMark = nil
		s.mu.Unlock()
		return false
	}
	f := s.toMark[0]
	s.toMark = s.toMark[1:]
	s.mu.Unlock()
	_ = s.recordDamage(ctx, f.key, write) // if this fails, the next read of the damaged file triggers a retry
	s.mu.Lock()
	if s.damagedFiles[f.name] == f {
		delete(s.damagedFiles, f.name)
	}
	s.mu.Unlock()
	return true
}

var (
	// errNothingToRecord cancels a MarkDamaged, Suspect or Recheck entry. The damage is gone, is recorded already, or
	// is about to be overwritten or discarded.
	errNothingToRecord = errors.New("there is no damage to record")
	errTooManyMarks    = errors.New("too many copies are marked as damaged")
)

// recordDamage journals a mark for the damaged copy of k. If there are too many marks already, it makes the key's leaf
// suspect instead. A leaf is a subset of a partition's keys. In a suspect leaf, each key is untrusted until it is
// rewritten. recordDamage returns errNothingToRecord if there is no need to mark the copy or to make the leaf suspect.
func (s *Store) recordDamage(ctx context.Context, k key.Key, write func(context.Context, *item) error) error {
	hash, part := s.cfg.Locate(k)
	gen := s.generations[part].Load()
	checkNeeded := func() error {
		if _, marked := s.m.state.trust.marks[k]; marked || s.m.slots[k] != nil || s.m.gens[part] != gen {
			return errNothingToRecord
		}
		return nil
	}
	mark := &item{Entry: journal.Entry{Kind: journal.MarkDamaged, Key: k, Part: part, Damaged: true}, hash: hash, ctx: ctx}
	mark.check = func() error {
		if err := checkNeeded(); err != nil || len(s.m.state.trust.marks) < maxMarks {
			return err
		}
		return errTooManyMarks
	}
	if err := write(ctx, mark); !errors.Is(err, errTooManyMarks) {
		return err
	}
	return write(ctx, &item{Entry: journal.Entry{Kind: journal.Suspect, Part: part, Leaf: leafOf(hash)}, ctx: ctx, check: checkNeeded})
}

// confirmDamage verifies a copy again just before the copy is marked. It returns errNothingToRecord if the damage is
// gone or a write is pending.
//
// A concurrent write may replace the copy during the verification. To detect this, the caller passes seq to submit. seq
// is the sequence number of the key's stripe (a group of keys, by hash), read before the verification.
func (s *Store) confirmDamage(it *item) (seq uint64, err error) {
	s.mu.RLock()
	seq = s.stripe(it.hash).seq
	folder := s.folders[it.Part]
	writePending := s.m.slots[it.Key] != nil
	s.mu.RUnlock()
	if writePending {
		return seq, errNothingToRecord
	}
	for _, kind := range []register.Kind{register.Data, register.Tombstone} {
		name := s.keyPath(folder, it.Key, kind)
		rec, err := s.verifyFile(name, it.Key, nil)
		it.Prior = journal.PriorOf(&rec)
		if it.Prior.Kind == register.None {
			it.Prior.Kind = kind
		}
		if isDamage(err) {
			return seq, nil
		}
		if err != nil {
			return seq, err
		}
	}
	return seq, errNothingToRecord
}

// quarantine moves a key's damaged files into the quarantine folder, for the operator to examine. It runs just before a
// newer record replaces these files. The move after a mark is separate; see Store.unlink.
func (s *Store) quarantine(job fileJob) error {
	for _, kind := range []register.Kind{register.Data, register.Tombstone} {
		_, err := s.verifyFile(s.keyPath(job.folder, job.key, kind), job.key, nil)
		if isDamage(err) {
			err = s.moveToQuarantine(job, kind)
		}
		if err != nil {
			return err
		}
		s.mu.Lock()
		delete(s.damagedFiles, s.keyPath(job.folder, job.key, kind))
		s.mu.Unlock()
	}
	return nil
}

// moveToQuarantine moves a key's file into quarantine, for the operator to examine.
func (s *Store) moveToQuarantine(job fileJob, kind register.Kind) error {
	name := s.keyPath(job.folder, job.key, kind)
	f, err := s.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		f.Close()
	} else if isResourceShortage(err) {
		return err
	}
	return s.quarantineFile(name, job, kind)
}

// quarantineFile moves the named file into quarantine. The new name has four parts: the partition's folder, a number
// that makes the name unique, the kind of the record, and the key's file name. A name that is too long is truncated.
func (s *Store) quarantineFile(name string, job fileJob, kind register.Kind) error {
	for n := 1; ; n++ {
		target := fmt.Sprintf("%s.%d.%v.%s", job.folder[len(keysDir)+1:], n, kind, s.fileName(job.key))
		target = quarantineDir + "/" + target[:min(len(target), nameMax)]
		f, err := s.fs.Open(target)
		if err == nil {
			f.Close()
			continue
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		s.dirty.add(quarantineDir)
		return s.fs.Rename(name, target)
	}
}

// Damaged yields the keys whose copies are marked as damaged. A key in a suspect leaf is included only if it has a
// mark. At most maxMarks keys are marked; further damage makes whole leaves suspect.
func (s *Store) Damaged(yield func(k key.Key) bool) {
	s.mu.RLock()
	keys := make([]key.Key, 0, len(s.m.state.trust.marks))
	for k := range s.m.state.trust.marks {
		keys = append(keys, k)
	}
	s.mu.RUnlock()
	slices.Sort(keys)
	for _, k := range keys {
		if !yield(k) {
			return
		}
	}
}

// countDamaged counts the copies that are marked as damaged or soon will be. The caller holds mu.
func (s *Store) countDamaged() int {
	n := len(s.m.state.trust.marks)
	for _, f := range s.damagedFiles {
		if _, marked := s.m.state.trust.marks[f.key]; !marked {
			n++
		}
	}
	return n
}
