package repair

import (
	"testing"
	"time"
)

// A busyNode simulates a node whose clients' p99 latency depends on its repair speed. A speed is a multiple of the base
// rate limits for a busy node.
type busyNode struct {
	governor
	now       time.Time
	safeSpeed float64       // highest speed that does not affect client latency
	slowP99   time.Duration // p99 latency of writes at higher speeds; 0 means that writes hang
}

const (
	readP99  = 10 * time.Millisecond
	writeP99 = 30 * time.Millisecond
)

func newBusyNode(safeSpeed float64, slowP99 time.Duration) *busyNode {
	n := &busyNode{now: time.Unix(1_000_000_000, 0).Truncate(pauseInterval).Add(pauseDuration), safeSpeed: safeSpeed, slowP99: slowP99}
	n.p99 = func() (reads, writes time.Duration) {
		switch paused := n.now.Sub(n.now.Truncate(pauseInterval)) <= pauseDuration; {
		case paused || n.speed <= n.safeSpeed:
			return readP99, writeP99
		case n.slowP99 == 0:
			return readP99, 0
		}
		return readP99, n.slowP99
	}
	return n
}

// run simulates repair for the given duration, and returns the mean speed and the longest wait. If throttled is set,
// the governor is told that its limits are delaying repairs.
func (n *busyNode) run(length time.Duration, throttled bool) (speed float64, longest time.Duration) {
	const step = 20 * time.Millisecond
	keys, until := 0.0, n.now.Add(length)
	for n.now.Before(until) {
		l, wait := n.limits(n.now, throttled)
		keys, longest = keys+l.keys*step.Seconds(), max(longest, wait)
		n.now = n.now.Add(max(wait, step))
	}
	return keys / keysPerSecondBusy / length.Seconds(), longest
}

func TestBusyNodeRepairsFasterUntilClientsNotice(t *testing.T) {
	const dutyCycle = 1 - float64(pauseDuration)/float64(pauseInterval)
	for _, tc := range []struct {
		name               string
		safeSpeed          float64
		slowP99            time.Duration
		throttled          bool
		minSpeed, maxSpeed float64 // expected range of the long-run mean speed
	}{
		{"latency is unaffected", speedMax, 0, true, 0.98 * speedMax, speedMax},
		{"latency doubles above speed 4", 4, 2 * writeP99, true, 2.5, 4},
		{"writes hang above speed 4", 4, 0, true, 2.5, 4},
		{"latency doubles at any speed", 0, 2 * writeP99, true, 1, 1},
		{"latency rises only slightly", 0, writeP99 * 5 / 4, true, 0.98 * speedMax, speedMax},
		{"the limits delay no repair", speedMax, 0, false, 1, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := newBusyNode(tc.safeSpeed, tc.slowP99)
			if first, _ := n.run(pauseInterval-pauseDuration, tc.throttled); first > 1.01 {
				t.Errorf("the speed is %.2f before the baseline latency is measured, want at most 1", first)
			}
			n.run(pauseInterval, tc.throttled)
			speed, longest := n.run(10*pauseInterval, tc.throttled)
			if speed /= dutyCycle; speed < tc.minSpeed*0.99 || speed > tc.maxSpeed*1.01 {
				t.Errorf("the mean speed is %.2f, want %v to %v", speed, tc.minSpeed, tc.maxSpeed)
			}
			if longest > pauseDuration {
				t.Errorf("repair paused for %v, want at most pauseDuration", longest)
			}
		})
	}
}

func TestGovernorResetsAfterLongIdlePeriod(t *testing.T) {
	n := newBusyNode(speedMax, 0)
	n.run(4*pauseInterval, true)
	n.now = n.now.Add(time.Hour)
	if l, _ := n.limits(n.now, true); l.keys != keysPerSecondBusy || n.baseline != (p99s{}) {
		t.Errorf("after an idle hour: %v keys a second, baseline p99 %v; want the base rate and no baseline", l.keys, n.baseline)
	}
}

func TestLatencySpikeDoesNotRaiseBaseline(t *testing.T) {
	var g governor
	for _, tc := range []struct{ measured, want time.Duration }{
		{10, 10}, {200, 10}, {12, 12}, {0, 0}, {200, 200}, {15, 15}, {20, 15}, {30, 20},
	} {
		if g.updateBaseline(p99s{0, tc.measured}); g.baseline != (p99s{0, tc.want}) {
			t.Errorf("after a pause with a p99 of %v, the baseline is %v, want %v", tc.measured, g.baseline, tc.want)
		}
	}
}
