package telemetry

import (
	"math"
	"testing"

	dto "github.com/prometheus/client_model/go"
)

// newTestHistogram returns a histogram without labels, and a function that scrapes it. That function returns nil while
// the series is hidden.
func newTestHistogram(t *testing.T, bounds []float64, lazy bool) (*Histogram, func() *dto.Histogram) {
	var family Histograms
	m := NewMetrics([]Metric{{Name: "x", Help: "x", Buckets: bounds, Lazy: func([]int) bool { return lazy }, Target: &family}})
	return family.At(), func() *dto.Histogram {
		t.Helper()
		all, err := m.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range all {
			if f.GetName() == Namespace+"x" {
				return f.GetMetric()[0].GetHistogram()
			}
		}
		return nil
	}
}

// Prometheus adds up the histograms of all nodes, also during an upgrade. The layout is that of released nodes.
func TestHistogramKeepsItsBuckets(t *testing.T) {
	for _, tc := range []struct {
		bounds []float64
		zero   float64 // upper bound of the zero bucket
	}{
		{DurationBuckets(), math.Exp2(-170.0 / 8)},
		{[]float64{256, 1 << 10, 1 << 26}, 1},
		{[]float64{1, 2, 4, 128}, 1.0 / 256},
	} {
		h, scrape := newTestHistogram(t, tc.bounds, false)
		var n uint64
		for v := tc.bounds[0] / 1000; v < tc.bounds[len(tc.bounds)-1]*4096; v *= 1.02 {
			h.Observe(v, Trace{})
			n++
		}
		got := scrape()
		if got.GetSchema() != 3 || got.GetZeroThreshold() != tc.zero || got.GetSampleCount() != n || len(got.GetBucket()) != len(tc.bounds) {
			t.Errorf("bounds %v: schema %d, zero bucket to %v, %d values, %d classic buckets; want 3, %v, %d, %d",
				tc.bounds, got.GetSchema(), got.GetZeroThreshold(), got.GetSampleCount(), len(got.GetBucket()), tc.zero, n, len(tc.bounds))
		}
	}
}

func TestHugeValueGetsItsOwnNativeBucket(t *testing.T) {
	h, scrape := newTestHistogram(t, []float64{1, 2}, false)
	h.Observe(1<<30, Trace{})
	if spans := scrape().GetPositiveSpan(); len(spans) != 1 || spans[0].GetOffset() != 30*bucketsPerDoubling {
		t.Errorf("native buckets %v, want the one that ends at 2^30", spans)
	}
}

func TestLazySeriesAppearWithTheirFirstEvent(t *testing.T) {
	h, scrape := newTestHistogram(t, DurationBuckets(), true)
	if got := scrape(); got != nil {
		t.Errorf("scrape before the first observation = %v, want nothing", got)
	}
	h.Observe(1, Trace{ID: randomTraceID(), Sampled: true})
	if got := scrape(); got.GetSampleCount() != 1 || len(got.GetExemplars()) != 1 {
		t.Errorf("scrape after the first observation = %v, want one value with its exemplar", got)
	}
}
