package observe_test

import (
	"context"
	"io"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	dto "github.com/prometheus/client_model/go"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/node/observe"
)

// seriesBudget is the maximum number of series that one node may export, including classic buckets. Per-peer metrics
// are extra; with them, the budget is 4,000.
const seriesBudget = 1910

func TestGatheredMetricsMatchCatalogue(t *testing.T) {
	families := gather(t, newTestMetrics())
	for _, row := range observe.Catalogue() {
		f, ok := families[row.FullName()]
		if !ok {
			t.Errorf("%s is in the table, but not gathered", row.FullName())
			continue
		}
		delete(families, row.FullName())
		if got := strings.ToLower(f.GetType().String()); got != row.Type() {
			t.Errorf("%s is a %s, want a %s as in the catalogue", row.FullName(), got, row.Type())
		}
		if f.GetHelp() != row.Help {
			t.Errorf("%s: help is %q, but the catalogue has %q", row.FullName(), f.GetHelp(), row.Help)
		}
		checkLabels(t, row, f)
	}
	for name := range families {
		if strings.HasPrefix(name, "estorajed_") {
			t.Errorf("%s is gathered, but not in the table", name)
		}
	}
}

// checkLabels compares the label values of f with those of row: none may be unknown, and none may be missing.
func checkLabels(t *testing.T, row telemetry.Metric, f *dto.MetricFamily) {
	for _, m := range f.GetMetric() {
		if len(m.GetLabel()) != len(row.Labels) {
			t.Errorf("%s has %d labels, but the catalogue has %d", row.FullName(), len(m.GetLabel()), len(row.Labels))
		}
		for _, pair := range m.GetLabel() {
			i := slices.IndexFunc(row.Labels, func(l telemetry.Label) bool { return l.Name == pair.GetName() })
			if i < 0 || row.Name != "build_info" && row.Labels[i].Values != nil && !slices.Contains(row.Labels[i].Values, pair.GetValue()) {
				t.Errorf("%s{%s=%q} is not in the table", row.FullName(), pair.GetName(), pair.GetValue())
			}
		}
	}
	want := row.SeriesCount()
	if row.Type() == "histogram" {
		want /= len(f.GetMetric()[0].GetHistogram().GetBucket()) + 3
	}
	if got := len(f.GetMetric()); got != want {
		t.Errorf("a fresh node has %d series of %s, want %d", got, row.FullName(), want)
	}
}

