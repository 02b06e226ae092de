package hang

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSyncTimeFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New()
		for i, step := range []struct {
			times            *syncTimes
			idle, took, want time.Duration
		}{
			{&d.syncs, 0, time.Second, 0}, // a hiccup
			{&d.syncs, 0, 2 * time.Second, time.Second},
			{&d.idleSyncs, idleSyncInterval, 0, time.Second},
			{&d.idleSyncs, syncValidFor, time.Second, 0},
			{&d.idleSyncs, idleSyncInterval, time.Second, time.Second},
			{&d.syncs, time.Second, 0, 0},
		} {
			time.Sleep(step.idle)
			began := step.times.begin()
			time.Sleep(step.took)
			if got := d.SyncTime(); got < step.took {
				t.Errorf("step %d: %v during a sync that has taken %v", i, got, step.took)
			}
			if step.times.end(began); d.SyncTime() != step.want {
				t.Errorf("step %d: %v, want %v", i, d.SyncTime(), step.want)
			}
		}
	})
}
