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

// busyDisk is the disk of a simulation. While a scrub runs, it lets other operations work before the scrub opens a
// file.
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

// scrubTurn does one step of a scrub, damages files for it to find, or repairs what it found.
func (w *simWorld) scrubTurn() {
	switch n := w.rng.IntN(20); {
	case n < 2:
		if w.tampers {
			for range 4 { // several tries, because many keys have no file or a pending write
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

// isTrusted tells whether a key was written since its leaf became suspect.
func (w *simWorld) isTrusted(k key.Key) bool {
	hash, part := w.locate(k)
	u := w.s.m.state.doubts.suspects[inventory.Suspect{Partition: part, Leaf: leafOf(hash)}]
	if u == nil {
		return false
	}
	_, ok := u.trusted[hash]
	return ok
}

// isTouched tells whether a file belongs to a key whose files were tampered with.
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

// hide notes that no read or scrub has noticed the change yet, so the store may still trust the copy.
func (w *simWorld) hide(k key.Key, hash uint64) {
	w.s.stripe(hash).memo = nil
	w.model[k].unseen = true
	delete(w.ahead, k)
}

// mayDoubt tells whether the store may doubt the copy of a key, because a file of the same leaf was tampered with.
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

// offBy tells whether the digest may differ from what a read of the key gives, because the difference was not noticed
// or not corrected yet.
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
	return errors.New("the journal is at rest, but an entry waits")
}

// clear gives up a copy that is not trusted.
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

// cleared notes that the key has no record, unless one was submitted later.
func (w *simWorld) cleared(k key.Key) {
	w.counts.cleared++
	m := w.model[k]
	m.clears--
	m.least = register.Stamp{}
	m.unseen = false
}

// clearSuspect clears a suspect leaf whose keys have all been repaired. With tampers, it may tamper with one of the
// keys just before.
func (w *simWorld) clearSuspect(tampers bool) {
	for _, at := range w.s.Suspects() {
		if !w.repaired(at) {
			w.repairOne(at)
			continue
		}
		for _, k := range w.keys {
			if hash, part := w.locate(k); tampers && at == (inventory.Suspect{Partition: part, Leaf: leafOf(hash)}) && w.rng.IntN(3) == 0 {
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
		if err == nil && w.s.m.state.doubts.suspects[at] == nil { // otherwise a discard is pending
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

// scrubAll makes a whole pass of the scrub without disturbance.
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
		w.failf("a scrub in peace does not end: partition %d, leaf %d", c.part, c.leaf)
	}
	for _, m := range w.model {
		m.unseen = false
	}
	w.answers()
}

// repairAll repairs everything that is not trusted, as package repair does. With tampers, it tampers with repaired keys
// during the first rounds.
func (w *simWorld) repairAll(tampers bool) {
	for i := range 1000 {
		bad := false
		for _, k := range w.keys {
			if _, err := w.s.Head(w.ctx, k); isDamage(err) {
				bad = true
				w.putKey(k)
			}
		}
		w.now = w.now.Add(clearAfter)
		w.clearSuspect(tampers && i < 10)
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
	w.failf("not everything can be repaired: %v", w.s.m.state.doubts.leaves())
}
