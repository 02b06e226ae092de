package store

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A trustState lists the copies that are not trusted: damaged ones, and those that may be older than the last
// acknowledged write. Reads of such a copy fail until its key is written again.
//
// A copy loses trust in two ways: through a mark, or through a suspect leaf. A mark records that one key's copy is
// damaged. A leaf is one hash in a partition's digest, and covers a group of keys. Each record contributes a hash to
// its leaf, called the record's share. The leaf is the XOR of these shares. A leaf that does not match its key files
// becomes suspect, and all its keys lose trust.
//
// Marks and suspect leaves must survive a restart, so a checkpoint saves them (see snapshot). Every change to them is
// also a journal entry, and a restart replays these entries in their original order. A damaged file is moved to
// quarantine only after its mark is durable. A power cut may undo the move, but the mark survives, so the file is still
// not trusted.
type trustState struct {
	marks       map[key.Key]mark // at most maxMarks; beyond that, a damaged copy makes its whole leaf suspect
	suspects    map[inventory.LeafID]*suspectLeaf
	trustedKeys int       // number of keys rewritten since their leaf became suspect; these are trusted again
	now         time.Time // when the latest journal write became durable; set by Store.finishBatch
}

const (
	maxMarks = 4096 // maximum number of damaged copies that are marked individually
	// A key in a suspect leaf becomes trusted again when it is rewritten. maxTrustedKeys limits the total number of
	// such keys. At this limit, the store refuses writes that would replace an untrusted copy.
	maxTrustedKeys = 1 << 20
	maxRecheckKeys = 4 << 10 // maximum number of keys in one journal entry of kind Recheck (see trustState.recheck)
)

// A mark stands for one damaged copy.
type mark struct {
	part  int
	leaf  int
	prior journal.Prior // the damaged copy's ballot, kind and length, as far as they could be read
	// shareKnown is true if the key's share of the leaf can be computed from mark.prior. Otherwise the leaf can be
	// corrected only by recomputing it from the files.
	shareKnown bool
}

// A suspectLeaf holds the state of one suspect leaf.
type suspectLeaf struct {
	trusted trustedShares
	since   time.Time // when the leaf became suspect; reset by trustState.recheck and by a restart
	segment uint64    // journal segment of the entry that last set suspectLeaf.since; 0 if loaded from the checkpoint
}

// trustedShares holds the keys that have been written since their leaf became suspect. It maps the hash of each key
// to the record's share of the digest, which is 0 if the record was removed. If the key's file yields a different
// share, the file was changed outside the store.
type trustedShares map[uint64]uint64

func newTrustState() trustState {
	return trustState{marks: make(map[key.Key]mark), suspects: make(map[inventory.LeafID]*suspectLeaf)}
}

func (d *trustState) clone() trustState {
	c := trustState{marks: maps.Clone(d.marks), suspects: make(map[inventory.LeafID]*suspectLeaf, len(d.suspects)), trustedKeys: d.trustedKeys}
	for leafID, susp := range d.suspects {
		c.suspects[leafID] = &suspectLeaf{maps.Clone(susp.trusted), susp.since, susp.segment}
	}
	return c
}

// untrustedReason returns the reason why a key's copy is not trusted. It returns "" for a trusted copy.
func (d *trustState) untrustedReason(part int, hash uint64, k key.Key) string {
	if len(d.marks) == 0 && len(d.suspects) == 0 {
		return ""
	}
	if _, marked := d.marks[k]; marked {
		return "the key's file was found damaged and has not been rewritten since"
	}
	if susp := d.suspects[inventory.LeafID{Partition: part, Leaf: leafOf(hash)}]; susp != nil {
		if _, ok := susp.trusted[hash]; !ok {
			return "files in the same digest leaf as this key vanished or reverted to older versions, and the key has not been rewritten since"
		}
	}
	return ""
}

// knowsShare reports whether the store knows what the key's old copy contributes to the digest. The old copy is the one
// that the item replaces.
func (d *trustState) knowsShare(it *item) bool {
	m, marked := d.marks[it.Key]
	if marked {
		return m.shareKnown
	}
	return !it.Damaged || !it.Prior.Ballot.IsZero() || it.Prior.Kind == register.None
}

// mark records that a copy is damaged.
func (d *trustState) mark(it *item) {
	d.marks[it.Key] = mark{part: it.Part, leaf: leafOf(it.hash), prior: it.Prior, shareKnown: !it.Prior.Ballot.IsZero()}
	if susp := d.suspects[inventory.LeafID{Partition: it.Part, Leaf: leafOf(it.hash)}]; susp != nil {
		d.revokeTrust(susp, it.hash)
	}
}

// restore makes a key trusted again, because the item replaces or removes the key's record. If the copy was marked,
// restore sets item.Prior to mark.prior, because the leaf still contains that old record's share.
func (d *trustState) restore(it *item) {
	if m, marked := d.marks[it.Key]; marked {
		it.Prior, it.Damaged = m.prior, true
		delete(d.marks, it.Key)
	}
	if susp := d.suspects[inventory.LeafID{Partition: it.Part, Leaf: leafOf(it.hash)}]; susp != nil {
		d.trustedKeys -= len(susp.trusted)
		susp.trusted[it.hash] = recordHash(it.hash, it.Rec.Ballot)
		d.trustedKeys += len(susp.trusted)
	}
}

