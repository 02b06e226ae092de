package store

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/store/index"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// The index lists the store's keys in order (see package index). The key files stay the truth: whatever goes wrong with
// the index, the store drops it and builds another. No fault of the index stops a write or a checkpoint.
//
// A record enters or leaves the store in three ways, and replay takes the same three:
//   - A put or a purge reaches machine.makeVisible, which adds an entry. A damage mark adds none, because the index
//     still knows what was accepted.
//   - A discard ends a generation. Readers and merges skip its entries.
//   - Clearing a suspect leaf gives up the lost records that no other node had. The store cannot name their keys, so
//     the leaf counts as unverified until checkIndex has compared its entries with the digest.
//
// So a file that is lost keeps its entry, and the index still names all keys of a suspect leaf. That does not hold if
// the index was built after the loss. Such a leaf counts as unverified, too.

const (
	indexTableBytesMax = 16 << 20 // a checkpoint begins when the table takes this much memory
	indexRunsMax       = 256      // each run takes a descriptor; only failing merges let them grow so many
)

var errTooManyRuns = errors.New("the index has too many files, because they could not be merged")

// indexState is the part of the state machine that concerns the index.
type indexState struct {
	live   *liveIndex       // nil from the loss of an index until the next build begins
	latest index.Checkpoint // of the latest switch to a new segment
	saved  uint64           // the first segment of the latest checkpoint that is saved completely
	err    error            // why the index was lost; nil while it is complete
	delay  error            // why the build does not advance, or nil
	losses int64
	done   float64 // fraction of the build that is done
	closed bool
}

// A liveIndex is an index that follows the writes. Work on it runs without the lock, and afterwards checks that the
// index is still the live one.
type liveIndex struct {
	complete bool       // false while the oldest run is being built
	runs     index.Runs // replaced, never changed
	end      uint64     // the segment at which the next run starts
	frozen   *index.Table
	table    *index.Table

	unverified   map[inventory.LeafID]uint64 // the value tells a leaf's additions apart
	additions    uint64
	checkDue     bool
	fullMergeDue bool
}

func newLiveIndex(end uint64) *liveIndex {
	return &liveIndex{end: end, table: &index.Table{}, unverified: make(map[inventory.LeafID]uint64)}
}

// add enters a durable item.
func (x *indexState) add(it *item) {
	if x.live != nil && it.Kind != journal.MarkDamaged {
		e := index.EntryOf(it.Key, &it.Rec, it.Part, it.Gen)
		x.live.table.Add(&e)
	}
}

// freeze sets the table aside for the checkpoint that will save the given state.
func (x *indexState) freeze(state *snapshot) {
	x.latest = state.indexCheckpoint()
	if x.live != nil {
		x.live.frozen, x.live.table = x.live.table, &index.Table{}
	}
}

func (x *indexState) tableFull() bool {
	return x.live != nil && x.live.table.Bytes() >= indexTableBytesMax
}

// distrust makes scans report a leaf as suspect until the index has passed a check.
func (x *indexState) distrust(leafID inventory.LeafID) {
	if l := x.live; l != nil {
		l.additions++
		l.unverified[leafID], l.checkDue = l.additions, true
	}
}

func (x *indexState) discard(part int) {
	if x.live != nil {
		maps.DeleteFunc(x.live.unverified, func(leafID inventory.LeafID, _ uint64) bool { return leafID.Partition == part })
	}
}

// meta describes a run that is written now. Each run saves the unverified leaves, because the journal forgets them.
func (l *liveIndex) meta(from uint64, to index.Checkpoint, trust *trustState) index.Meta {
	return index.Meta{From: from, To: to, Unverified: slices.SortedFunc(maps.Keys(l.unverified), compareLeaves), Indexed: l.indexed(trust)}
}

// indexed returns the suspect leaves of which the index names all keys.
func (l *liveIndex) indexed(trust *trustState) []inventory.LeafID {
	if len(trust.suspects) == 0 {
		return nil
	}
	return slices.DeleteFunc(trust.suspectLeaves(), func(leafID inventory.LeafID) bool { return l.unverified[leafID] != 0 })
}

// indexCheckpoint identifies the snapshot. Its fingerprint covers every generation and every leaf.
func (s *snapshot) indexCheckpoint() index.Checkpoint {
	const prime = 0x100000001b3 // of FNV-1a
	var sum uint64
	for i := range s.parts {
		sum = (sum ^ uint64(s.parts[i].gen)) * prime
		if d := s.parts[i].digest; d != nil && *d != (digest{}) {
			for _, leaf := range d {
				sum = (sum ^ leaf) * prime
			}
		}
	}
	return index.Checkpoint{Segment: s.firstSegment, Fingerprint: sum}
}

