package store

import (
	"cmp"
	"context"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// Only simulations and tests use this file; a running node never does. It is in package store because it drives the
// store's unexported steps. It is not a test file because package testing/simulation imports it.

// A Stepped is a Store for simulations, in which one goroutine decides what happens when. A Stepped splits the work of
// Store.Run into steps, between which other events may occur. The simulation gets each step as a function and calls it
// later. The step never runs if the simulated process ends first. Methods that would block take a callback instead, and
// call it as soon as the result is known.
//
// A Stepped is not safe for concurrent use. To simulate a crash, drop the Stepped and open its disk again.
type Stepped struct {
	s       *Store
	queued  []pendingCall // waiting for their results, oldest first
	blocked []pendingCall // waiting for room in the journal
	indexer *indexer
	running *Task // the Task that Step is running; nil if none
}

// A pendingCall pairs a pending journal entry with the callback that receives its result.
type pendingCall struct {
	it   *item
	done func(error)
}

// OpenStepped works like Open.
func OpenStepped(cfg Config) (*Stepped, error) {
	sd := &Stepped{}
	cfg.FS = pausingFS{cfg.FS, sd}
	var err error
	if sd.s, err = Open(cfg); err != nil {
		return nil, err
	}
	sd.indexer = &indexer{s: sd.s, pace: pausingFS{stepped: sd}.pause, limits: defaultBuildLimits()}
	return sd, nil
}

// Ceiling works like Store.Ceiling.
func (sd *Stepped) Ceiling() register.Time { return sd.s.Ceiling() }

// Head works like Store.Head.
func (sd *Stepped) Head(k key.Key) (register.Record, error) {
	return sd.s.Head(context.Background(), k)
}

// Read works like Store.Read.
func (sd *Stepped) Read(k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return sd.s.Read(context.Background(), k)
}

// The Each method lists all records of a partition in one atomic step.
func (sd *Stepped) Each(part int, yield func(e inventory.Entry) error) error {
	return sd.s.List(context.Background(), part, func(int) bool { return true }, yield)
}

// Failed returns the error that made the store refuse writes, or nil if the store has not failed.
func (sd *Stepped) Failed() error { return sd.s.m.failed }

// Put works like Store.Put.
func (sd *Stepped) Put(k key.Key, epoch uint64, rec register.Record, done func(error)) {
	it, err := sd.s.newPutItem(context.Background(), k, epoch, rec)
	if err != nil {
		done(&register.NotWrittenError{Cause: err})
		return
	}
	sd.write(pendingCall{it, done})
}

// Discard works like Store.Discard.
func (sd *Stepped) Discard(part int, epoch uint64, done func(error)) {
	if sd.s.Generation(part) >= epoch {
		done(nil)
		return
	}
	sd.write(pendingCall{&item{Entry: journal.Entry{Kind: journal.Discard, Part: part, Gen: uint32(epoch)}, ctx: context.Background()}, done})
}

// Generation works like Store.Generation.
func (sd *Stepped) Generation(part int) uint64 { return sd.s.Generation(part) }

// Purge works like Store.Purge.
func (sd *Stepped) Purge(k key.Key, ballot register.Stamp, done func(error)) {
	sd.write(pendingCall{sd.s.newPurgeItem(context.Background(), k, ballot), func(err error) { done(ignoreNothingToPurge(err)) }})
}

// Clear works like Store.Clear.
func (sd *Stepped) Clear(k key.Key, done func(error)) { sd.Purge(k, register.Stamp{}, done) }

// RaiseCeiling works like Store.RaiseCeiling.
func (sd *Stepped) RaiseCeiling(t register.Time, done func(error)) {
	sd.write(pendingCall{&item{Entry: journal.Entry{Kind: journal.Ceiling, Ceiling: t}, ctx: context.Background()}, done})
}

// Stage works like Store.Stage, but even a short value becomes a file. This lets a simulation test staging without
// large values.
func (sd *Stepped) Stage(id register.Stamp, body io.Reader) (register.Value, error) {
	return sd.s.stageFile(context.Background(), id, body)
}

// Unstage works like Store.Unstage.
func (sd *Stepped) Unstage(v register.Value) { sd.s.Unstage(v) }

// write queues a call's item, or holds it back while the journal has no room.
func (sd *Stepped) write(c pendingCall) {
	c.it.done = make(chan error, 1)
	wait, err := sd.s.enqueue(context.Background(), c.it)
	switch {
	case err != nil:
		c.done(sd.s.abandonItem(c.it, err))
	case wait != nil:
		sd.blocked = append(sd.blocked, c)
	default:
		sd.queued = append(sd.queued, c)
	}
}

// deliverResults delivers the available results, and retries the calls that waited for room.
func (sd *Stepped) deliverResults() {
	for i := 0; i < len(sd.queued); i++ {
		c := sd.queued[i]
		select {
		case err := <-c.it.done:
			sd.queued = slices.Delete(sd.queued, i, i+1)
			i--
			c.done(err)
		default:
		}
	}
	blocked := sd.blocked
	sd.blocked = nil
	for _, c := range blocked {
		sd.write(c)
	}
}

// NextBatch collects the queued items into one journal batch. The returned function writes the batch and makes it
// durable. Only one batch can be under way.
func (sd *Stepped) NextBatch() (run func(), ok bool) {
	b, ok := sd.s.m.nextBatch()
	if !ok {
		return nil, false
	}
	buf := journal.EncodeBatch(nil, sd.s.m.state.salt, b.header, b.entries())
	return func() {
		_, err := sd.s.writeBatch(b, buf)
		sd.s.finishBatch(b, int64(len(buf)), err)
		sd.deliverResults()
	}, true
}

// NextFile dequeues the next key file to be written; the returned function writes it.
func (sd *Stepped) NextFile() (run func(), ok bool) {
	job, ok := sd.s.m.nextFile(false)
	if !ok {
		return nil, false
	}
	return func() {
		sd.s.finishFile(job, sd.s.writeFile(job))
		sd.deliverResults()
	}, true
}

// NextCheckpointStep selects the next step of a checkpoint, if one is due. The returned function carries the step out
// and reports whether the checkpoint is complete.
func (sd *Stepped) NextCheckpointStep() (run func() (done bool), ok bool) {
	st, ok := sd.s.m.nextStep()
	if !ok {
		return nil, false
	}
	return func() bool {
		err := sd.s.executeStep(st)
		sd.s.finishStep(st, err)
		sd.deliverResults()
		return st.phase == phaseDropping && err == nil
	}, true
}

// RequestCheckpoint requests a checkpoint even if the journal is not full.
func (sd *Stepped) RequestCheckpoint() { sd.s.m.requestCheckpoint() }

// CleanUp removes one obsolete file or folder. It returns false if there was none.
func (sd *Stepped) CleanUp() bool {
	more, _ := sd.s.cleanUpNext()
	sd.deliverResults()
	return more
}

// A Task is a long operation of a Stepped: a scrub (a check of all key files), a listing, or a MarkDamage or
// ClearSuspect call. It pauses before it lists a folder or opens a file, and while it waits for its own journal entry.
// The simulation may run any other step during a pause.
type Task struct {
	stepped *Stepped
	next    func() (struct{}, bool)
	stop    func()
	yield   func(struct{}) bool
	stopped bool
}

// newTask starts the given work. The callback receives the work's result, unless the Task is stopped first.
func (sd *Stepped) newTask(work func(t *Task) error, done func(error)) *Task {
	t := &Task{stepped: sd}
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		if err := work(t); !t.stopped {
			done(err)
		}
	})
	return t
}

