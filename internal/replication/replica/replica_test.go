package replica_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newReplica(store replica.Store, events replica.Events) *replica.Replica {
	return replica.New(replica.Config{Node: 1, Store: store, Epoch: func(key.Key) uint64 { return 1 }, Events: events})
}

// A driver sends messages to a replica as a coordinator would.
type driver struct {
	testing.TB
	*replica.Replica
}

func (d driver) stamp() register.Stamp {
	d.Helper()
	s, err := d.Stamp(context.Background(), 0)
	if err != nil {
		d.Fatal(err)
	}
	return s
}

func (d driver) ask(k key.Key, m register.Message) register.Answer {
	d.Helper()
	m.Epoch = 1
	a, err := d.Ask(context.Background(), k, m)
	if err != nil {
		d.Fatalf("%v of %q: %v", m.Phase, k, err)
	}
	return a
}

func (d driver) prepare(k key.Key, b register.Stamp) register.Answer {
	d.Helper()
	return d.ask(k, register.Message{Phase: register.Prepare, Ballot: b})
}

func valueRecord(b register.Stamp) *register.Record {
	return &register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: register.Value{Length: 1, Inline: []byte("v")}}
}

func (d driver) accept(k key.Key, b register.Stamp) register.Answer {
	d.Helper()
	return d.ask(k, register.Message{Phase: register.Accept, Record: valueRecord(b)})
}

// look asks for the record of k without requesting a promise.
func (d driver) look(k key.Key) register.Answer {
	d.Helper()
	return d.ask(k, register.Message{Phase: register.Look})
}

func TestRoundMakesRecordDurable(t *testing.T) {
	store := &replicatest.Store{}
	d := driver{t, newReplica(store, replica.Events{})}
	b := d.stamp()
	if a := d.prepare("k", b); a.Reply != register.Promised || !a.Record.Ballot.IsZero() {
		t.Fatalf("prepare: got %+v, want Promised with no record", a)
	}
	if a := d.accept("k", b); a.Reply != register.Accepted {
		t.Fatalf("accept: got %+v, want Accepted", a)
	}
	if head, _ := store.Head(t.Context(), "k"); head.Ballot != b {
		t.Errorf("the store holds %v, want %v", head.Ballot, b)
	}
	if a := d.look("k"); a.Reply != register.Shown || a.Record.Ballot != b {
		t.Errorf("look: %+v", a)
	}
	if a := d.prepare("k", b); a.Reply != register.Refused || a.Bound != b {
		t.Errorf("prepare at the accepted ballot: got %+v, want Refused", a)
	}
	if n := store.Calls("Head"); n != 4 {
		t.Errorf("%d calls of Head, want 4: two prepares, one look, and the test's own call", n)
	}
	if s := d.Status(); s.Promises != 0 || s.Waiting != 0 || s.Ceiling != store.Ceiling() || s.Clock < b.Time {
		t.Errorf("status %+v", s)
	}
}

func TestNewerEpochIsRefused(t *testing.T) {
	d := driver{t, newReplica(&replicatest.Store{}, replica.Events{})}
	a, err := d.Ask(t.Context(), "k", register.Message{Phase: register.Look, Epoch: 2})
	if err != nil || a.Reply != register.Stale || a.Epoch != 1 {
		t.Errorf("Ask = %+v, %v; want Stale with epoch 1", a, err)
	}
}

// A message from an older epoch is refused, because the key may have had different replicas in that epoch.
func TestOlderEpochIsRefused(t *testing.T) {
	r := replica.New(replica.Config{Node: 1, Store: &replicatest.Store{}, Epoch: func(key.Key) uint64 { return 3 }})
	for _, m := range []register.Message{{Phase: register.Look}, {Phase: register.Prepare, Ballot: register.Stamp{Time: 1, Node: 2}}, {Phase: register.Accept, Record: valueRecord(register.Stamp{Time: 1, Node: 2})}} {
		m.Epoch = 2
		if a, err := r.Ask(t.Context(), "k", m); err != nil || a.Reply != register.Stale || a.Epoch != 3 {
			t.Errorf("%v in epoch 2: got %+v, %v; want Stale with epoch 3", m.Phase, a, err)
		}
	}
}

