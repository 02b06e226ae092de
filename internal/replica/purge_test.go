package replica_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/replica"
	"github.com/estorajed/estorajed/internal/replica/replicatest"
	"github.com/estorajed/estorajed/internal/ring"
)

var oneSet = ring.Set{Epoch: 1, Current: []ring.NodeID{1}}

// deleted stores a tombstone for k and returns its ballot. It also sends the replica the proof: the message that all
// replicas hold the tombstone. Only such a proven tombstone may be purged.
func (d driver) deleted(k key.Key) register.Stamp {
	d.Helper()
	b := d.stamp()
	d.prepare(k, b)
	d.ask(k, register.Message{Phase: register.Accept, Record: &register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Tombstone}})
	survey := register.NewSurvey(oneSet, b.Time)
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
		first := d.deleted("k")
		d.deleted("again")
		if a := d.look("k"); a.Record.Ballot != first || !a.Proven {
			t.Errorf("before the purge is due: got %+v, want the proven tombstone", a)
		}
		again := d.stamp()
		d.prepare("again", again)
		d.accept("again", again)
		for range 2 * int(register.Window/time.Second) {
			d.stamp()
			time.Sleep(time.Second)
		}
		if s := d.Status(); s.Proven != 0 || store.Calls("Purge") != 1 {
			t.Errorf("%d purges, status %+v; want 1 purge and no proven tombstones left", store.Calls("Purge"), s)
		}
		if a := d.look("k"); !a.Record.Ballot.IsZero() {
			t.Errorf("after the purge is due: got %+v, want no record", a)
		}
		if a := d.look("again"); a.Record.Ballot != again {
			t.Errorf("key rewritten after its delete: got %+v, want the new record", a)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A wall clock was hours fast and has been corrected, so the hybrid clock is still hours ahead. The replica must not
// keep tombstones until the wall clock catches up. If it did, it would differ from a restarted replica, which purges
// them.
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
		d.deleted("k")
		time.Sleep(3 * register.Window)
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
		b := d.deleted("k")
		epoch.Store(2)
		for range 2 * int(register.Window/time.Second) {
			d.stamp()
			time.Sleep(time.Second)
		}
		if head, _ := store.Head(ctx, "k"); head.Ballot != b || d.Status().Proven != 0 {
			t.Errorf("the store holds %v and %d tombstones are proven; want the tombstone kept, but no longer proven", head.Ballot, d.Status().Proven)
		}
	})
}

func TestDamagedCopyIsMended(t *testing.T) {
	found := register.Found{Epoch: 1, Floor: 1}
	for name, tc := range map[string]struct {
		found  func(b register.Stamp) register.Found
		reply  error
		mended bool
	}{
		"with a record":             {found: func(b register.Stamp) register.Found { return register.Found{Epoch: 1, Record: *value(b)} }, mended: true},
		"with no record":            {found: func(register.Stamp) register.Found { return found }, mended: true},
		"the round failed":          {found: func(register.Stamp) register.Found { return found }, reply: errors.New("no quorum")},
		"result from another epoch": {found: func(register.Stamp) register.Found { return register.Found{Epoch: 2} }},
	} {
		t.Run(name, func(t *testing.T) {
			store := &replicatest.Store{}
			d := driver{t, newReplica(store, replica.Events{})}
			b := d.stamp()
			d.prepare("k", b)
			d.accept("k", b)
			store.Damage("k")
			want := tc.found(d.stamp())
			err := d.Mend(t.Context(), "k", func(context.Context) (register.Found, error) { return want, tc.reply })
			if (err == nil) != tc.mended {
				t.Fatalf("Mend returned %v; want an error exactly if the round failed or used another epoch", err)
			}
			head, err := store.Head(t.Context(), "k")
			if tc.mended && (err != nil || head.Ballot != want.Record.Ballot) || !tc.mended && err == nil {
				t.Errorf("Head returned %v, %v; want the round's result after a repair, and an error otherwise", head.Ballot, err)
			}
		})
	}
}

func TestMendOfSoundCopyNeedsNoRound(t *testing.T) {
	d := driver{t, newReplica(&replicatest.Store{}, replica.Events{})}
	if err := d.Mend(t.Context(), "k", func(context.Context) (register.Found, error) { panic("unexpected round for an intact copy") }); err != nil {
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
		b := d.deleted("k")
		store.Before = func(_ context.Context, c replicatest.Call) error {
			if c.Method == "Head" { // only the purge reads from now on
				epoch.Store(2)
			}
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go d.Run(ctx)
		time.Sleep(3 * register.Window)
		if n := store.Calls("Purge"); n != 0 || epoch.Load() != 2 {
			t.Errorf("%d purges of %v in epoch %d; want no purge, and epoch 2", n, b, epoch.Load())
		}
	})
}
