package telemetry

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// A Scraped is the Target of a metric that stores no values. It reads them from the status of some part, at each scrape.
// The type of its function's argument says which status that is; see Scrape.Report.
type Scraped struct {
	kind prometheus.ValueType
	read func(status any) []float64 // nil for a status of another type
}

// GaugesOf makes a gauge with a series for each value of its last label. read returns them in that label's order.
func GaugesOf[S any](read func(S) []float64) Scraped {
	return Scraped{prometheus.GaugeValue, func(status any) []float64 {
		if s, ok := status.(S); ok {
			return read(s)
		}
		return nil
	}}
}

// GaugeOf makes a gauge with one series for each status.
func GaugeOf[S any](read func(S) float64) Scraped {
	return GaugesOf(func(s S) []float64 { return []float64{read(s)} })
}

// FlagOf makes a gauge that is 1 for true and 0 for false.
func FlagOf[S any](read func(S) bool) Scraped {
	return GaugeOf(func(s S) float64 {
		if read(s) {
			return 1
		}
		return 0
	})
}

// CountersOf is like GaugesOf, for a counter.
func CountersOf[S any](read func(S) []float64) Scraped {
	return Scraped{prometheus.CounterValue, GaugesOf(read).read}
}

// CounterOf is like GaugeOf, for a counter.
func CounterOf[S any](read func(S) float64) Scraped {
	return Scraped{prometheus.CounterValue, GaugeOf(read).read}
}

type scrapedRow struct {
	Scraped
	metric *Metric
	desc   *prometheus.Desc
}

// A Scrape receives the values of one scrape.
type Scrape struct {
	rows []scrapedRow
	ch   chan<- prometheus.Metric
}

// Report reports all metrics that read a status of this type. If they have an open label, name is its value.
func (s *Scrape) Report(status any, name ...string) {
	for _, row := range s.rows {
		for i, v := range row.read(status) {
			labels := name
			if closed := row.metric.Labels[len(name):]; len(closed) > 0 {
				labels = append(slices.Clip(name), closed[0].Values[i])
			}
			s.ch <- prometheus.MustNewConstMetric(row.desc, row.kind, v, labels...)
		}
	}
}
