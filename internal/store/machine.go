package store

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A machine is the state machine that decides the order of the store's disk operations. It does no I/O itself. Callers
// report events to the machine (submit, batchDone, fileDone, stepDone, ...), and ask it for work (nextBatch, nextFile,
// nextStep, nextCleanup). A caller that takes work must report its completion. The machine is not safe for concurrent
// use: the store's lock guards it.
type machine struct {
	limits limits
	state  snapshot // the result of applying all synced journal entries, and no others
	// A partition's generation is a number that rises whenever its records are discarded. For each partition, gens
	// holds the generation that new entries get. While a discard is queued, gens is ahead of the durable generation in
	// machine.state.
	gens []uint32

	// slots holds the keys whose newest record is not in its key file yet. The journal's size limits their number.
	slots       map[key.Key]*slot
	slotsOf     []map[*slot]bool // the same, by partition
	queue       []*item          // items waiting for a batch (one write and sync of the journal)
	queuedBytes int64            // estimated bytes of the queue and of the batch in flight
	inFlight    *batch           // the batch that is being written and synced; one at a time
	batches     uint64           // number of batches started
	durable     journal.Position // the end of the synced part of the journal
	lsn         atomic.Uint64    // see Store.LSN

	writebackQueue []key.Key    // keys with a durable record whose key file is still to be written, oldest first
	filesInFlight  int          // number of key files being written
	cleanups       []cleanupJob // obsolete files and folders to remove

	segments []*segment // journal files not dropped yet, oldest first; batches go to the last
	// sealed is true while the last segment dates from before the restart. No batch may be appended to such a segment.
	// Startup normally creates a new segment, so sealed is set only if that failed, as on a full disk.
	sealed         bool
	unwrittenBytes int64 // bytes of values whose files are still to be written
	liveBytes      int64 // total bytes in machine.segments
	entries        int64 // total number of entries in machine.segments
	checkpoint     checkpointer
	index          indexState

	failed error // the first sync failure or other disk error that stopped all writes; never cleared
}

// limits holds the size limits of the journal, which also limit memory use and recovery time.
type limits struct {
	segmentBytes   int64 // a checkpoint begins when a segment reaches this size
	segmentEntries int64 // a checkpoint also begins when a segment holds this many entries
	batchBytes     int64 // size limit of a batch; its last entry may exceed the limit
}

// A slot is the pending state of one key.
type slot struct {
	part     int
	last     *item // the newest submitted item; nil once it is durable and its key file is written
	unsynced int   // number of submitted items whose journal entry is not durable yet
	durable  *item // the newest durable item, which serves reads; nil once its key file is written
	writing  *item // the item whose file is being written
	enqueued bool  // the key is in machine.writebackQueue
}

// An item is an entry on its way to the journal, and then to its key file.
type item struct {
	journal.Entry
	hash             uint64
	segment          uint64 // ID of the journal segment that holds the item; set once the item is durable
	mayHaveOtherFile bool   // the key may still have a file of the other kind (value or tombstone) to remove
	// recovered is true if this item, or one that it replaces, was replayed from the journal. In that case, a crash may
	// have left the key's files in any state.
	recovered bool
	epoch     uint64 // epoch of the replica set that accepted the record

	// check returns an error to cancel the write. It runs under the store's lock, just before the item is queued, and
	// may be nil. It may fill in fields of the entry that depend on the latest state, but never changes the entry's
	// kind.
	check func() error

	ctx      context.Context
	queuedAt time.Time     // when the item was queued; used only for Events
	waited   time.Duration // how long the item waited for its batch; used only for Events
	done     chan error    // receives one result: nil once the entry is durable, or an error
}

// A segment is one file of the journal.
type segment struct {
	id        uint64
	end       int64 // length of the valid part, in bytes
	entries   int64
	unwritten int // number of its records that still need a key file; superseded records need none
}

// A batch is one group commit. The Store writes and syncs its entries, then calls batchDone or batchFailed.
type batch struct {
	header journal.Header
	items  []*item
	bytes  int64 // estimated size of the items, as counted in machine.queuedBytes
}

func (b *batch) entries() iter.Seq[*journal.Entry] {
	return func(yield func(*journal.Entry) bool) {
		for _, it := range b.items {
			if !yield(&it.Entry) {
				return
			}
		}
	}
}

func newMachine(l limits, s snapshot) *machine {
	m := &machine{limits: l, state: s, gens: make([]uint32, len(s.parts)), slots: make(map[key.Key]*slot), slotsOf: make([]map[*slot]bool, len(s.parts))}
	if m.state.trust.marks == nil {
		m.state.trust = newTrustState()
	}
	for i := range s.parts {
		m.gens[i], m.slotsOf[i] = s.parts[i].gen, map[*slot]bool{}
	}
	return m
}

