package telemetry

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// Limits on the cost of scraping.
const (
	maxConcurrentScrapes = 3
	scrapeTimeout        = 10 * time.Second
)

// omittedRuntimeMetrics matches the fine-grained Go runtime histograms, which the registry omits. They add many series,
// and help only the runtime's developers.
var omittedRuntimeMetrics = regexp.MustCompile(`^/gc/heap/.*-by-size:|^/sched/pauses/(stopping/|total/other:)`)

// Metrics holds a registry and this package's own metrics. Each Metrics has a registry of its own, so that two nodes
// can live in one process.
type Metrics struct {
	Spans          Counters // labelled by result
	ExportDuration Histograms
	LogMessages    Counters // labelled by level

	registry *prometheus.Registry

	mu          sync.Mutex // guards the fields below
	scrapeFuncs []func(*Scrape)
	included    []prometheus.Gatherer
}

// NewMetrics registers the metrics in table and this package's own metrics. All start at 0.
func NewMetrics(table []Metric) *Metrics {
	m := &Metrics{registry: prometheus.NewPedanticRegistry()}
	m.registry.MustRegister(
		collectors.NewGoCollector(
			collectors.WithGoCollectorRuntimeMetrics(collectors.MetricsScheduler, collectors.MetricsGC),
			collectors.WithoutGoCollectorRuntimeMetrics(omittedRuntimeMetrics),
		),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	table = slices.Concat(table, m.table())
	s := scrapeCollector{metrics: m}
	for i := range table {
		row := &table[i]
		if target, ok := row.Target.(Scraped); ok {
			s.rows = append(s.rows, scrapedRow{target, row, prometheus.NewDesc(row.FullName(), row.Help, row.labelNames(), nil)})
		} else {
			m.register(row)
		}
	}
	m.registry.MustRegister(s)
	return m
}

// register registers one metric and stores its series in row.Target.
func (m *Metrics) register(row *Metric) {
	switch into := row.Target.(type) {
	case *Counters:
		vec := prometheus.NewCounterVec(prometheus.CounterOpts{Name: row.FullName(), Help: row.Help}, row.labelNames())
		into.fill(row, func(labels []string, _ bool) prometheus.Counter { return vec.WithLabelValues(labels...) })
		m.registry.MustRegister(vec)
	case *Gauges:
		vec := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: row.FullName(), Help: row.Help}, row.labelNames())
		into.fill(row, func(labels []string, _ bool) prometheus.Gauge { return vec.WithLabelValues(labels...) })
		m.registry.MustRegister(vec)
	case *Histograms:
		vec := newHistogramVec(row)
		into.fill(row, func(labels []string, hideUnused bool) *Histogram { return newHistogram(vec, labels, hideUnused) })
		m.registry.MustRegister(vec)
	}
}

// OnScrape registers a function that each scrape calls. Together, these functions must report each series at most once
// per scrape.
func (m *Metrics) OnScrape(fn func(*Scrape)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.scrapeFuncs = append(m.scrapeFuncs, fn)
}

// Include adds the metrics of g to every scrape. It is meant for libraries that have their own registry.
func (m *Metrics) Include(g prometheus.Gatherer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.included = append(m.included, g)
}

// Gather collects all metrics for a scrape.
func (m *Metrics) Gather() ([]*dto.MetricFamily, error) {
	m.mu.Lock()
	gatherers := append(prometheus.Gatherers{m.registry}, m.included...)
	m.mu.Unlock()
	if len(gatherers) == 1 {
		return m.registry.Gather()
	}
	return gatherers.Gather()
}

// Handler answers scrapes in the form that the scraper asks for: text, OpenMetrics (with exemplars) or protobuf (with
// native histograms). The handler runs one Gather call at a time. Scrapes that arrive during a call share that call's
// result. It leaves out the metrics with the given full names.
func (m *Metrics) Handler(without ...string) http.Handler {
	gather := func() ([]*dto.MetricFamily, error) {
		all, err := m.Gather()
		return slices.DeleteFunc(all, func(f *dto.MetricFamily) bool { return slices.Contains(without, f.GetName()) }), err
	}
	return promhttp.HandlerFor(prometheus.GathererFunc(gather), promhttp.HandlerOpts{
		ErrorHandling:       promhttp.ContinueOnError,
		Registry:            m.registry,
		MaxRequestsInFlight: maxConcurrentScrapes,
		CoalesceGather:      true,
		Timeout:             scrapeTimeout,
		EnableOpenMetrics:   true,
	})
}

// scrapeCollector is the collector of all metrics whose values come from OnScrape functions.
type scrapeCollector struct {
	metrics *Metrics
	rows    []scrapedRow
}

func (s scrapeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, row := range s.rows {
		ch <- row.desc
	}
}

func (s scrapeCollector) Collect(ch chan<- prometheus.Metric) {
	s.metrics.mu.Lock()
	scrapeFuncs := slices.Clone(s.metrics.scrapeFuncs)
	s.metrics.mu.Unlock()
	for _, fn := range scrapeFuncs {
		fn(&Scrape{s.rows, ch})
	}
}

// EtcdGatherer selects etcd's own metrics from a registry that etcd's code shares with other libraries. The metrics of
// the Go runtime and the process are left out, because our registry serves them already. The etcd_debugging_ metrics
// are also left out, because etcd does not keep them stable.
func EtcdGatherer(shared prometheus.Gatherer) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		all, err := shared.Gather()
		var etcdFamilies []*dto.MetricFamily
		for _, f := range all {
			if name := f.GetName(); strings.HasPrefix(name, "etcd_") && !strings.HasPrefix(name, "etcd_debugging_") {
				etcdFamilies = append(etcdFamilies, f)
			}
		}
		return etcdFamilies, err
	})
}
