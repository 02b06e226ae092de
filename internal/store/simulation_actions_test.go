package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A stagedUpload is a value that was staged ahead of its write. The write may come before the value expires, after it
// expires, or never.
type stagedUpload struct {
	k        key.Key
	value    register.Value
	content  string
	stagedAt time.Time
}

// randomAction advances the clock and performs one randomly chosen action.
func (w *simWorld) randomAction() {
	w.now = w.now.Add(time.Duration(w.rng.IntN(2000)) * time.Millisecond)
	w.s.expireStaged()
	if w.rng.IntN(4) == 0 {
		w.randomScrubAction()
		w.collectResults()
		return
	}
	switch n := w.rng.IntN(100); {
	case n < 18:
		w.put()
	case n < 22:
		w.purge()
	case n < 24:
		w.discard()
	case n < 26:
		w.raiseCeiling()
	case n < 45:
		w.stepJournal()
	case n < 65:
		w.stepWriteback()
	case n < 80:
		w.stepCheckpoint()
	case n < 83:
		w.stepped.CleanUp()
	case n < 95:
		w.read(w.keys[w.rng.IntN(len(w.keys))])
	case n < 97:
		w.disk.CrashAfter(1 + w.rng.IntN(25))
	case n < 98:
		w.disk.CrashAfter(1)
		_ = w.disk.SyncDir(".")
	case n < 99:
		w.stepped.RequestCheckpoint()
	default:
		w.upload()
	}
	w.collectResults()
}

func (w *simWorld) put() { w.putKey(w.keys[w.rng.IntN(len(w.keys))]) }

func (w *simWorld) putKey(k key.Key) {
	w.saveOldFile(k)
	w.ballot++
	b := register.Stamp{Time: register.Time(w.ballot), Node: 1}
	rec := register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data}
	content := ""
	switch n := w.rng.IntN(10); {
	case n < 3:
		rec.Kind = register.Tombstone
	default:
		content = strings.Repeat(fmt.Sprintf("%s@%d|", k, w.ballot), 1+w.rng.IntN(90))
		rec.Value = register.Value{Length: int64(len(content)), Sum: xxhash.Sum64String(content)}
		if n < 8 {
			rec.Value.Inline = []byte(content)
			break
		}
		rec.Value.Stage = b
		if !w.stage(b, content) {
			return
		}
		w.counts.staged++
	}
	it, err := w.s.newPutItem(w.ctx, k, maxEpoch, rec)
	if err != nil {
		return
	}
	w.submit(it)
	if it.Gen != 0 {
		w.model[k].allowed[b] = modelRecord{it.Gen, rec.Kind, content, it.Kind == journal.Staged}
	}
}

// upload submits the write of the value that its previous call staged. If there is none, it stages a new value.
func (w *simWorld) upload() {
	staged := w.staged
	w.staged = nil
	w.ballot++
	b := register.Stamp{Time: register.Time(w.ballot), Node: 1}
	if staged == nil {
		content := strings.Repeat(fmt.Sprintf("early@%d|", w.ballot), 1+w.rng.IntN(90))
		value := register.Value{Length: int64(len(content)), Sum: xxhash.Sum64String(content), Stage: b}
		if w.stage(b, content) {
			w.staged = &stagedUpload{w.keys[w.rng.IntN(len(w.keys))], value, content, w.now}
		}
		return
	}
	if w.rng.IntN(2) == 0 {
		w.now = w.now.Add(register.StageTTL)
		w.s.expireStaged()
	}
	expired := w.now.Sub(staged.stagedAt) >= register.StageTTL
	if present := w.s.staged[staged.value.Stage] != nil; present == expired {
		w.failf("value staged %v ago: present is %v, want the opposite", w.now.Sub(staged.stagedAt), present)
	}
	w.saveOldFile(staged.k)
	it, err := w.s.newPutItem(w.ctx, staged.k, maxEpoch, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: staged.value})
	switch {
	case err == nil && expired:
		w.failf("a write was accepted although its value, staged %v ago, had expired", w.now.Sub(staged.stagedAt))
	case errors.Is(err, register.ErrNoBytes) && expired:
		w.counts.expired++
	}
	if err != nil {
		return
	}
	w.submit(it)
	if it.Gen != 0 {
		w.model[staged.k].allowed[b] = modelRecord{it.Gen, register.Data, staged.content, true}
	}
}

