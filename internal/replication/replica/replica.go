// Package replica serves requests for the copies of keys that this node holds.
//
// Each key is a register that several replicas hold (package register). This package implements one such replica. It
// applies the rules of register.Acceptor to each message from a local or remote coordinator, and carries out the
// resulting steps on the store. A replica's answers reflect only durable state. Package register decides what may be
// promised or accepted, and which request must wait. Those rules need no goroutines, real clock or real disk, so a
// simulation can run them too.
//
// A message may carry a record without the value's bytes. Usually the local copy has the same version (Record.Version),
// and therefore already has the bytes. If not, the replica fetches the bytes from another replica that has the version,
// verifies them and stores them.
//
// The ceiling is a time that is kept on disk. The node promises and generates only ballots below the ceiling. Ballots
// come from the node's hybrid clock, so this package keeps that clock too. Run keeps the ceiling a few seconds ahead of
// the clock, so that requests rarely wait for a higher ceiling. A node without requests does not raise the ceiling, and
// so writes nothing.
//
// The floor is the time at or below which the replica refuses all ballots.
//
// A key's turn is a per-key lock that serializes the requests for that key.
package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/store/hang"
)

const waitingMax = 16 << 10 // requests that may wait for their key's turn

// Config configures a Replica.
type Config struct {
	Node  ring.NodeID // this node's number
	Store Store
	Disk  *hang.Detector // watches the store's disk; may be nil
	// Epoch returns the epoch of the key's replica set, according to this node's ring table. As long as Epoch returns
	// 0, the replica serves no requests for the key.
	Epoch func(k key.Key) uint64
	// OnNewerEpoch is called when a message names a newer epoch than this node knows. It must be quick, and may be nil.
	OnNewerEpoch func(epoch uint64)
	// Fetch returns another node's copy of k and its bytes, if that copy has the given version. The caller closes body.
	// If Fetch is nil, the replica fetches nothing.
	Fetch     func(ctx context.Context, from ring.NodeID, k key.Key, version register.Stamp) (rec register.Record, body io.ReadCloser, err error)
	Distance  func(node ring.NodeID) int // Fetch goes to the node with the lowest first; may be nil
	WallClock func() time.Time           // reads the wall clock; defaults to time.Now
	Events    Events
}

// A Replica is this node's replica of every key that the node holds. It is safe for concurrent use.
type Replica struct {
	node         ring.NodeID
	store        Store
	epoch        func(key.Key) uint64
	onNewerEpoch func(uint64) // never nil
	fetch        func(context.Context, ring.NodeID, key.Key, register.Stamp) (register.Record, io.ReadCloser, error)
	distance     func(ring.NodeID) int
	disk         *hang.Detector
	events       Events
	uploads      uploads
	fetches      *semaphore.Weighted // see fetchesMax

	active       atomic.Bool               // a request has arrived since Run last raised the ceiling; if false, Run does not raise it
	ceilingSem   chan struct{}             // held by the goroutine that raises the ceiling; capacity 1
	slowPeer     chan struct{}             // see NoteSlowPeer; capacity 1
	ceilingStuck atomic.Bool               // the latest attempt to raise the ceiling has failed
	raiseTook    atomic.Int64              // how long the latest raise of the ceiling took
	raisingSince atomic.Pointer[time.Time] // nil unless the ceiling is being raised
	purging      atomic.Bool               // tombstones are being removed
	lead         atomic.Int64              // see Status.Lead

	mu       sync.Mutex // guards the fields below; never held during I/O
	wall     wallClock
	clock    register.Clock
	used     register.Time // the latest time that was generated, or asked about, since the start
	stored   register.Time // see ClockReport.Stored
	acceptor *register.Acceptor
	raised   chan struct{}             // closed, and replaced, when the ceiling has been raised
	turns    map[key.Key]chan struct{} // a channel for each key with waiters; closed when the key's turn is released
	waiting  int                       // requests that wait for a turn; at most waitingMax
}

