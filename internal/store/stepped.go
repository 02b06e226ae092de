package store

import (
	"cmp"
	"context"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// A Stepped is a Store for simulations, in which one goroutine decides what happens when. It splits the work of Run
// into steps, between which other events may occur. The simulation gets each step as a function and calls it later. The
// step never runs if the simulated process ends first. Methods that would block take a callback instead, and call it as
// soon as the result is known.
//
// A Stepped is not safe for concurrent use. To simulate a crash, drop the Stepped and open its disk again.
type Stepped struct {
	s       *Store
	queued  []call // waiting for their results, oldest first
	kept    []call // waiting for room in the journal
	running *Task  // the Task that Step is running; nil if none
}

// A call pairs a pending journal entry with the callback that receives its result.
type call struct {
	it   *item
	done func(error)
}

// OpenStepped works like Open.
func OpenStepped(cfg Config) (*Stepped, error) {
	d := &Stepped{}
	cfg.FS = pausingFS{cfg.FS, d}
	var err error
	if d.s, err = open(cfg); err != nil {
		return nil, err
	}
	return d, nil
}

// Ceiling works like Store.Ceiling.
func (d *Stepped) Ceiling() register.Time { return d.s.Ceiling() }

// Head works like Store.Head.
func (d *Stepped) Head(k key.Key) (register.Record, error) { return d.s.Head(context.Background(), k) }

// Read works like Store.Read.
func (d *Stepped) Read(k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return d.s.Read(context.Background(), k)
}

// The Each method lists all records of a partition in one atomic step.
func (d *Stepped) Each(part int, yield func(e inventory.Entry) error) error {
	return d.s.List(context.Background(), part, func(int) bool { return true }, yield)
}

// Failed returns the error that made the store refuse writes, or nil if the store has not failed.
func (d *Stepped) Failed() error { return d.s.m.failed }

// Put works like Store.Put.
func (d *Stepped) Put(k key.Key, epoch uint64, rec register.Record, done func(error)) {
	it, err := d.s.entryFor(context.Background(), k, epoch, rec)
	if err != nil {
		done(&register.NothingError{Cause: err})
		return
	}
	d.write(call{it, done})
}

// Discard works like Store.Discard.
func (d *Stepped) Discard(part int, epoch uint64, done func(error)) {
	if d.s.Generation(part) >= epoch {
		done(nil)
		return
	}
	d.write(call{&item{Entry: journal.Entry{Kind: journal.Discard, Part: part, Gen: uint32(epoch)}, ctx: context.Background()}, done})
}

// Generation works like Store.Generation.
func (d *Stepped) Generation(part int) uint64 { return d.s.Generation(part) }

// Purge works like Store.Purge.
func (d *Stepped) Purge(k key.Key, ballot register.Stamp, done func(error)) {
	d.write(call{d.s.purgeFor(context.Background(), k, ballot), func(err error) { done(ignoreNothingToPurge(err)) }})
}

// Clear works like Store.Clear.
func (d *Stepped) Clear(k key.Key, done func(error)) { d.Purge(k, register.Stamp{}, done) }

// RaiseCeiling works like Store.RaiseCeiling.
func (d *Stepped) RaiseCeiling(t register.Time, done func(error)) {
	d.write(call{&item{Entry: journal.Entry{Kind: journal.Ceiling, Ceiling: t}, ctx: context.Background()}, done})
}

// Stage works like Store.Stage, but even a short value becomes a file. This lets a simulation test staging without
// large values.
func (d *Stepped) Stage(id register.Stamp, body io.Reader) (register.Value, error) {
	return d.s.stageFile(context.Background(), id, body)
}

// Unstage works like Store.Unstage.
func (d *Stepped) Unstage(v register.Value) { d.s.Unstage(v) }

// write queues a call's item, or holds it back while the journal has no room.
func (d *Stepped) write(c call) {
	c.it.done = make(chan error, 1)
	wait, err := d.s.enqueue(context.Background(), c.it)
	switch {
	case err != nil:
		c.done(d.s.giveUp(c.it, err))
	case wait != nil:
		d.kept = append(d.kept, c)
	default:
		d.queued = append(d.queued, c)
	}
}

// report delivers the available results, and retries the calls that waited for room.
func (d *Stepped) report() {
	for i := 0; i < len(d.queued); i++ {
		c := d.queued[i]
		select {
		case err := <-c.it.done:
			d.queued = slices.Delete(d.queued, i, i+1)
			i--
			c.done(err)
		default:
		}
	}
	kept := d.kept
	d.kept = nil
	for _, c := range kept {
		d.write(c)
	}
}

// Batch collects the queued items into one journal batch. The returned function writes the batch and makes it durable.
// Only one batch can be under way.
func (d *Stepped) Batch() (do func(), ok bool) {
	b, ok := d.s.m.nextBatch()
	if !ok {
		return nil, false
	}
	buf := journal.EncodeBatch(nil, d.s.m.state.salt, b.header, b.entries())
	return func() {
		_, err := d.s.writeBatch(b, buf)
		d.s.finishBatch(b, int64(len(buf)), err)
		d.report()
	}, true
}

// File dequeues the next key file to be written; the returned function writes it.
func (d *Stepped) File() (do func(), ok bool) {
	job, ok := d.s.m.nextFile(false)
	if !ok {
		return nil, false
	}
	return func() {
		d.s.finishFile(job, d.s.writeFile(job))
		d.report()
	}, true
}

// Checkpoint selects the next step of a checkpoint, if one is due. The returned function carries the step out and
// reports whether the checkpoint is complete.
func (d *Stepped) Checkpoint() (do func() (over bool), ok bool) {
	st, ok := d.s.m.nextStep()
	if !ok {
		return nil, false
	}
	return func() bool {
		err := d.s.executeStep(st)
		d.s.finishStep(st, err)
		d.report()
		return st.phase == phaseDropping && err == nil
	}, true
}

// AskCheckpoint requests a checkpoint even if the journal is not full.
func (d *Stepped) AskCheckpoint() { d.s.m.askCheckpoint() }

// Sweep removes one obsolete file or folder. It returns false if there was none.
func (d *Stepped) Sweep() bool {
	more, _ := d.s.sweepNext()
	d.report()
	return more
}

// A Task is a long operation of a Stepped: a scrub, a listing, or a ClearSuspect call. It pauses before it lists a
// folder or opens a file, and while it waits for its own journal entry. The simulation may run any other step during a
// pause.
type Task struct {
	d       *Stepped
	next    func() (struct{}, bool)
	end     func()
	yield   func(struct{}) bool
	stopped bool
}

// task starts the given work. The callback receives the work's result, unless the Task is stopped first.
func (d *Stepped) task(work func(t *Task) error, done func(error)) *Task {
	t := &Task{d: d}
	t.next, t.end = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		if err := work(t); !t.stopped {
			done(err)
		}
	})
	return t
}