// Step runs the Task until its next pause. It returns false when the work is done.
func (t *Task) Step() bool {
	t.stepped.running = t
	_, more := t.next()
	t.stepped.running = nil
	return more
}

// Stop abandons the work. Call it before dropping an unfinished Task.
func (t *Task) Stop() {
	t.stopped = true
	t.stop()
}

// pause pauses the Task. An error means that the work must end.
func (t *Task) pause() error {
	if t.stopped || !t.yield(struct{}{}) {
		t.stopped = true
		return register.ErrStopped
	}
	return nil
}

// write queues an item and pauses until a batch has made it durable.
func (t *Task) write(_ context.Context, it *item) error {
	return t.await(func(done func(error)) { t.stepped.write(pendingCall{it, done}) })
}

func (t *Task) await(begin func(done func(error))) (result error) {
	waiting := true
	begin(func(err error) { result, waiting = err, false })
	for waiting {
		if err := t.pause(); err != nil {
			return err
		}
	}
	return result
}

// pausingFS is the file system of a Stepped. It pauses the running Task before each Open and Walk.
type pausingFS struct {
	vfs.FS
	stepped *Stepped
}

func (p pausingFS) pause() error {
	if p.stepped.running == nil {
		return nil
	}
	return p.stepped.running.pause()
}

func (p pausingFS) Open(name string) (vfs.File, error) {
	if err := p.pause(); err != nil {
		return nil, err
	}
	return p.FS.Open(name)
}

func (p pausingFS) Walk(dir string, yield func(name string) error) error {
	if err := p.pause(); err != nil {
		return err
	}
	return p.FS.Walk(dir, yield)
}

