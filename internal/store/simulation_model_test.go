package store

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A modelRecord is the model's description of a submitted record.
type modelRecord struct {
	gen     uint32
	kind    register.Kind
	content string
	staged  bool
}

// A modelKey describes what a read of one key may return: any submitted record whose ballot is not below
// modelKey.minBallot.
type modelKey struct {
	allowed       map[register.Stamp]modelRecord // the submitted records that may still exist, by ballot
	minBallot     register.Stamp                 // the highest ballot acknowledged or read in generation minBallotGen; zero if none
	minBallotGen  uint32                         // a generation of the key's partition; each discard starts a new one
	purged        register.Stamp                 // the highest ballot whose purge was submitted; the purge may not have happened
	tampered      bool                           // the key's file was damaged, replaced or removed in this run
	undetected    bool                           // the file was replaced or removed, and the store may not have noticed yet
	pendingClears int                            // number of unanswered requests to drop the damaged copy
}

// collectResults updates the model with the submitted writes that the store has acknowledged.
func (w *simWorld) collectResults() {
	w.pending = slices.DeleteFunc(w.pending, func(a pendingItem) bool {
		select {
		case err := <-a.it.done:
			if err != nil {
				return true
			}
		default:
			return false
		}
		w.counts.acknowledged++
		switch a.it.Kind {
		case journal.Discard:
			w.counts.discards++
			w.gens[a.it.Part] = max(w.gens[a.it.Part], a.it.Gen)
		case journal.Ceiling:
			w.ceiling = max(w.ceiling, a.it.Ceiling)
		case journal.Purge:
			if a.it.Damaged {
				w.recordCleared(a.k)
				break
			}
			w.counts.purges++
			w.recordPurged(a.k, a.it.Gen, a.it.Prior.Ballot)
		default:
			w.recordObserved(a.k, a.it.Rec.Ballot, a.it.Gen)
		}
		return true
	})
}

// recordObserved records that ballot b of k was acknowledged or read. Later reads must not return an older record.
func (w *simWorld) recordObserved(k key.Key, b register.Stamp, gen uint32) {
	m := w.model[k]
	if gen > m.minBallotGen || gen == m.minBallotGen && m.minBallot.Less(b) {
		m.minBallot, m.minBallotGen = b, gen
	}
}

// recordPurged records a completed purge. Later reads must not return the purged record or an older one.
func (w *simWorld) recordPurged(k key.Key, gen uint32, purged register.Stamp) {
	m := w.model[k]
	for b, x := range m.allowed {
		if x.gen == gen && !purged.Less(b) {
			delete(m.allowed, b)
		}
	}
	if m.minBallotGen == gen && !purged.Less(m.minBallot) {
		m.minBallot = register.Stamp{}
	}
}

// read checks what the store answers for a key. From here on the store must not answer with an older record.
func (w *simWorld) read(k key.Key) {
	rec, body, err := w.s.Read(w.ctx, k)
	if w.disk.Crashed() || errors.Is(err, register.ErrOverload) {
		return
	}
	if isDamage(err) && w.mayReportDamage(k) {
		w.counts.damagedReads++
		return
	}
	if errors.Is(err, register.ErrFailed) && w.s.m.checkStateKnown(k) != nil {
		w.counts.stateUnknown++
		return
	}
	if err != nil {
		w.failf("read %q: %v", k, err)
		return
	}
	_, part := w.locate(k)
	gen := w.s.m.state.parts[part].gen
	m := w.model[k]
	if m.undetected {
		if body != nil {
			body.Close()
		}
		return
	}
	if rec.Kind == register.None {
		if m.minBallotGen == gen && !m.minBallot.IsZero() && !m.purged.Less(m.minBallot) {
			w.recordPurged(k, gen, m.purged)
		}
		if m.pendingClears > 0 {
			return
		}
		if m.minBallotGen == gen && !m.minBallot.IsZero() {
			w.failf("%q: the read found no record, but ballot %v was acknowledged", k, m.minBallot)
		}
		return
	}
	want, ok := m.allowed[rec.Ballot]
	switch {
	case !ok:
		w.failf("%q: ballot %v was never submitted, or was already dropped by a purge or a recovery", k, rec.Ballot)
		return
	case want.gen != gen:
		w.failf("%q: ballot %v belongs to generation %d, which was discarded (now %d)", k, rec.Ballot, want.gen, gen)
	case want.gen == m.minBallotGen && rec.Ballot.Less(m.minBallot):
		w.failf("%q: ballot %v is older than the acknowledged %v", k, rec.Ballot, m.minBallot)
	case want.kind != rec.Kind:
		w.failf("%q: ballot %v is a %v, want %v", k, rec.Ballot, rec.Kind, want.kind)
	}
	if body != nil {
		got, err := io.ReadAll(body)
		body.Close()
		if w.disk.Crashed() {
			return
		}
		if isDamage(err) && w.mayReportDamage(k) {
			return
		}
		if err != nil || string(got) != want.content {
			w.failf("%q: ballot %v has %d bytes that differ from the %d written: %v", k, rec.Ballot, len(got), len(want.content), err)
		}
	}
	w.recordObserved(k, rec.Ballot, gen)
}

