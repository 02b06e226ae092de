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
// Each request observes about thirty values, so Observe must be cheap. Prometheus has two kinds of buckets, classic and
// native. Its client library counts them separately, and keeps the native ones in a map. A Histogram instead uses a
// single array of counters, from which a scrape derives both kinds.
type Histogram struct {
	series *series
}

// Classic buckets have explicitly listed bounds. Native buckets grow exponentially, at a resolution called the schema.
// With schema 3, bucket i ends at 2^(i/8).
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

// boundMantissas are the mantissas of the native buckets' bounds between 1 and 2. The bounds between any other two
// consecutive powers of 2 have the same mantissas.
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

// A scale defines the buckets of a histogram. Classic bounds must be far enough apart that no native bucket contains
// two of them.
type scale struct {
	lowest int       // index of the first native bucket, which also counts all smaller values as the "zero bucket"
	splits []float64 // for each native bucket, the classic bound inside it; +Inf if there is none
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

// A nativeBucket counts the values in one native bucket. A classic bound may fall inside the bucket, so the values on
// each side of that bound are counted separately. Every classic bucket is then a sum of these counts.
type nativeBucket struct {
	split        float64       // the classic bound inside the bucket, or +Inf
	below, above atomic.Uint64 // a value that equals the bound counts as below it
}

// A series holds a histogram's data for one combination of label values.
type series struct {
	// These fields are used by Histogram.Observe. They are adjacent because cache misses dominate the cost of Observe.
	sum     Gauge
	used    atomic.Bool // true once a value has been observed
	buckets []nativeBucket
	scale

	labels     []string
	hideUnused bool // whether the series is hidden until its first observation
	created    time.Time

	exemplars    []atomic.Pointer[prometheus.Exemplar] // the latest exemplar of each classic bucket
	lastExemplar atomic.Pointer[prometheus.Exemplar]
}

func newSeries(s *scale, labels []string, hideUnused bool) *series {
	buckets := make([]nativeBucket, len(s.splits))
	for i, split := range s.splits {
		buckets[i].split = split
	}
	return &series{
		scale: *s, buckets: buckets,
		labels: labels, hideUnused: hideUnused, created: time.Now(), exemplars: make([]atomic.Pointer[prometheus.Exemplar], len(s.bounds)+1),
	}
}

// Observe records v, which must be in the metric's unit. If t is sampled, its id may become an exemplar.
func (h Histogram) Observe(v float64, t Trace) {
	s := h.series
	if !s.used.Load() {
		s.used.Store(true)
	}
	b := &s.buckets[0]
	if v > 0 {
		b = &s.buckets[min(max(nativeIndex(v)-s.lowest, 0), len(s.buckets)-1)]
	}
	if v > b.split {
		b.above.Add(1)
	} else {
		b.below.Add(1)
	}
	s.sum.Add(v)
	if t.Sampled {
		s.recordExemplar(v, t)
	}
}

// exemplarInterval is the minimum time between two exemplars of a series. Storing an exemplar is slower than ten calls
// to Observe, and a scrape reports only one exemplar per bucket anyway. The interval does not apply to a value larger
// than the latest exemplar.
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
	var buckets []nativeBucket
	if s.used.Load() {
		buckets = s.buckets
	} else if s.hideUnused {
		return nil, nil
	}
	sum := s.sum.Value()
	classic := make([]*dto.Bucket, 0, len(s.bounds))
	native := map[int]int64{}
	var count, zero uint64
	for i := range buckets {
		below := buckets[i].below.Load()
		n := below + buckets[i].above.Load()
		if split := buckets[i].split; !math.IsInf(split, 1) {
			classic = append(classic, &dto.Bucket{UpperBound: new(split), CumulativeCount: new(count + below)})
		}
		count += n
		switch {
		case i == 0:
			zero = n
		case n > 0:
			native[s.lowest+i] = int64(n)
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