// submit queues an entry. If the entry concerns a key, item.Prior describes the key's previous record. The caller sets
// item.Prior from the key's file. But that file is outdated while an earlier write of the key is pending. In that case,
// submit sets item.Prior from the pending write.
func (m *machine) submit(it *item) {
	switch it.Kind {
	case journal.Put, journal.Staged, journal.Purge, journal.MarkDamaged:
		s := m.slotFor(it.Key, it.Part)
		it.Gen = m.gens[it.Part]
		switch {
		case s.last != nil && s.last.Gen == it.Gen && s.last.Kind == journal.MarkDamaged:
			it.Prior, it.Damaged = s.last.Prior, true
		case s.last != nil && s.last.Gen == it.Gen:
			it.Prior, it.Damaged = journal.PriorOf(&s.last.Rec), false
		case it.Gen != m.state.parts[it.Part].gen:
			it.Prior, it.Damaged = journal.Prior{}, false // a discard is queued before this item
		}
		s.last = it
		s.unsynced++
	case journal.Suspect, journal.ClearSuspect, journal.Recheck:
		it.Gen = m.gens[it.Part]
	case journal.Discard:
		m.gens[it.Part] = max(m.gens[it.Part], it.Gen)
	}
	m.queue = append(m.queue, it)
	m.queuedBytes += it.Size()
}

func (m *machine) currentSegment() *segment { return m.segments[len(m.segments)-1] }

// hasRoom reports whether the journal may grow. A full segment takes no more entries: its disk space was allocated in
// advance, and a write beyond that space could fail. Writes then wait until the checkpoint has created the next
// segment.
func (m *machine) hasRoom() bool {
	cur := m.currentSegment()
	return !m.sealed && cur.end+m.queuedBytes < m.limits.segmentBytes && cur.entries+int64(len(m.queue)) < m.limits.segmentEntries
}

// apply updates the state with a durable item.
func (m *machine) apply(it *item) {
	switch it.Kind {
	case journal.Ceiling:
		m.state.ceiling = max(m.state.ceiling, it.Ceiling)
	case journal.Discard:
		m.discard(it.Part, it.Gen)
	case journal.Suspect:
		if it.Gen == m.state.parts[it.Part].gen {
			m.addSuspect(it.Part, it.Leaf, it.segment)
		}
	case journal.Recheck:
		if it.Gen == m.state.parts[it.Part].gen {
			m.state.trust.recheck(inventory.LeafID{Partition: it.Part, Leaf: it.Leaf}, it.Hashes, m.unwrittenShares(it.Part, it.Leaf), it.segment)
		}
	case journal.ClearSuspect:
		if it.Gen == m.state.parts[it.Part].gen {
			m.state.parts[it.Part].xorLeaf(it.Leaf, it.Delta)
			m.state.parts[it.Part].Subtract(it.Surplus)
			m.state.trust.clearSuspect(inventory.LeafID{Partition: it.Part, Leaf: it.Leaf})
			m.index.distrust(inventory.LeafID{Partition: it.Part, Leaf: it.Leaf})
		}
	default:
		m.makeVisible(it)
	}
}

// makeVisible makes a durable record visible to reads, and queues the writing of its key file.
func (m *machine) makeVisible(it *item) {
	p := &m.state.parts[it.Part]
	s := m.slots[it.Key]
	s.unsynced--
	if !m.state.trust.knowsShare(it) { // the store cannot tell what the replaced record contributed to the digest
		m.addSuspect(it.Part, leafOf(it.hash), it.segment)
	}
	if it.Kind == journal.MarkDamaged {
		m.state.trust.mark(it)
	} else {
		m.state.trust.restore(it)
		p.replace(it.hash, it.Prior, &it.Rec)
	}
	m.index.add(it)
	it.mayHaveOtherFile = it.recovered || it.Damaged || it.Prior.Kind != register.None && it.Prior.Kind != it.Rec.Kind
	if old := s.durable; old != nil {
		it.mayHaveOtherFile = it.mayHaveOtherFile || old.mayHaveOtherFile || old.Rec.Kind != it.Rec.Kind
		it.recovered = it.recovered || old.recovered
		it.Damaged = it.Damaged || old.Damaged
		m.supersede(s, old)
	}
	s.durable = it
	m.segmentOf(it).unwritten++
	m.unwrittenBytes += int64(len(it.Rec.Value.Inline))
	m.enqueueFile(it.Key, s)
}

// supersede notes that the old item needs no key file any more, because a newer durable record has replaced it.
func (m *machine) supersede(s *slot, old *item) {
	m.segmentOf(old).unwritten--
	m.unwrittenBytes -= int64(len(old.Rec.Value.Inline))
	if old.Kind == journal.Staged && s.writing != old {
		m.cleanups = append(m.cleanups, cleanupJob{file: stagePath(old.Rec.Value.Stage)})
	}
}

func (m *machine) segmentOf(it *item) *segment {
	for _, s := range m.segments {
		if s.id == it.segment {
			return s
		}
	}
	panic("store: an item outlived its segment")
}

