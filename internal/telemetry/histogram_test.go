package telemetry

import (
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Scrapers must see what client_golang would have shown them.
func TestHistogramEqualsThatOfTheLibrary(t *testing.T) {
	for _, bounds := range [][]float64{DurationBuckets(), {256, 1 << 10, 1 << 12, 1 << 14, 1 << 26}, {1, 2, 4, 8, 16, 32, 64, 128}} {
		ours := newSeries(newScale(bounds), nil, false)
		desc := prometheus.NewDesc("x", "x", nil, nil)
		theirs := prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "x", Help: "x", Buckets: bounds, NativeHistogramBucketFactor: 1.1, NativeHistogramZeroThreshold: math.Exp2(float64(newScale(bounds).lowest) / bucketsPerDoubling),
		})
		compare := func() {
			t.Helper()
			var got, want dto.Metric
			m, err := ours.scrape(desc)
			if err != nil {
				t.Fatal(err)
			}
			if err := m.Write(&got); err != nil {
				t.Fatal(err)
			}
			if err := theirs.Write(&want); err != nil {
				t.Fatal(err)
			}
			got.Histogram.CreatedTimestamp, want.Histogram.CreatedTimestamp = nil, nil
			if diff := cmp.Diff(snapshotOf(want.GetHistogram()), snapshotOf(got.GetHistogram()), cmpopts.EquateApprox(1e-9, 0)); diff != "" {
				t.Fatalf("bounds %v, - library, + ours:\n%s", bounds, diff)
			}
		}
		compare()
		observe := func(v float64) {
			Histogram{ours}.Observe(v, Trace{})
			theirs.Observe(v)
		}
		observe(0)
		for _, bound := range bounds { // test values at and next to each bound
			for _, v := range []float64{bound, math.Nextafter(bound, 0), math.Nextafter(bound, math.Inf(1)), math.Exp2(math.Round(math.Log2(bound)))} {
				observe(v)
			}
		}
		compare()
		low, high := math.Log(bounds[0]/300), math.Log(bounds[len(bounds)-1]*4000)
		rng := rand.New(rand.NewPCG(1, uint64(len(bounds))))
		for range 20_000 {
			observe(math.Exp(low + rng.Float64()*(high-low)))
		}
		compare()
	}
}

// A histogramSnapshot is a histogram in canonical form, so that different encodings of the same data compare equal.
type histogramSnapshot struct {
	Count, Zero uint64
	Sum         float64
	Schema      int32
	Threshold   float64
	Native      map[int32]int64
	Classic     map[float64]uint64
}

func snapshotOf(h *dto.Histogram) histogramSnapshot {
	r := histogramSnapshot{h.GetSampleCount(), h.GetZeroCount(), h.GetSampleSum(), h.GetSchema(), h.GetZeroThreshold(), map[int32]int64{}, map[float64]uint64{}}
	index, n, deltas := int32(0), int64(0), h.GetPositiveDelta()
	for _, span := range h.GetPositiveSpan() {
		index += span.GetOffset()
		for range span.GetLength() {
			if n, deltas = n+deltas[0], deltas[1:]; n != 0 {
				r.Native[index] = n
			}
			index++
		}
	}
	for _, b := range h.GetBucket() {
		r.Classic[b.GetUpperBound()] = b.GetCumulativeCount()
	}
	return r
}

func TestHistogramLosesNoConcurrentValue(t *testing.T) {
	const goroutines, perGoroutine = 8, 5000
	s := newSeries(newScale(DurationBuckets()), nil, true)
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() {
			for i := range perGoroutine {
				Histogram{s}.Observe(float64(i%7), Trace{ID: randomTraceID(), Sampled: i%2 == 0})
			}
		})
	}
	wg.Wait()
	m, err := s.scrape(prometheus.NewDesc("x", "x", nil, nil))
	if err != nil {
		t.Fatal(err)
	}
	var got dto.Metric
	if err := m.Write(&got); err != nil {
		t.Fatal(err)
	}
	sum := 0
	for i := range perGoroutine {
		sum += goroutines * (i % 7)
	}
	if h := got.GetHistogram(); h.GetSampleCount() != goroutines*perGoroutine || h.GetSampleSum() != float64(sum) || len(h.GetExemplars()) == 0 {
		t.Errorf("%v: want %d values with sum %d, and exemplars", h, goroutines*perGoroutine, sum)
	}
}

func TestLazySeriesAppearWithTheirFirstEvent(t *testing.T) {
	s := newSeries(newScale(DurationBuckets()), nil, true)
	desc := prometheus.NewDesc("x", "x", nil, nil)
	if m, err := s.scrape(desc); m != nil || err != nil {
		t.Errorf("scrape before the first observation = %v, %v; want nil, nil", m, err)
	}
	Histogram{s}.Observe(1, Trace{})
	if m, err := s.scrape(desc); m == nil || err != nil {
		t.Errorf("scrape after the first observation = %v, %v; want a metric", m, err)
	}
}

func BenchmarkHistogram(b *testing.B) {
	values := make([]float64, 1024)
	for i := range values {
		values[i] = 0.0001 * math.Exp(rand.Float64()*8)
	}
	b.Run("ours", func(b *testing.B) {
		h := Histogram{newSeries(newScale(DurationBuckets()), nil, false)}
		for i := 0; b.Loop(); i++ {
			h.Observe(values[i%len(values)], Trace{})
		}
	})
	b.Run("library", func(b *testing.B) {
		h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "x", Buckets: DurationBuckets(), NativeHistogramBucketFactor: 1.1, NativeHistogramMaxBucketNumber: 100})
		for i := 0; b.Loop(); i++ {
			h.Observe(values[i%len(values)])
		}
	})
}

func TestCounterCannotDecrease(t *testing.T) {
	var c Counter
	c.Add(2)
	defer func() {
		if cause := recover(); cause == nil || c.Value() != 2 {
			t.Errorf("Add(-1): panic %v, value %v; want a panic and 2", cause, c.Value())
		}
	}()
	c.Add(-1)
}