// New makes the replica of a node that has just started: its clock and floor begin at the durable ceiling.
func New(c Config) *Replica {
	ceiling := c.Store.Ceiling()
	if c.OnNewerEpoch == nil {
		c.OnNewerEpoch = func(uint64) {}
	}
	if c.WallClock == nil {
		c.WallClock = time.Now
	}
	return &Replica{
		node:         c.Node,
		store:        c.Store,
		epoch:        c.Epoch,
		onNewerEpoch: c.OnNewerEpoch,
		fetch:        c.Fetch,
		distance:     c.Distance,
		disk:         c.Disk,
		uploads:      uploads{ended: map[register.Stamp]chan struct{}{}, waiting: map[key.Key]func(bool){}},
		fetches:      semaphore.NewWeighted(fetchesMax),
		wall:         wallClock{system: c.WallClock},
		events:       c.Events,
		slowPeer:     make(chan struct{}, 1),
		raised:       make(chan struct{}),
		ceilingSem:   make(chan struct{}, 1),
		clock:        register.NewClock(c.Node, ceiling),
		acceptor:     register.NewAcceptor(ceiling),
		turns:        map[key.Key]chan struct{}{},
	}
}

// Ask answers one message about k. It returns when the answer is final and durable. Cancelling ctx ends the wait, but
// does not abort an accept that was already passed to the store. An error means that there is no answer. Errors:
// *register.DamageError; register.ErrOverload; *register.SkewError; *register.NotWrittenError if it is certain that no
// record was written; errors of the store or ctx.
func (r *Replica) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	return r.ask(ctx, k, m, nil)
}

// Open answers a Look message (a read that promises nothing), as Ask does. If the record in the answer is Present, Open
// also returns its value as body. The caller closes body. As with Ask, the record is durable.
//
// If Open finds no record because a tombstone was purged, that tombstone is at or below Answer.Floor. This holds
// because a purge waits until the floor has passed the tombstone, and Open reads the floor after the record.
func (r *Replica) Open(ctx context.Context, k key.Key, m register.Message) (a register.Answer, body io.ReadSeekCloser, err error) {
	a, err = r.ask(ctx, k, m, &body)
	return a, body, err
}

