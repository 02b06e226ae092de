package replica

import (
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A wallClock reads the system clock, but ignores a step to more than register.MaxAhead past its highest setting so
// far. Hybrid time would keep such a step long after the system clock was corrected. While a step is ignored, the
// wallClock runs on from its previous setting.
//
// A setting is how far the system clock has moved beyond the monotonic clock, since the first reading.
type wallClock struct {
	system func() time.Time

	first             time.Time     // the first reading
	followed, highest time.Duration // the latest and the highest setting that was followed
	ignored           time.Duration // how far the system clock is ahead of this clock
}

func (w *wallClock) now() time.Time {
	t := w.system()
	if w.first.IsZero() {
		w.first = t
	}
	w.observe(t.Round(0).Sub(w.first.Round(0)) - t.Sub(w.first)) // Round(0) strips the monotonic reading
	return t.Add(-w.ignored)
}

func (w *wallClock) observe(setting time.Duration) {
	if setting <= w.highest+register.MaxAhead {
		w.followed, w.highest = setting, max(w.highest, setting)
	}
	w.ignored = setting - w.followed
}

// reset trusts the system clock's present setting, as a restart would, and forgets the earlier ones.
func (w *wallClock) reset() { *w = wallClock{system: w.system} }
