package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"
)

// A Family holds the handles of one metric, one for each combination of its label values. A handle is the counter,
// gauge or histogram through which code updates one series. All handles exist from the start, so no hot path ever looks
// up a label. Each series is exported as 0 from the start, unless Metric.Late hides it until its first observation.
type Family[H any] struct {
	sizes   []int // number of values of each label, in the order of Metric.Labels
	handles []H
	few     [3]int // backing array of the sizes slice; saves a cache miss in Family.At
}

// These families are updated as events happen, rather than during a scrape.
type (
	Counters   = Family[prometheus.Counter]
	Gauges     = Family[prometheus.Gauge]
	Histograms = Family[Histogram]
)

// At returns the handle for one series. It takes one argument per label, in the order of Metric.Labels. Each argument
// is an index into that label's Values. An index out of range or a wrong number of indexes is a programming error and
// panics.
func (f *Family[H]) At(at ...int) H {
	if len(at) != len(f.sizes) {
		panic("telemetry: Family.At was called with the wrong number of labels")
	}
	return f.handles[index(f.sizes, at)]
}

// fill creates the handles for all combinations of label values. Combinations that Metric.Fold merges into one series
// share a handle.
func (f *Family[H]) fill(m *Metric, handle func(values []string, late bool) H) {
	f.sizes = append(f.few[:0], m.sizes()...)
	made := make(map[int]H)
	combinations(f.sizes, func(at []int) {
		at = m.folded(at)
		i := index(f.sizes, at)
		h, ok := made[i]
		if !ok {
			h = handle(m.values(at), m.Late != nil && m.Late(at))
			made[i] = h
		}
		f.handles = append(f.handles, h)
	})
}

// index converts a combination of label value indexes to a position in Family.handles. The last label changes fastest.
func index(sizes, at []int) int {
	i := 0
	for n, size := range sizes {
		if at[n] < 0 || at[n] >= size {
			panic("telemetry: label value index out of range")
		}
		i = i*size + at[n]
	}
	return i
}

// combinations calls the given function for every combination of label value indexes. The last label changes fastest.
// If there are no labels, it calls the function once.
func combinations(sizes []int, do func(at []int)) {
	at := make([]int, len(sizes))
	for {
		do(append([]int(nil), at...))
		n := len(at) - 1
		for ; n >= 0; n-- {
			if at[n]++; at[n] < sizes[n] {
				break
			}
			at[n] = 0
		}
		if n < 0 {
			return
		}
	}
}

// A Scraped is a metric whose values are read from a component's Status during a scrape; see Metrics.OnScrape.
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
	to chan<- prometheus.Metric
}

// Counter reports the counter's value.
func (s *Scrape) Counter(c ScrapedCounter, v float64, at ...int) { s.send(&c.Scraped, v, at) }

// Gauge reports the gauge's value.
func (s *Scrape) Gauge(g ScrapedGauge, v float64, at ...int) { s.send(&g.Scraped, v, at) }

// CounterOf is like Counter, for a metric with the "peer" label, whose values are known only at run time.
func (s *Scrape) CounterOf(c ScrapedCounter, v float64, of string) {
	s.to <- prometheus.MustNewConstMetric(c.desc, c.kind, v, of)
}

// GaugeOf is like Gauge, for a metric with the "peer" label, whose values are known only at run time.
func (s *Scrape) GaugeOf(g ScrapedGauge, v float64, of string) {
	s.to <- prometheus.MustNewConstMetric(g.desc, g.kind, v, of)
}

// FlagOf is like GaugeOf, but reports 1 for true and 0 for false.
func (s *Scrape) FlagOf(g ScrapedGauge, so bool, of string) { s.GaugeOf(g, number(so), of) }

// Flag is like Gauge, but reports 1 for true and 0 for false.
func (s *Scrape) Flag(g ScrapedGauge, so bool, at ...int) {
	s.send(&g.Scraped, number(so), at)
}

func number(so bool) float64 {
	if so {
		return 1
	}
	return 0
}

func (s *Scrape) send(f *Scraped, v float64, at []int) {
	s.to <- prometheus.MustNewConstMetric(f.desc, f.kind, v, f.metric.values(at)...)
}