// CanAnswerNow reports whether m, a Look or a Prepare, will probably be answered at once. Such a message needs no
// goroutine of its own. The result is true only if the record is in memory. If withValue is set, the value must be in
// memory too. For a Prepare, the key's turn must also be free, and the ballot must be below the ceiling.
func (r *Replica) CanAnswerNow(k key.Key, m register.Message, withValue bool) bool {
	if m.Phase > register.Prepare || m.Evidence != 0 { // a Survey's Look may have to wait for a higher ceiling
		return false
	}
	if _, inMemory := r.store.Peek(k, withValue); !inMemory || m.Phase == register.Look {
		return inMemory
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acceptor.CanPrepareNow(string(k), m.Ballot.Time)
}

// RecentlyWritten reports whether the local copy of k is being written, or was written within the given duration. It
// does not read the disk.
func (r *Replica) RecentlyWritten(k key.Key, window time.Duration) bool {
	ballot, _ := r.store.Peek(k, false)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.acceptor.Promised(string(k)).IsZero() {
		return true // a write in progress counts no matter when it began, since disks may be slow
	}
	return !ballot.IsZero() && r.clock.Time(r.wall.now()) < ballot.Time.Add(window)
}

// ask answers a message. If body is not nil and the key's record is loaded, ask sets *body to a reader of the record's
// bytes.
func (r *Replica) ask(ctx context.Context, k key.Key, m register.Message, body *io.ReadSeekCloser) (register.Answer, error) {
	if localEpoch := r.epoch(k); m.Epoch != localEpoch {
		return r.staleAnswer(localEpoch, m.Epoch), nil
	}
	if err := r.admit(m.Time()); err != nil {
		return register.Answer{}, refusal(m.Phase, err)
	}
	r.markActive()
	q := r.acceptor.Begin(string(k), m)
	if err := r.process(ctx, k, &q, body, nil); err != nil {
		return register.Answer{}, fmt.Errorf("%v: %w", m.Phase, err)
	}
	// The request may have waited, and the key's replicas may have changed meanwhile. A new replica may have copied the
	// partition before this request stored its record, and so may lack that record. After such a change, the answer
	// must therefore not count towards a quorum.
	if localEpoch := r.epoch(k); localEpoch != m.Epoch {
		if body != nil && *body != nil {
			(*body).Close()
			*body = nil
		}
		return r.staleAnswer(localEpoch, m.Epoch), nil
	}
	answer := q.Answer()
	if answer.Reply == register.Shown && m.Evidence != 0 {
		r.mu.Lock()
		answer.Clock = r.clock.Time(r.wall.now())
		r.mu.Unlock()
	}
	if answer.Reply == register.Refused && r.events.Refused != nil {
		r.events.Refused(ctx, m.Phase, answer.Bound)
	}
	return answer, nil
}

// refusal returns the error for a message that the replica has not begun to process.
func refusal(phase register.Phase, cause error) error {
	if _, skewed := errors.AsType[*register.SkewError](cause); phase == register.Accept && !skewed {
		return &register.NotWrittenError{Cause: cause}
	}
	return cause
}

// staleAnswer answers a message whose epoch differs from this node's epoch for the key.
func (r *Replica) staleAnswer(localEpoch, msgEpoch uint64) register.Answer {
	if msgEpoch > localEpoch {
		r.onNewerEpoch(msgEpoch)
	}
	return register.Answer{Reply: register.Stale, Epoch: localEpoch}
}

var errReplicasChanged = errors.New("the key's replicas have changed, so all replicas must confirm the tombstone again before it is purged")

// process carries out the request's steps. For a Mend request, it calls gather to run the Paxos round that repairs the
// damaged copy.
func (r *Replica) process(ctx context.Context, k key.Key, q *register.Request, body *io.ReadSeekCloser, gather func(context.Context) error) error {
	for {
		step, turn := r.step(k, q)
		var err error
		switch step {
		case register.Done:
			return nil
		case register.AwaitTurn:
			err = r.awaitTurn(ctx, k, q.Message.Phase, q.Message.Unconditional, turn)
		case register.RaiseCeiling:
			err = r.raiseCeiling(ctx, q.Message.Time(), true)
		case register.LoadRecord:
			err = r.load(ctx, k, q, body)
		case register.StoreRecord:
			err = r.put(ctx, k, q)
		case register.UnlinkRecord:
			if err = errReplicasChanged; r.epoch(k) == q.Message.Epoch {
				err = reportStored(q, r.store.Purge(ctx, k, q.Message.Ballot))
			}
		case register.GatherRecord:
			err = gather(ctx)
		case register.ClearRecord:
			err = reportStored(q, r.store.Clear(ctx, k))
		}
		if err != nil {
			r.failRequest(k, q)
			if q.Message.Phase == register.Accept && step != register.StoreRecord {
				err = &register.NotWrittenError{Cause: err} // the store has not received the record
			}
			return err
		}
	}
}

// step asks the request what to do next. If the request must wait, step also returns a channel that is closed when the
// key's turn is released. The channel is nil if too many requests are already waiting.
func (r *Replica) step(k key.Key, q *register.Request) (step register.Step, turn chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	step = q.Step()
	switch step {
	case register.Done, register.GatherRecord:
		r.wake(k)
	case register.AwaitTurn:
		if r.waiting >= waitingMax {
			return step, nil
		}
		r.waiting++
		if turn = r.turns[k]; turn == nil {
			turn = make(chan struct{})
			r.turns[k] = turn
		}
	}
	return step, turn
}

func (r *Replica) failRequest(k key.Key, q *register.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.Fail()
	r.wake(k)
}

// wake lets all requests that wait for k's turn try again. There are few such requests, since each coordinator sends
// only one request per key at a time.
func (r *Replica) wake(k key.Key) {
	if turn := r.turns[k]; turn != nil {
		delete(r.turns, k)
		close(turn)
	}
}

func (r *Replica) awaitTurn(ctx context.Context, k key.Key, phase register.Phase, overwrite bool, turn chan struct{}) error {
	if turn == nil {
		return register.ErrOverload
	}
	if phase == register.Prepare {
		defer time.AfterFunc(yieldAfter, func() { r.uploads.interrupt(k, overwrite) }).Stop()
	}
	began := time.Now()
	var err error
	select {
	case <-turn:
	case <-ctx.Done():
		err = ctx.Err()
	}
	r.mu.Lock()
	r.waiting--
	r.mu.Unlock()
	if r.events.Waited != nil {
		r.events.Waited(ctx, phase, time.Since(began))
	}
	return err
}

func (r *Replica) load(ctx context.Context, k key.Key, q *register.Request, body *io.ReadSeekCloser) error {
	var newest register.Record
	var err error
	if body == nil {
		newest, err = r.store.Head(ctx, k)
	} else {
		newest, *body, err = r.store.Read(ctx, k)
	}
	if err == nil {
		q.Loaded(newest)
		return nil
	}
	if _, damaged := errors.AsType[*register.DamageError](err); !damaged || !r.reportUnreadable(q) {
		return err
	}
	return nil
}

// reportUnreadable reports to the request that the copy is damaged, and returns whether the request continues.
func (r *Replica) reportUnreadable(q *register.Request) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return q.Unreadable()
}