func TestMetricsAreLintClean(t *testing.T) {
	problems, err := testutil.GatherAndLint(newTestMetrics(), metricNames()...)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

func TestCatalogueRowsAreComplete(t *testing.T) {
	seen := make(map[string]bool)
	for _, row := range observe.Catalogue() {
		if seen[row.Name] {
			t.Errorf("%s appears twice in the catalogue", row.Name)
		}
		seen[row.Name] = true
		if row.Unit == "" || row.Type() == "" || !strings.HasSuffix(row.Help, ".") || !strings.HasSuffix(row.Use, ".") {
			t.Errorf("%s: unit %q, type %q, help %q, use %q; want all non-empty, and help and use ending in a period", row.Name, row.Unit, row.Type(), row.Help, row.Use)
		}
		base := strings.TrimSuffix(row.Name, "_total")
		if (row.Unit == "seconds" || row.Unit == "bytes") && !strings.HasSuffix(base, "_"+row.Unit) {
			t.Errorf("%s is measured in %s, but its name lacks that suffix", row.Name, row.Unit)
		}
		for _, l := range row.Labels {
			if values := slices.Clone(l.Values); len(slices.Compact(values)) != len(l.Values) || slices.Contains(values, "") {
				t.Errorf("%s: label %s has the values %q; want no empty or repeated value", row.Name, l.Name, l.Values)
			}
		}
	}
}

func TestEveryMetricHasCatalogueRow(t *testing.T) {
	fields := reflect.VisibleFields(reflect.TypeFor[observe.Metrics]())
	handles := 0
	for _, f := range fields {
		if f.IsExported() && len(f.Index) == 2 {
			handles++
		}
	}
	rows := slices.DeleteFunc(observe.Catalogue(), func(row telemetry.Metric) bool {
		_, isScraped := row.Target.(telemetry.Scraped)
		return isScraped
	})
	if len(rows) != handles {
		t.Errorf("the catalogue has %d rows with a handle, want %d: one per metric field", len(rows), handles)
	}
}

func TestSeriesStayWithinTheBudget(t *testing.T) {
	sum := 0
	for _, row := range observe.Catalogue() {
		if !row.HasOpenLabel() {
			sum += row.SeriesCount()
		}
	}
	t.Logf("%d series in %d metrics", sum, len(observe.Catalogue()))
	if sum > seriesBudget {
		t.Errorf("%d series; %d are allowed", sum, seriesBudget)
	}
}

func TestScrapeStaysSmall(t *testing.T) {
	const limit = 202_000
	if body := scrape(t, newTestMetrics(), "text/plain"); len(body) > limit {
		t.Errorf("a scrape is %d bytes; %d are allowed", len(body), limit)
	}
}

func TestImpossibleLabelCombinationsAreFolded(t *testing.T) {
	m := newTestMetrics()
	code200 := observe.Codes.Index("200")
	for _, tc := range []struct {
		name          string
		route, method int
		want          string
	}{
		{"PUT on a key", observe.RouteKey, observe.MethodPut, `method="PUT",route="/{key}"`},
		{"unknown method on a key", observe.RouteKey, observe.MethodOther, `method="_OTHER",route="/{key}"`},
		{"GET on an endpoint", observe.Routes.Index("/_health"), observe.MethodGet, `method="GET",route="/_health"`},
		{"POST on an endpoint is folded", observe.Routes.Index("/_health"), observe.MethodPost, `method="_OTHER",route="/_health"`},
		{"GET on a reserved name is folded", observe.Routes.Index("/_{reserved}"), observe.MethodGet, `method="_OTHER",route="/_{reserved}"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			before := seriesValue(t, m, "estorajed_http_requests_total", tc.want)
			m.HTTPRequests.At(tc.route, tc.method, code200).Inc()
			if after := seriesValue(t, m, "estorajed_http_requests_total", tc.want); after == before {
				t.Errorf("{%s} stayed at %s; want an increase", tc.want, after)
			}
		})
	}
}

func TestRemovalOfANodeIsNotTimedAsAClientError(t *testing.T) {
	m := newTestMetrics()
	m.HTTPDuration.At(observe.Routes.Index("/_nodes/delete/{node}"), observe.MethodDelete, observe.Class2xx).Observe(0.001, telemetry.Trace{})
	const want = `estorajed_http_request_duration_seconds_count{code_class="2xx",method="_OTHER",route="/_nodes/delete/{node}"} 1`
	if !strings.Contains(scrape(t, m, "text/plain"), want) {
		t.Errorf("the metrics lack %s", want)
	}
}

func TestEndpointsAreTimedInTheClassOfTheirStatus(t *testing.T) {
	m := newTestMetrics()
	route := observe.Routes.Index("/_cluster_status")
	m.HTTPDuration.At(route, observe.MethodGet, observe.Class3xx).Observe(0.001, telemetry.Trace{})
	m.HTTPDuration.At(route, observe.MethodPost, observe.Class2xx).Observe(0.001, telemetry.Trace{})
	for _, labels := range []string{`code_class="3xx",method="GET"`, `code_class="2xx",method="_OTHER"`} {
		if got := seriesValue(t, m, "estorajed_http_request_duration_seconds_count", labels+`,route="/_cluster_status"`); got != "1" {
			t.Errorf("{%s} counts %s requests, want 1", labels, got)
		}
	}
}

func TestRareSeriesAppearWithTheirFirstEvent(t *testing.T) {
	m := newTestMetrics()
	const want = `estorajed_http_request_duration_seconds_count{code_class="5xx",method="GET",route="/{key}"} 1`
	failed := m.HTTPDuration.At(observe.RouteKey, observe.MethodGet, observe.Class5xx)
	if strings.Contains(scrape(t, m, "text/plain"), strings.TrimSuffix(want, "1")) {
		t.Error("the series is already exported before its first event")
	}
	failed.Observe(0.001, telemetry.Trace{})
	if !strings.Contains(scrape(t, m, "text/plain"), want) {
		t.Error("the series is still missing after its first event")
	}
	if n := testing.AllocsPerRun(1000, func() { failed.Observe(0.001, telemetry.Trace{}) }); n != 0 {
		t.Errorf("%v allocations for each event after the first, want 0", n)
	}
}

func TestUnlistedLabelValueGetsLastIndex(t *testing.T) {
	for value, want := range map[string]int{"GET": observe.MethodGet, "BREW": observe.MethodOther, "": observe.MethodOther} {
		if got := observe.Methods.Index(value); got != want {
			t.Errorf("Index(%q) = %d, want %d", value, got, want)
		}
	}
}

func TestOnlySampledTracesLeaveExemplars(t *testing.T) {
	m := newTestMetrics()
	sampled := telemetry.Trace{Sampled: true}
	sampled.ID[0], sampled.Span[0] = 0xab, 1
	unsampled := telemetry.Trace{}
	unsampled.ID[0], unsampled.Span[0] = 0xcd, 1
	m.StoreDuration.At(observe.StorePut).Observe(0.002, sampled)
	m.StoreDuration.At(observe.StorePut).Observe(0.02, unsampled)
	body := scrape(t, m, "application/openmetrics-text; version=1.0.0")
	if !strings.Contains(body, `# {trace_id="ab`) {
		t.Error("the sampled trace left no exemplar")
	}
	if strings.Contains(body, `trace_id="cd`) {
		t.Error("an unsampled trace left an exemplar; want none")
	}
}

func TestHistogramsHaveNativeAndClassicBuckets(t *testing.T) {
	m := newTestMetrics()
	m.JournalSyncDuration.At().Observe(0.002, telemetry.Trace{})
	h := gather(t, m)["estorajed_journal_sync_duration_seconds"].GetMetric()[0].GetHistogram()
	if len(h.GetPositiveSpan()) == 0 || len(h.GetBucket()) == 0 {
		t.Errorf("%d native spans, %d classic buckets; both are needed", len(h.GetPositiveSpan()), len(h.GetBucket()))
	}
}

func TestOnlyOwnMetricsOfEtcdAreServed(t *testing.T) {
	shared := prometheus.NewRegistry()
	for _, name := range []string{"etcd_server_has_leader", "etcd_debugging_mvcc_keys_total", "grpc_server_started_total", "go_goroutines", "process_open_fds", "os_fd_used"} {
		shared.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: "x"}))
	}
	m := observe.NewMetrics(observe.Build{})
	m.Include(telemetry.EtcdGatherer(shared))
	families := gather(t, m)
	if families["etcd_server_has_leader"] == nil {
		t.Error("etcd_server_has_leader is missing")
	}
	for _, name := range []string{"etcd_debugging_mvcc_keys_total", "grpc_server_started_total", "os_fd_used"} {
		if families[name] != nil {
			t.Errorf("%s is served; want it filtered out", name)
		}
	}
	if n := len(families["go_goroutines"].GetMetric()); n != 1 {
		t.Errorf("go_goroutines is served %d times, want once", n)
	}
}

