// Package store keeps the records of one node on its disk: one file per key, behind a write-ahead journal. The file
// system finds a key. A sorted index, derived from the files, serves only lists (see index_state.go).
//
// A write takes three steps:
//   - Its entry is appended to the journal. One sync of the journal serves all writes that wait for it (group commit).
//   - After the sync the record may be read and acknowledged. Reads are served from memory until the key file is
//     written.
//   - The key file is written later (writeback), without a sync of its own. A small file is created or overwritten
//     in place; otherwise a temporary file is renamed to the final name.
//
// A value that is too long for the journal is staged: it is written to a file in the staging folder. That file and its
// folder are synced before the value's journal entry is written. Once the entry is durable, the staged file is renamed
// to become the key file.
//
// Checkpoints limit the journal's size, and thus memory use and recovery time. A checkpoint starts a new journal
// segment and waits until every record of the old segments has been written to its key file. Then it syncs the whole
// file system once, saves each partition's digest (hashes that summarize its records) and drops the old segments.
//
// Recovery applies the journal's entries to the key files. For each key the higher ballot wins, so replaying twice
// changes nothing. A crash may leave a key file torn. The journal still holds that file's record, which is served from
// memory until the file is rewritten. Leftovers in the staging folder are cleared only after the replay.
//
// The name of a partition's folder ends in a generation number (7 in keys/p0311.g7). To discard a partition, the store
// journals an entry that raises this number. From then on the store ignores the journal entries of older generations,
// and any of their folders that still await removal. So discarded records cannot reappear. Tombstones are kept in the
// subfolder deleted/, so they can be listed without reading any values.
//
// A state machine (type machine) decides what happens in which order. It has no goroutines, no clock and no disk: it
// takes events and returns work. The methods of Store carry the work out. A simulation carries out the same work in any
// order, over a simulated disk, with a crash between any two steps. The rules of ordering follow Pillai and others,
// 'All File Systems Are Not Created Equal' (OSDI 2014): nothing depends on the order in which unsynced writes, renames
// and removals reach the disk.
//
// To follow a write, read write.go, machine.go, commit.go, writeback.go, keyfile_write.go, keyfile_inline.go and
// checkpoint.go in this order. After a crash, recover.go takes over. scrub.go searches for damaged and lost files, and
// trust.go tracks them.
package store

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// stripeCount is the number of stripes, the hash buckets into which keys are divided. A reader checks the sequence
// number of the key's stripe before and after it reads a key file. If the number has changed, a write may have
// interfered.
const stripeCount = 1024

// A stripe is the state that all keys of one hash bucket share.
type stripe struct {
	seq      uint64     // rises whenever an entry for one of its keys becomes durable
	lastHead *headEntry // the last record that Store.head read from a file; nil once a write invalidates it
}

type headEntry struct {
	key key.Key
	rec register.Record
}

// A Store keeps the records of one replica. Open creates it, and Run carries out its writes.
type Store struct {
	cfg             Config
	fs              vfs.FS
	space           *space
	dirty           dirtyFolders // used only if Config.SyncEach is set
	blocks          blockPool
	stagingSyncs    sharedSync
	lastStageID     atomic.Uint64 // see stagePath; each start counts on from its first segment's number, shifted by 32 bits
	evictions       atomic.Int64  // number of cache evictions
	resultChans     sync.Pool     // result channels (chan error) that Store.write reuses
	caseInsensitive bool          // the file system is case-insensitive; set by Open, then constant
	syncMu          sync.Mutex    // held while the whole file system is synced
	indexSortMu     sync.Mutex    // taken before mu; makes readers sort the index's table in the order of their snapshots

	generations []atomic.Uint32 // per partition, the current generation; changed under mu
	tombstones  []atomic.Uint32 // per partition, whether it may have tombstone files; see lacksTombstones

	// Each of these channels wakes a worker goroutine when there may be work for it. Each has capacity 1.
	journalWork    chan struct{}
	fileWork       chan struct{}
	checkpointWork chan struct{}
	markWork       chan struct{}
	indexWork      chan struct{}

	mu          sync.RWMutex // guards the fields below; never held during I/O
	m           *machine
	folders     []string // per partition, the folder of its current generation
	durableGens []uint32 // per partition, the generation whose folder is known to be durable
	stripes     [stripeCount]stripe
	// The cache never holds outdated records. Writers update it under the write lock of mu. Readers add a record under
	// the read lock, and only if the sequence number of the key's stripe is unchanged.
	cache            *otter.Cache[key.Key, cacheEntry]
	heads            *otter.Cache[key.Key, cacheEntry] // for the reads that need only a version; the same rules apply
	recent           recentWrites                      // key files written since the last sync of the whole file system
	staged           map[register.Stamp]*stagedValue
	segmentFiles     map[uint64]vfs.File     // the open segment files that this process created, by segment ID
	damagedFiles     map[string]*damagedFile // damage that reads found and that is not journalled yet, by path
	toMark           []*damagedFile          // the damagedFiles that markNextDamaged has not examined yet
	audits           []*audit                // digest checks in progress; each is told when an entry becomes durable
	scrubStatus      ScrubStatus
	journalRoom      chan struct{} // closed and replaced when the journal has room again
	stallErr         error         // last retryable writeback or checkpoint error; nil after a success
	writersWaiting   bool          // true while a writer waits for journalRoom
	stopped          bool
	lastBatchAt      time.Time // when the last batch became durable
	firstBatchAt     time.Time // when the first batch of a segment last became durable
	lastCheckpointAt time.Time // when the last checkpoint was saved
	indexDelayedAt   time.Time // when Events.IndexDelayed was last called
}