// Step runs the Task until its next pause. It returns false when the work is done.
func (t *Task) Step() bool {
	t.d.running = t
	_, more := t.next()
	t.d.running = nil
	return more
}

// Stop abandons the work. Call it before dropping an unfinished Task.
func (t *Task) Stop() {
	t.stopped = true
	t.end()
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
	return t.await(func(done func(error)) { t.d.write(call{it, done}) })
}

func (t *Task) await(begin func(done func(error))) (result error) {
	waits := true
	begin(func(err error) { result, waits = err, false })
	for waits {
		if err := t.pause(); err != nil {
			return err
		}
	}
	return result
}

// pausingFS is the file system of a Stepped. It pauses the running Task before each Open and Walk.
type pausingFS struct {
	vfs.FS
	d *Stepped
}

func (c pausingFS) pause() error {
	if c.d.running == nil {
		return nil
	}
	return c.d.running.pause()
}

func (c pausingFS) Open(name string) (vfs.File, error) {
	if err := c.pause(); err != nil {
		return nil, err
	}
	return c.FS.Open(name)
}

func (c pausingFS) Walk(dir string, yield func(name string) error) error {
	if err := c.pause(); err != nil {
		return err
	}
	return c.FS.Walk(dir, yield)
}

// Scrub returns a Task that runs one scrub pass. It calls beforeSlice before each slice (range of leaves), and
// afterSlice once the slice's findings are durable. afterSlice receives a function that reports whether the check of a
// leaf was conclusive.
func (d *Stepped) Scrub(beforeSlice func(part int), afterSlice func(part int, conclusive func(leaf int) bool), done func(error)) *Task {
	return d.task(func(t *Task) error {
		c := &scrubber{s: d.s, write: t.write}
		defer func() {
			if c.slice != nil {
				c.slice.close()
			}
		}()
		for {
			if c.slice == nil {
				beforeSlice(c.part)
				if err := c.begin(); err != nil {
					return err
				}
			}
			a, from := c.slice, c.leaf
			sliced, over, err := c.step(context.Background(), nil)
			if err != nil {
				return err
			}
			if sliced && !a.discarded {
				afterSlice(a.part, func(leaf int) bool { return from <= leaf && leaf < c.end && !a.unsure[leaf] })
			}
			if over {
				return nil
			}
		}
	}, done)
}

