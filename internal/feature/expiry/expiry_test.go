package expiry

import (
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/register"
)

var aMinute = register.Lifetime{TTL: time.Minute}

func anyRecord(*register.Record) error { return nil }

func TestReadDeletesADueKey(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", aMinute)
		pass(time.Minute - time.Millisecond)
		if !r.get("k") {
			t.Fatal("the key ended early")
		}
		pass(time.Millisecond)
		if rec, _, err := r.Read(t.Context(), "k", true); err != nil || rec.Present() || r.stored() != 1 {
			t.Fatalf("an eventual read must hide the key and delete nothing: %+v, %v", rec, err)
		}
		if r.get("k") {
			t.Fatal("the key outlived its ttl")
		}
		r.skew.Store(int64(-time.Hour))
		if r.get("k") {
			t.Fatal("the key came back with a slower clock")
		}
	})
}

func TestWriteThatOvertakesTheDeleteStays(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", aMinute)
		pass(time.Minute)
		r.beforeWrite = func() { r.put("k", aMinute) }
		if !r.get("k") || r.stored() != 1 {
			t.Fatal("the read took the new version for gone")
		}
	})
}

func TestReadersShareOneDelete(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", aMinute)
		pass(time.Minute)
		r.beforeWrite = func() { _ = sleep.For(t.Context(), time.Second) }
		var readers sync.WaitGroup
		for range 20 {
			readers.Go(func() { r.get("k") })
		}
		if readers.Wait(); r.deletes != 1 || r.Status().ExpiredByReads != 1 {
			t.Errorf("%d deletes, %+v", r.deletes, r.Status())
		}
	})
}

func TestReadWhoseDeleteHasNoOutcomeIsUnavailable(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", aMinute)
		pass(time.Minute)
		r.failDeletes(&register.UnknownError{Cause: io.EOF})
		_, _, err := r.Read(t.Context(), "k", false)
		if _, ok := errors.AsType[*UnavailableError](err); !ok || errors.Is(err, io.EOF) {
			t.Errorf("got %v", err)
		}
	})
}

func TestDueKeyCanBeCreatedAnew(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", aMinute)
		change := register.Change{Kind: register.Data, Condition: register.Condition{IfNoneMatch: register.Tags{Sent: true, Any: true}}}
		for _, want := range []error{register.ErrPrecondition, nil} {
			pass(30 * time.Second)
			if _, err := r.Write(t.Context(), "k", change, strings.NewReader(""), 0); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

func TestRenewalKeepsTheValueOfAWriteThatOvertakesIt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", aMinute)
		r.beforeWrite = func() {
			change := register.Change{Kind: register.Data, Lifetime: aMinute, Metadata: []register.Field{{Name: register.ContentType, Value: "a/b"}}}
			_, _ = r.Write(t.Context(), "k", change, strings.NewReader("new"), 3)
		}
		_, err := Renew(t.Context(), r, "k", register.Lifetime{}, anyRecord)
		if rec := r.records["k"]; err != nil || string(rec.Value.Inline) != "new" || rec.MediaType() != "a/b" || rec.Deadline() != 0 {
			t.Errorf("got %+v, %v", rec, err)
		}
	})
}

func TestDueKeyCannotBeRenewed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", aMinute)
		pass(time.Minute)
		if _, err := Renew(t.Context(), r, "k", aMinute, anyRecord); !errors.Is(err, ErrAbsent) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRefusedCreationsKeepNoLockAlive(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.run()
		r.put("lock", register.Lifetime{TTL: time.Minute, Renew: true})
		pass(45 * time.Second)
		create := register.Change{Kind: register.Data, Condition: register.Condition{IfNoneMatch: register.Tags{Sent: true, Any: true}}}
		if _, err := r.Write(t.Context(), "lock", create, strings.NewReader("me"), 2); !errors.Is(err, register.ErrPrecondition) {
			t.Fatalf("a second holder got %v", err)
		}
		if pass(20 * time.Second); r.stored() != 0 {
			t.Error("the lock is still held")
		}
	})
}

func TestReadsRenewOnlyInTheSecondHalf(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.run()
		r.put("renewed", register.Lifetime{TTL: time.Minute, Renew: true})
		r.put("plain", aMinute)
		for range 10 {
			pass(20 * time.Second)
			r.get("plain")
			if !r.get("renewed") {
				t.Fatal("a key that is read has ended")
			}
		}
		pass(0)
		if s := r.Status(); s.Renewed != 5 || r.stored() != 1 {
			t.Errorf("%d keys, %+v; want 1 key and 5 renewals", r.stored(), s)
		}
		if pass(time.Minute + time.Second); r.stored() != 0 {
			t.Error("the key stays without reads")
		}
	})
}
