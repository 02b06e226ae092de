package observe_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestLabelsMatchNamesOfTheAPI(t *testing.T) {
	if got := observe.Routes.Values; got[observe.RouteKey] != api.RouteKey || got[observe.Routes.Index("unknown")] != api.RouteMalformed {
		t.Errorf("routes are %q, want keys first and malformed requests last", got)
	}
	if got := observe.Rejections.Values; !slices.Equal(got, append(api.Reasons(), "other")) {
		t.Errorf("reasons are %q, want %q as in package api", got, api.Reasons())
	}
	if got := observe.Methods.Values[observe.MethodOther]; got != api.MethodOther {
		t.Errorf("other methods are %q, want %q as in package api", got, api.MethodOther)
	}
}

func TestRequestsAreCounted(t *testing.T) {
	s := newTestNode(t, "", 0)
	s.do(t, "PUT", "/k", "value")
	s.do(t, "PUT", "/k", "other")
	s.do(t, "GET", "/k", "")
	s.do(t, "GET", "/none", "")
	s.do(t, "DELETE", "/k", "")
	s.do(t, "DELETE", "/k", "")
	s.do(t, "TRACE", "/k", "")
	s.do(t, "PUT", "/_x", "")
	s.do(t, "PUT", "/k", "", "If-Match", `"1-1"`)
	entries := func() float64 { return metricValue(t, s.metrics, "journal_batch_entries") }
	poll.Until(t, testTimeout, func() error { // poll, because a journal batch is counted only after its writes were answered
		if waited := metricValue(t, s.metrics, "journal_wait_seconds"); waited != entries() {
			return fmt.Errorf("%v of %v entries have waited", waited, entries())
		}
		return nil
	})
	for _, tc := range []struct {
		name   string
		labels []string
		want   float64
	}{
		{"http_requests_total", []string{"route", "/{key}", "method", "PUT", "code", "201"}, 1},
		{"http_requests_total", []string{"route", "/{key}", "method", "PUT", "code", "200"}, 1},
		{"http_requests_total", []string{"route", "/{key}", "method", "PUT", "code", "412"}, 1},
		{"http_requests_total", []string{"route", "/{key}", "method", "GET", "code", "404"}, 1},
		{"http_requests_total", []string{"route", "/{key}", "method", "_OTHER", "code", "405"}, 1},
		{"http_requests_total", []string{"route", "/_{reserved}", "method", "_OTHER", "code", "400"}, 1},
		{"http_requests_total", nil, 9},
		{"http_request_duration_seconds", []string{"code_class", "2xx"}, 5},
		{"http_request_duration_seconds", []string{"code_class", "4xx"}, 4},
		{"http_request_body_bytes", []string{"route", "/{key}"}, 2},
		{"http_requests_in_flight", nil, 0},
		{"http_requests_rejected_total", []string{"reason", "method"}, 1},
		{"http_requests_rejected_total", []string{"reason", "bad_key"}, 1},
		{"coordinator_ops_total", []string{"op", "put", "result", "ok"}, 2},
		{"coordinator_ops_total", []string{"op", "put", "result", "precondition"}, 1},
		{"coordinator_ops_total", []string{"op", "get", "result", "ok"}, 1},
		{"coordinator_ops_total", []string{"op", "get", "result", "not_found"}, 1},
		{"coordinator_ops_total", []string{"op", "delete", "result", "ok"}, 1},
		{"coordinator_ops_total", []string{"op", "delete", "result", "not_found"}, 1},
		{"store_ops_total", []string{"op", "stage", "result", "ok"}, 3},
		{"store_ops_total", []string{"op", "read", "result", "not_found"}, 1},
		{"store_keys", nil, 0},
		{"store_tombstones", nil, 1},
		{"ready", nil, 1},
		{"state", []string{"state", "serving"}, 1},
		{"state", nil, 1},
	} {
		if got := metricValue(t, s.metrics, tc.name, tc.labels...); got != tc.want {
			t.Errorf("%s%q is %v, want %v", tc.name, tc.labels, got, tc.want)
		}
	}
}

