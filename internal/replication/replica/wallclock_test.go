package replica

import (
	"testing"
	"time"
)

func TestWallClockIgnoresOnlyFarStepsAhead(t *testing.T) {
	const day = 24 * time.Hour
	var w wallClock
	for _, step := range []struct {
		name             string
		setting, ignored time.Duration
	}{
		{"an hour ahead", time.Hour, 0},
		{"a month ahead", 30 * day, 30*day - time.Hour},
		{"corrected", 0, 0},
		{"a year back", -365 * day, 0},
		{"corrected again", 0, 0},
		{"just over a day past the highest setting", day + 2*time.Hour, day + 2*time.Hour},
	} {
		if w.observe(step.setting); w.ignored != step.ignored {
			t.Errorf("%s: %v are ignored, want %v", step.name, w.ignored, step.ignored)
		}
	}
}
