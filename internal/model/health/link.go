package health

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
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

// A Path is what a node tells the others of its link to a peer. It has one for each peer that shows any sign of life.
type Path struct {
	Node     ring.NodeID
	RTT      time.Duration // smoothed; 0 unless heartbeats pass
	Obstacle Cause         // "" if the link works
	Starved  Cause         // why the peer is late, by the word of its own heartbeats; "" if it knows no reason
}

// A LinkState describes the link from one node to another, for people.
type LinkState struct {
	From    string  `json:"from"`
	To      string  `json:"to"`
	State   string  `json:"state"` // "ok", "down" if nobody hears from To, or a Cause
	Seconds float64 `json:"round_trip_seconds,omitempty"`
}

// Links returns the links that the reports describe. Older releases describe only those that fail.
func (c Cluster) Links() (links []LinkState) {
	running := c.running()
	for _, from := range c.Members {
		known, r := map[ring.NodeID]LinkState{}, c.Reports[from.ID]
		for _, to := range r.Unreachable {
			known[to] = LinkState{State: map[bool]string{false: string(Down), true: string(Cut)}[running[to]]}
		}
		for _, p := range r.Paths {
			known[p.Node] = LinkState{State: cmp.Or(string(p.Obstacle), "ok"), Seconds: p.RTT.Seconds()}
		}
		for _, to := range c.Members {
			if l, ok := known[to.ID]; ok {
				l.From, l.To = c.Name(from.ID), c.Name(to.ID)
				links = append(links, l)
			}
		}
	}
	return links
}