// addSuspect makes a leaf suspect. inMemory holds the shares of the leaf's records that are not in key files yet. Their
// keys stay trusted, because these records are newer than any file.
func (d *trustState) addSuspect(leafID inventory.LeafID, inMemory trustedShares, segment uint64) {
	if d.suspects[leafID] == nil {
		d.suspects[leafID] = &suspectLeaf{inMemory, d.now, segment}
		d.trustedKeys += len(inMemory)
	}
}

// recheck applies a Recheck entry. The entry names a suspect leaf and lists keys by hash. These keys were rewritten
// after the leaf became suspect, but their files have since lost the latest write. They become untrusted again, except
// for the keys in inMemory (see addSuspect).
func (d *trustState) recheck(leafID inventory.LeafID, hashes []uint64, inMemory trustedShares, segment uint64) {
	susp := d.suspects[leafID]
	if susp == nil {
		return
	}
	susp.since, susp.segment = d.now, segment
	for _, hash := range hashes {
		if _, ok := inMemory[hash]; !ok {
			d.revokeTrust(susp, hash)
		}
	}
}

func (d *trustState) revokeTrust(susp *suspectLeaf, hash uint64) {
	d.trustedKeys -= len(susp.trusted)
	delete(susp.trusted, hash)
	d.trustedKeys += len(susp.trusted)
}

// clearSuspect removes a leaf from d.suspects. The caller has just corrected the leaf's hash. The new hash leaves out
// marked copies with an unreadable ballot, so their shares are now known to be 0. clearSuspect therefore sets
// shareKnown for every mark in the leaf.
func (d *trustState) clearSuspect(leafID inventory.LeafID) {
	if susp := d.suspects[leafID]; susp != nil {
		d.trustedKeys -= len(susp.trusted)
	}
	delete(d.suspects, leafID)
	for k, m := range d.marks {
		if m.part == leafID.Partition && m.leaf == leafID.Leaf {
			m.shareKnown = true
			d.marks[k] = m
		}
	}
}

// discard forgets everything about a partition.
func (d *trustState) discard(part int) {
	maps.DeleteFunc(d.marks, func(_ key.Key, m mark) bool { return m.part == part })
	for leafID, susp := range d.suspects {
		if leafID.Partition == part {
			d.trustedKeys -= len(susp.trusted)
			delete(d.suspects, leafID)
		}
	}
}

// startRepairDelay starts the waiting period before repair (see suspectRepairDelay) for all suspect leaves that were
// loaded from disk at startup.
func (d *trustState) startRepairDelay(now time.Time) {
	for _, susp := range d.suspects {
		susp.since = now
	}
}

// suspectLeaves returns the suspect leaves, sorted.
func (d *trustState) suspectLeaves() []inventory.LeafID {
	return slices.SortedFunc(maps.Keys(d.suspects), compareLeaves)
}

func compareLeaves(a, b inventory.LeafID) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Leaf, b.Leaf))
}

// Suspects returns the suspect leaves that are ready for repair. A leaf is ready when both conditions hold:
//   - The leaf has been suspect for at least suspectRepairDelay, so other nodes have finished the writes that were in
//     flight when it became suspect.
//   - A checkpoint has dropped the journal entries from before the leaf became suspect (see machine.mayReplay). If no
//     such checkpoint has run yet, Suspects requests one.
func (s *Store) Suspects() []inventory.LeafID {
	now := s.cfg.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	d := &s.m.state.trust
	return slices.DeleteFunc(d.suspectLeaves(), func(leafID inventory.LeafID) bool {
		susp := d.suspects[leafID]
		if s.m.mayReplay(susp) {
			s.m.requestCheckpoint()
			notify(s.checkpointWork)
			return true
		}
		return now.Sub(susp.since) < s.cfg.RepairDelay
	})
}

// IsSuspect reports whether a leaf is suspect. A suspect leaf may have lost files.
func (s *Store) IsSuspect(leafID inventory.LeafID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.state.trust.suspects[leafID] != nil
}

// suspectRepairDelay is how long repair waits before it asks other nodes for the keys of a suspect leaf. A Recheck
// entry for the leaf restarts the wait.
//
// The wait is needed because this node may have acknowledged a record and then lost it. At another node, the same
// record may still be queued for writing. That node's key list omits queued records, so repair would miss the lost
// record if it asked at once. A record stays queued for at most a coordinator's timeout.
const suspectRepairDelay = register.WriteTimeMax + time.Second

var (
	errListedTooSoon   = errors.New("the suspect leaf's keys were listed too early: the lists from other nodes may omit writes that were still in flight")
	errNeedsCheckpoint = errors.New("the suspect leaf cannot be cleared until a checkpoint has dropped the leaf's older writes from the journal")
	errCannotCount     = errors.New("the partition's records cannot be counted now: damage to a file is not recorded in the journal yet, or another suspect leaf was cleared during the count")
	errFilesChanged    = errors.New("key files in the suspect leaf have changed since they were repaired")
	errStaleKeys       = errors.New("repaired keys in the suspect leaf have lost their latest write")
)

