package repair

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
)

// Copying has one rule for its clients. While they are served slowly, on this node or on a peer, it rests for the first
// half of each period. So it never stops. All nodes rest at the same wall-clock time, because each loads the others.
const (
	restPeriod = 2 * time.Second
	restAfter  = restPeriod + restPeriod/2 // how long a report of slow clients counts
)

// slowLoad says that clients are served slowly. An earlier release then copies at its lowest rate. It reports the same
// when its own requests hang. Its smaller slowdowns are relative to its usual latency, and count for nothing here.
var slowLoad = inventory.Load{Busy: true, Slowdown: 100}

// restLoop notes whether clients are served slowly. While this node copies, it also asks its peers: every answer to a
// DigestRequest has the load.
func (r *Repairer) restLoop(ctx context.Context) {
	for sleep.For(ctx, restPeriod) == nil {
		load := inventory.Load{}
		if r.config.Slow() {
			load = slowLoad
		}
		r.noteLoad(load)
		r.mu.Lock()
		r.load = load
		working := time.Since(r.workedAt) < restAfter
		r.mu.Unlock()
		if working {
			r.askPeers(ctx, r.peerIDs(), inventory.DigestRequest{})
		}
	}
}

func (r *Repairer) noteLoad(l inventory.Load) {
	if l.Busy && l.Slowdown >= slowLoad.Slowdown {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.restsUntil = time.Now().Add(restAfter)
	}
}

// restLeft returns how much longer copying rests now. The caller holds r.mu.
func (r *Repairer) restLeft(now time.Time) time.Duration {
	if now.After(r.restsUntil) {
		return 0
	}
	return max(restPeriod/2-now.Sub(now.Truncate(restPeriod)), 0)
}
