package main

import (
	"math"
	"slices"
	"time"
)

// sharedKeys is the number of keys that the requests are spread over.
const sharedKeys = 10_000

// A rounds value collects one server's results over all rounds of a measurement.
type rounds struct {
	rates, p50s, p99s, busy []float64 // one element per round; see result for the meanings; latencies are in µs
	requests                int       // total of all rounds
}

// add records one round. Its arguments are the results of bench.runLoad. If err is not nil, add records nothing and
// returns err.
func (r *rounds) add(res result, err error) error {
	if err != nil {
		return err
	}
	r.rates = append(r.rates, res.rate())
	r.p50s = append(r.p50s, float64(res.P50.Microseconds()))
	r.p99s = append(r.p99s, float64(res.P99.Microseconds()))
	r.busy = append(r.busy, res.Busy)
	r.requests += res.Requests
	return nil
}

// median returns NaN for an empty slice. For an even number of values, it averages the middle two.
func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[middle]
	}
	return (sorted[middle-1] + sorted[middle]) / 2
}

// percentile returns the given quantile (0 to 1) of the sorted latencies, or 0 if there are none. It uses the
// nearest-rank method, so the result is always a measured value.
func percentile(sorted []time.Duration, quantile float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	rank := int(math.Ceil(quantile * float64(len(sorted))))
	return sorted[min(max(rank, 1), len(sorted))-1]
}