// Open recovers the store of a data directory, or initializes an empty directory. Writes wait until Run is called.
// A damaged journal causes a *journal.Error. Other errors say what is wrong with the directory and how to fix it.
func Open(cfg Config) (*Store, error) {
	cfg = cfg.withDefaults()
	s := &Store{
		cfg: cfg, fs: cfg.FS,
		staged: make(map[register.Stamp]*stagedValue), segmentFiles: make(map[uint64]vfs.File), damagedFiles: make(map[string]*damagedFile),
		journalRoom: make(chan struct{}), indexWork: make(chan struct{}, 1),
		journalWork: make(chan struct{}, 1), fileWork: make(chan struct{}, 1), checkpointWork: make(chan struct{}, 1), markWork: make(chan struct{}, 1),
	}
	s.resultChans.New = func() any { return make(chan error, 1) }
	s.stagingSyncs.turn = make(chan struct{}, 1)
	s.m = newMachine(s.limits(), snapshot{})
	s.cache, s.heads = newCache(cfg.CacheBytes, &s.evictions), newCache(min(cfg.CacheBytes>>1, headsBytesMax), new(atomic.Int64))
	s.dirty.enabled = cfg.SyncEach
	start := time.Now()
	stats, err := s.load()
	if err != nil {
		s.closeIndex()
		return nil, fmt.Errorf("open the store: %w", err)
	}
	s.m.state.trust.startRepairDelay(cfg.Clock())
	s.durableGens = make([]uint32, cfg.Partitions)
	s.folders = make([]string, cfg.Partitions)
	s.generations = make([]atomic.Uint32, cfg.Partitions)
	s.tombstones = make([]atomic.Uint32, cfg.Partitions)
	for p := range s.folders {
		s.folders[p] = folderName(p, s.m.state.parts[p].gen)
		s.generations[p].Store(s.m.state.parts[p].gen)
	}
	for _, sl := range s.m.slots { // replayed tombstones may have no file yet
		if it := sl.durable; it != nil && it.Rec.Kind == register.Tombstone {
			s.tombstones[it.Part].Store(tombstonesPossible)
		}
	}
	s.space, err = newSpace(cfg.FS, cfg.segmentSize(), cfg.Partitions, s.pendingWrites)
	if err != nil {
		s.closeIndex()
		return nil, fmt.Errorf("open the store: %w", err)
	}
	stats.Took = time.Since(start)
	s.lastCheckpointAt, s.lastBatchAt = start, start
	if f := cfg.Events.Recovered; f != nil {
		f(stats)
	}
	return s, nil
}

// pendingWrites returns the bytes and the number of the key files that are still to be written.
func (s *Store) pendingWrites() (bytes, files int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.unwrittenBytes, int64(len(s.m.slots))
}

func (s *Store) limits() limits {
	return limits{s.cfg.SegmentBytes, s.cfg.SegmentEntries, s.cfg.BatchBytes}
}