// isEmpty reports whether the snapshot knows of no record, not even a damaged or lost one.
func (s *snapshot) isEmpty() bool {
	return len(s.trust.marks) == 0 && len(s.trust.suspects) == 0 && !slices.ContainsFunc(s.parts, func(p partition) bool {
		return p.Tally != journal.Tally{} || p.digest != nil && *p.digest != digest{}
	})
}

func (s *Store) indexFolder() index.Folder { return index.Folder{FS: s.fs, Salt: s.m.state.salt} }

// loadIndex opens the index as of the checkpoint. The replay that follows fills the table.
func (s *Store) loadIndex() {
	x := &s.m.index
	x.latest, x.saved = s.m.state.indexCheckpoint(), s.m.state.firstSegment
	runs, err := s.indexFolder().Load(x.latest)
	end := x.saved
	if err != nil && s.m.state.isEmpty() {
		end, err = 0, s.indexFolder().Reset()
	}
	if x.err = err; err != nil {
		return
	}
	x.live = newLiveIndex(end)
	x.live.runs, x.live.complete = runs, true
	var indexed []inventory.LeafID // of the newest run
	for _, r := range runs {
		for _, leafID := range r.Unverified {
			x.distrust(leafID)
		}
		indexed = r.Indexed
	}
	for _, leafID := range s.m.state.trust.suspectLeaves() {
		if _, found := slices.BinarySearchFunc(indexed, leafID, compareLeaves); !found {
			x.distrust(leafID) // an earlier release may have built the index after the loss
		}
	}
}

// flushIndex writes the frozen table as a run. It must precede the saving of the checkpoint, or a crash between the two
// would break the chain of runs.
func (s *Store) flushIndex() {
	s.mu.RLock()
	l := s.m.index.live
	if l == nil || l.frozen == nil {
		s.mu.RUnlock()
		return
	}
	meta, frozen, tooMany := l.meta(l.end, s.m.index.latest, &s.m.state.trust), l.frozen.Snapshot(), len(l.runs) >= indexRunsMax
	s.mu.RUnlock()
	if tooMany {
		s.loseIndex(l, errTooManyRuns)
		return
	}
	view := index.View{Tables: []index.Sorted{frozen.Sort()}, Discarded: s.isEndedGeneration}
	run, err := s.indexFolder().Write(meta, view, func() error { return nil })
	if err != nil {
		s.loseIndex(l, err)
		return
	}
	s.installRun(l, run, func() { l.runs, l.frozen, l.end = append(slices.Clip(l.runs), run), nil, meta.To.Segment })
}

// installRun calls install under the lock if l is still the live index. Otherwise it releases the run.
func (s *Store) installRun(l *liveIndex, run *index.Run, install func()) (installed bool) {
	s.mu.Lock()
	if installed = s.m.index.live == l; installed {
		install()
	}
	s.mu.Unlock()
	if !installed {
		run.Release()
	}
	return installed
}

// isEndedGeneration needs no lock.
func (s *Store) isEndedGeneration(part int, gen uint32) bool {
	return part >= len(s.generations) || gen < s.generations[part].Load()
}

// loseIndex gives up an index, unless it is no longer the live one. The indexer then builds another.
func (s *Store) loseIndex(l *liveIndex, cause error) {
	s.mu.Lock()
	x := &s.m.index
	if x.live != l {
		s.mu.Unlock()
		return
	}
	x.live, x.err, x.delay, x.done = nil, cause, nil, 0
	x.losses++
	s.mu.Unlock()
	l.runs.Release()
	notify(s.indexWork)
	if f := s.cfg.Events.IndexFailed; f != nil {
		f(cause)
	}
}

// closeIndex closes the runs. Scans that are under way finish first.
func (s *Store) closeIndex() {
	s.mu.Lock()
	l := s.m.index.live
	s.m.index.live, s.m.index.closed = nil, true
	s.mu.Unlock()
	if l != nil {
		l.runs.Release()
	}
}

// An IndexStatus is the state of the index of keys.
type IndexStatus struct {
	Ready   bool    // Scan answers
	Done    float64 // fraction of the build that is done; 1 if the index is ready
	Err     error   // why the index is being built, or what holds the build up; nil if the index is ready
	Losses  int64   // times that a fault has made the running store give up its index
	Runs    int
	Entries int64 // in the runs, including those that newer entries replace
	Bytes   int64 // of the runs
}

func (x *indexState) status() IndexStatus {
	st := IndexStatus{Done: x.done, Err: cmp.Or(x.delay, x.err), Losses: x.losses}
	if l := x.live; l != nil {
		st.Ready, st.Runs = l.complete, len(l.runs)
		st.Entries, st.Bytes = l.runs.Size()
	}
	if st.Ready {
		st.Done = 1
	}
	return st
}
