package store

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// doubts lists the copies that are not trusted: damaged ones, and those that may be older than the last acknowledged
// write. Reads of such a copy fail until its key is written again.
//
// There are two kinds of doubt. A mark records that one key's copy is damaged. A suspicion records that a digest leaf
// does not match its key files, and applies to all keys in that leaf. Each leaf is the XOR of one hash per record. That
// hash is called the record's share.
//
// Doubts must survive a restart, so they are part of the snapshot. Each doubt begins and ends with a journal entry. A
// replay applies these entries in their original order, and the checkpoint saves the result. Damaged files are moved to
// quarantine only after such an entry is durable. A power cut may undo the move, but the doubt survives, so the file is
// still not trusted.
type doubts struct {
	marks       map[key.Key]mark // at most marksMax; beyond that, a damaged copy makes its whole leaf suspect
	suspects    map[inventory.Suspect]*suspicion
	trustedKeys int       // number of trusted keys in all suspect leaves
	now         time.Time // when the batch that is being applied became durable; set by Store.finishBatch
}

const (
	marksMax = 4096 // maximum number of damaged copies that are marked individually
	// A key in a suspect leaf becomes trusted again when it is rewritten. maxTrustedKeys limits the total number of such
	// keys. At this limit, the store refuses writes that would replace an untrusted copy.
	maxTrustedKeys = 1 << 20
	staleMax       = 4 << 10 // maximum number of keys in one Recheck entry
)

// A mark stands for one damaged copy.
type mark struct {
	part  int
	leaf  int
	prior journal.Prior // the copy's state, as far as it could be read
	// known is true if mark.prior is exactly the record that the digest includes for this key. Otherwise the copy's
	// share is unknown, and the leaf can be corrected only by recomputing it from the files.
	known bool
}

// A suspicion holds the state of one suspect leaf.
type suspicion struct {
	trusted trusted
	since   time.Time // when the leaf became suspect or was last rechecked; reset at startup
	segment uint64    // journal segment of the leaf's latest Suspect or Recheck entry; 0 if loaded from the checkpoint
}

// trusted holds the keys that have been written since their leaf became suspect. It maps the hash of each key
// to the record's share of the digest, which is 0 if the record was removed. If the key's file yields a different
// share, the file was changed outside the store.
type trusted map[uint64]uint64

func newDoubts() doubts {
	return doubts{marks: make(map[key.Key]mark), suspects: make(map[inventory.Suspect]*suspicion)}
}

func (d *doubts) clone() doubts {
	c := doubts{marks: maps.Clone(d.marks), suspects: make(map[inventory.Suspect]*suspicion, len(d.suspects)), trustedKeys: d.trustedKeys}
	for at, u := range d.suspects {
		c.suspects[at] = &suspicion{maps.Clone(u.trusted), u.since, u.segment}
	}
	return c
}

// untrustedReason returns the reason why a key's copy is not trusted. It returns "" for a trusted copy.
func (d *doubts) untrustedReason(part int, hash uint64, k key.Key) string {
	if len(d.marks) == 0 && len(d.suspects) == 0 {
		return ""
	}
	if _, marked := d.marks[k]; marked {
		return "the key's file was found damaged and has not been rewritten since"
	}
	if u := d.suspects[inventory.Suspect{Partition: part, Leaf: leafOf(hash)}]; u != nil {
		if _, ok := u.trusted[hash]; !ok {
			return "files in the same digest leaf as this key vanished or reverted to older versions, and the key has not been rewritten since"
		}
	}
	return ""
}

// knowsShare reports whether the store knows what the key's old copy contributes to the digest. The old copy is the one
// that the item replaces.
func (d *doubts) knowsShare(it *item) bool {
	m, marked := d.marks[it.Key]
	if marked {
		return m.known
	}
	return !it.Damaged || !it.Prior.Ballot.IsZero() || it.Prior.Kind == register.None
}

// mark records that a copy is damaged.
func (d *doubts) mark(it *item) {
	d.marks[it.Key] = mark{part: it.Part, leaf: leafOf(it.hash), prior: it.Prior, known: !it.Prior.Ballot.IsZero()}
	if u := d.suspects[inventory.Suspect{Partition: it.Part, Leaf: leafOf(it.hash)}]; u != nil {
		d.forget(u, it.hash)
	}
}

