package health

import (
	"testing"
	"time"
)

func TestOnlyRequestsThatKeepGoingWrongAreTrouble(t *testing.T) {
	every := func(period int, r Requests) func(int) Requests {
		return func(second int) Requests {
			if second%period == 0 {
				return r
			}
			return Requests{}
		}
	}
	until := func(end int) func(int) Requests {
		return func(second int) Requests {
			if second > 10 && second <= end {
				return Requests{Failed: 50}
			}
			return Requests{}
		}
	}
	for _, tc := range []struct {
		name    string
		seconds int
		wrong   func(second int) Requests // of the 1000 in each second
		want    Requests
	}{
		{"all is well", 100, every(1, Requests{}), Requests{}},
		{"few failures, but steady ones", 100, every(10, Requests{Failed: 1}), Requests{Total: 60_000, Failed: 6, Minutes: 1}},
		{"one burst", 15, until(13), Requests{}},
		{"an outage that has just ended", 40, until(20), Requests{Total: 39_000, Failed: 500, Minutes: 1}},
		{"one that has ended long ago", 41, until(20), Requests{}},
		{"slow requests beyond the p99", 100, every(1, Requests{Slow: 9}), Requests{}},
		{"more of them", 100, every(1, Requests{Slow: 10}), Requests{Total: 60_000, Slow: 600, Minutes: 1}},
		{"two bursts", 100, every(40, Requests{Failed: 100}), Requests{}},
		{"a third", 150, every(40, Requests{Failed: 100}), Requests{Total: 149_000, Failed: 300, Minutes: 10, Past: true}},
		{"three stray failures", 150, every(40, Requests{Failed: 1}), Requests{}},
	} {
		var w RequestWindow
		var counts, got Requests
		for second := 1; second <= tc.seconds; second++ {
			wrong := tc.wrong(second)
			counts = Requests{Total: counts.Total + 1000, Failed: counts.Failed + wrong.Failed, Slow: counts.Slow + wrong.Slow}
			got = w.Add(time.Unix(int64(second), 0), counts)
		}
		if got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.name, got, tc.want)
		}
		if got := w.Add(time.Unix(int64(tc.seconds+1), 0), Requests{Total: 1}); got != (Requests{}) {
			t.Errorf("%s: %+v after a restart", tc.name, got)
		}
	}
}