// Forget drops what the acceptor has cached about the records of keys that the store has discarded. Promises for those
// keys stay binding.
func (r *Replica) Forget(discarded func(k key.Key) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.acceptor.Forget(func(k string) bool { return discarded(key.Key(k)) })
}

// Read returns this node's newest durable copy of k and, if it is Present, its bytes. The caller closes body. The copy
// proves nothing about other replicas. Errors: *register.DamageError, register.ErrHung.
func (r *Replica) Read(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, err error) {
	if _, inMemory := r.store.Peek(k, true); inMemory && r.disk.Err() == nil {
		return r.store.Read(ctx, k)
	}
	type opened struct {
		rec  register.Record
		body io.ReadSeekCloser
	}
	o, err := hang.Call(r.disk, func() (o opened, err error) {
		o.rec, o.body, err = r.store.Read(ctx, k)
		return o, err
	}, func(o opened) {
		if o.body != nil {
			o.body.Close()
		}
	})
	return o.rec, o.body, err
}

// Stage reads a value's bytes from body and holds them for a later write. The write refers to the bytes by id, which
// must be a new stamp. size is the expected length, or -1 if unknown. Errors: register.ErrFull, register.ErrFailed,
// those of body.
func (r *Replica) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	if size < 0 || size > register.InlineMax {
		defer r.uploads.begin(id)()
	}
	if err := r.Unfit(); err != nil {
		return register.Value{}, err
	}
	return r.store.Stage(ctx, id, body, size)
}

// Unstage discards a staged value. It does nothing if the value was accepted. On a hung disk it leaves the value to
// expire. If the value's upload has not begun, no accept will wait for it.
func (r *Replica) Unstage(v register.Value) {
	if !v.Stage.IsZero() {
		r.uploads.begin(v.Stage)()
	}
	if r.disk.Err() == nil {
		r.store.Unstage(v)
	}
}

// Status describes the replica at this moment.
func (r *Replica) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	wall := r.wall.now()
	now := r.clock.Time(wall)
	return Status{
		Clock:    now,
		Ahead:    max(now.Wall().Sub(wall), 0),
		Floor:    r.acceptor.Floor(),
		Ceiling:  r.acceptor.Ceiling(),
		Promises: r.acceptor.Promises(),
		Proven:   r.acceptor.Proven(),
		Waiting:  r.waiting,

		Lead:        time.Duration(r.lead.Load()),
		IgnoredStep: r.wall.ignored,

		CeilingStuck: r.ceilingStuck.Load(),
	}
}
