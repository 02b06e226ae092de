package coordinator

import (
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// Parameters of the adaptive timeout after which an answer counts as late.
const (
	minHedgeDelay = 20 * time.Millisecond
	maxHedgeDelay = 250 * time.Millisecond
	smoothOver    = 32 // approximate number of answers that the moving average covers
)

// latency measures how long other nodes take to answer. An answer is late if it takes longer than nearly all others. A
// fixed limit would not work: while all nodes are busy, most answers would exceed it, and most requests would be sent
// to additional replicas. The estimator is the same as for TCP's retransmission timeout (Jacobson, 'Congestion
// Avoidance and Control', 1988): mean and mean deviation, both smoothed. A node that does not answer at all does not
// affect the estimate.
type latency struct {
	mean, deviation atomic.Int64 // nanoseconds
}

func (u *latency) note(took time.Duration) {
	off := int64(min(took, maxHedgeDelay)) - u.mean.Load()
	u.mean.Add(off / smoothOver)
	u.deviation.Add((max(off, -off) - u.deviation.Load()) / smoothOver)
}

// hedgeDelay returns how long to wait for an answer before another replica is asked.
func (u *latency) hedgeDelay() time.Duration {
	return min(max(time.Duration(u.mean.Load()+4*u.deviation.Load()), minHedgeDelay), maxHedgeDelay)
}

// slowNodes remembers which nodes recently answered late. Two nodes may map to the same entry. That is
// harmless, because the entries only affect the order in which replicas are asked.
type slowNodes struct {
	until [256]atomic.Int64 // nanoseconds since 1970
}

func (s *slowNodes) at(node ring.NodeID) *atomic.Int64 { return &s.until[int(node)%len(s.until)] }

// isSlow reports whether the node is still marked as slow.
func (s *slowNodes) isSlow(node ring.NodeID, now time.Time) bool {
	until := s.at(node).Load()
	return until > 0 && now.UnixNano() < until
}

// mark records that the node counts as slow until the given time.
func (s *slowNodes) mark(node ring.NodeID, until time.Time) { s.at(node).Store(until.UnixNano()) }
