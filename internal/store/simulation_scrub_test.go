package store

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// interleavingDisk is the simulation's disk. When a scrub opens a file, interleavingDisk may first run other
// operations, so that they interleave with the scrub.
type interleavingDisk struct {
	*disktest.Disk
	w *simWorld
}

func (d interleavingDisk) Open(name string) (vfs.File, error) {
	if w := d.w; w.interleave && w.rng.IntN(3) == 0 {
		w.interleave = false
		for range 1 + w.rng.IntN(6) {
			switch n := w.rng.IntN(10); {
			case n < 3:
				w.put()
			case n < 6:
				w.stepJournal()
			case n < 9:
				w.stepWriteback()
			default:
				w.discard()
			}
			w.collectResults()
		}
		w.interleave = true
	}
	return d.Disk.Open(name)
}

// randomScrubAction does one of three things at random: it advances the scrub, damages files, or repairs detected
// damage.
func (w *simWorld) randomScrubAction() {
	switch n := w.rng.IntN(20); {
	case n < 2:
		if w.tampers {
			for range 4 { // several tries, because many keys either lack a file or have a pending write
				w.tamper()
			}
		}
	case n < 4:
		w.clearDamaged()
	case n < 8:
		w.clearSuspect(w.tampers)
	default:
		w.scrubStep()
	}
}

// An oldFile is a key file that was replaced.
type oldFile struct {
	kind   register.Kind
	gen    uint32
	ballot register.Stamp
	bytes  []byte
}

// saveOldFile keeps the current file of a key, so that tamperWith can put it back later.
func (w *simWorld) saveOldFile(k key.Key) {
	if !w.tampers || w.s.m.slots[k] != nil || w.rng.IntN(2) == 0 {
		return
	}
	rec, err := w.s.Head(w.ctx, k)
	if err != nil || rec.Kind == register.None {
		return
	}
	_, part := w.locate(k)
	gen := w.s.m.state.parts[part].gen
	w.oldFiles[k] = oldFile{rec.Kind, gen, rec.Ballot, w.disk.Bytes(keyPath(folderName(part, gen), k, rec.Kind))}
}

// isTrusted reports whether a key was written since its leaf became suspect.
func (w *simWorld) isTrusted(k key.Key) bool {
	hash, part := w.locate(k)
	u := w.s.m.state.trust.suspects[inventory.LeafID{Partition: part, Leaf: leafOf(hash)}]
	if u == nil {
		return false
	}
	_, ok := u.trusted[hash]
	return ok
}

// isTampered reports whether a file belongs to a key whose files were tampered with.
func (w *simWorld) isTampered(name string) bool {
	k, known, err := key.FromFileName(name[strings.LastIndexByte(name, '/')+1:])
	return err == nil && known && w.model[k] != nil && w.model[k].tampered
}

// tamper damages the file of a key, removes it or puts an older one in its place. It prefers keys that were just
// repaired.
func (w *simWorld) tamper() {
	candidates := w.keys
	if w.rng.IntN(2) == 0 {
		if candidates = slices.DeleteFunc(slices.Clone(w.keys), func(k key.Key) bool { return !w.isTrusted(k) }); len(candidates) == 0 {
			return
		}
	}
	w.tamperWith(candidates[w.rng.IntN(len(candidates))])
}

func (w *simWorld) tamperWith(k key.Key) {
	m := w.model[k]
	hash, part := w.locate(k)
	folder := folderName(part, w.s.m.state.parts[part].gen)
	rec, err := w.s.Head(w.ctx, k)
	if err != nil || w.s.m.slots[k] != nil || rec.Kind == register.None {
		return
	}
	name := keyPath(folder, k, rec.Kind)
	tampered := false
	switch old := w.oldFiles[k]; w.rng.IntN(5) {
	case 0:
		tampered = w.disk.Corrupt(name, int64(w.rng.IntN(100)))
	case 1:
		tampered = w.disk.Corrupt(name, -1-int64(w.rng.IntN(200)))
	case 2:
		if old.gen == w.s.m.state.parts[part].gen && old.ballot.Less(rec.Ballot) && (old.kind == register.Data || old.kind == rec.Kind) {
			tampered = w.disk.WriteFile(keyPath(folder, k, old.kind), old.bytes)
		}
		if tampered {
			w.counts.reverted++
			w.recordUndetected(k, hash)
		}
	default:
		if tampered = w.disk.DeleteFile(name); tampered {
			w.recordUndetected(k, hash)
		}
	}
	if tampered {
		if w.isTrusted(k) {
			w.counts.tamperedAfterRepair++
		}
		m.tampered = true
		w.counts.tampered++
		w.logf("tampered with %s", name)
	}
}

