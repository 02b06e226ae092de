package coordinator

import (
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	minSamples         = 100 // fewest operations from which a p99 is computed
	bucketsPerDoubling = 8   // buckets per doubling of the duration; p99 underestimates by at most 1/8
)

// latencyHistogram is a histogram of operation latencies since the last call of p99.
type latencyHistogram struct {
	counts [24 * bucketsPerDoubling]atomic.Int32 // the last bucket also counts all longer durations
}

func (h *latencyHistogram) observeSince(began time.Time) {
	h.counts[bucketIndex(time.Since(began))].Add(1)
}

func bucketIndex(took time.Duration) int {
	us := uint64(max(took.Microseconds(), bucketsPerDoubling))
	doublings := bits.Len64(us) - bits.Len64(bucketsPerDoubling)
	return min(doublings*bucketsPerDoubling+int(us>>doublings)-bucketsPerDoubling, 24*bucketsPerDoubling-1)
}

// bucketLowerBound is the shortest duration in a bucket.
func bucketLowerBound(bucket int) time.Duration {
	return time.Duration(bucketsPerDoubling+bucket%bucketsPerDoubling) << (bucket / bucketsPerDoubling) * time.Microsecond
}

// p99 returns the 99th percentile and resets the histogram. It returns 0 if there are too few samples.
func (h *latencyHistogram) p99() (p99 time.Duration) {
	var counts [len(h.counts)]int
	total, slower := 0, 0
	for i := range counts {
		counts[i] = int(h.counts[i].Swap(0))
		total += counts[i]
	}
	if total < minSamples {
		return 0
	}
	for i := len(counts) - 1; slower <= total/100; i-- {
		slower += counts[i]
		p99 = bucketLowerBound(i)
	}
	return p99
}

// P99 returns the p99 latency of reads and of writes since the last call, or 0 if there are too few samples. It covers
// operations that this node coordinated or forwarded. The time spent transferring a value from or to the client is
// excluded.
func (c *Coordinator) P99() (reads, writes time.Duration) {
	return c.readLatency.p99(), c.writeLatency.p99()
}