// Scrub returns a Task that runs one scrub pass. The pass checks each leaf (the stored hash of a group of keys) against
// the files of those keys. The pass works in slices, each a range of leaves. It calls beforeSlice before each slice,
// and afterSlice once the slice's findings are durable. afterSlice receives a function that reports whether a leaf was
// checked in that slice. Concurrent changes can make a leaf impossible to check.
func (sd *Stepped) Scrub(beforeSlice func(part int), afterSlice func(part int, conclusive func(leaf int) bool), done func(error)) *Task {
	return sd.newTask(func(t *Task) error {
		sc := &scrubber{s: sd.s, write: t.write}
		defer func() {
			if sc.slice != nil {
				sc.slice.close()
			}
		}()
		for {
			if sc.slice == nil {
				beforeSlice(sc.part)
				if err := sc.beginSlice(); err != nil {
					return err
				}
			}
			a, from := sc.slice, sc.leaf
			sliceDone, passDone, err := sc.step(context.Background(), nil)
			if err != nil {
				return err
			}
			if sliceDone && !a.discarded {
				afterSlice(a.part, func(leaf int) bool { return from <= leaf && leaf < sc.endLeaf && !a.inconclusive[leaf] })
			}
			if passDone {
				return nil
			}
		}
	}, done)
}

// MarkDamage returns a Task that marks one copy as damaged in the journal. Reads put the damaged copies that they
// find into a queue, and the Task marks the first one. MarkDamage returns false if the queue is empty.
func (sd *Stepped) MarkDamage() (*Task, bool) {
	if len(sd.s.toMark) == 0 {
		return nil, false
	}
	return sd.newTask(func(t *Task) error {
		sd.s.markNextDamaged(context.Background(), t.write)
		return nil
	}, func(error) {}), true
}

// List works like Store.List. The callback receives the entries sorted by key.
func (sd *Stepped) List(part int, wanted func(leaf int) bool, done func([]inventory.Entry, error)) *Task {
	var list []inventory.Entry
	return sd.newTask(func(*Task) error {
		return sd.s.List(context.Background(), part, wanted, func(e inventory.Entry) error {
			list = append(list, e)
			return nil
		})
	}, func(err error) {
		slices.SortFunc(list, func(a, b inventory.Entry) int { return cmp.Or(cmp.Compare(a.Key, b.Key), a.Ballot.Compare(b.Ballot)) })
		done(list, err)
	})
}

// ClearSuspect works like Store.ClearSuspect. It calls onTrusted at the moment when the leaf becomes trusted again.
func (sd *Stepped) ClearSuspect(leafID inventory.LeafID, listedAt time.Time, onTrusted func(), done func(error)) *Task {
	return sd.newTask(func(t *Task) error {
		write := func(_ context.Context, it *item) error {
			return t.await(func(done func(error)) {
				t.stepped.write(pendingCall{it, func(err error) {
					if err == nil && it.Kind == journal.ClearSuspect {
						onTrusted()
					}
					done(err)
				}})
			})
		}
		return sd.s.clearSuspect(context.Background(), leafID, listedAt, write)
	}, done)
}

// Scan works like Store.Scan.
func (sd *Stepped) Scan(r inventory.ScanRequest) (inventory.Scan, error) { return sd.s.Scan(r) }

// MaintainIndex returns a Task that builds, merges and checks the index until no such work is due, or a step fails or
// asks for a pause. Only one such Task may be under way.
func (sd *Stepped) MaintainIndex() *Task {
	return sd.newTask(func(t *Task) error {
		sd.indexer.write = t.write
		for {
			if more, pause := sd.indexer.step(context.Background()); !more || pause > 0 {
				return nil
			}
			if err := t.pause(); err != nil {
				return err
			}
		}
	}, func(error) {})
}

// Damaged works like Store.Damaged.
func (sd *Stepped) Damaged(yield func(k key.Key) bool) { sd.s.Damaged(yield) }

// Suspects works like Store.Suspects.
func (sd *Stepped) Suspects() []inventory.LeafID { return sd.s.Suspects() }

// IsSuspect works like Store.IsSuspect.
func (sd *Stepped) IsSuspect(leafID inventory.LeafID) bool { return sd.s.IsSuspect(leafID) }

// AllSuspects returns all suspect leaves: those found not to match their files. Unlike Suspects, it includes leaves
// that became suspect too recently to be repaired.
func (sd *Stepped) AllSuspects() []inventory.LeafID { return sd.s.m.state.trust.suspectLeaves() }

// IsUntrusted reports whether the copy of a key is untrusted, because it is marked as damaged or its leaf is suspect.
func (sd *Stepped) IsUntrusted(k key.Key) bool {
	hash, part := sd.s.cfg.Locate(k)
	return sd.s.m.state.trust.untrustedReason(part, hash, k) != ""
}

// Leaf returns the digest leaf that covers a key.
func (sd *Stepped) Leaf(k key.Key) inventory.LeafID {
	hash, part := sd.s.cfg.Locate(k)
	return inventory.LeafID{Partition: part, Leaf: leafOf(hash)}
}

// IsWrittenBack reports whether a key has no pending writes: all have reached both the journal and the key's file.
func (sd *Stepped) IsWrittenBack(k key.Key) bool { return sd.s.m.slots[k] == nil }

// Digest works like Store.Digest.
func (sd *Stepped) Digest(part int) []uint64 { return sd.s.Digest(part) }

// Status works like Store.Status.
func (sd *Stepped) Status() Status { return sd.s.Status() }
