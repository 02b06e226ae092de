package telemetry

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// A Histogram records the distribution of observed values. If a value's trace is sampled, the trace id can be attached
// to the value's bucket as an exemplar.
//
// Each request observes about thirty values, so Observe must be cheap. client_golang counts classic and native buckets
// separately, and keeps the native buckets in a map. To avoid that cost, a Histogram uses a single array of counters. A
// scrape derives both kinds of buckets from the array.
type Histogram struct {
	series *series
}

// Prometheus histograms have two kinds of buckets. Classic buckets have explicitly listed bounds. Native buckets grow
// exponentially, at a resolution called the schema. With schema 3, bucket i ends at 2^(i/8).
const (
	nativeSchema       = 3
	bucketsPerDoubling = 1 << nativeSchema
)

// The low 52 bits of a float64 are its mantissa. The next bits are its biased exponent.
const (
	mantissaBits = 52
	mantissaMask = 1<<mantissaBits - 1
	exponentBias = 1023
)

// boundMantissas are the mantissas of the native buckets' bounds. They repeat in every doubling: from 1 to 2, from 2 to
// 4, and so on.
var boundMantissas = func() (m [bucketsPerDoubling]uint64) {
	for i := range m {
		m[i] = math.Float64bits(math.Exp2(float64(i)/bucketsPerDoubling-1)) & mantissaMask
	}
	return m
}()

// nativeIndex is the index of the native bucket of v, which must be positive. It avoids a binary search, whose branches
// the CPU cannot predict.
func nativeIndex(v float64) int {
	bits := math.Float64bits(v)
	i := (int(bits>>mantissaBits) - exponentBias) * bucketsPerDoubling
	mantissa := bits & mantissaMask
	for _, bound := range &boundMantissas {
		i += int((bound - mantissa) >> 63) // adds 1 if bound < mantissa, because the subtraction then wraps around
	}
	return i
}

// A scale maps a value to a cell, which is one counter in a series' array. The i-th native bucket of the scale has two
// cells, 2i and 2i+1. If a classic bound falls inside the bucket, values above that bound go to the second cell. All
// other values go to the first. Each native or classic bucket is therefore a sum of whole cells. Classic bounds must be
// far enough apart that no native bucket contains two.
type scale struct {
	lowest int       // index of the first native bucket, which also counts all lower values and is exported as the zero bucket
	splits []float64 // the classic bound inside each native bucket, or +Inf
	bounds []float64 // upper bounds of the classic buckets
}

// The native buckets range from 1/256 of the lowest classic bound to 4096 times the highest. Higher values go into the
// last native bucket.
const (
	doublingsBelow = 8
	doublingsAbove = 12
)

func newScale(bounds []float64) *scale {
	s := &scale{bounds: bounds, lowest: nativeIndex(bounds[0]) - doublingsBelow*bucketsPerDoubling}
	highest := nativeIndex(bounds[len(bounds)-1]) + doublingsAbove*bucketsPerDoubling
	s.splits = slices.Repeat([]float64{math.Inf(1)}, highest-s.lowest+1)
	for _, bound := range bounds {
		split := &s.splits[nativeIndex(bound)-s.lowest]
		if !math.IsInf(*split, 1) {
			panic("telemetry: two classic bounds fall into the same native bucket")
		}
		*split = bound
	}
	return s
}

func (s *scale) cell(v float64) int {
	if v <= 0 {
		return 0
	}
	i := min(max(nativeIndex(v)-s.lowest, 0), len(s.splits)-1)
	if v > s.splits[i] {
		return 2*i + 1
	}
	return 2 * i
}

// A series holds a histogram's data for one combination of label values.
type series struct {
	// These fields are used by Histogram.Observe. They are adjacent because cache misses dominate the cost of Observe.
	sum   atomic.Uint64 // the bits of a float64
	used  atomic.Bool   // true once a value has been observed
	cells []atomic.Uint64
	scale

	labels     []string
	hideUnused bool // whether the series is hidden until its first observation
	created    time.Time

	exemplars    []atomic.Pointer[prometheus.Exemplar] // the latest exemplar of each classic bucket
	lastExemplar atomic.Pointer[prometheus.Exemplar]
}

func newSeries(s *scale, labels []string, hideUnused bool) *series {
	return &series{
		scale: *s, cells: make([]atomic.Uint64, 2*len(s.splits)),
		labels: labels, hideUnused: hideUnused, created: time.Now(), exemplars: make([]atomic.Pointer[prometheus.Exemplar], len(s.bounds)+1),
	}
}

