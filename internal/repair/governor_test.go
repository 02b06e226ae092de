package repair

import (
	"testing"
	"time"
)

// A busyNode simulates a node whose clients' p99 latency depends on its repair speed. A speed is a multiple of the base
// rate limits for a busy node.
type busyNode struct {
	governor
	now     time.Time
	allows  float64       // highest speed that does not affect client latency
	noticed time.Duration // p99 latency of writes at higher speeds; 0 means that writes hang
}

const (
	readP99  = 10 * time.Millisecond
	writeP99 = 30 * time.Millisecond
)

func newBusyNode(allows float64, noticed time.Duration) *busyNode {
	n := &busyNode{now: time.Unix(1_000_000_000, 0).Truncate(pauseEvery).Add(pauseFor), allows: allows, noticed: noticed}
	n.p99 = func() (reads, writes time.Duration) {
		switch paused := n.now.Sub(n.now.Truncate(pauseEvery)) <= pauseFor; {
		case paused || n.speed <= n.allows:
			return readP99, writeP99
		case n.noticed == 0:
			return readP99, 0
		}
		return readP99, n.noticed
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
	const working = 1 - float64(pauseFor)/float64(pauseEvery)
	for _, tc := range []struct {
		name        string
		allows      float64
		noticed     time.Duration
		tight       bool
		least, most float64 // expected range of the long-run mean speed
	}{
		{"latency is unaffected", speedMax, 0, true, 0.98 * speedMax, speedMax},
		{"latency doubles above speed 4", 4, 2 * writeP99, true, 2.5, 4},
		{"writes hang above speed 4", 4, 0, true, 2.5, 4},
		{"latency doubles at any speed", 0, 2 * writeP99, true, 1, 1},
		{"latency rises only slightly", 0, writeP99 * 5 / 4, true, 0.98 * speedMax, speedMax},
		{"the limits delay no repair", speedMax, 0, false, 1, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := newBusyNode(tc.allows, tc.noticed)
			if first, _ := n.run(pauseEvery-pauseFor, tc.tight); first > 1.01 {
				t.Errorf("the speed is %.2f before the baseline latency is measured, want at most 1", first)
			}
			n.run(pauseEvery, tc.tight)
			speed, longest := n.run(10*pauseEvery, tc.tight)
			if speed /= working; speed < tc.least*0.99 || speed > tc.most*1.01 {
				t.Errorf("the mean speed is %.2f, want %v to %v", speed, tc.least, tc.most)
			}
			if longest > pauseFor {
				t.Errorf("repair paused for %v, want at most pauseFor", longest)
			}
		})
	}
}

func TestGovernorForgetsWhatItKnewBeforeALongRest(t *testing.T) {
	n := newBusyNode(speedMax, 0)
	n.run(4*pauseEvery, true)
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
		if g.learn(p99s{0, tc.measured}); g.baseline != (p99s{0, tc.want}) {
			t.Errorf("after a pause with a p99 of %v, the baseline is %v, want %v", tc.measured, g.baseline, tc.want)
		}
	}
}