func TestNodeServesWholeCatalogue(t *testing.T) {
	s := newTestNode(t, "", 0)
	families, err := s.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	exported := make(map[string]bool)
	for _, f := range families {
		exported[f.GetName()] = true
	}
	for _, row := range observe.Catalogue() {
		if !exported[row.FullName()] {
			t.Errorf("%s is in the catalogue, but the node does not export it", row.FullName())
		}
	}
	if got := s.do(t, "GET", "/metrics", ""); got.status != http.StatusOK || !strings.Contains(got.body, "\nestorajed_store_keys 0\n") {
		t.Errorf("GET /metrics: status %d; want 200 and the line 'estorajed_store_keys 0'", got.status)
	}
}

func TestNodesInOneProcessCountSeparately(t *testing.T) {
	a, b := newTestNode(t, "", 0), newTestNode(t, "", 0)
	a.do(t, "PUT", "/k", "value")
	if got := metricValue(t, b.metrics, "http_requests_total"); got != 0 {
		t.Errorf("after a request to one node, the other node counts %v requests, want 0", got)
	}
}

func TestUnusualRequestsCreateNoSeries(t *testing.T) {
	m := observe.NewMetrics(observe.Build{})
	o := newQuietObserver(t, m)
	server, err := api.New(apiConfig(o, emptyKeys{}, 1))
	if err != nil {
		t.Fatal(err)
	}
	const warmup = 10_000 // number of warm-up requests, because some series appear with their first event
	before := 0
	rng := rand.New(rand.NewPCG(1, 2))
	methods := []string{"GET", "HEAD", "PUT", "DELETE", "POST", "OPTIONS", "TRACE", "BREW", "get", "PROPFIND"}
	for i := range 100_000 {
		if i == warmup {
			before = countSeries(t, m)
		}
		r := &http.Request{
			Method: methods[rng.IntN(len(methods))], Host: fmt.Sprintf("h%d", i), Header: http.Header{}, Body: http.NoBody, ProtoMajor: 1, ProtoMinor: 1,
			URL: &url.URL{Path: fmt.Sprintf("/%x", rng.Uint64())}, RemoteAddr: fmt.Sprintf("10.0.0.1:%d", i),
		}
		switch rng.IntN(10) {
		case 0:
			r.URL.Path = fmt.Sprintf("/_%x", rng.Uint64())
		case 1:
			r.Method = fmt.Sprintf("M%x", rng.Uint64())
		}
		server.ServeHTTP(httptest.NewRecorder(), r)
	}
	if after := countSeries(t, m); after != before {
		t.Errorf("%d series after %d random requests, %d after 100,000; want no change", before, warmup, after)
	}
	if got := metricValue(t, m, "http_requests_total"); got != 100_000 {
		t.Errorf("%v requests were counted, want 100,000", got)
	}
}

func TestScrapeStaysSmallUnderMixedUse(t *testing.T) {
	const sizeMax, seriesMax = 250_000, 2800 // not counting the series for two peers
	s := newTestNode(t, "", 0)
	for _, method := range []string{"GET", "HEAD", "PUT", "POST", "DELETE", "BREW"} {
		for _, path := range []string{"/some/key", "/" + strings.Repeat("k", 2000), "/_health", "/_ready", "/_nodes_discovery", "/_cluster_status", "/_nodes/k", "/_what", "/metrics"} {
			s.do(t, method, path, "value")
			s.do(t, method, path, "", "If-Match", `"no"`)
			s.do(t, method, path, "", "If-None-Match", "*")
		}
	}
	body := s.do(t, "GET", "/metrics", "").body
	series := 0
	for line := range strings.Lines(body) {
		if !strings.HasPrefix(line, "#") {
			series++
		}
	}
	t.Logf("%d bytes, %d series", len(body), series)
	if len(body) > sizeMax || series > seriesMax {
		t.Errorf("a scrape has %d bytes and %d series; %d and %d are allowed", len(body), series, sizeMax, seriesMax)
	}
	if !strings.Contains(body, "\netcd_server_has_leader") {
		t.Error("etcd's metrics are missing")
	}
}

func countSeries(t *testing.T, m *observe.Metrics) (n int) {
	t.Helper()
	families, err := m.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if strings.HasPrefix(f.GetName(), "estorajed_") {
			n += len(f.GetMetric())
		}
	}
	return n
}

