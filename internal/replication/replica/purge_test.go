package replica_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

var oneReplica = ring.Set{Epoch: 1, Current: []ring.NodeID{1}}

// deleteAndProve stores a tombstone for k and returns its ballot. It also sends the replica the proof: the message that
// all replicas hold the tombstone. Only such a proven tombstone may be purged.
func (d driver) deleteAndProve(k key.Key) register.Stamp {
	d.Helper()
	b := d.stamp()
	d.prepare(k, b)
	d.ask(k, register.Message{Phase: register.Accept, Record: &register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Tombstone}})
	survey := register.NewSurvey(oneReplica, b.Time)
	for _, m := range survey.Outbox() {
		survey.Deliver(m.To, d.ask(k, m))
	}
	proof := survey.Proof()
	if len(proof) != 1 {
		d.Fatalf("got %d proof messages, want 1", len(proof))
	}
	if a := d.ask(k, proof[0]); a.Reply != register.Accepted {
		d.Fatalf("purge: got %+v, want Accepted", a)
	}
	return b
}

// A proven tombstone is purged once the floor has passed it. The floor is the time at or below which the replica
// refuses all ballots.
func TestProvenTombstonesArePurgedBelowFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		d := driver{t, newReplica(store, replica.Events{})}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- d.Run(ctx) }()
		first := d.deleteAndProve("k")
		d.deleteAndProve("again")
		if a := d.look("k"); a.Record.Ballot != first || !a.Proven {
			t.Errorf("before the purge is due: got %+v, want the proven tombstone", a)
		}
		rewriteBallot := d.stamp()
		d.prepare("again", rewriteBallot)
		d.accept("again", rewriteBallot)
		for range 2 * int(register.PromiseWindow/time.Second) {
			d.stamp()
			time.Sleep(time.Second)
		}
		if s := d.Status(); s.Proven != 0 || store.Calls("Purge") != 1 {
			t.Errorf("%d purges, status %+v; want 1 purge and no proven tombstones left", store.Calls("Purge"), s)
		}
		if a := d.look("k"); !a.Record.Ballot.IsZero() {
			t.Errorf("after the purge is due: got %+v, want no record", a)
		}
		if a := d.look("again"); a.Record.Ballot != rewriteBallot {
			t.Errorf("key rewritten after its delete: got %+v, want the new record", a)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A wall clock was hours fast and has been corrected. The hybrid clock never goes back, so it is still hours ahead. The
// replica must purge tombstones without waiting for the wall clock to catch up. Otherwise it would differ from a
// restarted replica, which purges them.
func TestProvenTombstonesArePurgedWhileHybridTimeIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		d := driver{t, newReplica(store, replica.Events{})}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go d.Run(ctx)
		if err := d.Merge(register.TimeOf(time.Now().Add(8 * time.Hour))); err != nil {
			t.Fatal(err)
		}
		d.deleteAndProve("k")
		time.Sleep(3 * register.PromiseWindow)
		if s := d.Status(); s.Proven != 0 || store.Calls("Purge") != 1 {
			t.Errorf("%d purges, status %+v; want 1 purge and no proven tombstones left", store.Calls("Purge"), s)
		}
	})
}

// A proof is valid only in its own epoch. In a later epoch, the key may have new replicas that lack the tombstone.
func TestProofEndsWithItsEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		var epoch atomic.Uint64
		epoch.Store(1)
		d := driver{t, replica.New(replica.Config{Node: 1, Store: store, Epoch: func(key.Key) uint64 { return epoch.Load() }})}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go d.Run(ctx)
		b := d.deleteAndProve("k")
		epoch.Store(2)
		for range 2 * int(register.PromiseWindow/time.Second) {
			d.stamp()
			time.Sleep(time.Second)
		}
		if head, _ := store.Head(ctx, "k"); head.Ballot != b || d.Status().Proven != 0 {
			t.Errorf("the store holds %v and %d tombstones are proven; want the tombstone kept, but no longer proven", head.Ballot, d.Status().Proven)
		}
	})
}

func TestDamagedCopyIsMended(t *testing.T) {
	result := register.MendResult{Epoch: 1, Floor: 1}
	for name, tc := range map[string]struct {
		result     func(b register.Stamp) register.MendResult
		roundErr   error
		wantMended bool
	}{
		"with a record": {result: func(b register.Stamp) register.MendResult {
			return register.MendResult{Epoch: 1, Record: *valueRecord(b)}
		}, wantMended: true},
		"with no record":            {result: func(register.Stamp) register.MendResult { return result }, wantMended: true},
		"the round failed":          {result: func(register.Stamp) register.MendResult { return result }, roundErr: errors.New("no quorum")},
		"result from another epoch": {result: func(register.Stamp) register.MendResult { return register.MendResult{Epoch: 2} }},
	} {
		t.Run(name, func(t *testing.T) {
			store := &replicatest.Store{}
			d := driver{t, newReplica(store, replica.Events{})}
			b := d.stamp()
			d.prepare("k", b)
			d.accept("k", b)
			store.Damage("k")
			want := tc.result(d.stamp())
			err := d.Mend(t.Context(), "k", func(context.Context) (register.MendResult, error) { return want, tc.roundErr })
			if (err == nil) != tc.wantMended {
				t.Fatalf("Mend returned %v; want an error exactly if the round failed or used another epoch", err)
			}
			head, err := store.Head(t.Context(), "k")
			if tc.wantMended && (err != nil || head.Ballot != want.Record.Ballot) || !tc.wantMended && err == nil {
				t.Errorf("Head returned %v, %v; want the round's result after a repair, and an error otherwise", head.Ballot, err)
			}
		})
	}
}

func TestMendOfIntactCopyNeedsNoRound(t *testing.T) {
	d := driver{t, newReplica(&replicatest.Store{}, replica.Events{})}
	if err := d.Mend(t.Context(), "k", func(context.Context) (register.MendResult, error) { panic("unexpected round for an intact copy") }); err != nil {
		t.Error(err)
	}
}

// A purge must stop if the key's replicas change while it waits or reads, because a new replica may lack the tombstone.
func TestPurgeStopsIfReplicasChangeMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		var epoch atomic.Uint64
		epoch.Store(1)
		d := driver{t, replica.New(replica.Config{Node: 1, Store: store, Epoch: func(key.Key) uint64 { return epoch.Load() }})}
		b := d.deleteAndProve("k")
		store.Before = func(_ context.Context, c replicatest.Call) error {
			if c.Method == "Head" { // only the purge reads from now on
				epoch.Store(2)
			}
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go d.Run(ctx)
		time.Sleep(3 * register.PromiseWindow)
		if n := store.Calls("Purge"); n != 0 || epoch.Load() != 2 {
			t.Errorf("%d purges of %v in epoch %d; want no purge, and epoch 2", n, b, epoch.Load())
		}
	})
}
