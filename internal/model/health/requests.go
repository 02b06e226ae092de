package health

import (
	"slices"
	"time"
)

// Requests counts the requests for keys at one node. A client's own errors, waits and slow transfers count as served.
type Requests struct {
	Total  uint64 `json:"total"`
	Failed uint64 `json:"failed"`
	Slow   uint64 `json:"slow"`

	Minutes int  `json:"minutes,omitempty"` // in which they were counted; 0 if since the start
	Past    bool `json:"past,omitempty"`    // their failures come and go, and none is there now
}

// Requests that go wrong belong to one spell until none has for requestQuiet. They are trouble during a spell that is
// more than a burst, such as that of a single crash. They also are while Memory holds three spells.
const (
	requestQuiet = 20 * time.Second
	requestBurst = 3 * time.Second

	slowOneIn   = 100  // fewer slow requests leave the p99 in order
	failedOneIn = 1000 // fewer failures in past spells are within the service level objective
)

// A RequestWindow holds the counts that Memory spans. The zero value is ready for use.
type RequestWindow struct{ samples []requestSample }

type requestSample struct {
	Requests
	at time.Time
}

// Add takes a node's counts since its start, and returns the recent ones. Failed and Slow are 0 unless they are trouble,
// and all is 0 if neither is.
func (w *RequestWindow) Add(now time.Time, counts Requests) Requests {
	if last := len(w.samples) - 1; last >= 0 && counts.Total < w.samples[last].Total { // the node has restarted
		w.samples = nil
	}
	w.samples = append(w.since(now.Add(-Memory)), requestSample{counts, now})
	failures := w.spells(now, func(r Requests) uint64 { return r.Failed })
	delays := w.spells(now, func(r Requests) uint64 { return r.Slow })
	minute, all := w.growth(now, time.Minute), w.growth(now, Memory)
	failsOften := failures.count >= recurrences && all.Failed*failedOneIn >= all.Total
	isOftenSlow := delays.count >= recurrences && all.Slow*slowOneIn >= all.Total
	fails, isSlow := failsOften || failures.lasts, isOftenSlow || delays.lasts && minute.Slow*slowOneIn >= minute.Total

	recent := minute
	switch {
	case !fails && !isSlow:
		return Requests{}
	case failsOften || isOftenSlow:
		recent = all
		recent.Past = failsOften && !failures.lasts
	}
	if !fails {
		recent.Failed = 0
	}
	if !isSlow {
		recent.Slow = 0
	}
	return recent
}

func (w *RequestWindow) since(t time.Time) []requestSample {
	first, _ := slices.BinarySearchFunc(w.samples, t, func(s requestSample, t time.Time) int { return s.at.Compare(t) })
	return w.samples[first:]
}

// growth returns how the counts have grown in the latest period.
func (w *RequestWindow) growth(now time.Time, period time.Duration) Requests {
	from, to := w.since(now.Add(-period))[0], w.samples[len(w.samples)-1]
	return Requests{Total: to.Total - from.Total, Failed: to.Failed - from.Failed, Slow: to.Slow - from.Slow, Minutes: int(period.Minutes())}
}

type spells struct {
	count int
	lasts bool // the latest is under way, and is no burst
}

func (w *RequestWindow) spells(now time.Time, counter func(Requests) uint64) (s spells) {
	var first, last time.Time
	rises := 0
	for i, sample := range w.samples[1:] {
		if counter(sample.Requests) <= counter(w.samples[i].Requests) {
			continue
		}
		if sample.at.Sub(last) > requestQuiet {
			s.count, first, rises = s.count+1, sample.at, 0
		}
		last, rises = sample.at, rises+1
	}
	s.lasts = rises >= recurrences && last.Sub(first) >= requestBurst && now.Sub(last) <= requestQuiet
	return s
}