// discard raises a partition's generation. All records of older generations become obsolete.
func (m *machine) discard(part int, gen uint32) {
	p := &m.state.parts[part]
	if gen <= p.gen {
		return
	}
	m.cleanups = append(m.cleanups, cleanupJob{folder: folderName(part, p.gen)})
	*p = partition{gen: gen}
	m.state.trust.discard(part)
	m.index.discard(part)
	var keys []key.Key
	for k, s := range m.slots {
		if old := s.durable; old != nil && old.Part == part && old.Gen < gen {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys) // to make simulations reproducible
	for _, k := range keys {
		s := m.slots[k]
		old := s.durable
		m.supersede(s, old)
		if s.last == old {
			s.last = nil
		}
		s.durable = nil
		m.releaseSlot(k, s)
	}
}

// slotFor returns a key's slot. It adds one if there is none.
func (m *machine) slotFor(k key.Key, part int) *slot {
	s := m.slots[k]
	if s == nil {
		s = &slot{part: part}
		m.slots[k], m.slotsOf[part][s] = s, true
	}
	return s
}

// releaseSlot removes a slot that has nothing pending.
func (m *machine) releaseSlot(k key.Key, s *slot) {
	if s.unsynced == 0 && s.durable == nil && s.writing == nil {
		delete(m.slots, k)
		delete(m.slotsOf[s.part], s)
	}
}

func (m *machine) addSuspect(part, leaf int, segment uint64) {
	m.state.trust.addSuspect(inventory.LeafID{Partition: part, Leaf: leaf}, m.unwrittenShares(part, leaf), segment)
}

// unwrittenShares finds a leaf's records that are durable but not yet in their key files. A leaf is a group of keys,
// with one hash in the partition's digest. The result holds each record's share of that hash.
func (m *machine) unwrittenShares(part, leaf int) trustedShares {
	t := make(trustedShares)
	for _, s := range m.slots {
		if it := s.durable; it != nil && it.Kind != journal.MarkDamaged && it.Part == part && leafOf(it.hash) == leaf {
			t[it.hash] = recordHash(it.hash, it.Rec.Ballot)
		}
	}
	return t
}

// mayReplay reports whether the journal may still hold records written before a leaf became suspect. A leaf is suspect
// if its hash may not match its key files.
//
// While mayReplay is true, the leaf's hash must not be recomputed from the files. Suppose that a record is still in the
// journal, but its key file was lost. The recomputed hash would omit the record. After a crash, the journal replay
// would restore the file, and the hash would be wrong again.
func (m *machine) mayReplay(u *suspectLeaf) bool { return u.segment >= m.segments[0].id }

// isPending reports whether the newest record of k is not in its file yet. In that case, a new write can take its
// item.Prior from memory instead of reading the file.
func (m *machine) isPending(k key.Key) bool {
	s := m.slots[k]
	return s != nil && s.last != nil
}

// unwritten returns the newest durable record of k if its file is still to be written.
func (m *machine) unwritten(k key.Key) *item {
	if s := m.slots[k]; s != nil {
		return s.durable
	}
	return nil
}

// checkStateKnown returns an error if the state of k is unknown. That happens if the store failed during a write of k.
// The older record must not be served, because recovery may still find that write in the journal.
func (m *machine) checkStateKnown(k key.Key) error {
	if m.failed == nil {
		return nil
	}
	if s := m.slots[k]; s == nil || s.unsynced == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w: %w", register.ErrStateUnknown, register.ErrFailed, m.failed)
}

// holdsTombstone reports whether k's newest record is the tombstone with the given ballot. onDisk describes the record
// in k's file. onDisk is ignored if a record of k is pending.
func (m *machine) holdsTombstone(k key.Key, ballot register.Stamp, onDisk journal.Prior) bool {
	if s := m.slots[k]; s != nil && s.last != nil {
		onDisk = journal.PriorOf(&s.last.Rec)
	}
	return onDisk.Kind == register.Tombstone && onDisk.Ballot == ballot
}

// idle reports whether nothing is queued or being made durable, and no checkpoint is under way.
func (m *machine) idle() bool {
	return m.inFlight == nil && len(m.queue) == 0 && m.checkpoint.phase == phaseIdle && !m.checkpoint.requested
}

// isDrained reports whether shutdown has nothing left to wait for. That is the case when all key files are written and
// the journal is empty. It is also the case when a failure or a full disk prevents progress.
func (m *machine) isDrained() bool {
	if m.inFlight == nil && (m.failed != nil || m.sealed && len(m.slots) == 0 && len(m.queue) == 0) {
		return true
	}
	return m.idle() && len(m.slots) == 0 && m.entries == 0 && len(m.cleanups) == 0
}

func (m *machine) fail(err error) {
	if m.failed == nil {
		m.failed = err
	}
}

// takeQueue empties the queue and returns its items. It does not affect the batch in flight.
func (m *machine) takeQueue() []*item {
	refused := m.queue
	m.queue = nil
	for _, it := range refused {
		if it.HasKey() {
			m.slots[it.Key].unsynced--
		}
	}
	return refused
}
