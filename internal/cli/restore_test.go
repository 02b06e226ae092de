package cli

import (
	"testing"
	"time"
)

func TestMomentsAreReadAsPeopleTypeThem(t *testing.T) {
	now := time.Date(2030, 6, 15, 12, 0, 0, 0, time.Local)
	morning, inUTC := time.Date(2030, 6, 15, 6, 30, 0, 0, time.Local), time.Date(2030, 6, 15, 6, 30, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"20m": now.Add(-20 * time.Minute), "1w": now.Add(-7 * 24 * time.Hour), "2 hours ago": now.Add(-2 * time.Hour),
		"2030-06-15 06:30": morning, "2030-06-15T06:30:00": morning, "06:30": morning, "6:30": morning, "2030-06-15 06:30:00.250": morning.Add(250 * time.Millisecond),
		"2030-06-15":        time.Date(2030, 6, 15, 0, 0, 0, 0, time.Local),
		"2030-06-15 06:30Z": inUTC, "2030-06-15 06:30:00 UTC": inUTC, "2030-06-15T08:30:00+02:00": inUTC, "2030-06-15 01:30:00 -0500": inUTC,
		"2030-06-15 12:00:00 UTC+05:30": inUTC, "2030-06-15 01:30:00 UTC-05:00": inUTC, // as the page shows them
		"20": {}, "": {}, "15.06.2030": {}, "2030-06-15 06:30 XYZ": {}, "3 months ago": {},
	} {
		if got, err := parseMoment("at", text, now); !got.Equal(want) || (err != nil) != want.IsZero() {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
}

func FuzzMoment(f *testing.F) {
	f.Add("2030-06-15 06:30 +02:00")
	f.Fuzz(func(t *testing.T, text string) {
		if at, err := parseMoment("at", text, time.Now()); err == nil && 1 < at.Year() && at.Year() < 9999 {
			if again, err := parseMoment("at", formatMoment(at), time.Now()); err != nil || at.Sub(again).Abs() > time.Millisecond {
				t.Errorf("%q is %v, but its echo is %v, %v", text, at, again, err)
			}
		}
	})
}