// MarkDamage returns a Task that takes one damaged copy found by a read, and records the damage in the journal. It
// returns false if no such copy is waiting.
func (d *Stepped) MarkDamage() (*Task, bool) {
	if len(d.s.toMark) == 0 {
		return nil, false
	}
	return d.task(func(t *Task) error {
		d.s.markNextDamaged(context.Background(), t.write)
		return nil
	}, func(error) {}), true
}

// List works like Store.List. The callback receives the entries sorted by key.
func (d *Stepped) List(part int, wanted func(leaf int) bool, done func([]inventory.Entry, error)) *Task {
	var list []inventory.Entry
	return d.task(func(*Task) error {
		return d.s.List(context.Background(), part, wanted, func(e inventory.Entry) error {
			list = append(list, e)
			return nil
		})
	}, func(err error) {
		slices.SortFunc(list, func(a, b inventory.Entry) int { return cmp.Or(cmp.Compare(a.Key, b.Key), a.Ballot.Compare(b.Ballot)) })
		done(list, err)
	})
}

// ClearSuspect works like Store.ClearSuspect. It calls onTrusted at the moment when the leaf becomes trusted again.
func (d *Stepped) ClearSuspect(at inventory.Suspect, listed time.Time, onTrusted func(), done func(error)) *Task {
	return d.task(func(t *Task) error {
		write := func(_ context.Context, it *item) error {
			return t.await(func(done func(error)) {
				t.d.write(call{it, func(err error) {
					if err == nil && it.Kind == journal.ClearSuspect {
						onTrusted()
					}
					done(err)
				}})
			})
		}
		return d.s.clearSuspect(context.Background(), at, listed, write)
	}, done)
}

// Damaged works like Store.Damaged.
func (d *Stepped) Damaged(yield func(k key.Key) bool) { d.s.Damaged(yield) }

// Suspects works like Store.Suspects.
func (d *Stepped) Suspects() []inventory.Suspect { return d.s.Suspects() }

// Doubted works like Store.Doubted.
func (d *Stepped) Doubted(at inventory.Suspect) bool { return d.s.Doubted(at) }

// AllSuspects returns all suspect leaves, including those that Suspects omits because they are not ready for repair.
func (d *Stepped) AllSuspects() []inventory.Suspect { return d.s.m.state.doubts.leaves() }

// Doubts reports whether the copy of a key is untrusted, because it is marked as damaged or its leaf is suspect.
func (d *Stepped) Doubts(k key.Key) bool {
	hash, part := d.s.cfg.Locate(k)
	return d.s.m.state.doubts.untrustedReason(part, hash, k) != ""
}

// Leaf returns the leaf of the digest that a key belongs to.
func (d *Stepped) Leaf(k key.Key) inventory.Suspect {
	hash, part := d.s.cfg.Locate(k)
	return inventory.Suspect{Partition: part, Leaf: leafOf(hash)}
}

// Filed reports whether a key has no writes pending, in the journal or to its file.
func (d *Stepped) Filed(k key.Key) bool { return d.s.m.slots[k] == nil }

// Digest works like Store.Digest.
func (d *Stepped) Digest(part int) []uint64 { return d.s.Digest(part) }

// Status works like Store.Status.
func (d *Stepped) Status() Status { return d.s.Status() }
