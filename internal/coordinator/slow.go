package coordinator

import (
	"sync/atomic"
	"time"
)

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