func TestLogLinesHaveIDsOfTheSpan(t *testing.T) {
	sink := newSink(t)
	s := newTestNode(t, sink.url, 1)
	got := s.do(t, "PUT", "/some/key", "value")
	s.flush(t)
	lines := s.log.withMessage(t, "request")
	if len(lines) != 1 {
		t.Fatalf("%d lines, want 1", len(lines))
	}
	span := sink.spansNamed("PUT /{key}")[0]
	for name, want := range map[string]any{
		"trace_id": fmt.Sprintf("%x", span.GetTraceId()), "span_id": fmt.Sprintf("%x", span.GetSpanId()), "@level": "debug",
		"method": "PUT", "route": "/{key}", "status": 201.0, "bytes_in": 5.0, "key_hash": fmt.Sprintf("%016x", hashOf("some/key")),
	} {
		if lines[0][name] != want {
			t.Errorf("%s is %v, want %v", name, lines[0][name], want)
		}
	}
	if lines[0]["trace_id"] != got.traceID() {
		t.Errorf("the log line has trace id %v, want %s as in the response", lines[0]["trace_id"], got.traceID())
	}
}

func TestFailedRequestIsLoggedWithItsTraceID(t *testing.T) {
	s := newTestNode(t, "", 0)
	s.disk.Inject(func(op, name string) error {
		if op == "open" {
			return errors.New("the disk is gone")
		}
		return nil
	})
	got := s.do(t, "GET", "/some/key", "")
	if got.status != http.StatusInternalServerError {
		t.Fatalf("status %d: %s", got.status, got.body)
	}
	lines := s.log.withMessage(t, "failed request")
	if len(lines) != 1 {
		t.Fatalf("%d lines, want 1", len(lines))
	}
	cause, _ := lines[0]["error"].(string)
	if lines[0]["@level"] != "error" || lines[0]["trace_id"] != got.traceID() || !strings.Contains(cause, "the disk is gone") {
		t.Errorf("the log line is %v; want level error, the disk error and trace id %s", lines[0], got.traceID())
	}
}

func TestLogLineNamesTheClient(t *testing.T) {
	for _, tc := range []struct {
		name         string
		forwardedFor []string
		want         string
	}{
		{"without a balancer", nil, "192.0.2.1:1234"},
		{"behind a balancer", []string{"10.0.0.7"}, "10.0.0.7"},
		{"only the last entry is trusted", []string{"nonsense", "10.9.9.9, 2001:db8::1"}, "2001:db8::1"},
		{"an invalid address is ignored", []string{strings.Repeat("x", 1000)}, "192.0.2.1:1234"},
	} {
		log := &logBuffer{}
		events := newLoggingObserver(t, observe.NewMetrics(observe.Build{}), log, "info").Requests()
		r := httptest.NewRequest("GET", "/k", nil)
		r.Header["X-Forwarded-For"] = tc.forwardedFor
		events.Finished(events.Started(t.Context(), r, api.RouteKey), api.Summary{Route: api.RouteKey, Method: "GET", Status: 503})
		if found := log.withMessage(t, "failed request"); len(found) != 1 || found[0]["client"] != tc.want {
			t.Errorf("%s: %v, want client %s", tc.name, found, tc.want)
		}
	}
}

func TestRequestIsLoggedByItsOutcome(t *testing.T) {
	for _, tc := range []struct {
		name    string
		summary api.Summary
		cause   error
		message string // "" for none
		level   string
		slow    float64
	}{
		{"fast", api.Summary{Status: 200, Elapsed: time.Millisecond}, nil, "request", "debug", 0},
		{"not found", api.Summary{Status: 404, Elapsed: time.Millisecond}, nil, "request", "debug", 0},
		{"slow", api.Summary{Status: 200, Elapsed: 2 * time.Second}, nil, "slow request", "warn", 1},
		{"a long transfer is not slow", api.Summary{Status: 200, Elapsed: 30 * time.Second, BytesOut: 64 << 20}, nil, "request", "debug", 0},
		{"a slow client does not make the request slow", api.Summary{Status: 200, Elapsed: 30 * time.Second, Waited: 29 * time.Second}, nil, "request", "debug", 0},
		{"stalled", api.Summary{Status: 408, Elapsed: time.Minute, Waited: time.Minute}, errors.New("no data was transferred"), "client stalled and was disconnected", "warn", 0},
		{"turned away", api.Summary{Status: 429, Elapsed: 2 * time.Second}, nil, "request turned away", "warn", 0},
		{"a transfer below the minimum rate is slow", api.Summary{Status: 200, Elapsed: 90 * time.Second, BytesIn: 64 << 20}, nil, "slow request", "warn", 1},
		{"full", api.Summary{Status: 507}, nil, "failed request", "warn", 0},
		{"no quorum", api.Summary{Status: 503}, errors.New("no quorum"), "failed request", "warn", 0},
		{"bug", api.Summary{Status: 500}, errors.New("bug"), "failed request", "error", 0},
		{"cut off", api.Summary{Status: 200}, errors.New("damaged"), "failed request", "warn", 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m, log := observe.NewMetrics(observe.Build{}), &logBuffer{}
			o := newLoggingObserver(t, m, log, "debug")
			events := o.Requests()
			tc.summary.Route, tc.summary.Method = api.RouteKey, "GET"
			ctx := events.Started(t.Context(), httptest.NewRequest("GET", "/k", nil), api.RouteKey)
			if tc.cause != nil {
				events.Failed(ctx, tc.cause)
			}
			events.Finished(ctx, tc.summary)
			found := log.withMessage(t, tc.message)
			if len(found) != 1 || found[0]["@level"] != tc.level || (tc.cause != nil) != (found[0]["error"] != nil) {
				t.Errorf("lines with %q: %v; want one at level %s", tc.message, found, tc.level)
			}
			if got := metricValue(t, m, "http_slow_requests_total"); got != tc.slow {
				t.Errorf("%v slow requests counted, want %v", got, tc.slow)
			}
		})
	}
}

