package register

import (
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Time is a hybrid logical time (Kulkarni and others, 'Logical Physical Clocks', 2014): milliseconds since 1970 in the
// upper 48 bits, a counter in the lower 16. It follows real time if the wall clocks are accurate, but safety does not
// depend on their accuracy.
type Time uint64

const counterBits = 16

// counterTick sets the speed of hybrid time while it is ahead of the wall clock. The counter then grows by one for
// every 32 ns of real time. After 65536 such steps, or about 2.1 ms, the counter overflows and adds 1 ms to hybrid
// time. So hybrid time runs at just under half speed until the wall clock catches up.
const counterTick = 32 * time.Nanosecond

// maxElapsed limits how far one reading of the wall clock advances the counter. A longer gap between two readings
// counts as maxElapsed, because it may be a clock correction.
const maxElapsed = time.Second

// TimeOf converts t to a hybrid time whose counter is zero.
func TimeOf(t time.Time) Time { return Time(max(t.UnixMilli(), 0)) << counterBits }

// Wall is the moment that t stands for, to the millisecond.
func (t Time) Wall() time.Time { return time.UnixMilli(int64(t >> counterBits)) }

// Add moves t by d, in whole milliseconds.
func (t Time) Add(d time.Duration) Time { return t + Time(d.Milliseconds())<<counterBits }

// MaxAhead is how far another node's time may be ahead of this node's hybrid clock. Messages beyond this limit are
// refused: one bad clock must not drag all other clocks forward.
const MaxAhead = 24 * time.Hour

// A Clock is the hybrid logical clock of one node. Each stamp that it generates is unique in the cluster, and lies
// above all stamps that the clock has generated or received before. The node may send out only stamps that lie below
// the ceiling, an upper bound that the node keeps on disk (see Acceptor.Ceiling). After a restart the clock begins at
// that ceiling. So no stamp is generated twice, even if the wall clock was set back.
//
// If the wall clock was ahead and is set back, hybrid time may stay ahead for hours. Hybrid time then advances slowly
// until the wall clock has caught up. Hybrid time must not stand still, because a tombstone is purged only after hybrid
// time has moved well past it (see Acceptor.Floor).
//
// A Clock is not safe for concurrent use: its owner must serialize calls.
type Clock struct {
	node ring.NodeID
	last Time      // latest time generated or received
	wall time.Time // latest reading of the wall clock
}

// NewClock makes the clock of the given node. The clock starts at the ceiling that was read from disk, which is 0 on
// the node's first start.
func NewClock(node ring.NodeID, ceiling Time) Clock {
	return Clock{node: node, last: ceiling}
}

// Now generates a stamp. It lies above every earlier stamp, and is not earlier than the given wall-clock time.
func (c *Clock) Now(wall time.Time) Stamp {
	c.last = max(c.last+1, c.Time(wall))
	return Stamp{c.last, c.node}
}

// Time advances the clock, given a new reading of the wall clock, and returns the resulting hybrid time. Later stamps
// lie above that time.
func (c *Clock) Time(wall time.Time) Time {
	if elapsed := wall.Sub(c.wall); elapsed > 0 && !c.wall.IsZero() {
		c.last += Time(min(elapsed, maxElapsed) / counterTick)
	}
	c.wall = wall
	c.last = max(c.last, TimeOf(wall))
	return c.last
}

// Merge advances the clock to a time that another node sent. A time that the clock has already reached is always
// accepted. A later time is rejected with *SkewError if it exceeds this clock by more than MaxAhead. The caller
// must then ignore the message that carried the time.
func (c *Clock) Merge(remote Time, wall time.Time) error {
	// Advance the clock first. Otherwise the next call of c.Time would take the time that elapsed before this merge,
	// and add it on top of remote.
	now := c.Time(wall)
	if remote <= now {
		return nil // a time in this clock's past is harmless, even if the wall clock was set back
	}
	if remote > now.Add(MaxAhead) {
		return &SkewError{Ahead: remote.Wall().Sub(now.Wall())}
	}
	c.last = remote
	return nil
}

// Set moves the clock to t, however far. Moving it back is safe only under the conditions in replica/skew.go.
func (c *Clock) Set(t Time) { c.last = t }

// A SkewError says that a message came from a node whose clock runs too far ahead of the local clock.
type SkewError struct {
	Ahead time.Duration
}

func (e *SkewError) Error() string {
	return fmt.Sprintf("the sender's clock is %v ahead of this node's clock (the limit is %v): correct the clocks",
		e.Ahead.Round(time.Second), MaxAhead)
}