func (s *Store) hash(k key.Key) uint64 {
	h, _ := s.cfg.Locate(k)
	return h
}

func (s *Store) stripe(hash uint64) *stripe { return &s.stripes[hash%stripeCount] }

// notify sends a signal to a channel of capacity 1, unless the channel is already full.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// LSN is the log sequence number: the position in the journal where the last durable entry ends. It increases with
// every durable write, and a restart does not reset it. It decreases only if the data directory is replaced with an
// older copy. A peer that has seen a higher LSN from this node can therefore detect the rollback.
//
// The LSN rises because entries are only appended, and each new segment has a higher number than all earlier ones.
// Cutting off a torn end of the journal does not lower the LSN, because that end was never durable. A restart may find
// only empty segments, because checkpoints have dropped all entries. The LSN is then the start of the oldest remaining
// segment, which lies after all those entries.
func (s *Store) LSN() uint64 { return s.m.lsn.Load() }

// Ceiling returns a durable upper bound on the time of every ballot that this node has promised, accepted or issued.
func (s *Store) Ceiling() register.Time {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.state.ceiling
}

// Status is the state of the store at one moment. It is cheap to compute.
type Status struct {
	Keys       int64 // keys with a value
	Tombstones int64
	Bytes      int64 // total size of the values

	JournalBytes   int64 // bytes in the segments that no checkpoint has dropped yet
	JournalLimit   int64 // size at which writes wait for the checkpoint
	JournalEntries int64 // entries in those segments
	JournalQueue   int   // entries waiting to be written to the journal
	Segments       int
	Pending        int // keys whose files are still to be written
	Staged         int // staged values that no record refers to yet
	StagedBytes    int64
	Damaged        int // keys whose copy on this node was found damaged
	Suspects       int // digest leaves (hashes of a group of keys) that do not match the key files
	Scrub          ScrubStatus
	Index          IndexStatus

	CacheEntries int
	CacheBytes   int64
	CacheLimit   int64
	Evictions    int64

	Usage       Usage
	Full        bool  // free space is below the reserve: writes get ErrFull
	JournalFull bool  // the disk has no room for the journal, so even deletes get ErrFull
	Refusals    int64 // writes that got ErrFull; a long value gets it before the disk is Full
	Failed      error // the failed sync or other disk error that made the store refuse writes, or nil
	// RefusedBytes is the length of the shortest staged value that got ErrFull. It is 0 once such a value fits again.
	RefusedBytes int64

	CheckpointAge time.Duration // time since the last checkpoint was saved
}

// Usage describes the free and reserved space of the data directory's file system.
type Usage struct {
	vfs.Usage
	ReserveBytes  int64 // writes are refused if Free is below this
	ReserveInodes int64
}

// Status returns the state of the store at this moment.
func (s *Store) Status() Status {
	st := Status{JournalLimit: 2 * s.cfg.SegmentBytes, CacheLimit: max(s.cfg.CacheBytes, 0)}
	st.Usage, st.Full = s.space.lastUsage()
	st.Refusals, st.RefusedBytes = s.space.refusals.Load(), s.space.refusedBytes()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i := range s.m.state.parts {
		p := &s.m.state.parts[i]
		st.Keys += p.Keys
		st.Tombstones += p.Tombstones
		st.Bytes += p.Bytes
	}
	st.JournalBytes, st.JournalEntries, st.JournalQueue = s.m.liveBytes, s.m.entries, len(s.m.queue)
	st.Segments, st.Pending = len(s.m.segments), len(s.m.slots)
	st.Staged, st.Damaged = len(s.staged), s.countDamaged()
	st.Suspects, st.Scrub = len(s.m.state.trust.suspects), s.scrubStatus
	for _, v := range s.staged {
		st.StagedBytes += v.length
	}
	if s.cache != nil {
		st.CacheEntries, st.CacheBytes = s.cache.EstimatedSize(), int64(s.cache.WeightedSize())
	}
	st.Evictions = s.evictions.Load()
	st.JournalFull = !s.m.hasRoom() && isFull(s.stallErr)
	st.Failed, st.Index = s.m.failed, s.m.index.status()
	st.CheckpointAge = time.Since(s.lastCheckpointAt)
	return st
}