// trust makes a key trusted again, because the item replaces or removes the key's record. If the copy was marked, trust
// sets item.Prior to the record that the digest still includes for the key.
func (d *doubts) trust(it *item) {
	if m, marked := d.marks[it.Key]; marked {
		it.Prior, it.Damaged = m.prior, true
		delete(d.marks, it.Key)
	}
	if u := d.suspects[inventory.Suspect{Partition: it.Part, Leaf: leafOf(it.hash)}]; u != nil {
		d.trustedKeys -= len(u.trusted)
		u.trusted[it.hash] = mix(it.hash, it.Rec.Ballot)
		d.trustedKeys += len(u.trusted)
	}
}

// suspect makes a leaf suspect. Records that are in memory stay trusted, because they are newer than any file.
func (d *doubts) suspect(at inventory.Suspect, inMemory trusted, segment uint64) {
	if d.suspects[at] == nil {
		d.suspects[at] = &suspicion{inMemory, d.now, segment}
		d.trustedKeys += len(inMemory)
	}
}

// recheck makes the keys with the given hashes untrusted again in a suspect leaf. Keys whose records are in memory stay
// trusted.
func (d *doubts) recheck(at inventory.Suspect, hashes []uint64, inMemory trusted, segment uint64) {
	u := d.suspects[at]
	if u == nil {
		return
	}
	u.since, u.segment = d.now, segment
	for _, hash := range hashes {
		if _, ok := inMemory[hash]; !ok {
			d.forget(u, hash)
		}
	}
}

func (d *doubts) forget(u *suspicion, hash uint64) {
	d.trustedKeys -= len(u.trusted)
	delete(u.trusted, hash)
	d.trustedKeys += len(u.trusted)
}

// clear removes a leaf from d.suspects. The leaf has just been recomputed from the files, leaving out unreadable
// copies. So the share of every marked copy in the leaf is now known.
func (d *doubts) clear(at inventory.Suspect) {
	if u := d.suspects[at]; u != nil {
		d.trustedKeys -= len(u.trusted)
	}
	delete(d.suspects, at)
	for k, m := range d.marks {
		if m.part == at.Partition && m.leaf == at.Leaf {
			m.known = true
			d.marks[k] = m
		}
	}
}

// discard forgets everything about a partition.
func (d *doubts) discard(part int) {
	maps.DeleteFunc(d.marks, func(_ key.Key, m mark) bool { return m.part == part })
	for at, u := range d.suspects {
		if at.Partition == part {
			d.trustedKeys -= len(u.trusted)
			delete(d.suspects, at)
		}
	}
}

// begin starts the waiting period before repair (see clearAfter) for all suspect leaves that were restored at startup.
func (d *doubts) begin(now time.Time) {
	for _, u := range d.suspects {
		u.since = now
	}
}

// leaves returns the suspect leaves, sorted.
func (d *doubts) leaves() []inventory.Suspect {
	return slices.SortedFunc(maps.Keys(d.suspects), func(a, b inventory.Suspect) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Leaf, b.Leaf))
	})
}

// Suspects returns the suspect leaves that are ready for repair. Two conditions must hold. First, the leaf has been
// suspect for at least clearAfter, so other nodes can be asked what the leaf should hold (see ClearSuspect). Second, a
// checkpoint has dropped the journal entries from before the leaf became suspect. If no such checkpoint has run yet,
// Suspects requests one.
func (s *Store) Suspects() []inventory.Suspect {
	now := s.cfg.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	d := &s.m.state.doubts
	return slices.DeleteFunc(d.leaves(), func(at inventory.Suspect) bool {
		u := d.suspects[at]
		if s.m.mayReplay(u) {
			s.m.askCheckpoint()
			notify(s.stepWork)
			return true
		}
		return now.Sub(u.since) < clearAfter
	})
}

// Doubted reports whether a leaf is suspect. A suspect leaf may have lost files.
func (s *Store) Doubted(at inventory.Suspect) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.state.doubts.suspects[at] != nil
}

// clearAfter is how long repair waits before it asks other nodes for the keys of a suspect leaf. A recheck restarts the
// wait.
//
// The wait is needed because this node may have acknowledged a record and then lost it. The record may still be queued
// at another node, which would not list it yet. A record stays queued for at most a coordinator's timeout.
const clearAfter = 6 * time.Second

