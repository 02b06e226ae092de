package observe

import (
	"testing"
	"time"
)

// Spans are exported with wall times. The test repeats often enough for interrupts to fall between two reads of a clock.
func TestStopwatchIsNotBackdatedTooFar(t *testing.T) {
	for range 1_000_000 {
		parent := time.Now()
		if early := parent.UnixNano() - startStopwatch().began().UnixNano(); early > 0 {
			t.Fatalf("the stopwatch began %d ns before a time that was read earlier", early)
		}
	}
}