// errDiscarded means that the partition was discarded, or that the leaf being cleared is no longer suspect.
var errDiscarded = errors.New("the partition was discarded meanwhile")

// ClearSuspect makes a suspect leaf trusted again. The caller must first ask other nodes to list the leaf's keys, and
// repair all those keys. listedAt must be a time before the first listing request was sent.
//
// ClearSuspect checks two things for every file of the leaf: the file was rewritten after the leaf became suspect, and
// the file still holds the key's latest write. If all files pass, ClearSuspect recomputes the leaf's hash from the
// files. Otherwise the leaf stays suspect, and keys whose files lack their latest write become untrusted again. Lost
// files also make the partition's record counts (journal.Tally) wrong. The counts are corrected when the partition's
// last suspect leaf is cleared.
//
// ClearSuspect may return errListedTooSoon, errNeedsCheckpoint, errCannotCount, errFilesChanged, any error of Put, or a
// disk error.
func (s *Store) ClearSuspect(ctx context.Context, leafID inventory.LeafID, listedAt time.Time) error {
	return s.clearSuspect(ctx, leafID, listedAt, s.write)
}

func (s *Store) clearSuspect(ctx context.Context, leafID inventory.LeafID, listedAt time.Time, write func(context.Context, *item) error) error {
	lastSuspect := s.isLastSuspect(leafID) // clearing the last suspect leaf also recounts all records of the partition
	a, err := s.audit(leafID.Partition, func(leaf int) bool { return lastSuspect || leaf == leafID.Leaf })
	if err != nil {
		return err
	}
	defer a.close()
	for more := true; more; {
		var report fileReport
		if report, more, err = a.next(false, nil); err != nil {
			return err
		}
		if report.damage != nil && report.key != "" {
			_ = s.reportDamage(ctx, report.key, report.damage) // marks the copy; a later attempt clears the leaf
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	it := &item{Entry: journal.Entry{Kind: journal.ClearSuspect, Part: leafID.Partition, Leaf: leafID.Leaf}, ctx: ctx}
	it.check = func() (err error) {
		it.Delta, it.Surplus, err = s.corrections(a, leafID, lastSuspect, listedAt)
		return err
	}
	err = write(ctx, it)
	if errors.Is(err, errStaleKeys) {
		if err = write(ctx, a.newRecheckItem(ctx, leafID.Leaf)); err == nil || errors.Is(err, errNothingToRecord) {
			return errFilesChanged
		}
	}
	if errors.Is(err, errDiscarded) {
		return nil // there is nothing left to clear
	}
	return err
}

// corrections evaluates an audit, which has compared a suspect leaf with its files. It returns an error if the leaf
// must stay suspect. Otherwise it returns the corrections for the leaf's hash and for the partition's record counts. If
// lastSuspect is set, the partition has no other suspect leaf, and the audit covers the whole partition. Only then are
// the counts corrected. The caller holds mu.
func (s *Store) corrections(a *audit, leafID inventory.LeafID, lastSuspect bool, listedAt time.Time) (delta uint64, surplus journal.Tally, err error) {
	diffs, valid := a.differences()
	susp := s.m.state.trust.suspects[leafID]
	switch {
	case !valid || susp == nil:
		err = errDiscarded
	case listedAt.Sub(susp.since) < s.cfg.RepairDelay:
		err = errListedTooSoon
	case len(a.staleHashes(leafID.Leaf)) > 0:
		err = errStaleKeys
	case a.inconclusive[leafID.Leaf] || a.hasUnrepairedFile(leafID.Leaf):
		err = errFilesChanged
	case s.m.mayReplay(susp):
		err = errNeedsCheckpoint
	case lastSuspect:
		// The records cannot be counted while a damaged file is unmarked, so the caller should retry later. But if the
		// limit of maxMarks is reached, the file cannot be marked. In that case, leave the record counts uncorrected.
		var counted bool
		if surplus, counted = a.surplus(); !counted && len(s.m.state.trust.marks) < maxMarks {
			err = errCannotCount
		}
	}
	return diffs[leafID.Leaf], surplus, err
}

// isLastSuspect reports whether a leaf is the only suspect one of its partition.
func (s *Store) isLastSuspect(leafID inventory.LeafID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for other := range s.m.state.trust.suspects {
		if other.Partition == leafID.Partition && other != leafID {
			return false
		}
	}
	return true
}

// UntrustedPartitions returns the partitions with a damaged copy or a suspect leaf. A partition may be listed twice.
func (s *Store) UntrustedPartitions() (parts []int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for k := range s.m.state.trust.marks {
		_, part := s.cfg.Locate(k)
		parts = append(parts, part)
	}
	for leafID := range s.m.state.trust.suspects {
		parts = append(parts, leafID.Partition)
	}
	return parts
}
