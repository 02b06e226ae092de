package repair

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/ring"
)

const (
	speedMax   = 128  // upper limit of governor.speed; few idle nodes are faster
	speedCreep = 1.25 // factor by which the speed grows where doubling is likely to hurt
	// Repair slows down when the clients' p99 latency exceeds its baseline by more than this factor. The goal is a p99
	// below twice the baseline. maxSlowdown is less than 2 because the governor reacts with a delay.
	maxSlowdown = 1.5
	// The speed may double while the slowdown is at most this factor.
	harmlessSlowdown = 1.25
	// A speed that caused this slowdown is approached slowly the next time. A smaller slowdown is often just noise.
	harmfulSlowdown = 1.8

	// Few but long requests keep a node busy, yet never give a p99. Once a pause has brought no baseline either, the
	// speed creeps up to blindSpeedMax.
	blindSpeedMax = 8
	blindAfter    = pauseInterval + 2*windowLength

	loadInterval = 500 * time.Millisecond // interval at which a node that repairs asks its peers for their load
	loadAgeMax   = 3 * time.Second        // an older report of load is ignored
	// adjustDelay is the time after a window's end by which all nodes have reported their latency in that window.
	adjustDelay = pollInterval + loadInterval
)

// A governor adapts the rate of repair to the latency of clients, on this node and on its peers. An idle node that is
// being filled must not flood busy sources. The governor raises the rate as long as every p99 stays near its baseline.
// If one rises too far, the governor halves the rate.
//
// If no busy node knows its slowdown, the rate falls back to the base rates, keysPerSecondBusy and bytesPerSecondBusy.
// These are so low that few clients notice the repair. See also blindSpeedMax.
//
// A governor reads no clock and is not safe for concurrent use.
type governor struct {
	busy       map[ring.NodeID]loadReport // the latest reports of busy nodes, including this one
	speed      float64                    // multiplier for the base rates; 0 is treated as 1
	tooFast    float64                    // the speed that last caused harmfulSlowdown
	throttled  bool                       // the speed has delayed repair since it was last adjusted
	measuredAt time.Time                  // when the slowdown was last known, or when there was no load or no work
	window     time.Time                  // the window of latency in which the speed was last adjusted
}

type loadReport struct {
	at       time.Time
	slowdown float64
}

// report notes a node's load.
func (g *governor) report(now time.Time, node ring.NodeID, l inventory.Load) {
	if !l.Busy {
		delete(g.busy, node)
		return
	}
	if g.busy == nil {
		g.busy = map[ring.NodeID]loadReport{}
	}
	g.busy[node] = loadReport{now, l.Slowdown}
}

// currentSpeed returns the multiplier for the base rates, or 0 if no node is busy.
func (g *governor) currentSpeed(now time.Time) float64 {
	for _, report := range g.busy {
		if now.Sub(report.at) <= loadAgeMax {
			return max(g.speed, 1)
		}
	}
	return 0
}

// tick adjusts the speed once per window. working says whether there was anything to repair lately.
func (g *governor) tick(now time.Time, working bool) {
	maps.DeleteFunc(g.busy, func(_ ring.NodeID, report loadReport) bool { return now.Sub(report.at) > loadAgeMax })
	window := now.Add(-adjustDelay).Truncate(windowLength)
	if window.Equal(g.window) {
		return
	}
	slowdown := 0.0
	for _, report := range g.busy {
		slowdown = max(slowdown, report.slowdown)
	}
	if slowdown > 0 || !working || len(g.busy) == 0 || g.measuredAt.IsZero() {
		g.measuredAt = now
	}
	switch g.speed = max(g.speed, 1); {
	case !working:
		g.speed, g.tooFast = 1, 0
	case pauseLeft(window.Add(-windowLength)) > 0: // the reports are about a pause, so they say nothing about the speed
	case now.Sub(g.measuredAt) > blindAfter:
		g.speed = min(speedCreep*g.speed, blindSpeedMax)
	case slowdown >= harmfulSlowdown:
		g.speed, g.tooFast = max(g.speed/2, 1), g.speed
	case slowdown == 0 || slowdown > maxSlowdown:
		g.speed = max(g.speed/2, 1)
	case !g.throttled:
	case slowdown <= harmlessSlowdown && (2*g.speed < g.tooFast || g.speed >= g.tooFast):
		g.speed = min(2*g.speed, speedMax)
	default:
		g.speed = min(speedCreep*g.speed, speedMax)
	}
	g.window, g.throttled = window, false
}

// governLoop measures the latency of this node's clients, and adjusts the speed of repair.
func (r *Repairer) governLoop(ctx context.Context) {
	for sleep(ctx, pollInterval) {
		inProgress := r.config.Busy()
		r.mu.Lock()
		now := time.Now()
		r.latency.tick(now, inProgress)
		r.governor.report(now, r.config.Node, r.latency.load())
		r.governor.tick(now, r.working(now))
		r.mu.Unlock()
	}
}

// working reports whether repair has asked for tokens lately, allowing for a pause. The caller holds r.mu.
func (r *Repairer) working(now time.Time) bool {
	return now.Sub(r.workedAt) <= pauseDuration+windowLength
}

// loadLoop asks the peers for their load while this node repairs. Every answer to a DigestRequest reports the load.
func (r *Repairer) loadLoop(ctx context.Context) {
	for sleep(ctx, loadInterval) {
		r.mu.Lock()
		working := r.working(time.Now())
		r.mu.Unlock()
		if working {
			r.askPeers(ctx, r.peerIDs(), inventory.DigestRequest{})
		}
	}
}

// askPeers sends a request to those of the nodes that are up. It returns the answers that come within lookGrace.
func (r *Repairer) askPeers(ctx context.Context, nodes []ring.NodeID, req inventory.DigestRequest) map[ring.NodeID]inventory.Digests {
	ctx, cancel := context.WithTimeout(ctx, lookGrace)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := map[ring.NodeID]inventory.Digests{}
	for _, node := range nodes {
		if !r.isUp(node) {
			continue
		}
		wg.Go(func() {
			if d, err := r.peerDigests(ctx, node, req); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[node] = d
			}
		})
	}
	wg.Wait()
	return answers
}