// recordUndetected records in the model that the file of k was removed or replaced without the store noticing. Until
// the store notices, it may still trust the copy.
func (w *simWorld) recordUndetected(k key.Key, hash uint64) {
	w.s.stripe(hash).lastHead = nil
	w.model[k].undetected = true
	delete(w.undetectedAtSliceStart, k)
}

// mayReportDamage reports whether the store is allowed to report k as damaged. That is the case if a file in the same
// leaf was tampered with, or if the disk has crashed. It is also the case if a failed sync may have torn the key's
// file. Recovery then restores that file from the journal.
func (w *simWorld) mayReportDamage(k key.Key) bool {
	if w.disk.Crashed() {
		return true
	}
	hash, part := w.locate(k)
	if w.s.m.failed != nil && w.s.recent.lookup(hash).Kind != register.None {
		return true
	}
	for other, m := range w.model {
		h, p := w.locate(other)
		if m.tampered && p == part && leafOf(h) == leafOf(hash) {
			return true
		}
	}
	return false
}

// digestMayDiffer reports whether the digest is allowed to disagree with a read of k. That is the case while tampering
// is still unnoticed, or while the key's leaf is suspect.
func (w *simWorld) digestMayDiffer(k key.Key) bool {
	hash, part := w.locate(k)
	_, suspect := w.s.m.state.trust.suspects[inventory.LeafID{Partition: part, Leaf: leafOf(hash)}]
	return suspect || w.model[k].undetected
}

// scrubStep does one step of a scrub.
func (w *simWorld) scrubStep() {
	if w.scrub == nil {
		w.scrub = &scrubber{s: w.s, write: w.writeNow}
	}
	sc := w.scrub
	if sc.slice == nil {
		w.undetectedAtSliceStart = make(map[key.Key]bool)
		for _, k := range w.keys {
			w.undetectedAtSliceStart[k] = w.model[k].undetected
		}
		if err := sc.beginSlice(); err != nil {
			w.logf("scrub: %v", err)
			return
		}
	}
	part, a := sc.part, sc.slice
	w.interleave = w.s.m.failed == nil
	sliceDone, passDone, err := sc.step(w.ctx, nil)
	w.interleave = false
	if err != nil || w.disk.Crashed() {
		w.logf("scrub: %v", err)
		return
	}
	if !sliceDone {
		return
	}
	w.counts.slices++
	for k, undetected := range w.undetectedAtSliceStart {
		if hash, p := w.locate(k); undetected && p == part && !a.discarded && !a.inconclusive[leafOf(hash)] && w.s.m.gens[part] == a.gen {
			w.model[k].undetected = false // the scrub has seen the change, so reads must not ignore it from here on
		}
	}
	w.logf("scrubbed to partition %d, leaf %d", sc.part, sc.leaf)
	if passDone {
		w.counts.passes++
		w.scrub = nil
	}
}

// writeNow makes an item durable before anything else happens.
func (w *simWorld) writeNow(_ context.Context, it *item) error {
	it.done = make(chan error, 1)
	it.ctx = w.ctx
	wait, err := w.s.enqueue(w.ctx, it)
	if err != nil {
		return err
	}
	if wait != nil {
		return register.ErrOverload
	}
	w.logf("submit kind %d %q part %d leaf %d", it.Kind, it.Key, it.Part, it.Leaf)
	for range 10 {
		w.stepJournal()
		select {
		case err := <-it.done:
			return err
		default:
		}
	}
	return errors.New("the entry is still not durable after 10 journal steps")
}

// clearDamaged picks a random key, and drops its copy if the store reports it as damaged.
func (w *simWorld) clearDamaged() {
	k := w.keys[w.rng.IntN(len(w.keys))]
	if _, err := w.s.Head(w.ctx, k); !isDamage(err) {
		return
	}
	it := w.s.newPurgeItem(w.ctx, k, register.Stamp{})
	w.submit(it)
	if it.Gen != 0 {
		w.model[k].pendingClears++
	}
}

