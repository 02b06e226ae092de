package expiry

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	heardFor      = 3 * time.Second        // how long a heartbeat's time counts
	clockWaitMax  = time.Second            // how long a write waits for a second clock, which comes with the next heartbeat
	stepMax       = time.Second            // how far this node's wall clock and its monotonic clock may part while a sample counts
	adoptedRTTMax = 200 * time.Millisecond // half of it is the error of an adopted time
	rightWithin   = 50 * time.Millisecond  // a clock that is so close to the agreed time is more exact than that
	clockPoll     = 20 * time.Millisecond
)

// A Clock tells the time by the median of the wall clocks of all nodes that are heard.
//
// With an even number of clocks there are two medians. A TTL begins at the upper one, and ends by the lower one. So no
// key ends early while at least half of the clocks are right. One clock alone proves nothing, unless the cluster has
// only one node. The hybrid clock would not do, because it follows the fastest node.
//
// A Clock is safe for concurrent use.
type Clock struct {
	Own        func() time.Time // this node's wall clock
	Standalone func() bool      // whether this node is the only member

	agreed   atomic.Pointer[instant] // the latest time on which the clocks agreed
	disputed atomic.Bool             // they have differed, and never agreed

	mu    sync.Mutex // guards the field below
	heard map[ring.NodeID]sample
}

// A sample is a reading of another node's clock. It was taken between two times of this node's monotonic clock. own
// is this node's wall clock at the second of them.
type sample struct{ wall, own, asked, answered time.Time }

// isFresh reports whether the sample's age is known and small. The monotonic clock stands still while a machine is
// suspended, which would leave all samples behind by the same time. Such a pause looks like a step of the wall clock.
func (s sample) isFresh(now, own time.Time) bool {
	return now.Sub(s.asked) <= heardFor && (own.Sub(s.own)-now.Sub(s.answered)).Abs() <= stepMax
}

// Hear notes another node's time. rtt is how long ago this node asked for it.
func (c *Clock) Hear(node ring.NodeID, wall time.Time, rtt time.Duration) {
	own, now := c.Own().Round(0), time.Now()
	c.mu.Lock()
	if c.heard == nil {
		c.heard = map[ring.NodeID]sample{}
	}
	c.heard[node] = sample{wall.Round(0), own, now.Add(-rtt), now}
	c.mu.Unlock()
	c.agree()
}

// An instant is a time of the cluster, with this node's monotonic clock at that time.
type instant struct{ wall, at time.Time }

// Now returns the time for dates that people see. It goes on from the latest agreed time by the monotonic clock. So it
// stays right through a pause, and while a right clock and a wrong one are all that is left. ok is false if no third
// clock has decided between two such clocks since this node started, and it has adopted no time.
func (c *Clock) Now() (now time.Time, ok bool) {
	own := c.Own().Round(0)
	switch now, ok := c.Agreed(); {
	case !ok || c.Standalone():
		return own, !c.disputed.Load() || c.Standalone()
	case now.Sub(own).Abs() > rightWithin:
		return now, true
	}
	return own, true
}

// Agreed returns the time of Now, if this node has ever known the clocks to agree.
func (c *Clock) Agreed() (now time.Time, ok bool) {
	if a := c.agreed.Load(); a != nil {
		return a.wall.Add(time.Since(a.at)), true
	}
	return now, false
}

// Adopt takes another node's Agreed, unless this node has its own. So a node that starts beside only one other knows
// which of the two clocks is wrong. rtt is how long ago this node asked.
func (c *Clock) Adopt(agreed time.Time, rtt time.Duration) {
	if rtt <= adoptedRTTMax {
		c.agreed.CompareAndSwap(nil, &instant{agreed.Add(rtt / 2), time.Now()})
	}
}

// agree moves the time of Now just far enough to lie between the medians.
func (c *Clock) agree() {
	r, a := c.read(), c.agreed.Load()
	now := r.own
	if a != nil {
		now = a.wall.Add(r.at.Sub(a.at))
	}
	if now.Sub(r.own).Abs() <= adoptedRTTMax { // the difference may come from slow heartbeats alone
		now = r.own
	}
	switch {
	case a == nil && r.clocks%2 == 0 && r.upper.Sub(r.lower) > stepMax:
		c.disputed.Store(true)
		return
	case r.clocks == 1:
		return
	case now.Before(r.lower):
		now = r.lower
	case now.After(r.upper):
		now = r.upper
	}
	c.agreed.Store(&instant{now, r.at})
}

// A reading is what the clocks say at one moment.
type reading struct {
	own, lower, upper time.Time
	at                time.Time // by the monotonic clock
	clocks            int
	trusted           bool
}

// read takes the medians. An answer may have been delayed, so each median uses the end of its samples that errs on the
// safe side.
func (c *Clock) read() reading {
	own := c.Own().Round(0) // without the monotonic reading, which comparisons would prefer
	earliest, latest := []time.Time{own}, []time.Time{own}
	c.mu.Lock()
	now := time.Now()
	for node, s := range c.heard {
		if !s.isFresh(now, own) {
			delete(c.heard, node)
			continue
		}
		earliest, latest = append(earliest, s.wall.Add(now.Sub(s.answered))), append(latest, s.wall.Add(now.Sub(s.asked)))
	}
	c.mu.Unlock()
	slices.SortFunc(earliest, time.Time.Compare)
	slices.SortFunc(latest, time.Time.Compare)
	n := len(earliest)
	return reading{at: now, own: own, lower: earliest[(n-1)/2], upper: latest[n/2], clocks: n, trusted: n > 1 || c.Standalone()}
}

// Start returns the time at which a TTL that is given now begins. Errors: *UnavailableError, those of ctx.
func (c *Clock) Start(ctx context.Context) (time.Time, error) {
	for began := time.Now(); time.Since(began) < clockWaitMax; {
		if now := c.read(); now.trusted {
			return now.upper, nil
		}
		if sleep.For(ctx, clockPoll) != nil {
			return time.Time{}, ctx.Err()
		}
	}
	return time.Time{}, &UnavailableError{"a ttl needs the clocks of two nodes, but this node hears no other node"}
}

// Until returns how long it takes until a deadline has passed. If the result is not trusted, no key is due.
func (c *Clock) Until(d register.Deadline) (left time.Duration, trusted bool) {
	now := c.read()
	return d.Time().Sub(now.lower), now.trusted
}

// deadlineAt returns the latest deadline that has passed at t.
func deadlineAt(t time.Time) register.Deadline { return register.Deadline(t.UnixMilli()) }