func TestRuntimeAndProcessMetricsAreServed(t *testing.T) {
	families := gather(t, newTestMetrics())
	for _, name := range []string{"go_goroutines", "go_sched_latencies_seconds", "go_gc_heap_live_bytes", "process_resident_memory_bytes", "process_open_fds"} {
		if families[name] == nil {
			t.Errorf("%s is missing", name)
		}
	}
}

func TestMarkdownHasEveryRow(t *testing.T) {
	page := observe.Markdown()
	for _, row := range observe.Catalogue() {
		if !strings.Contains(page, "`"+row.Name+"`") || !strings.Contains(page, row.Help) {
			t.Errorf("%s is missing", row.Name)
		}
	}
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "|") && strings.Count(line, "|") != 6 {
			t.Errorf("a row does not have its five cells: %s", line)
		}
	}
}

func TestCountingDoesNotAllocate(t *testing.T) {
	m := newTestMetrics()
	requests := m.HTTPRequests.At(observe.RouteKey, observe.MethodGet, 0)
	duration := m.HTTPDuration.At(observe.RouteKey, observe.MethodGet, observe.Class2xx)
	duration.Observe(0.001, telemetry.Trace{}) // warm-up; only later calls are measured
	if n := testing.AllocsPerRun(1000, func() {
		requests.Inc()
		duration.Observe(0.001, telemetry.Trace{})
	}); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

// newTestMetrics returns the metrics of a node that has just started.
func newTestMetrics() *observe.Metrics {
	m := observe.NewMetrics(observe.Build{Version: "1.2.3", Revision: "abc"})
	tracer, err := telemetry.NewTracer(context.Background(), telemetry.TraceConfig{Getenv: func(string) string { return "" }}, m.Metrics, nullLogger())
	if err != nil {
		panic(err)
	}
	observe.New(observe.Config{Metrics: m, Tracer: tracer}).RegisterStatus(freshStatus())
	return m
}

func metricNames() (names []string) {
	for _, row := range observe.Catalogue() {
		names = append(names, row.FullName())
	}
	return names
}

func gather(t *testing.T, m *observe.Metrics) map[string]*dto.MetricFamily {
	t.Helper()
	all, err := m.Gather()
	if err != nil {
		t.Fatal(err)
	}
	families := make(map[string]*dto.MetricFamily)
	for _, f := range all {
		families[f.GetName()] = f
	}
	return families
}

func scrape(t *testing.T, m *observe.Metrics, accept string) string {
	t.Helper()
	r := httptest.NewRequest("GET", "/metrics", nil)
	r.Header.Set("Accept", accept)
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, r)
	body, err := io.ReadAll(w.Result().Body)
	if err != nil || w.Code != 200 {
		t.Fatalf("status %d, %v: %s", w.Code, err, body)
	}
	return string(body)
}

