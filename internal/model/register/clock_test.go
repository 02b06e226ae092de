package register

import (
	"errors"
	"testing"
	"time"
)

func TestStampsRiseDespiteWallClockChanges(t *testing.T) {
	wall := time.UnixMilli(1_000_000)
	c := NewClock(3, 0)
	last := c.Now(wall)
	if last.Node != 3 || last.Time.Wall() != wall {
		t.Errorf("first stamp is %v, want node 3 and time %v", last, wall)
	}
	for _, step := range []time.Duration{0, time.Millisecond, -time.Hour, -time.Hour, 2 * time.Hour, 0} {
		wall = wall.Add(step)
		s := c.Now(wall)
		if !last.Less(s) {
			t.Errorf("stamp %v follows %v after the wall clock moved by %v; want a higher stamp", s, last, step)
		}
		last = s
	}
}

func TestClockGoesOnSlowlyWhileTheWallClockIsBehind(t *testing.T) {
	wall := time.UnixMilli(1_000_000).Add(100 * 24 * time.Hour)
	c := NewClock(1, 0)
	c.Time(wall.Add(time.Hour))
	first := c.Time(wall)
	for range 100 {
		wall = wall.Add(100 * time.Millisecond)
		c.Time(wall)
	}
	if elapsed := c.Time(wall).Wall().Sub(first.Wall()); elapsed < 4*time.Second || elapsed > 5*time.Second {
		t.Errorf("hybrid time advanced by %v in 10 s, want 4 to 5 s", elapsed)
	}
	before := c.Time(wall)
	if elapsed := c.Time(wall.Add(30 * time.Minute)).Wall().Sub(before.Wall()); elapsed > time.Second {
		t.Errorf("a correction of the wall clock by half an hour moved hybrid time by %v, want at most 1 s", elapsed)
	}
	if now := c.Time(wall.Add(2 * time.Hour)); now != TimeOf(wall.Add(2*time.Hour)) {
		t.Errorf("hybrid time is %v; want it to match the wall clock, which has caught up", now.Wall())
	}
}

func TestClocksDoNotDriveEachOtherAhead(t *testing.T) {
	for _, ahead := range []time.Duration{0, time.Hour} {
		wall := time.UnixMilli(1_000_000)
		clocks := []Clock{NewClock(1, 0), NewClock(2, 0), NewClock(3, 0)}
		remote := TimeOf(wall.Add(ahead))
		for i := range 1000 {
			wall = wall.Add(10 * time.Millisecond)
			c := &clocks[i%3]
			if err := c.Merge(remote, wall); err != nil {
				t.Fatal(err)
			}
			remote = c.Time(wall)
		}
		if lead := remote.Wall().Sub(wall); lead > max(0, ahead-5*time.Second) {
			t.Errorf("hybrid time started %v ahead and is %v ahead after 10 s; want no lead, or at least 5 s less", ahead, lead)
		}
	}
}

func TestClockBeginsAtTheCeiling(t *testing.T) {
	wall := time.UnixMilli(1_000_000)
	ceiling := TimeOf(wall).Add(5 * time.Second)
	c := NewClock(1, ceiling)
	if s := c.Now(wall); s.Time <= ceiling {
		t.Errorf("first stamp after a restart is %v, want it above the saved upper limit %v", s.Time, ceiling)
	}
}

func TestClockPassesMergedTime(t *testing.T) {
	wall := time.UnixMilli(1_000_000)
	for _, tc := range []struct {
		name       string
		ahead      time.Duration
		wantMerged bool
	}{
		{"behind", -time.Hour, true},
		{"a second ahead", time.Second, true},
		{"a day ahead", MaxAhead, true},
		{"more than a day ahead", MaxAhead + time.Second, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := NewClock(1, 0)
			before := c.Now(wall)
			remote := TimeOf(wall.Add(tc.ahead))
			err := c.Merge(remote, wall)
			if skew := (*SkewError)(nil); (err == nil) != tc.wantMerged || err != nil && !errors.As(err, &skew) {
				t.Fatalf("Merge = %v, want success: %v", err, tc.wantMerged)
			}
			s := c.Now(wall)
			if tc.wantMerged && s.Time <= remote {
				t.Errorf("got stamp %v, want it above the merged time %v", s, remote)
			}
			if !tc.wantMerged && s.Time != before.Time+1 {
				t.Errorf("a refused time moved the clock from %v to %v", before, s)
			}
		})
	}
}

func TestOwnTimeIsNotRefusedWhenTheWallClockIsPutBack(t *testing.T) {
	wall := time.UnixMilli(1_000_000).Add(100 * 24 * time.Hour)
	c := NewClock(1, 0)
	own := c.Now(wall)
	if err := c.Merge(own.Time, wall.Add(-90*24*time.Hour)); err != nil {
		t.Errorf("Merge of the clock's own time = %v, want nil", err)
	}
}
