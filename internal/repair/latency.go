package repair

import (
	"math/bits"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
)

const (
	// Latency is measured in windows. Windows and pauses begin at the same wall-clock time on all nodes, because one
	// node's repair also loads the other nodes.
	windowLength  = 2 * time.Second
	pauseInterval = 30 * time.Second // from the beginning of one pause of repair to the next
	pauseDuration = windowLength     // long enough for a few hundred client operations
	// pauseGrace is the first part of a pause. Repairs in progress can finish during this time, before latency is
	// measured.
	pauseGrace = 500 * time.Millisecond

	// unseenLatency stands for the part of a client's p99 that the coordinator does not measure: network, HTTP and the
	// wait for a processor. Without it, jitter that no client notices would count as a slowdown.
	unseenLatency = time.Millisecond

	baselineWindows = 3   // the baseline is the median of this many windows without repair
	hangSlowdown    = 100 // reported if requests are in progress, but too few finish to measure their latency
)

// pauseLeft returns how much longer busy nodes pause repair, or 0 outside a pause.
func pauseLeft(now time.Time) time.Duration {
	return max(pauseDuration-now.Sub(now.Truncate(pauseInterval)), 0)
}

// p99s holds the p99 latency of client reads and writes, in that order. 0 means unknown.
type p99s [2]time.Duration

// A latencyMonitor tells whether clients keep this node busy, and how much slower than usual they are served. The usual
// latency, or baseline, comes from windows without repair: before repair begins, and during its pauses.
//
// A latencyMonitor reads no clock and is not safe for concurrent use.
type latencyMonitor struct {
	p99       func() (reads, writes time.Duration) // returns the latencies since its last call
	window    time.Time                            // when the current window began
	disturbed bool                                 // repair was at work in the current window
	graceOver bool                                 // the current window is a pause whose grace has ended
	paused    bool                                 // the repair that is under way has had a pause
	samples   uint8                                // the latest samples, one bit each; 1 means a request in progress
	quiet     [2][]time.Duration                   // latest p99s without repair, for reads and for writes
	measured  bool                                 // the latest window had enough requests for a p99
	slowdown  float64                              // in the latest window; 0 if unknown
}

// disturb notes that repair is at work, on this node or on one that depends on it.
func (m *latencyMonitor) disturb() { m.disturbed = true }

// tick must be called every pollInterval. inProgress says whether a client request is in progress now.
func (m *latencyMonitor) tick(now time.Time, inProgress bool) {
	if m.samples <<= 1; inProgress {
		m.samples |= 1
	}
	if window := now.Truncate(windowLength); !window.Equal(m.window) {
		reads, writes := m.p99()
		m.endWindow(p99s{reads, writes})
		m.window, m.disturbed, m.graceOver = window, false, false
	}
	if left := pauseLeft(now); left > 0 && left <= pauseDuration-pauseGrace && !m.graceOver && m.disturbed && m.load().Busy {
		m.p99() // discard what was measured while repair was still at work
		m.graceOver = true
	}
}

func (m *latencyMonitor) endWindow(measured p99s) {
	m.measured, m.slowdown = measured != p99s{} || m.measured && m.graceOver, 0 // the grace shortens a window
	// Repair often begins because a node has returned. That changes the usual latency, too. So the windows from before
	// the repair serve only until the first pause.
	if m.graceOver && !m.paused {
		m.quiet = [2][]time.Duration{}
	}
	m.paused = m.graceOver || m.paused && m.disturbed
	for i, p99 := range measured {
		switch {
		case m.disturbed && !m.graceOver:
		case p99 == 0:
			m.quiet[i] = nil
		default:
			m.quiet[i] = append(m.quiet[i][max(len(m.quiet[i])+1-baselineWindows, 0):], p99)
		}
		switch baseline := m.baseline(i); {
		case baseline == 0:
		case p99 > 0:
			m.slowdown = max(m.slowdown, float64(p99+unseenLatency)/float64(baseline+unseenLatency))
		case m.mostlyInProgress():
			m.slowdown = hangSlowdown
		}
	}
}

// baseline returns the usual p99 of reads (0) or writes (1), or 0 if it is unknown. One spike cannot raise a median.
func (m *latencyMonitor) baseline(i int) time.Duration {
	if len(m.quiet[i]) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(m.quiet[i]))[(len(m.quiet[i])-1)/2]
}

// mostlyInProgress reports whether at least three of the last four samples found a request in progress.
func (m *latencyMonitor) mostlyInProgress() bool { return bits.OnesCount8(m.samples&0b1111) >= 3 }

// load returns what this node reports to governors. A trickle of short requests does not make a node busy: it would
// hold repair at the base rate for ever, because its p99 cannot be measured.
func (m *latencyMonitor) load() inventory.Load {
	return inventory.Load{Busy: m.measured || m.mostlyInProgress(), Slowdown: m.slowdown}
}
