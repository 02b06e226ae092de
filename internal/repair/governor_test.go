package repair

import (
	"testing"
	"time"
)

// A busySource simulates a node whose clients' p99 latency depends on the speed at which an idle peer repairs. A speed
// is a multiple of the base rates.
type busySource struct {
	monitor   latencyMonitor
	governor  governor // the peer's
	now       time.Time
	fastest   float64       // highest speed since the monitor last read the p99
	safeSpeed float64       // highest speed that does not affect client latency
	slowP99   time.Duration // p99 latency of writes at higher speeds; 0 means that writes hang
}

const (
	readP99  = 10 * time.Millisecond
	writeP99 = 30 * time.Millisecond
)

func newBusySource(safeSpeed float64, slowP99 time.Duration) *busySource {
	n := &busySource{now: time.Unix(1_000_000_000, 0).Truncate(pauseInterval).Add(pauseDuration), safeSpeed: safeSpeed, slowP99: slowP99}
	n.monitor.p99 = func() (reads, writes time.Duration) {
		defer func() { n.fastest = 0 }()
		if n.fastest <= n.safeSpeed {
			return readP99, writeP99
		}
		return readP99, n.slowP99
	}
	return n
}

// run simulates the given time, and returns the mean speed outside pauses. If throttled is set, the governor is told
// that its speed is delaying repairs.
func (n *busySource) run(length time.Duration, working, throttled bool) (speed float64) {
	steps := 0.0
	for until := n.now.Add(length); n.now.Before(until); n.now = n.now.Add(pollInterval) {
		n.monitor.tick(n.now, true)
		n.governor.report(n.now, 2, n.monitor.load())
		n.governor.tick(n.now, working)
		if working {
			n.monitor.disturb()
		}
		if working && pauseLeft(n.now) == 0 {
			n.governor.throttled = throttled
			n.fastest = max(n.fastest, n.governor.currentSpeed(n.now))
			speed, steps = speed+n.governor.currentSpeed(n.now), steps+1
		}
	}
	return speed / max(steps, 1)
}

func TestRepairSpeedsUpUntilClientsNotice(t *testing.T) {
	for _, tc := range []struct {
		name               string
		safeSpeed          float64
		slowP99            time.Duration
		throttled          bool
		minSpeed, maxSpeed float64 // expected range of the long-run mean speed
	}{
		{"latency is unaffected", speedMax, 0, true, speedMax, speedMax},
		{"latency doubles above speed 16", 16, 2 * writeP99, true, 6, 16},
		{"writes hang above speed 16", 16, 0, true, 6, 16},
		{"latency doubles at any speed", 0, 2 * writeP99, true, 1, 1},
		{"latency rises only slightly", 0, writeP99 * 5 / 4, true, speedMax, speedMax},
		{"the speed delays no repair", speedMax, 0, false, 1, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := newBusySource(tc.safeSpeed, tc.slowP99)
			n.monitor.disturb()
			if first := n.run(pauseInterval-pauseDuration, true, tc.throttled); first > 1 {
				t.Errorf("the speed is %.2f before the baseline latency is measured, want at most 1", first)
			}
			n.run(pauseInterval, true, tc.throttled)
			if speed := n.run(10*pauseInterval, true, tc.throttled); speed < tc.minSpeed || speed > tc.maxSpeed {
				t.Errorf("the mean speed is %.2f, want %v to %v", speed, tc.minSpeed, tc.maxSpeed)
			}
		})
	}
}

func TestLatencyBeforeARepairIsItsBaseline(t *testing.T) {
	n := newBusySource(speedMax, 0)
	n.run(3*windowLength, false, false)
	if n.run(8*windowLength, true, true); n.governor.speed != speedMax {
		t.Errorf("the speed is %v before the first pause, want it to have doubled up to %v", n.governor.speed, speedMax)
	}
	if n.run(2*windowLength, false, false); n.governor.speed != 1 {
		t.Errorf("the speed is %v after the repair, want the next one to begin at 1", n.governor.speed)
	}
	if speed := n.governor.currentSpeed(n.now.Add(2 * loadAgeMax)); speed != 0 {
		t.Errorf("a peer that has gone silent holds the speed at %v, want no limit", speed)
	}
}

func TestLatencySpikeDoesNotRaiseBaseline(t *testing.T) {
	var m latencyMonitor
	for _, tc := range []struct{ measured, want time.Duration }{
		{10, 10}, {200, 10}, {12, 12}, {0, 0}, {200, 200}, {15, 15}, {20, 20}, {30, 20},
	} {
		if m.endWindow(p99s{0, tc.measured}); m.baseline(1) != tc.want {
			t.Errorf("after a window with a p99 of %v, the baseline is %v, want %v", tc.measured, m.baseline(1), tc.want)
		}
	}
}

func TestTrickleOfRequestsIsNoLoad(t *testing.T) {
	m := latencyMonitor{p99: func() (reads, writes time.Duration) { return 0, 0 }}
	for i := range 100 {
		if m.tick(time.Unix(0, 0).Add(time.Duration(i)*pollInterval), i%3 == 0); m.load().Busy {
			t.Fatal("the node is busy, although it has too few requests for a p99, and mostly none in progress")
		}
	}
}

func TestLoadWithoutAP99DoesNotHoldRepairAtTheBaseRate(t *testing.T) {
	n := newBusySource(speedMax, 0)
	n.monitor.p99 = func() (reads, writes time.Duration) { return 0, 0 }
	n.run(2*pauseInterval, true, true)
	if speed := n.run(pauseInterval, true, true); speed != blindSpeedMax {
		t.Errorf("the mean speed is %v, want %v", speed, blindSpeedMax)
	}
}

// A node that returns takes its share of the writes, which may raise the latency for good. That is not repair's doing.
func TestFirstPauseReplacesTheBaselineFromBeforeARepair(t *testing.T) {
	n := newBusySource(speedMax, 0)
	n.run(3*windowLength, false, false)
	n.monitor.p99 = func() (reads, writes time.Duration) { return 3 * readP99, writeP99 }
	if n.run(pauseInterval+8*windowLength, true, true); n.governor.speed != speedMax {
		t.Errorf("the speed is %v after the first pause, want it to have doubled up to %v", n.governor.speed, speedMax)
	}
}