// seriesValue returns the value of the first series with this name and these labels.
func seriesValue(t *testing.T, m *observe.Metrics, name, labels string) string {
	t.Helper()
	for line := range strings.Lines(scrape(t, m, "text/plain")) {
		if strings.HasPrefix(line, name) && strings.Contains(line, labels) {
			return strings.TrimSpace(line[strings.LastIndexByte(line, ' '):])
		}
	}
	t.Fatalf("no series of %s{%s}", name, labels)
	return ""
}

// An exemplar costs much more than an observation. So shortly after a series has stored an exemplar, it stores another
// only for a slower request.
func TestExemplarsOfQuickRequestsAreFew(t *testing.T) {
	m := newTestMetrics()
	trace := func(n byte) telemetry.Trace {
		t := telemetry.Trace{Sampled: true}
		t.ID[0], t.Span[0] = n, 1
		return t
	}
	put := m.StoreDuration.At(observe.StorePut)
	put.Observe(0.002, trace(0xa1))
	put.Observe(0.0015, trace(0xa2)) // the same bucket
	put.Observe(0.3, trace(0xa3))
	body := scrape(t, m, "application/openmetrics-text; version=1.0.0")
	for id, want := range map[string]bool{"a1": true, "a2": false, "a3": true} {
		if strings.Contains(body, `trace_id="`+id) != want {
			t.Errorf("trace %s... left an exemplar: %v, want %v", id, !want, want)
		}
	}
}