// While a request waits, the key may move to new replicas, whose copies lack the request's record. The reply must then
// be Stale.
func TestRequestIsStaleIfEpochChangesMeanwhile(t *testing.T) {
	store := &replicatest.Store{}
	epoch := uint64(1)
	d := driver{t, replica.New(replica.Config{Node: 1, Store: store, Epoch: func(key.Key) uint64 { return epoch }})}
	first, second := d.stamp(), d.stamp()
	d.accept("k", first)
	changeEpochOn := func(method string) {
		epoch = 1
		store.Before = func(_ context.Context, c replicatest.Call) error {
			if c.Method == method {
				epoch = 2
			}
			return nil
		}
	}
	changeEpochOn("Put")
	if a := d.accept("k", second); a.Reply != register.Stale || a.Epoch != 2 {
		t.Errorf("accept: got %+v, want Stale with epoch 2", a)
	}
	changeEpochOn("Head")
	if a := d.look("k"); a.Reply != register.Stale {
		t.Errorf("look: %+v", a)
	}
	changeEpochOn("Read")
	a, body, err := d.Open(t.Context(), "k", register.Message{Phase: register.Look, Epoch: 1})
	if a.Reply != register.Stale || body != nil || err != nil {
		t.Errorf("look with the value: got %+v, %v, %v; want Stale and no body", a, body, err)
	}
}

func TestOnlyDurableStateIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unblockPut := make(chan struct{})
		store := &replicatest.Store{}
		store.Before = func(_ context.Context, c replicatest.Call) error {
			if c.Method == "Put" {
				<-unblockPut
			}
			return nil
		}
		d := driver{t, newReplica(store, replica.Events{})}
		low, mid, high := d.stamp(), d.stamp(), d.stamp()
		answers := make(chan string, 3)
		go func() { answers <- "accept " + d.accept("k", mid).Reply.String() }()
		synctest.Wait()
		go func() {
			a := d.prepare("k", high)
			answers <- "prepare " + a.Reply.String() + " " + a.Record.Ballot.String()
		}()
		go func() { answers <- "accept again " + d.accept("k", mid).Reply.String() }()
		synctest.Wait()
		if a := d.look("k"); !a.Record.Ballot.IsZero() {
			t.Errorf("%v is shown before it is durable", a.Record.Ballot)
		}
		if a := d.prepare("k", low); a.Reply != register.Refused {
			t.Errorf("a prepare with a lower ballot got %v, want Refused", a.Reply)
		}
		if a := d.prepare("another", low); a.Reply != register.Promised {
			t.Errorf("another key's prepare got %v, want Promised", a.Reply)
		}
		synctest.Wait() // each answer about the key wakes the waiting requests, which then queue again
		if w := d.Status().Waiting; w != 2 {
			t.Errorf("%d requests are waiting, want the prepare and the second accept", w)
		}
		select {
		case a := <-answers:
			t.Fatalf("got the answer %q before anything was durable", a)
		default:
		}
		close(unblockPut)
		got := map[string]bool{<-answers: true, <-answers: true, <-answers: true}
		if !got["accept accepted"] || !got["prepare promised "+mid.String()] || !got["accept again accepted"] && !got["accept again refused"] {
			t.Errorf("got answers %v; want the first accept to succeed, the promise to show it, and the second accept answered", got)
		}
		if w := store.Violations(); len(w) > 0 {
			t.Error(w)
		}
	})
}

func TestCancelledRequestStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unblockPut := make(chan struct{})
		store := &replicatest.Store{}
		store.Before = func(_ context.Context, c replicatest.Call) error {
			if c.Method == "Put" {
				<-unblockPut
			}
			return nil
		}
		d := driver{t, newReplica(store, replica.Events{})}
		first, second := d.stamp(), d.stamp()
		go d.accept("k", first)
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() {
			_, err := d.Ask(ctx, "k", register.Message{Phase: register.Accept, Record: valueRecord(second), Epoch: 1})
			done <- err
		}()
		synctest.Wait()
		cancel()
		var notWritten *register.NotWrittenError
		if err := <-done; !errors.Is(err, context.Canceled) || !errors.As(err, &notWritten) {
			t.Errorf("Ask returned %v, want a NotWrittenError that wraps context.Canceled", err)
		}
		close(unblockPut)
		synctest.Wait()
		if s := d.Status(); s.Waiting != 0 || s.Promises != 0 {
			t.Errorf("status %+v", s)
		}
		if a := d.look("k"); a.Record.Ballot != first {
			t.Errorf("look returned %v, want %v", a.Record.Ballot, first)
		}
	})
}

