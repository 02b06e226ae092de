package store

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// busyDisk is the simulation's disk. When a scrub opens a file, busyDisk may first run other operations, so that they
// interleave with the scrub.
type busyDisk struct {
	*disktest.Disk
	w *simWorld
}

func (m busyDisk) Open(name string) (vfs.File, error) {
	if w := m.w; w.busy && w.rng.IntN(3) == 0 {
		w.busy = false
		for range 1 + w.rng.IntN(6) {
			switch n := w.rng.IntN(10); {
			case n < 3:
				w.put()
			case n < 6:
				w.journal()
			case n < 9:
				w.file()
			default:
				w.discard()
			}
			w.answers()
		}
		w.busy = true
	}
	return m.Disk.Open(name)
}

// scrubTurn does one of three things at random: it advances the scrub, damages files, or repairs detected damage.
func (w *simWorld) scrubTurn() {
	switch n := w.rng.IntN(20); {
	case n < 2:
		if w.tampers {
			for range 4 { // several tries, because many keys either lack a file or have a pending write
				w.tamper()
			}
		}
	case n < 4:
		w.clear()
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

// remember keeps the current file of a key, so that tamperWith can put it back later.
func (w *simWorld) remember(k key.Key) {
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
	u := w.s.m.state.doubts.suspects[inventory.Suspect{Partition: part, Leaf: leafOf(hash)}]
	if u == nil {
		return false
	}
	_, ok := u.trusted[hash]
	return ok
}

// isTouched reports whether a file belongs to a key whose files were tampered with.
func (w *simWorld) isTouched(name string) bool {
	k, known, err := key.FromFileName(name[strings.LastIndexByte(name, '/')+1:])
	return err == nil && known && w.model[k] != nil && w.model[k].touched
}

// tamper damages the file of a key, removes it or puts an older one in its place. It prefers keys that were just
// repaired.
func (w *simWorld) tamper() {
	among := w.keys
	if w.rng.IntN(2) == 0 {
		if among = slices.DeleteFunc(slices.Clone(w.keys), func(k key.Key) bool { return !w.isTrusted(k) }); len(among) == 0 {
			return
		}
	}
	w.tamperWith(among[w.rng.IntN(len(among))])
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
	done := false
	switch old := w.oldFiles[k]; w.rng.IntN(5) {
	case 0:
		done = w.disk.Rot(name, int64(w.rng.IntN(100)))
	case 1:
		done = w.disk.Rot(name, -1-int64(w.rng.IntN(200)))
	case 2:
		if old.gen == w.s.m.state.parts[part].gen && old.ballot.Less(rec.Ballot) && (old.kind == register.Data || old.kind == rec.Kind) {
			done = w.disk.Plant(keyPath(folder, k, old.kind), old.bytes)
		}
		if done {
			w.counts.older++
			w.hide(k, hash)
		}
	default:
		if done = w.disk.Vanish(name); done {
			w.hide(k, hash)
		}
	}
	if done {
		if w.isTrusted(k) {
			w.counts.again++
		}
		m.touched = true
		w.counts.tampered++
		w.logf("tampered with %s", name)
	}
}

// hide records in the model that the file of k was removed or replaced without the store noticing. Until the store
// notices, it may still trust the copy.
func (w *simWorld) hide(k key.Key, hash uint64) {
	w.s.stripe(hash).memo = nil
	w.model[k].unseen = true
	delete(w.ahead, k)
}

// mayDoubt reports whether the store is allowed to report k as damaged. That is the case if a file in the same leaf was
// tampered with, or if the disk has crashed.
func (w *simWorld) mayDoubt(k key.Key) bool {
	if w.disk.Crashed() {
		return true
	}
	hash, part := w.locate(k)
	for other, m := range w.model {
		h, p := w.locate(other)
		if m.touched && p == part && leafOf(h) == leafOf(hash) {
			return true
		}
	}
	return false
}

// offBy reports whether the digest is allowed to disagree with a read of k. That is the case while tampering is still
// unnoticed, or while the key's leaf is suspect.
func (w *simWorld) offBy(k key.Key) bool {
	hash, part := w.locate(k)
	_, suspect := w.s.m.state.doubts.suspects[inventory.Suspect{Partition: part, Leaf: leafOf(hash)}]
	return suspect || w.model[k].unseen
}

// scrubStep does one step of a scrub.
func (w *simWorld) scrubStep() {
	if w.scrub == nil {
		w.scrub = &scrubber{s: w.s, write: w.writeNow}
	}
	c := w.scrub
	if c.slice == nil {
		w.ahead = make(map[key.Key]bool)
		for _, k := range w.keys {
			w.ahead[k] = w.model[k].unseen
		}
		if err := c.begin(); err != nil {
			w.logf("scrub: %v", err)
			return
		}
	}
	part, a := c.part, c.slice
	w.busy = w.s.m.failed == nil
	sliced, over, err := c.step(w.ctx, nil)
	w.busy = false
	if err != nil || w.disk.Crashed() {
		w.logf("scrub: %v", err)
		return
	}
	if !sliced {
		return
	}
	w.counts.slices++
	for k, unseen := range w.ahead {
		if hash, p := w.locate(k); unseen && p == part && !a.discarded && !a.unsure[leafOf(hash)] && w.s.m.gens[part] == a.gen {
			w.model[k].unseen = false // the scrub has seen the change, so reads must not ignore it from here on
		}
	}
	w.logf("scrubbed to partition %d, leaf %d", c.part, c.leaf)
	if over {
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
		w.journal()
		select {
		case err := <-it.done:
			return err
		default:
		}
	}
	return errors.New("the entry is still not durable after 10 journal steps")
}

// clear picks a random key, and drops its copy if the store reports it as damaged.
func (w *simWorld) clear() {
	k := w.keys[w.rng.IntN(len(w.keys))]
	if _, err := w.s.Head(w.ctx, k); !isDamage(err) {
		return
	}
	it := w.s.purgeFor(w.ctx, k, register.Stamp{})
	w.submit(it)
	if it.Gen != 0 {
		w.model[k].clears++
	}
}

// cleared records in the model that the damaged copy of k was dropped. The key now has no record, unless a write was
// submitted later.
func (w *simWorld) cleared(k key.Key) {
	w.counts.cleared++
	m := w.model[k]
	m.clears--
	m.least = register.Stamp{}
	m.unseen = false
}

// clearSuspect asks the store to trust a suspect leaf again, once all keys of the leaf have been repaired. If mayTamper
// is set, it may tamper with some of those keys first.
func (w *simWorld) clearSuspect(mayTamper bool) {
	for _, at := range w.s.Suspects() {
		if !w.repaired(at) {
			w.repairOne(at)
			continue
		}
		for _, k := range w.keys {
			if hash, part := w.locate(k); mayTamper && at == (inventory.Suspect{Partition: part, Leaf: leafOf(hash)}) && w.rng.IntN(3) == 0 {
				w.tamperWith(k)
			}
		}
		var unseen []key.Key
		for _, k := range w.keys {
			if hash, part := w.locate(k); w.model[k].unseen && at == (inventory.Suspect{Partition: part, Leaf: leafOf(hash)}) {
				unseen = append(unseen, k)
			}
		}
		w.busy = w.s.m.failed == nil
		err := w.s.clearSuspect(w.ctx, at, w.now, w.writeNow)
		w.busy = false
		w.logf("clear %v: %v", at, err)
		if errors.Is(err, errChanged) {
			w.counts.refused++
		}
		if err == nil && w.s.m.state.doubts.suspects[at] == nil { // a pending discard keeps the leaf suspect
			w.counts.believed++
			for _, k := range unseen {
				w.model[k].unseen = false // the store trusts this copy from here on, so it must be right
				w.read(k)
			}
		}
		return
	}
}

// repairOne repairs one untrusted key of a suspect leaf by writing it.
func (w *simWorld) repairOne(at inventory.Suspect) {
	for _, k := range w.keys {
		hash, part := w.locate(k)
		if _, err := w.s.Head(w.ctx, k); at == (inventory.Suspect{Partition: part, Leaf: leafOf(hash)}) && isDamage(err) {
			w.putKey(k)
			return
		}
	}
}

func (w *simWorld) repaired(at inventory.Suspect) bool {
	for _, k := range w.keys {
		hash, part := w.locate(k)
		if _, err := w.s.Head(w.ctx, k); part == at.Partition && leafOf(hash) == at.Leaf && err != nil {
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
		w.journal()
		w.file()
		w.checkpoint()
	}
	c := &scrubber{s: w.s, write: w.writeNow}
	for range 10_000 {
		_, over, err := c.step(w.ctx, nil)
		if over {
			break
		}
		if err != nil {
			for range 50 { // the journal may be full
				w.journal()
				w.file()
				w.checkpoint()
			}
		}
	}
	if c.part < simPartitions {
		w.failf("an undisturbed scrub did not finish; it stopped at partition %d, leaf %d", c.part, c.leaf)
	}
	for _, m := range w.model {
		m.unseen = false
	}
	w.answers()
}

// repairAll repairs all untrusted copies, as package repair would. If mayTamper is set, it tampers with repaired keys
// during the first 10 iterations.
func (w *simWorld) repairAll(mayTamper bool) {
	for i := range 1000 {
		bad := false
		for _, k := range w.keys {
			if _, err := w.s.Head(w.ctx, k); isDamage(err) {
				bad = true
				w.putKey(k)
			}
		}
		w.now = w.now.Add(clearAfter)
		w.clearSuspect(mayTamper && i < 10)
		for range 20 {
			w.journal()
			w.file()
			w.checkpoint()
		}
		w.answers()
		if !bad && len(w.s.m.state.doubts.suspects) == 0 {
			return
		}
	}
	w.failf("the repair did not finish; leaves still suspect: %v", w.s.m.state.doubts.leaves())
}
