package expiry

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

func TestSweepEndsEachKeyOnTime(t *testing.T) {
	for _, tc := range []struct {
		name     string
		step     time.Duration // between two deadlines
		limit    int
		restarts bool
	}{
		{"within the horizon", 2 * time.Second, queueMax, false},
		{"beyond the horizon", time.Minute, queueMax, false},
		{"more than the queue holds", 2 * time.Second, 8, false},
		{"after a restart", 2 * time.Second, queueMax, true},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			const keys = 50
			if r.queue.limit = tc.limit; !tc.restarts {
				r.run()
				r.stored()
			}
			r.put("stays", register.Lifetime{})
			for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(keys) {
				r.put(key.Key(fmt.Sprint(i)), register.Lifetime{TTL: time.Duration(i+1) * tc.step})
			}
			if tc.restarts {
				r.restart()
				r.run()
			}
			pass(sweepInterval)
			for left := keys; left > 0; left-- {
				if pass(tc.step); r.stored() != left || r.queue.len() > tc.limit {
					t.Fatalf("%s: %d keys, %d of them queued; want %d", tc.name, r.stored(), r.queue.len(), left)
				}
			}
		})
	}
}

func TestIndexIsScannedOnlyWhenADeadlineNears(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.put("k", register.Lifetime{TTL: time.Hour})
		r.restart()
		r.run()
		if pass(2 * time.Hour); r.stored() != 0 || r.scans.Load() != 2 {
			t.Errorf("%d keys after %d scans; want one scan at the start and one for the key", r.stored(), r.scans.Load())
		}
	})
}

func TestSweepRepeatsFailedDeletes(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.failDeletes(register.ErrUnreachable)
		r.run()
		r.put("k", aMinute)
		pass(2 * time.Minute)
		if s := r.Status(); s.Overdue != time.Minute || s.Failed < 2 || s.Failed > 13 {
			t.Errorf("got %+v", s)
		}
		r.failDeletes(nil)
		if pass(2 * retryDelay); r.stored() != 0 || r.Status().Overdue != 0 {
			t.Errorf("the key stays: %+v", r.Status())
		}
	})
}

func TestAnotherReplicaTakesOverTheSweep(t *testing.T) {
	for _, tc := range []struct{ after, within time.Duration }{{standby / 2, time.Second}, {2 * standby, horizon}} {
		withRig(t, func(t *testing.T, r *rig) {
			r.standsBy.Store(true)
			r.run()
			r.put("k", aMinute)
			if pass(time.Minute + tc.after); r.stored() != 1 || r.Status().Overdue != 0 {
				t.Fatalf("a replica swept out of turn: %+v", r.Status())
			}
			r.standsBy.Store(false)
			if pass(tc.within); r.stored() != 0 {
				t.Errorf("%+v: the key stays", tc)
			}
		})
	}
}

func TestOlderCopyFromAScanReplacesNoNewerOne(t *testing.T) {
	q, older := newQueue(8), entry{key: "k", ballot: register.Stamp{Time: 1}, deadline: 10}
	q.add(entry{key: "k", ballot: register.Stamp{Time: 2}, deadline: 20})
	q.add(older)
	q.remove(older)
	if due := q.due(20); len(due) != 1 || due[0].deadline != 20 {
		t.Errorf("got %+v", due)
	}
}