// recordCleared records in the model that the damaged copy of k was dropped. The key now has no record, unless a write
// was submitted later.
func (w *simWorld) recordCleared(k key.Key) {
	w.counts.copiesCleared++
	m := w.model[k]
	m.pendingClears--
	m.minBallot = register.Stamp{}
	m.undetected = false
}

// clearSuspect asks the store to trust a suspect leaf again, once all keys of the leaf have been repaired. If mayTamper
// is set, it may tamper with some of those keys first.
func (w *simWorld) clearSuspect(mayTamper bool) {
	for _, leafID := range w.s.Suspects() {
		if !w.isRepaired(leafID) {
			w.repairOne(leafID)
			continue
		}
		for _, k := range w.keys {
			if hash, part := w.locate(k); mayTamper && leafID == (inventory.LeafID{Partition: part, Leaf: leafOf(hash)}) && w.rng.IntN(3) == 0 {
				w.tamperWith(k)
			}
		}
		var undetected []key.Key
		for _, k := range w.keys {
			if hash, part := w.locate(k); w.model[k].undetected && leafID == (inventory.LeafID{Partition: part, Leaf: leafOf(hash)}) {
				undetected = append(undetected, k)
			}
		}
		w.interleave = w.s.m.failed == nil
		err := w.s.clearSuspect(w.ctx, leafID, w.now, w.writeNow)
		w.interleave = false
		w.logf("clear %v: %v", leafID, err)
		if errors.Is(err, errFilesChanged) {
			w.counts.clearsRefused++
		}
		if err == nil && w.s.m.state.trust.suspects[leafID] == nil { // a pending discard keeps the leaf suspect
			w.counts.suspectsCleared++
			for _, k := range undetected {
				w.model[k].undetected = false // the store trusts this copy again, so reads must be correct
				w.read(k)
			}
		}
		return
	}
}

// repairOne repairs one untrusted key of a suspect leaf by writing it.
func (w *simWorld) repairOne(leafID inventory.LeafID) {
	for _, k := range w.keys {
		hash, part := w.locate(k)
		if _, err := w.s.Head(w.ctx, k); leafID == (inventory.LeafID{Partition: part, Leaf: leafOf(hash)}) && isDamage(err) {
			w.putKey(k)
			return
		}
	}
}

func (w *simWorld) isRepaired(leafID inventory.LeafID) bool {
	for _, k := range w.keys {
		hash, part := w.locate(k)
		if _, err := w.s.Head(w.ctx, k); part == leafID.Partition && leafOf(hash) == leafID.Leaf && err != nil {
			return false
		}
	}
	return true
}

// scrubAll runs a full scrub pass with no new writes or tampering in between.
func (w *simWorld) scrubAll() {
	w.scrub = nil
	for range 10_000 { // first write all files, because the scrub looks at files
		if len(w.s.m.slots) == 0 {
			break
		}
		w.stepJournal()
		w.stepWriteback()
		w.stepCheckpoint()
	}
	sc := &scrubber{s: w.s, write: w.writeNow}
	for range 10_000 {
		_, passDone, err := sc.step(w.ctx, nil)
		if passDone {
			break
		}
		if err != nil {
			for range 50 { // the journal may be full
				w.stepJournal()
				w.stepWriteback()
				w.stepCheckpoint()
			}
		}
	}
	if sc.part < simPartitions {
		w.failf("an undisturbed scrub did not finish; it stopped at partition %d, leaf %d", sc.part, sc.leaf)
	}
	for _, m := range w.model {
		m.undetected = false
	}
	w.collectResults()
}

// repairAll repairs all untrusted copies, as package repair would. If mayTamper is set, it tampers with repaired keys
// during the first 10 iterations.
func (w *simWorld) repairAll(mayTamper bool) {
	for i := range 1000 {
		anyDamaged := false
		for _, k := range w.keys {
			if _, err := w.s.Head(w.ctx, k); isDamage(err) {
				anyDamaged = true
				w.putKey(k)
			}
		}
		w.now = w.now.Add(suspectRepairDelay)
		w.clearSuspect(mayTamper && i < 10)
		for range 20 {
			w.stepJournal()
			w.stepWriteback()
			w.stepCheckpoint()
		}
		w.collectResults()
		if !anyDamaged && len(w.s.m.state.trust.suspects) == 0 {
			return
		}
	}
	w.failf("the repair did not finish; leaves still suspect: %v", w.s.m.state.trust.suspectLeaves())
}
