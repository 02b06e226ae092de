package telemetry

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Every histogram has classic buckets, whose bounds its row lists, and native buckets, which grow exponentially.
const (
	nativeBucketFactor = 1.1 // client_golang rounds this down to 2^(1/8), which is schema 3
	bucketsPerDoubling = 8
	doublingsBelow     = 8   // native buckets begin at 1/256 of the lowest classic bound
	maxNativeBuckets   = 320 // per series; beyond that, client_golang halves the resolution
)

func newHistogramVec(row *Metric) *prometheus.HistogramVec {
	// The zero bucket ends on the bound of a native bucket, so that Prometheus can merge it with its neighbours.
	lowest := math.Ceil(math.Log2(row.Buckets[0])*bucketsPerDoubling) / bucketsPerDoubling
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: row.FullName(), Help: row.Help, Buckets: row.Buckets,
		NativeHistogramBucketFactor:    nativeBucketFactor,
		NativeHistogramZeroThreshold:   math.Exp2(lowest - doublingsBelow),
		NativeHistogramMaxBucketNumber: maxNativeBuckets,
	}, row.labelNames())
}

// A Histogram is one series of a client_golang histogram. It attaches the ids of sampled traces as exemplars.
type Histogram struct {
	observer     func() prometheus.Observer // the first call creates the series
	exists       atomic.Bool                // set by that call
	lastExemplar atomic.Pointer[exemplar]
}

type exemplar struct {
	value float64
	time  time.Time
}

// newHistogram returns the series of vec with these label values. If hideUnused is set, scrapes show the series only
// after its first observation.
func newHistogram(vec *prometheus.HistogramVec, labels []string, hideUnused bool) *Histogram {
	h := &Histogram{}
	h.observer = sync.OnceValue(func() prometheus.Observer {
		defer h.exists.Store(true)
		return vec.WithLabelValues(labels...)
	})
	if !hideUnused {
		h.observer()
	}
	return h
}

// Observe records v, which must be in the metric's unit. If t is sampled, its id may become an exemplar.
func (h *Histogram) Observe(v float64, t Trace) {
	if t.Sampled && h.claimExemplar(v) {
		h.observer().(prometheus.ExemplarObserver).ObserveWithExemplar(v, prometheus.Labels{"trace_id": t.ID.String()})
		return
	}
	h.observer().Observe(v)
}

// Counts returns the number of observations, and the cumulative count of each classic bucket. A series that is still
// hidden stays so, and has no buckets.
func (h *Histogram) Counts() (total uint64, buckets []uint64) {
	if !h.exists.Load() {
		return 0, nil
	}
	var m dto.Metric
	_ = h.observer().(prometheus.Metric).Write(&m) // never fails for a histogram
	for _, b := range m.GetHistogram().GetBucket() {
		if !math.IsInf(b.GetUpperBound(), 1) { // that bucket appears if it has an exemplar
			buckets = append(buckets, b.GetCumulativeCount())
		}
	}
	return m.GetHistogram().GetSampleCount(), buckets
}

// exemplarInterval is the minimum time between two exemplars of a series. Storing an exemplar is slower than ten calls
// to Observe, and a scrape reports only one exemplar per bucket anyway. The interval does not apply to a value larger
// than the latest exemplar.
const exemplarInterval = time.Second

// claimExemplar reports whether v becomes an exemplar. It does not if the latest exemplar is recent and at least as
// large. Concurrent calls may each succeed.
func (h *Histogram) claimExemplar(v float64) bool {
	if last := h.lastExemplar.Load(); last != nil && v <= last.value && time.Since(last.time) < exemplarInterval {
		return false
	}
	h.lastExemplar.Store(&exemplar{v, time.Now()})
	return true
}