var (
	errTooSoon   = errors.New("the suspect leaf's keys were listed too early: the lists from other nodes may omit writes that were still in flight")
	errReplay    = errors.New("the suspect leaf cannot be cleared until a checkpoint has dropped the leaf's older writes from the journal")
	errUncounted = errors.New("the partition's records cannot be counted now: damage to a file is not recorded in the journal yet, or another suspect leaf was cleared during the count")
	errChanged   = errors.New("key files in the suspect leaf have changed since they were repaired")
)

// errDiscarded means that the partition was discarded, or that the leaf being cleared is no longer suspect.
var errDiscarded = errors.New("the partition was discarded meanwhile")

// ClearSuspect makes a suspect leaf trusted again. The caller must first ask other nodes to list the leaf's keys, and
// repair all those keys. listedAt must be a time before the first listing request was sent.
//
// ClearSuspect checks that every file of the leaf was rewritten after the leaf became suspect, and still holds its
// latest write. If so, ClearSuspect recomputes the leaf's digest from the files. Otherwise the mismatching keys become
// untrusted again. Lost files also make the partition's record counts (journal.Tally) wrong. The counts are corrected
// when the partition's last suspect leaf is cleared.
//
// ClearSuspect may return errTooSoon, errReplay, errUncounted, errChanged, any error of Put, or a disk error.
func (s *Store) ClearSuspect(ctx context.Context, at inventory.Suspect, listedAt time.Time) error {
	return s.clearSuspect(ctx, at, listedAt, s.write)
}

func (s *Store) clearSuspect(ctx context.Context, at inventory.Suspect, listed time.Time, write func(context.Context, *item) error) error {
	last := s.isLast(at) // clearing the last suspect leaf also recounts all records of the partition
	a, err := s.audit(at.Partition, func(leaf int) bool { return last || leaf == at.Leaf })
	if err != nil {
		return err
	}
	defer a.close()
	for more := true; more; {
		var seen fileReport
		if seen, more, err = a.next(false, nil); err != nil {
			return err
		}
		if seen.damage != nil && seen.key != "" {
			_ = s.damage(ctx, seen.key, seen.damage) // the copy gets a mark, and a later attempt clears the leaf
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	it := &item{ctx: ctx, decide: func() (journal.Entry, error) { return s.clearance(a, at, last, listed) }}
	err = write(ctx, it)
	switch {
	case errors.Is(err, errDiscarded):
		return nil // there is nothing left to clear
	case err == nil && it.Kind == journal.Recheck:
		return errChanged
	}
	return err
}

// clearance evaluates an audit, which has compared a suspect leaf with its files. It returns the journal entry to
// write: ClearSuspect, or Recheck if some files have changed. If lastSuspect is set, the partition has no other suspect
// leaf, and the audit covers the whole partition. The caller holds mu.
func (s *Store) clearance(a *audit, at inventory.Suspect, lastSuspect bool, listed time.Time) (none journal.Entry, err error) {
	off, current := a.differences()
	u := s.m.state.doubts.suspects[at]
	if !current || u == nil {
		return none, errDiscarded
	}
	stale := a.stale(at.Leaf)
	switch {
	case listed.Sub(u.since) < clearAfter:
		return none, errTooSoon
	case len(stale) > 0:
		return recheckOf(at, stale), nil
	case a.unsure[at.Leaf] || a.unrepaired(at.Leaf):
		return none, errChanged
	case s.m.mayReplay(u):
		return none, errReplay
	}
	cleared := journal.Entry{Kind: journal.ClearSuspect, Part: at.Partition, Leaf: at.Leaf, Delta: off[at.Leaf]}
	if lastSuspect {
		var known bool
		cleared.Surplus, known = a.surplus()
		// The records cannot be counted while a damaged file is unmarked, so the caller should retry later. But if the
		// limit of marksMax is reached, the file cannot be marked. In that case, leave the tally uncorrected.
		if !known && len(s.m.state.doubts.marks) < marksMax {
			return none, errUncounted
		}
	}
	return cleared, nil
}

// recheckOf returns the Recheck entry that makes a suspect leaf's stale keys untrusted again. A key is stale if its
// file does not hold its latest write.
func recheckOf(at inventory.Suspect, stale []uint64) journal.Entry {
	return journal.Entry{Kind: journal.Recheck, Part: at.Partition, Leaf: at.Leaf, Hashes: stale[:min(len(stale), staleMax)]}
}

// isLast reports whether a leaf is the only suspect one of its partition.
func (s *Store) isLast(at inventory.Suspect) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for other := range s.m.state.doubts.suspects {
		if other.Partition == at.Partition && other != at {
			return false
		}
	}
	return true
}
