package coordinator

import (
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Parameters of the adaptive timeout after which an answer counts as late.
const (
	minHedgeDelay    = 20 * time.Millisecond
	maxHedgeDelay    = 250 * time.Millisecond
	smoothingSamples = 32 // approximate number of answers that the moving average covers
)

// latencyEstimator measures how long other nodes take to answer. An answer is late if it takes longer than nearly all
// other answers. The coordinator then hedges: it asks additional replicas. A fixed limit would not work: when all nodes
// are busy, most answers would exceed it, and the hedges would add still more load. The estimator is the same as for
// TCP's retransmission timeout (Jacobson, 'Congestion Avoidance and Control', 1988): mean and mean deviation, both
// smoothed. A node that does not answer at all does not affect the estimate.
type latencyEstimator struct {
	mean, deviation atomic.Int64 // nanoseconds
}

func (e *latencyEstimator) observe(took time.Duration) {
	delta := int64(min(took, maxHedgeDelay)) - e.mean.Load()
	e.mean.Add(delta / smoothingSamples)
	e.deviation.Add((max(delta, -delta) - e.deviation.Load()) / smoothingSamples)
}

// hedgeDelay returns how long to wait for an answer before another replica is asked.
func (e *latencyEstimator) hedgeDelay() time.Duration {
	return min(max(time.Duration(e.mean.Load()+4*e.deviation.Load()), minHedgeDelay), maxHedgeDelay)
}

// slowNodes remembers which nodes recently answered late. Two nodes may map to the same entry. That is harmless,
// because the entries only affect the order in which replicas are asked.
type slowNodes struct {
	until [256]atomic.Int64 // when each node stops counting as slow, in Unix nanoseconds
}

func (s *slowNodes) entry(node ring.NodeID) *atomic.Int64 {
	return &s.until[uint(node)%uint(len(s.until))]
}

// isSlow reports whether the node is still marked as slow.
func (s *slowNodes) isSlow(node ring.NodeID, now time.Time) bool {
	until := s.entry(node).Load()
	return until > 0 && now.UnixNano() < until
}

// mark records that the node counts as slow until the given time.
func (s *slowNodes) mark(node ring.NodeID, until time.Time) { s.entry(node).Store(until.UnixNano()) }

// SlowAfter is the latency from which clients suffer.
const SlowAfter = 250 * time.Millisecond

// latencyCounts counts the operations since the last call of Coordinator.Slow.
type latencyCounts struct{ all, slow atomic.Int64 }

func (c *latencyCounts) observeSince(began time.Time) {
	if c.all.Add(1); time.Since(began) > SlowAfter {
		c.slow.Add(1)
	}
}

// Slow reports whether the p99 latency of the operations since its last call is above SlowAfter. It covers those that
// this node coordinated or forwarded, without the time in which a client sends or receives the value.
func (c *Coordinator) Slow() bool {
	return 100*c.latencies.slow.Swap(0) > c.latencies.all.Swap(0)
}
