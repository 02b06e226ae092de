package repair

import "time"

const (
	// governor.speed multiplies the repair rate of a node that is busy with client requests. At its upper limit,
	// speedMax, a busy node may copy as many bytes per second as an idle node.
	speedMax  = 8
	speedStep = 1 // added to governor.speed when client latency is normal and the rate limits have delayed repair
	// Repair slows down when the clients' p99 latency exceeds its baseline by more than this factor. The goal is a p99
	// below twice the baseline. maxSlowdown is less than 2 because the governor reacts with a delay.
	maxSlowdown    = 1.5
	adjustInterval = 2 * time.Second
	pauseInterval  = 30 * time.Second // from the beginning of one pause to the next
	pauseDuration  = 2 * time.Second  // long enough for a few hundred client operations
	// pauseGrace is the first part of a pause. Repairs in progress can finish during this time, before latency is
	// measured.
	pauseGrace = 500 * time.Millisecond
)

// p99s holds the p99 latency of client reads and writes, in that order. 0 means unknown.
type p99s [2]time.Duration

// A governor adapts a busy node's rate of repair to the latency of clients. It pauses repair regularly to measure the
// clients' baseline p99. Between pauses, it raises the rate as long as the p99 stays near the baseline. If the p99
// rises too far, the governor halves the rate.
//
// All nodes pause at the same wall-clock time, because one node's repair also loads the other nodes and would distort
// their measurements. If the p99 or its baseline is unknown, the rate falls back to the base limits, keysPerSecondBusy
// and bytesPerSecondBusy. These limits are so low that few clients notice the repair.
type governor struct {
	p99        func() (reads, writes time.Duration) // returns the latencies since its last call
	speed      float64                              // multiplier for a busy node's base limits; 0 is treated as 1
	baseline   p99s                                 // the lower of the p99s measured in the last two pauses
	latest     p99s                                 // latency measured in the latest pause
	adjustedAt time.Time                            // when speed was last set
	pausedAt   time.Time                            // when the baseline measurement began; zero outside a pause
}

// limits returns the current rate limits. During a pause, it instead returns how long to wait before calling again. The
// argument "throttled" is true if the limits have recently delayed any repair.
func (g *governor) limits(now time.Time, throttled bool) (_ rateLimits, wait time.Duration) {
	if g.idle(now) { // after an idle period, the measurements are out of date
		*g = governor{p99: g.p99, adjustedAt: now}
		g.p99()
	}
	switch since := now.Sub(now.Truncate(pauseInterval)); {
	case since < pauseGrace:
		return rateLimits{}, pauseGrace - since
	case since < pauseDuration:
		if g.pausedAt.IsZero() {
			g.pausedAt = now
			g.p99()
		}
		return rateLimits{}, pauseDuration - since
	}
	switch {
	case !g.pausedAt.IsZero():
		reads, writes := g.p99()
		if now.Sub(g.pausedAt) > 2*pauseDuration { // the measurement ran far beyond the pause
			reads, writes = 0, 0
		}
		g.updateBaseline(p99s{reads, writes})
		g.pausedAt, g.adjustedAt = time.Time{}, now
	case now.Sub(g.adjustedAt) >= adjustInterval:
		switch slowdown := g.slowdown(); {
		case slowdown == 0 || slowdown > maxSlowdown:
			g.speed /= 2
		case throttled:
			g.speed += speedStep
		}
		g.adjustedAt = now
	}
	g.speed = min(max(g.speed, 1), speedMax)
	return rateLimits{keys: g.speed * keysPerSecondBusy, bytes: g.speed * bytesPerSecondBusy}, 0
}

// updateBaseline records the p99 latencies measured during a pause. The lower of the last two measurements becomes the
// baseline, so a single latency spike cannot raise it.
func (g *governor) updateBaseline(measured p99s) {
	for i := range measured {
		g.baseline[i] = measured[i]
		if prev := g.latest[i]; prev > 0 && measured[i] > 0 {
			g.baseline[i] = min(prev, measured[i])
		}
	}
	g.latest = measured
}

// slowdown divides the p99 of reads and of writes by their baselines, and returns the higher ratio. It skips reads or
// writes if they have no baseline, and returns 0 (unknown) if it skips both. It also returns 0 if there is a baseline
// but no current p99. A missing p99 means that too few requests have finished, perhaps because they hang.
func (g *governor) slowdown() (worst float64) {
	reads, writes := g.p99()
	for i, measured := range (p99s{reads, writes}) {
		if g.baseline[i] > 0 && measured == 0 {
			return 0
		}
		if g.baseline[i] > 0 {
			worst = max(worst, float64(measured)/float64(g.baseline[i]))
		}
	}
	return worst
}

// idle reports whether more than pauseInterval+pauseDuration has passed since the governor last evaluated latency.
func (g *governor) idle(now time.Time) bool {
	return now.Sub(g.adjustedAt) > pauseInterval+pauseDuration
}