func TestFailedAcceptReportsWhetherItWrote(t *testing.T) {
	for _, tc := range []struct {
		name       string
		fault      error
		wantErr    error
		notWritten bool
	}{
		{"a full disk", register.ErrFull, register.ErrFull, true},
		{"a store that is shutting down", register.ErrStopped, register.ErrStopped, true},
		{"a store that has failed before", register.ErrFailed, register.ErrFailed, true},
		{"cancelled before it was queued", context.Canceled, context.Canceled, true},
		{"the sync of this write failed", &register.UnknownError{Cause: register.ErrFailed}, register.ErrFailed, false},
		{"anything else", io.ErrShortWrite, io.ErrShortWrite, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fault := fmt.Errorf("journal: %w", tc.fault)
			store := &replicatest.Store{Before: func(_ context.Context, c replicatest.Call) error {
				if c.Method == "Put" {
					return fault
				}
				return nil
			}}
			d := driver{t, newReplica(store, replica.Events{})}
			_, err := d.Ask(t.Context(), "k", register.Message{Phase: register.Accept, Record: valueRecord(d.stamp()), Epoch: 1})
			var notWritten *register.NotWrittenError
			if !errors.Is(err, tc.wantErr) || errors.As(err, &notWritten) != tc.notWritten {
				t.Errorf("got error %v; is a NotWrittenError: %v, want %v", err, notWritten != nil, tc.notWritten)
			}
			if n := strings.Count(err.Error(), "outcome unknown"); n > 0 {
				t.Errorf("the replica's error claims an unknown outcome, which only the coordinator can judge: %v", err)
			}
			fault = nil
			if a := d.accept("k", d.stamp()); a.Reply != register.Accepted {
				t.Errorf("accept after the fault ended: got %+v, want Accepted", a)
			}
		})
	}
}

func TestDamagedCopyAnswersOnlyBlindWrites(t *testing.T) {
	store := &replicatest.Store{}
	d := driver{t, newReplica(store, replica.Events{})}
	d.accept("k", d.stamp())
	store.Damage("k")
	var damage *register.DamageError
	for _, m := range []register.Message{
		{Phase: register.Look, Epoch: 1},
		{Phase: register.Prepare, Ballot: d.stamp(), Epoch: 1},
		{Phase: register.Accept, Record: valueRecord(d.stamp()), Epoch: 1},
	} {
		if a, err := d.Ask(t.Context(), "k", m); !errors.As(err, &damage) {
			t.Errorf("%v: got %+v, %v; want a DamageError", m.Phase, a, err)
		}
	}
	b := d.stamp()
	a := d.ask("k", register.Message{Phase: register.Prepare, Ballot: b, Unconditional: true})
	if a.Reply != register.Promised || !a.Damaged || a.Bound.IsZero() {
		t.Fatalf("prepare to overwrite the damaged copy: got %+v, want a promise that reports the damage", a)
	}
	if a := d.accept("k", b); a.Reply != register.Accepted {
		t.Fatalf("accept: got %+v, want Accepted", a)
	}
	if a := d.look("k"); a.Record.Ballot != b {
		t.Errorf("look returned %v, want %v", a.Record.Ballot, b)
	}
	store.Damage("k")
	found := register.MendResult{Epoch: 1, Record: *valueRecord(d.stamp())}
	if err := d.Mend(t.Context(), "k", func(context.Context) (register.MendResult, error) { return found, nil }); err != nil {
		t.Fatal(err)
	}
	if a := d.look("k"); a.Record.Ballot != found.Record.Ballot {
		t.Errorf("after the repair, look returned %v, want %v", a.Record.Ballot, found.Record.Ballot)
	}
}

// Requests for damaged copies run in parallel and change state that all requests share.
func TestDamagedCopiesAreHandledConcurrently(t *testing.T) {
	store := &replicatest.Store{}
	d := driver{t, newReplica(store, replica.Events{})}
	var keys []key.Key
	for i := range 64 {
		k := key.Key(fmt.Sprint("k", i))
		d.accept(k, d.stamp())
		store.Damage(k)
		keys = append(keys, k)
	}
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 100 {
				for _, k := range keys {
					var damage *register.DamageError
					if a, err := d.Ask(t.Context(), k, register.Message{Phase: register.Prepare, Ballot: d.stamp(), Epoch: 1}); !errors.As(err, &damage) {
						t.Errorf("%v: got %+v, %v; want a DamageError", k, a, err)
					}
				}
			}
		})
	}
	wg.Wait()
}

