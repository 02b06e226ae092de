package telemetry

import (
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// Namespace is the prefix of all our metrics' names.
const Namespace = "estorajed_"

// A Metric is one row of the catalogue, the table of all metrics. The row says what is measured, and how an operator
// uses the measurement.
type Metric struct {
	Name      string // <area>_<thing>_<unit>, without the Namespace prefix; counters end in _total
	Unit      string // unit of the value; for a count, the thing counted, such as requests
	Labels    []Label
	Help      string // one sentence
	Use       string // when to look at the metric, and what to conclude
	Essential bool   // whether the metric belongs on an overview dashboard

	Buckets []float64 // upper bounds of a histogram's classic buckets

	// Fold, if set, merges series. It receives a combination of label values, as one index per label, and may change
	// the indexes in place. For example, it can change a rare status code to "other", so that the code needs no series.
	Fold func(indexes []int)

	// Lazy, if set, reports whether a series is hidden until its first observation. It applies to histograms only.
	Lazy func(indexes []int) bool

	// Target points to the variable that NewMetrics initializes for this metric. Its type is *Counters, *Gauges or
	// *Histograms. For a metric that is read at each scrape, Target is a Scraped.
	Target any
}

// FullName is the name under which the metric is scraped.
func (m *Metric) FullName() string { return Namespace + m.Name }

// Type is counter, gauge or histogram.
func (m *Metric) Type() string {
	switch target := m.Target.(type) {
	case Scraped:
		if target.kind == prometheus.CounterValue {
			return "counter"
		}
	case *Counters:
		return "counter"
	case *Histograms:
		return "histogram"
	}
	return "gauge"
}

// labelSizes returns the number of values of each label.
func (m *Metric) labelSizes() []int {
	sizes := make([]int, len(m.Labels))
	for i, l := range m.Labels {
		sizes[i] = len(l.Values)
	}
	return sizes
}

func (m *Metric) labelNames() []string {
	names := make([]string, len(m.Labels))
	for i, l := range m.Labels {
		names[i] = l.Name
	}
	return names
}

func (m *Metric) labelValues(indexes []int) []string {
	if len(indexes) != len(m.Labels) {
		panic(fmt.Sprintf("telemetry: %s has %d labels, but %d label values were given", m.Name, len(m.Labels), len(indexes)))
	}
	values := make([]string, len(indexes))
	for i, l := range m.Labels {
		values[i] = l.Values[indexes[i]]
	}
	return values
}

func (m *Metric) folded(indexes []int) []int {
	if m.Fold == nil {
		return indexes
	}
	target := append([]int(nil), indexes...)
	m.Fold(target)
	return target
}

// HasOpenLabel reports whether the metric has series for each peer, or for each prefix.
func (m *Metric) HasOpenLabel() bool { return len(m.Labels) > 0 && m.Labels[0].Values == nil }

// SeriesCount returns how many time series the metric exports at startup. In a histogram, each classic bucket, the sum
// and the count are separate series. For a metric with an open label, it returns the number for each of its values.
func (m *Metric) SeriesCount() int {
	if m.HasOpenLabel() {
		return max(len(m.Labels[len(m.Labels)-1].Values), 1)
	}
	n := 0
	forEachCombination(m.labelSizes(), func(indexes []int) {
		if slices.Equal(m.folded(indexes), indexes) && (m.Lazy == nil || !m.Lazy(indexes)) {
			n++
		}
	})
	if m.Type() == "histogram" {
		n *= len(m.Buckets) + 3 // +Inf, sum, count
	}
	return n
}

// A Label is one dimension of a metric: its name, and every value that it can have. If the set of values is open-ended
// (HTTP methods, status codes), the last value is a catch-all such as "other". Keys, addresses and raw paths are never
// labels.
//
// The values of the labels "peer" and "prefix" are few, but known only at run time. So their Values field is nil. Only
// Scraped metrics use such an open label, and it comes first.
type Label struct {
	Name   string
	Values []string
}

// Index returns the index of value in l.Values. A value that is not listed gets the last index.
func (l Label) Index(value string) int {
	for i, v := range l.Values {
		if v == value {
			return i
		}
	}
	return len(l.Values) - 1
}
