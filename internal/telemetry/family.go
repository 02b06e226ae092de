package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// A Family holds the handles of one metric, one for each combination of its label values. A handle is the counter,
// gauge or histogram through which code updates one series. All handles are created at startup, so finding one takes
// only an array index. An unused series is exported as 0, unless Metric.Lazy hides it.
type Family[H any] struct {
	sizes    []int // number of values of each label, in the order of Metric.Labels
	handles  []H
	sizesBuf [3]int // holds the elements of sizes, which saves a cache miss in Family.At
}

// These families are updated as events happen, rather than during a scrape.
type (
	Counters   = Family[prometheus.Counter]
	Gauges     = Family[prometheus.Gauge]
	Histograms = Family[*Histogram]
)

// At returns the handle for one series. It takes one argument per label, in the order of Metric.Labels. Each argument
// is an index into that label's Values. An index out of range or a wrong number of indexes is a programming error and
// panics.
func (f *Family[H]) At(indexes ...int) H {
	if len(indexes) != len(f.sizes) {
		panic("telemetry: Family.At was called with the wrong number of labels")
	}
	return f.handles[flatIndex(f.sizes, indexes)]
}

// Count returns the current value of a counter.
func Count(c prometheus.Counter) float64 {
	var m dto.Metric
	_ = c.Write(&m) // fails only for an unknown type of metric
	return m.GetCounter().GetValue()
}

// fill creates the handles for all combinations of label values. Combinations that Metric.Fold merges into one series
// share a handle.
func (f *Family[H]) fill(m *Metric, newHandle func(values []string, hideUnused bool) H) {
	f.sizes = append(f.sizesBuf[:0], m.labelSizes()...)
	byIndex := make(map[int]H)
	forEachCombination(f.sizes, func(indexes []int) {
		indexes = m.folded(indexes)
		i := flatIndex(f.sizes, indexes)
		h, ok := byIndex[i]
		if !ok {
			h = newHandle(m.labelValues(indexes), m.Lazy != nil && m.Lazy(indexes))
			byIndex[i] = h
		}
		f.handles = append(f.handles, h)
	})
}

// flatIndex converts a combination of label value indexes to a position in Family.handles. The last label changes
// fastest.
func flatIndex(sizes, indexes []int) int {
	i := 0
	for n, size := range sizes {
		if indexes[n] < 0 || indexes[n] >= size {
			panic("telemetry: label value index out of range")
		}
		i = i*size + indexes[n]
	}
	return i
}

// forEachCombination calls the given function for every combination of label value indexes. The last label changes
// fastest. If there are no labels, it calls the function once.
func forEachCombination(sizes []int, fn func(indexes []int)) {
	indexes := make([]int, len(sizes))
	for {
		fn(append([]int(nil), indexes...))
		n := len(indexes) - 1
		for ; n >= 0; n-- {
			if indexes[n]++; indexes[n] < sizes[n] {
				break
			}
			indexes[n] = 0
		}
		if n < 0 {
			return
		}
	}
}

// A Scraped is a metric that stores no values. A callback reports them during each scrape; see Metrics.OnScrape.
type Scraped struct {
	metric *Metric
	desc   *prometheus.Desc
	kind   prometheus.ValueType
}

// ScrapedCounter and ScrapedGauge are the two kinds of scraped metrics.
type (
	ScrapedCounter struct{ Scraped }
	ScrapedGauge   struct{ Scraped }
)

func (s *Scraped) describe(m *Metric, kind prometheus.ValueType) {
	*s = Scraped{metric: m, desc: prometheus.NewDesc(m.FullName(), m.Help, m.labelNames(), nil), kind: kind}
}

// A Scrape receives the values of one scrape.
type Scrape struct {
	ch chan<- prometheus.Metric
}

// Counter reports the counter's value.
func (s *Scrape) Counter(c ScrapedCounter, v float64, indexes ...int) { s.send(&c.Scraped, v, indexes) }

// Gauge reports the gauge's value.
func (s *Scrape) Gauge(g ScrapedGauge, v float64, indexes ...int) { s.send(&g.Scraped, v, indexes) }

// NamedCounter is like Counter, for a metric with a label whose values are known only at run time.
func (s *Scrape) NamedCounter(c ScrapedCounter, v float64, labels ...string) {
	s.ch <- prometheus.MustNewConstMetric(c.desc, c.kind, v, labels...)
}

// NamedGauge is like Gauge, for a metric with a label whose values are known only at run time.
func (s *Scrape) NamedGauge(g ScrapedGauge, v float64, name string) {
	s.ch <- prometheus.MustNewConstMetric(g.desc, g.kind, v, name)
}

// NamedFlag is like NamedGauge, but reports 1 for true and 0 for false.
func (s *Scrape) NamedFlag(g ScrapedGauge, value bool, name string) {
	s.NamedGauge(g, boolToFloat(value), name)
}

// Flag is like Gauge, but reports 1 for true and 0 for false.
func (s *Scrape) Flag(g ScrapedGauge, value bool, indexes ...int) {
	s.send(&g.Scraped, boolToFloat(value), indexes)
}

func boolToFloat(value bool) float64 {
	if value {
		return 1
	}
	return 0
}

func (s *Scrape) send(f *Scraped, v float64, indexes []int) {
	s.ch <- prometheus.MustNewConstMetric(f.desc, f.kind, v, f.metric.labelValues(indexes)...)
}
