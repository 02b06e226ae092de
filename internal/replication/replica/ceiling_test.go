package replica_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// These tests cover a replica's two bounds on ballot times. The ceiling is a durable upper bound on every ballot that
// the replica has promised, accepted or issued. The floor is the time at or below which it refuses all ballots.

func TestStampsLieBelowDurableCeiling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		d := driver{t, newReplica(store, replica.Events{})}
		for range 20 {
			if s := d.stamp(); s.Time >= store.Ceiling() {
				t.Fatalf("stamp %v is not below the ceiling %v", s, store.Ceiling())
			}
			time.Sleep(time.Second)
		}
	})
}

func TestRestartKeepsPromisesAndOrderOfStamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		d := driver{t, newReplica(store, replica.Events{})}
		promised := d.stamp()
		d.prepare("k", promised)
		last := d.stamp()
		restarted := driver{t, newReplica(store.Crash(), replica.Events{})}
		if a := restarted.accept("k", promised); a.Reply != register.Refused {
			t.Errorf("an accept that might break a promise made before the restart: got %+v, want Refused", a)
		}
		s := restarted.stamp()
		if !last.Less(s) {
			t.Errorf("stamp %v after a restart, want one above %v", s, last)
		}
		if a := restarted.prepare("k", s); a.Reply != register.Promised {
			t.Errorf("prepare: got %+v, want Promised", a)
		}
	})
}

func TestCeilingIsRaisedAheadOnlyWhileBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		waited := 0
		d := driver{t, newReplica(store, replica.Events{CeilingRaised: func(_ register.Time, _ time.Duration, onDemand bool, _ error) {
			if onDemand {
				waited++
			}
		}})}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- d.Run(ctx) }()
		time.Sleep(time.Hour + time.Millisecond) // a tick at the moment of the first request could raise the ceiling for it
		if n := store.Calls("RaiseCeiling"); n != 0 {
			t.Errorf("an idle node raised its ceiling %d times", n)
		}
		for range 600 {
			b := d.stamp()
			d.prepare("k", b)
			d.accept("k", b)
			time.Sleep(100 * time.Millisecond)
		}
		if waited != 1 {
			t.Errorf("a busy node waited for its ceiling %d times, want only the first time", waited)
		}
		if n := store.Calls("RaiseCeiling"); n < 10 || n > 30 {
			t.Errorf("a minute's work raised the ceiling %d times, want about 20", n)
		}
		n := store.Calls("RaiseCeiling")
		time.Sleep(time.Hour)
		if more := store.Calls("RaiseCeiling") - n; more > 2 {
			t.Errorf("the ceiling was raised %d times in an idle hour, want at most 2", more)
		}
		if s := d.Status(); s.Floor > s.Ceiling || s.Clock.Wall().Sub(s.Floor.Wall()) > time.Hour+time.Minute {
			t.Errorf("status %+v", s)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestPromisesBelowFloorAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := driver{t, newReplica(&replicatest.Store{}, replica.Events{})}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go d.Run(ctx)
		b := d.stamp()
		d.prepare("k", b)
		if s := d.Status(); s.Promises != 1 {
			t.Fatalf("status %+v, want 1 promise", s)
		}
		for range 2 * int(register.PromiseWindow/time.Second) {
			d.stamp()
			time.Sleep(time.Second)
		}
		if s := d.Status(); s.Promises != 0 || s.Floor <= b.Time {
			t.Errorf("status %+v, want the floor above %v", s, b)
		}
		if a := d.accept("k", b); a.Reply != register.Refused {
			t.Errorf("an accept below the floor: got %+v, want Refused", a)
		}
	})
}

// Other nodes may have purged records below their floors. A restart must not lower this node's floor below theirs.
func TestRaisedFloorSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		d := driver{t, newReplica(store, replica.Events{})}
		old := d.stamp()
		floor := old.Time.Add(time.Minute)
		if err := d.RaiseFloor(t.Context(), floor); err != nil || d.Floor() != floor {
			t.Errorf("the floor is %v, want %v: %v", d.Floor(), floor, err)
		}
		if a := d.prepare("k", old); a.Reply != register.Refused {
			t.Errorf("a prepare below the floor: got %+v, want Refused", a)
		}
		if restarted := newReplica(store.Crash(), replica.Events{}); restarted.Floor() < floor {
			t.Errorf("after a restart the floor is %v, want at least %v", restarted.Floor(), floor)
		}
		if err := d.RaiseFloor(t.Context(), floor.Add(-time.Second)); err != nil || d.Floor() != floor {
			t.Errorf("the floor fell to %v: %v", d.Floor(), err)
		}
		skew := &register.SkewError{}
		if err := d.RaiseFloor(t.Context(), floor.Add(30*24*time.Hour)); !errors.As(err, &skew) || d.Floor() != floor {
			t.Errorf("RaiseFloor to a month ahead returned %v; want a SkewError and an unchanged floor", err)
		}
	})
}

func TestReplicaWorksAfterWallClockIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replicatest.Store{}
		ahead := register.TimeOf(time.Now().Add(30 * 24 * time.Hour))
		if err := store.RaiseCeiling(t.Context(), ahead); err != nil {
			t.Fatal(err)
		}
		d := driver{t, newReplica(store, replica.Events{})}
		b := d.stamp()
		if a := d.prepare("k", b); a.Reply != register.Promised {
			t.Errorf("prepare: got %+v, want Promised", a)
		}
		if a := d.accept("k", b); a.Reply != register.Accepted {
			t.Errorf("accept: got %+v, want Accepted", a)
		}
	})
}

func TestFailedCeilingPreventsPromises(t *testing.T) {
	errStore := errors.New("no room for the ceiling")
	store := &replicatest.Store{Before: func(_ context.Context, c replicatest.Call) error {
		if c.Method == "RaiseCeiling" {
			return errStore
		}
		return nil
	}}
	d := driver{t, newReplica(store, replica.Events{})}
	if _, err := d.Stamp(t.Context(), 0); !errors.Is(err, errStore) {
		t.Errorf("Stamp returned %v, want the store's error", err)
	}
	b := register.Stamp{Time: register.TimeOf(time.Now()), Node: 2}
	if _, err := d.Ask(t.Context(), "k", register.Message{Phase: register.Prepare, Ballot: b, Epoch: 1}); !errors.Is(err, errStore) {
		t.Errorf("prepare returned %v, want the store's error", err)
	}
	if s := d.Status(); s.Promises != 0 {
		t.Errorf("status %+v", s)
	}
}
