package telemetry

import (
	"fmt"
	"slices"
)

// Namespace is the prefix of all our metrics' names.
const Namespace = "estorajed_"

// A Metric is one row of the catalogue: what is measured, and what an operator does with it.
type Metric struct {
	Name      string // <area>_<thing>_<unit>, counters with _total; without the Namespace
	Unit      string // unit of the value; for a counter of things, what it counts
	Labels    []Label
	Help      string // one sentence
	Use       string // when to look at the metric, and what to conclude
	Essential bool   // belongs on an overview

	Buckets []float64           // upper bounds of a histogram's classic buckets
	Fold    func(at []int)      // replaces an impossible combination of labels with a possible one; may be nil
	Late    func(at []int) bool // histograms only: series that appear with their first event; nil: none
	Into    any                 // where the handles go: *Counters, *Gauges, *Histograms, *ScrapedCounter or *ScrapedGauge
}

// FullName is the name under which the metric is scraped.
func (m *Metric) FullName() string { return Namespace + m.Name }

// Type is counter, gauge or histogram.
func (m *Metric) Type() string {
	switch m.Into.(type) {
	case *Counters, *ScrapedCounter:
		return "counter"
	case *Histograms:
		return "histogram"
	}
	return "gauge"
}

// The methods sizes, labelNames, values and folded read a row of the table.
func (m *Metric) sizes() []int {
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

func (m *Metric) values(at []int) []string {
	if len(at) != len(m.Labels) {
		panic(fmt.Sprintf("telemetry: %s has %d labels, not %d", m.Name, len(m.Labels), len(at)))
	}
	values := make([]string, len(at))
	for i, l := range m.Labels {
		values[i] = l.Values[at[i]]
	}
	return values
}

func (m *Metric) folded(at []int) []int {
	if m.Fold == nil {
		return at
	}
	to := append([]int(nil), at...)
	m.Fold(to)
	return to
}

// ByPeer tells whether the metric has one series for each peer.
func (m *Metric) ByPeer() bool { return len(m.Labels) == 1 && m.Labels[0].Values == nil }

// Series is how many time series the metric has from the start. A classic histogram's buckets, sums and counts are
// included. For a metric by peer, it is the number for each peer.
func (m *Metric) Series() int {
	if m.ByPeer() {
		return 1
	}
	n := 0
	combinations(m.sizes(), func(at []int) {
		if slices.Equal(m.folded(at), at) && (m.Late == nil || !m.Late(at)) {
			n++
		}
	})
	if m.Type() == "histogram" {
		n *= len(m.Buckets) + 3 // +Inf, sum, count
	}
	return n
}

// A Label is one dimension of a metric: its name, and every value that it can have. If the observed values are open
// (methods, status codes), the last value stands for all that are not listed. Keys, addresses and raw paths are never
// labels.
//
// The values of the label peer are few, but known only at run time. So this label has no values here, and only scraped
// metrics use it.
type Label struct {
	Name   string
	Values []string
}

// Position is the index of value in the label. A value that is not listed gets the last index.
func (l Label) Position(value string) int {
	for i, v := range l.Values {
		if v == value {
			return i
		}
	}
	return len(l.Values) - 1
}