// Observe records v, which must be in the metric's unit. If t is sampled, its id may become an exemplar.
func (h Histogram) Observe(v float64, t Trace) {
	s := h.series
	if !s.used.Load() {
		s.used.Store(true)
	}
	s.cells[s.cell(v)].Add(1)
	for {
		sum := s.sum.Load()
		if s.sum.CompareAndSwap(sum, math.Float64bits(math.Float64frombits(sum)+v)) {
			break
		}
	}
	if t.Sampled {
		s.recordExemplar(v, t)
	}
}

// exemplarInterval is the minimum time between two exemplars of a series. Storing an exemplar is slower than ten calls
// to Observe, and a scrape reports only one exemplar per bucket anyway. As an exception, a value is stored at once if
// it is larger than the latest exemplar.
const exemplarInterval = time.Second

// recordExemplar stores v as an exemplar, unless the latest exemplar is recent and at least as large. Concurrent calls
// may each store an exemplar.
func (s *series) recordExemplar(v float64, t Trace) {
	if last := s.lastExemplar.Load(); last != nil && v <= last.Value && time.Since(last.Timestamp) < exemplarInterval {
		return
	}
	e := &prometheus.Exemplar{Value: v, Timestamp: time.Now(), Labels: prometheus.Labels{"trace_id": t.ID.String()}}
	s.lastExemplar.Store(e)
	bucket, _ := slices.BinarySearch(s.bounds, v)
	s.exemplars[bucket].Store(e)
}

// scrape returns the series as a client_golang metric, or nil if the series is still hidden (see series.hideUnused).
// Concurrent calls to Observe may leave the sum and the counts slightly inconsistent.
func (s *series) scrape(desc *prometheus.Desc) (prometheus.Metric, error) {
	var cells []atomic.Uint64
	if s.used.Load() {
		cells = s.cells
	} else if s.hideUnused {
		return nil, nil
	}
	sum := math.Float64frombits(s.sum.Load())
	classic := make([]*dto.Bucket, 0, len(s.bounds))
	native := map[int]int64{}
	var count, zero uint64
	for i := range cells {
		n := cells[i].Load()
		count += n
		switch bucket := i / 2; {
		case bucket == 0:
			zero += n
		case n > 0:
			native[s.lowest+bucket] += int64(n)
		}
		if split := s.splits[i/2]; i%2 == 0 && !math.IsInf(split, 1) {
			classic = append(classic, &dto.Bucket{UpperBound: new(split), CumulativeCount: new(count)})
		}
	}
	for _, bound := range s.bounds[len(classic):] { // a series without observations gets empty buckets
		classic = append(classic, &dto.Bucket{UpperBound: new(bound), CumulativeCount: new(uint64(0))})
	}
	threshold := math.Exp2(float64(s.lowest) / bucketsPerDoubling)
	m, err := prometheus.NewConstNativeHistogram(desc, count, sum, native, nil, zero, nativeSchema, threshold, s.created, s.labels...)
	if err != nil {
		return nil, err
	}
	var exemplars []prometheus.Exemplar
	for i := range s.exemplars {
		if e := s.exemplars[i].Load(); e != nil {
			exemplars = append(exemplars, *e)
		}
	}
	m = withClassicBuckets{m, classic}
	if len(exemplars) == 0 {
		return m, nil
	}
	return prometheus.NewMetricWithExemplars(m, exemplars...)
}

// withClassicBuckets adds classic buckets to a native histogram.
type withClassicBuckets struct {
	prometheus.Metric
	buckets []*dto.Bucket
}

func (m withClassicBuckets) Write(out *dto.Metric) error {
	err := m.Metric.Write(out)
	out.Histogram.Bucket = m.buckets
	return err
}

// histogramCollector is the prometheus.Collector for all series of one histogram metric.
type histogramCollector struct {
	desc   *prometheus.Desc
	series []*series
}

func (h *histogramCollector) Describe(ch chan<- *prometheus.Desc) { ch <- h.desc }

func (h *histogramCollector) Collect(ch chan<- prometheus.Metric) {
	for _, s := range h.series {
		m, err := s.scrape(h.desc)
		if err != nil {
			m = prometheus.NewInvalidMetric(h.desc, err)
		}
		if m != nil {
			ch <- m
		}
	}
}
