package timeline

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/overview"
)

const (
	step       = 10 * time.Second
	pointCount = int(day / step)
	seriesMax  = 360 // steps; those of a longer period are joined
)

// A point counts the requests of one step. The last point of a run also tells when and how that has ended.
type point struct {
	At               int64  // of the latest count, in Unix milliseconds
	Start            uint32 // the incarnation number; 0 if the point is empty
	Requests, Errors uint32
	P99              float32 // seconds
	Millis           uint16  // in which the node has counted
	Ending           ending
}

type ending uint16

const (
	notLast ending = iota
	running
	stopped
	failed
)

func (p point) time() time.Time { return time.UnixMilli(p.At).UTC() }

func stepOf(t time.Time) int64 { return max(t.UnixMilli(), 0) / step.Milliseconds() }

// A traffic is a ring buffer with a point for each step of the last day.
type traffic struct {
	points       []point
	start        uint32
	current      int              // index of the latest point
	earlier      point            // what that had before this run
	base, latest apitypes.Traffic // the counts when it began, and now
	unsaved      map[int]bool
	saved        apitypes.Traffic // the counts at the last write
}

// lastRun returns the last point of the latest run, even if the clock was set back.
func (t *traffic) lastRun() point {
	return slices.MaxFunc(t.points, func(a, b point) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Ending, b.Ending), cmp.Compare(a.At, b.At))
	})
}

// count takes the node's counts since its start.
func (t *traffic) count(counts apitypes.Traffic, now time.Time) {
	if i := int(stepOf(now) % int64(pointCount)); i != t.current {
		if t.current >= 0 {
			t.points[t.current].Ending, t.unsaved[t.current] = notLast, true
		}
		if t.current, t.base, t.earlier = i, t.latest, t.points[i]; stepOf(t.earlier.time()) != stepOf(now) {
			t.earlier = point{}
		}
	}
	t.points[t.current] = point{
		At: now.UnixMilli(), Start: t.start, Ending: running,
		Requests: t.earlier.Requests + uint32(counts.Requests-t.base.Requests),
		Errors:   t.earlier.Errors + uint32(counts.Errors-t.base.Errors),
		P99:      max(t.earlier.P99, float32(math.Ceil(1e5*overview.P99(&t.base, &counts))/1e5)),
		Millis:   uint16(min(float64(t.earlier.Millis)+1000*(counts.At-t.base.At), math.MaxUint16)),
	}
	t.latest, t.unsaved[t.current] = counts, true
}

func (t *traffic) finish(hasFailed bool) {
	t.points[t.current].Ending, t.unsaved[t.current] = map[bool]ending{false: stopped, true: failed}[hasFailed], true
}

// takeUnsaved returns a copy of all points, and which of them have changed since the last call.
func (t *traffic) takeUnsaved() (points []point, changed map[int]bool) {
	changed, t.unsaved, t.saved = t.unsaved, map[int]bool{}, t.latest
	return slices.Clone(t.points), changed
}

// series returns the latest period, which is at most a day.
func (t *traffic) series(now time.Time, period time.Duration) apitypes.Series {
	joined := max(int64(period/step/seriesMax), 1)
	first := (stepOf(now)/joined - seriesMax + 1) * joined
	s := apitypes.Series{
		From: time.UnixMilli(first * step.Milliseconds()).UTC(), StepSeconds: float64(joined) * step.Seconds(),
		Seconds: make([]float32, seriesMax), Requests: make([]uint32, seriesMax), Errors: make([]uint32, seriesMax), P99: make([]float32, seriesMax),
	}
	for _, p := range t.points {
		if n := stepOf(p.time()); n >= first && n <= stepOf(now) {
			i := (n - first) / joined
			s.Seconds[i] += float32(p.Millis) / 1000
			s.Requests[i], s.Errors[i], s.P99[i] = s.Requests[i]+p.Requests, s.Errors[i]+p.Errors, max(s.P99[i], p.P99)
		}
	}
	return s
}