// stage does what Store.Stage does with a large value.
func (w *simWorld) stage(id register.Stamp, content string) bool {
	f, err := w.s.fs.Create(uploadPath(id))
	if err != nil {
		return false
	}
	v, err := w.s.writeBlocks(w.ctx, f, strings.NewReader(content))
	if err != nil {
		return false
	}
	v.stagedAt = w.now
	w.s.staged[id] = v
	return true
}

func (w *simWorld) submit(it *item) {
	it.done = make(chan error, 1)
	it.ctx = w.ctx
	wait, err := w.s.enqueue(w.ctx, it)
	if wait != nil || err != nil {
		it.Gen = 0
		_ = w.s.abandonItem(it, err)
		return
	}
	w.logf("submit kind %d %q part %d gen %d ballot %v after %v", it.Kind, it.Key, it.Part, it.Gen, it.Rec.Ballot, it.Prior.Ballot)
	w.pending = append(w.pending, pendingItem{it, it.Key})
}

// purge submits the purge of a record that is durable, pending, or already replaced.
func (w *simWorld) purge() {
	k := w.keys[w.rng.IntN(len(w.keys))]
	rec, err := w.s.Head(w.ctx, k)
	if err != nil {
		return
	}
	ballot, m := rec.Ballot, w.model[k]
	if s := w.s.m.slots[k]; s != nil && s.last != nil && w.rng.IntN(2) == 0 {
		ballot = s.last.Rec.Ballot
	} else if w.rng.IntN(4) == 0 && w.ballot > 0 {
		ballot = register.Stamp{Time: register.Time(1 + w.rng.Uint64N(w.ballot)), Node: 1}
	}
	if ballot.IsZero() {
		return
	}
	it := w.s.newPurgeItem(w.ctx, k, ballot)
	w.submit(it)
	if it.Gen != 0 {
		m.purged = ballot
	}
}

func (w *simWorld) discard() {
	part := w.rng.IntN(simPartitions)
	w.submit(&item{Entry: journal.Entry{Kind: journal.Discard, Part: part, Gen: w.s.m.gens[part] + 1}})
}

func (w *simWorld) raiseCeiling() {
	w.ballot++
	w.submit(&item{Entry: journal.Entry{Kind: journal.Ceiling, Ceiling: register.Time(w.ballot)}})
}

// stepJournal writes the batch that its previous call fetched from the store. If there is none, it fetches the next
// batch. Using two calls lets other actions happen in between.
func (w *simWorld) stepJournal() {
	if w.batchJob == nil {
		w.batchJob, _ = w.stepped.NextBatch()
		return
	}
	run := w.batchJob
	w.batchJob = nil
	run()
	w.logf("batch %d of segment %d ends at %d", w.s.m.batches, w.s.m.durable.Segment, w.s.m.durable.Offset)
}

// stepWriteback either fetches a key file write from the store, or runs a write that was fetched earlier.
func (w *simWorld) stepWriteback() {
	if w.rng.IntN(2) == 0 {
		if run, ok := w.stepped.NextFile(); ok {
			w.fileJobs = append(w.fileJobs, run)
		}
		return
	}
	if len(w.fileJobs) == 0 {
		return
	}
	i := w.rng.IntN(len(w.fileJobs))
	run := w.fileJobs[i]
	w.fileJobs = slices.Delete(w.fileJobs, i, i+1)
	run()
	w.logf("ran a file job; %d slots are left", len(w.s.m.slots))
}

// stepCheckpoint runs the checkpoint step that its previous call fetched from the store. If there is none, it fetches
// the next step.
func (w *simWorld) stepCheckpoint() {
	if w.checkpointJob == nil {
		w.checkpointJob, _ = w.stepped.NextCheckpointStep()
		return
	}
	run, phase := w.checkpointJob, w.s.m.checkpoint.phase
	w.checkpointJob = nil
	done := run()
	w.logf("checkpoint went from phase %v to %v", phase, w.s.m.checkpoint.phase)
	if done {
		w.counts.checkpoints++
	}
}
