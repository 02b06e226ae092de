package coordinator

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestHistogramP99IsWithinAnEighth(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var h latencyHistogram
	for round := range 200 {
		samples := make([]time.Duration, minSamples+rng.IntN(2000))
		scale := time.Duration(1+rng.IntN(1000)) * time.Microsecond
		for i := range samples {
			samples[i] = time.Duration(float64(scale)*rng.ExpFloat64()) + 10*time.Microsecond
			h.counts[bucketIndex(samples[i])].Add(1)
		}
		slices.Sort(samples)
		want := samples[len(samples)-1-len(samples)/100]
		if got := h.p99(); got > want || got < want*7/8-time.Microsecond {
			t.Fatalf("round %d: p99 is %v, want %v", round, got, want)
		}
	}
}

func TestHistogramNeedsEnoughOperations(t *testing.T) {
	var h latencyHistogram
	for _, tc := range []struct {
		operations int
		want       time.Duration
	}{{minSamples - 1, 0}, {1, 0}, {minSamples, bucketLowerBound(len(h.counts) - 1)}, {0, 0}} {
		for range tc.operations {
			h.observeSince(time.Now().Add(-time.Hour))
		}
		if got := h.p99(); got != tc.want {
			t.Errorf("p99 of %d operations is %v, want %v", tc.operations, got, tc.want)
		}
	}
}
