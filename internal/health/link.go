package health

import (
	"math/bits"
	"time"
)

// A Link is what a node has measured of the way to a peer, and what that peer says of its own speed. The zero value
// stands for a near and quick peer.
type Link struct {
	RTT   time.Duration // the shortest recent round trip; unlike a mean, it hardly grows with the load
	Lossy bool          // large packets are lost, in either direction
	Older bool          // the peer runs a release whose accepts do not wait for their uploads

	Remoteness, SlowSync time.Duration // see Report
}

// Distance ranks a link; lower is nearer. It grows by one as the round trip doubles, so noise seldom changes it.
func (l Link) Distance() int {
	if l.Lossy {
		return bits.UintSize
	}
	return bits.Len64(uint64(l.RTT / (2 * time.Millisecond)))
}

// Far reports whether one round trip is so much longer than another that clients would notice.
func Far(rtt, than time.Duration) bool { return rtt > 2*than+10*time.Millisecond }