func TestTimeTooFarAheadIsRefused(t *testing.T) {
	d := driver{t, newReplica(&replicatest.Store{}, replica.Events{})}
	ahead := d.stamp()
	ahead.Time = ahead.Time.Add(2 * register.MaxAhead)
	var skew *register.SkewError
	if _, err := d.Ask(t.Context(), "k", register.Message{Phase: register.Prepare, Ballot: ahead, Epoch: 1}); !errors.As(err, &skew) {
		t.Errorf("prepare returned %v, want a SkewError", err)
	}
	if _, err := d.Stamp(t.Context(), ahead.Time); !errors.As(err, &skew) {
		t.Errorf("Stamp returned %v, want a SkewError", err)
	}
	if s := d.stamp(); !s.Less(ahead) {
		t.Errorf("the clock jumped to %v; want it to ignore the refused time", s)
	}
}

func TestConcurrentRoundsKeepTheOrderOfBallots(t *testing.T) {
	const workers, rounds, keys = 8, 60, 3
	store := &replicatest.Store{}
	d := driver{t, newReplica(store, replica.Events{})}
	ctx, cancel := context.WithCancel(t.Context())
	var run, work sync.WaitGroup
	run.Go(func() { _ = d.Run(ctx) })
	var mu sync.Mutex
	newest := map[key.Key]register.Stamp{} // the highest acknowledged ballot of each key
	issued := map[register.Stamp]bool{}
	for w := range workers {
		work.Go(func() {
			for i := range rounds {
				k := key.Key(fmt.Sprint((w + i) % keys))
				b := d.stamp()
				mu.Lock()
				if issued[b] {
					t.Errorf("stamp %v was issued twice", b)
				}
				issued[b] = true
				before := newest[k]
				mu.Unlock()
				a := d.prepare(k, b)
				if a.Reply != register.Promised {
					continue
				}
				if a.Record.Ballot.Less(before) {
					t.Errorf("promise %v of %q shows %v; %v had been acknowledged", b, k, a.Record.Ballot, before)
				}
				if d.accept(k, b).Reply == register.Accepted {
					mu.Lock()
					if newest[k].Less(b) {
						newest[k] = b
					}
					mu.Unlock()
				}
				if a := d.look(k); a.Record.Ballot.Less(before) {
					t.Errorf("%v of %q is shown; %v had been acknowledged", a.Record.Ballot, k, before)
				}
			}
		})
	}
	work.Wait()
	cancel()
	run.Wait()
	if w := store.Violations(); len(w) > 0 {
		t.Error(w)
	}
	for k, b := range newest {
		if a := d.look(k); a.Record.Ballot.Less(b) {
			t.Errorf("%q holds %v; %v was acknowledged", k, a.Record.Ballot, b)
		}
	}
}

func TestCanAnswerNowOnlyFromMemory(t *testing.T) {
	inMemory, onDisk := driver{t, newReplica(&replicatest.Store{}, replica.Events{})}, driver{t, newReplica(&replicatest.Store{
		Before: func(context.Context, replicatest.Call) error { return nil },
	}, replica.Events{})}
	b := inMemory.stamp()
	above := register.Stamp{Time: b.Time.Add(time.Minute), Node: 1}
	for _, tc := range []struct {
		name string
		d    driver
		m    register.Message
		want bool
	}{
		{"look with the record in memory", inMemory, register.Message{Phase: register.Look}, true},
		{"prepare with the record in memory", inMemory, register.Message{Phase: register.Prepare, Ballot: b}, true},
		{"an accept waits for a sync", inMemory, register.Message{Phase: register.Accept, Record: valueRecord(b)}, false},
		{"prepare above the ceiling (the durable bound on ballots) waits for a sync", inMemory, register.Message{Phase: register.Prepare, Ballot: above}, false},
		{"look with an Evidence time may have to raise the ceiling first", inMemory, register.Message{Phase: register.Look, Evidence: above.Time}, false},
		{"look that must read the disk", onDisk, register.Message{Phase: register.Look}, false},
		{"prepare that must read the disk", onDisk, register.Message{Phase: register.Prepare, Ballot: onDisk.stamp()}, false},
	} {
		if got := tc.d.CanAnswerNow("k", tc.m, false); got != tc.want {
			t.Errorf("%s: CanAnswerNow = %v, want the opposite", tc.name, got)
		}
	}
}
