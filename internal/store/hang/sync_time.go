package hang

import (
	"context"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// syncTimes holds the times of the latest syncs.
type syncTimes struct {
	mu           sync.Mutex // guards the fields below
	since, ended time.Time  // since is zero unless a sync is under way
	took         [2]time.Duration
}

func (s *syncTimes) begin() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
	return s.since
}

func (s *syncTimes) end(began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since, s.ended = time.Time{}, time.Now()
	s.took = [2]time.Duration{s.took[1], s.ended.Sub(began)}
}

// recent returns the shorter of the last two syncs, or the one under way, and the time since the last.
func (s *syncTimes) recent() (took, idle time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if took = min(s.took[0], s.took[1]); s.since.IsZero() {
		return took, time.Since(s.ended)
	}
	return max(took, time.Since(s.since)), 0
}

const (
	idleSyncInterval = 5 * time.Second
	syncValidFor     = 20 * time.Second // while syncs are slow, the replica raises its ceiling more often than that
)

// SyncTime returns how long a sync takes. One that writes nothing may be quick on a slow disk, so it cannot clear the
// journal's time. It counts only while the journal is idle.
func (d *Detector) SyncTime() time.Duration {
	took, idle := d.syncs.recent()
	if idle > syncValidFor {
		took = 0
	}
	if probed, age := d.idleSyncs.recent(); age < idle && idle >= idleSyncInterval {
		took = max(took, probed)
	}
	return took
}

// TimeIdleSyncs keeps SyncTime current while the journal is idle, until ctx ends. It syncs the named file, and writes
// nothing. The kernel reports an error only once, so nothing may depend on that file being durable.
func (d *Detector) TimeIdleSyncs(ctx context.Context, fsys vfs.FS, name string) {
	for sleep.For(ctx, idleSyncInterval) == nil {
		if _, idle := d.syncs.recent(); idle < idleSyncInterval {
			continue
		}
		if f, err := fsys.Open(name); err == nil {
			began := d.idleSyncs.begin()
			_ = f.Sync()
			d.idleSyncs.end(began)
			f.Close()
		}
	}
}