// checkRecovered checks the store's whole state after a recovery. It then narrows the model: reads may return only the
// recovered records, or records written later.
func (w *simWorld) checkRecovered() {
	for p, gen := range w.gens {
		if got := w.s.m.state.parts[p].gen; got < gen {
			w.failf("partition %d has generation %d, but %d was acknowledged", p, got, gen)
		} else {
			w.gens[p] = got
		}
	}
	if got := w.s.Ceiling(); got < w.ceiling {
		w.failf("the ceiling is %d, but %d was acknowledged", got, w.ceiling)
	}
	w.ceiling = w.s.Ceiling()
	for _, k := range w.keys {
		w.read(k)
		m := w.model[k]
		rec, err := w.s.Head(w.ctx, k)
		if m.pendingClears > 0 && err == nil && rec.Kind == register.None {
			m.minBallot = register.Stamp{} // an unanswered request to drop the copy may have succeeded
		}
		m.pendingClears = 0
		if isDamage(err) && w.mayReportDamage(k) || m.undetected {
			continue
		}
		if err != nil {
			w.failf("head of %q: %v", k, err)
		}
		_, part := w.locate(k)
		for b := range m.allowed {
			if b != rec.Ballot {
				delete(m.allowed, b)
			}
		}
		if rec.Kind == register.None {
			m.minBallot, m.minBallotGen = register.Stamp{}, w.gens[part]
		}
		m.purged = register.Stamp{}
	}
	w.checkDigests(false)
}

// checkDigests compares the store's incrementally updated digests with digests recomputed by reading every key. It also
// compares the tallies (counts of keys, tombstones and bytes). In runs that tamper with files, it compares the tallies
// only if exactTallies is set.
func (w *simWorld) checkDigests(exactTallies bool) {
	var want [simPartitions]partition
	var skip [simPartitions][leafCount]bool
	for _, k := range w.keys {
		hash, part := w.locate(k)
		rec, err := w.s.Head(w.ctx, k)
		if w.mayReportDamage(k) && (isDamage(err) || w.digestMayDiffer(k)) {
			skip[part][leafOf(hash)] = true
			continue
		}
		if err != nil {
			w.failf("head of %q: %v", k, err)
		}
		want[part].replace(hash, journal.Prior{}, &rec)
	}
	for p := range want {
		want[p].gen = w.s.m.state.parts[p].gen
		got := w.s.m.state.parts[p]
		if w.tampers && !exactTallies {
			got.Tally = want[p].Tally // lost files leave the tally wrong until their leaves are cleared
		}
		gotLeaves, wantLeaves := got.leaves(), want[p].leaves()
		for leaf := range gotLeaves {
			if !skip[p][leaf] && gotLeaves[leaf] != wantLeaves[leaf] {
				w.failf("partition %d: leaf %d of the store's digest is %x, reading the keys gives %x", p, leaf, gotLeaves[leaf], wantLeaves[leaf])
			}
		}
		if got.Tally != want[p].Tally || got.gen != want[p].gen {
			w.failf("partition %d: the store counts %d keys, %d tombstones, %d bytes of generation %d; reading the keys gives %d, %d, %d of %d", p,
				got.Keys, got.Tombstones, got.Bytes, got.gen, want[p].Keys, want[p].Tombstones, want[p].Bytes, want[p].gen)
		}
	}
}

// drainAndCheck finishes all pending work. It then checks that the files on disk match the records, with none left
// over.
func (w *simWorld) drainAndCheck() {
	w.disk.CrashAfter(-1)
	w.disk.Inject(nil)
	if w.s.m.failed != nil {
		w.crash()
		w.disk.Inject(nil)
	}
	w.now = w.now.Add(register.StageTTL)
	w.s.expireStaged()
	w.scrubAll()
	w.repairAll(w.tampers)
	w.scrubAll()
	w.repairAll(false)
	w.s.stopped = true
	for i := 0; !w.s.m.isDrained(); i++ {
		if i > 10_000 {
			w.failf("the store does not become idle: %d slots, %d entries, checkpoint %v", len(w.s.m.slots), w.s.m.entries, w.s.m.checkpoint.phase)
			return
		}
		if w.s.m.idle() {
			w.s.m.requestCheckpoint()
		}
		w.stepJournal()
		w.stepWriteback()
		w.stepCheckpoint()
		w.stepped.CleanUp()
		w.collectResults()
	}
	if w.s.m.failed != nil {
		w.failf("the store failed: %v", w.s.m.failed)
		return
	}
	w.checkDigests(true)
	w.settleIndex()
	found := make(map[string]bool)
	for _, k := range w.keys {
		w.read(k)
		rec, _ := w.s.Head(w.ctx, k)
		if rec.Kind == register.None {
			continue
		}
		_, part := w.locate(k)
		name := keyPath(folderName(part, w.s.m.state.parts[part].gen), k, rec.Kind)
		found[name] = true
		b, err := w.s.readFile(name)
		if w.tampers && w.model[k].tampered {
			continue // the file may have been tampered with since
		}
		if err != nil || !bytes.HasPrefix(b, []byte(w.model[k].allowed[rec.Ballot].content)) {
			w.failf("after all work is done, %s does not begin with the value of %q: %v", name, k, err)
		}
	}
	for _, name := range w.listFiles(keysDir) {
		if !found[name] && !w.isTampered(name) {
			w.failf("after all work is done, a file remains that belongs to no key: %s", name)
		}
	}
	if left := w.listFiles(stagingDir); len(left) > 0 && w.s.m.batches > 0 {
		w.failf("after all work is done, staged files remain: %v", left)
	}
}

// listFiles returns all files below a folder.
func (w *simWorld) listFiles(dir string) []string {
	var all []string
	names, err := w.s.fs.List(dir)
	if err != nil {
		w.failf("list %s: %v", dir, err)
	}
	for _, name := range names {
		path := dir + "/" + name
		if _, _, isFolder := parseFolder(name); isFolder || name == deletedDir {
			all = append(all, w.listFiles(path)...)
			continue
		}
		all = append(all, path)
	}
	return all
}
