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