func TestRepeatedRefusalsAreLimitedInLogButBugsAreNot(t *testing.T) {
	m, log := observe.NewMetrics(observe.Build{}), &logBuffer{}
	events := newLoggingObserver(t, m, log, "info").Requests()
	const flood = 1000
	for _, status := range []int{507, 500} {
		for range flood {
			ctx := events.Started(t.Context(), httptest.NewRequest("PUT", "/k", nil), api.RouteKey)
			events.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "PUT", Status: status})
		}
	}
	counts := make(map[any]int)
	for _, line := range log.withMessage(t, "failed request") {
		counts[line["status"]]++
	}
	if counts[500.0] != flood || counts[507.0] == 0 || counts[507.0] >= flood {
		t.Errorf("lines by status: %v; want all of 500 and some of 507", counts)
	}
}

func TestPanicsAndServerErrorsAreLogged(t *testing.T) {
	m, log := observe.NewMetrics(observe.Build{}), &logBuffer{}
	events := newLoggingObserver(t, m, log, "info").Requests()
	ctx := events.Started(t.Context(), httptest.NewRequest("PUT", "/k", nil), api.RouteKey)
	events.Panicked(ctx, "index out of range", []byte("goroutine 1"))
	events.Failed(t.Context(), errors.New("http: TLS handshake error"))
	panics := log.withMessage(t, "panic in a request")
	traceID := telemetry.TraceOf(ctx).ID.String()
	if len(panics) != 1 || panics[0]["stack"] != "goroutine 1" || panics[0]["trace_id"] != traceID {
		t.Errorf("lines about the panic: %v; want one with the stack and the trace id", panics)
	}
	if httpLines := log.withMessage(t, "http"); len(httpLines) != 1 || httpLines[0]["error"] != "http: TLS handshake error" {
		t.Errorf("lines about the handshake: %v; want one with the error", httpLines)
	}
	if got := metricValue(t, m, "http_panics_total"); got != 1 {
		t.Errorf("%v panics counted, want 1", got)
	}
}

func TestMalformedRequestsHaveATrace(t *testing.T) {
	events := newQuietObserver(t, observe.NewMetrics(observe.Build{})).Requests()
	ctx := events.Started(context.Background(), &http.Request{}, api.RouteMalformed)
	if telemetry.TraceOf(ctx).IsZero() {
		t.Error("the request has no trace")
	}
	events.Rejected(ctx, api.ReasonMalformed)
	events.Finished(ctx, api.Summary{Route: api.RouteMalformed, Method: api.MethodOther, Status: 400})
}

func TestDuplicateTraceparentIsIgnored(t *testing.T) {
	events := newQuietObserver(t, observe.NewMetrics(observe.Build{})).Requests()
	r := httptest.NewRequest("GET", "/k", nil)
	r.Header["Traceparent"] = []string{sampledTraceparent, unsampledTraceparent}
	if id := telemetry.TraceOf(events.Started(t.Context(), r, api.RouteKey)).ID; id.String() == traceID || !id.IsValid() {
		t.Errorf("the trace id is %q; want a new random id", id)
	}
}

func hashOf(k string) uint64 { return key.Hash(key.Key(k), 7) }
