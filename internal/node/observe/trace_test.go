package observe_test

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	traceID              = "4bf92f3577b34da6a3ce929d0e0e4736"
	callerSpanID         = "00f067aa0ba902b7"
	sampledTraceparent   = "00-" + traceID + "-" + callerSpanID + "-01"
	unsampledTraceparent = "00-" + traceID + "-" + callerSpanID + "-00"
)

func TestSpansOfRequestFormOneTree(t *testing.T) {
	large := strings.Repeat("x", 200<<10)
	for _, tc := range []struct {
		name, oldValue, method, body string
		status                       int
		want                         []string
	}{
		{"put", "", "PUT", "value", http.StatusCreated, []string{
			"PUT /{key}",
			"PUT /{key} > coordinate put",
			"PUT /{key} > coordinate put > store head",
			"PUT /{key} > coordinate put > store put",
			"PUT /{key} > coordinate put > store put > journal sync",
			"PUT /{key} > coordinate put > store stage",
		}},
		{"get", "y", "GET", "", http.StatusOK, []string{
			"GET /{key}",
			"GET /{key} > store read",
		}},
		{"put of a large value", "y", "POST", large, http.StatusOK, []string{
			"POST /{key}",
			"POST /{key} > coordinate put",
			"POST /{key} > coordinate put > store head",
			"POST /{key} > coordinate put > store put",
			"POST /{key} > coordinate put > store put > journal sync",
			"POST /{key} > coordinate put > store stage",
		}},
		{"get of a large value", large, "GET", "", http.StatusOK, []string{
			"GET /{key}",
			"GET /{key} > store read",
		}},
		{"delete", "y", "DELETE", "", http.StatusNoContent, []string{
			"DELETE /{key}",
			"DELETE /{key} > coordinate delete",
			"DELETE /{key} > coordinate delete > store head",
			"DELETE /{key} > coordinate delete > store put",
			"DELETE /{key} > coordinate delete > store put > journal sync",
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			sink := newSink(t)
			s := newTestNode(t, sink.url, 0)
			s.do(t, "PUT", "/warm", "y") // the first write also persists a ballot bound, which would add spans
			if tc.oldValue != "" {
				s.do(t, "PUT", "/some/key", tc.oldValue)
			}
			got := s.do(t, tc.method, "/some/key", tc.body, "Traceparent", sampledTraceparent)
			if got.status != tc.status || got.traceID() != traceID {
				t.Fatalf("status %d, trace %s: %s", got.status, got.traceID(), got.body)
			}
			poll.Until(t, testTimeout, func() error { return checkSpansEnded(s, tc.want) })
			s.flush(t)
			spans := sink.spansOfTrace(traceID)
			for i, path := range spanPaths(spans) {
				if want := "? > " + tc.want[min(i, len(tc.want)-1)]; path != want {
					t.Errorf("span %d is %s, want %s", i, path, want)
				}
			}
			if len(spans) != len(tc.want) {
				t.Errorf("%d spans, want %d:\n%s", len(spans), len(tc.want), strings.Join(spanPaths(spans), "\n"))
			}
			checkSpans(t, spans)
		})
	}
}

// checkSpansEnded returns an error until all expected spans have ended. The journal's spans are created just after the
// response is sent.
func checkSpansEnded(s *testNode, want []string) error {
	spans := 0.0
	if slices.ContainsFunc(want, func(path string) bool { return strings.HasSuffix(path, "journal sync") }) {
		spans = 1 // the "journal commit" span, which belongs to another trace
	}
	if got := s.endedSpans(); got < spans+float64(len(want)) {
		return fmt.Errorf("%v spans have ended, want %v", got, spans+float64(len(want)))
	}
	return nil
}

// checkSpans checks the rules that hold for the spans of every request. The root is a server span that continues the
// caller's span. No span contains the key, and none begins before its parent.
func checkSpans(t *testing.T, spans []*otlp.Span) {
	t.Helper()
	for _, span := range spans {
		isRoot := span.GetKind() == otlp.Span_SPAN_KIND_SERVER
		if isRoot != strings.HasSuffix(span.GetName(), "/{key}") {
			t.Errorf("%s is of kind %v; want the root, and only the root, to be a server span", span.GetName(), span.GetKind())
		}
		if isRoot && fmt.Sprintf("%x", span.GetParentSpanId()) != callerSpanID {
			t.Errorf("the root's parent is %x, want %s", span.GetParentSpanId(), callerSpanID)
		}
		if strings.Contains(span.String(), "some/key") {
			t.Errorf("%s leaks the key: %v", span.GetName(), span)
		}
		if span.GetStatus().GetCode() == otlp.Status_STATUS_CODE_ERROR {
			t.Errorf("%s failed: %v", span.GetName(), span.GetStatus())
		}
		for _, parent := range spans {
			if bytes.Equal(parent.GetSpanId(), span.GetParentSpanId()) && span.GetStartTimeUnixNano() < parent.GetStartTimeUnixNano() {
				t.Errorf("%s begins before its parent %s", span.GetName(), parent.GetName())
			}
		}
	}
}

func TestServerSpanHasHTTPAttributes(t *testing.T) {
	sink := newSink(t)
	s := newTestNode(t, sink.url, 1)
	s.do(t, "PUT", "/k", "value", "Traceparent", sampledTraceparent)
	s.flush(t)
	span := sink.spansNamed("PUT /{key}")[0]
	for name, want := range map[string]string{
		"http.request.method": "PUT", "http.route": "/{key}", "http.response.status_code": "201", "http.request.body.size": "5",
		"url.scheme": "http", "server.address": "127.0.0.1", "estorajed.key.hash": fmt.Sprintf("%016x", hashOf("k")),
	} {
		if got := spanAttribute(span, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestQuickStepsHaveSpansOnlyIfTheyFail(t *testing.T) {
	damage := &register.DamageError{Where: "file", What: "block 2"}
	for _, tc := range []struct {
		name  string
		quick time.Duration
		err   error
		want  int
	}{{"quick", time.Hour, nil, 0}, {"slow", -1, nil, 4}, {"failed", time.Hour, damage, 4}} {
		t.Run(tc.name, func(t *testing.T) {
			sink := newSink(t)
			s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{}), quick: tc.quick}
			o := s.newObserver(t, sink.url, 0)
			fake, ctx := fakePart{record: register.Record{Kind: register.Data}, err: tc.err}, o.Extract(t.Context(), sampledTraceparent, "")
			o.Store(&fakeStore{fake}).Head(ctx, "k")
			o.Store(&fakeStore{fake}).Read(ctx, "k")
			o.Store(&fakeStore{fake}).Stage(ctx, register.Stamp{}, strings.NewReader("v"), 1)
			o.Local(&fakeLocal{fakeEndpoint{fakePart: fake}}).Ask(ctx, "k", register.Message{Phase: register.Look})
			s.flush(t)
			spans := sink.spansOfTrace(traceID)
			if len(spans) != tc.want {
				t.Errorf("%d spans, want %d: %v", len(spans), tc.want, spanPaths(spans))
			}
			for _, span := range spans {
				if failed := span.GetStatus().GetCode() == otlp.Status_STATUS_CODE_ERROR; failed != (tc.err != nil) {
					t.Errorf("%s failed: %v, want %v", span.GetName(), failed, tc.err != nil)
				}
			}
		})
	}
}

func TestBatchAndItsMembersLinkToEachOther(t *testing.T) {
	sink := newSink(t)
	s := newTestNode(t, sink.url, 1)
	const writers = 16
	s.do(t, "PUT", "/warm", "y")
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() { s.do(t, "PUT", fmt.Sprintf("/k%d", i), "value") })
	}
	wg.Wait()
	poll.Until(t, testTimeout, func() error {
		if n := metricValue(t, s.metrics, "journal_batch_entries"); n == 0 || s.endedSpans() < 6*writers+n {
			return fmt.Errorf("%v spans have ended, of %v batches", s.endedSpans(), n)
		}
		return nil
	})
	s.flush(t)
	commits, syncs := sink.spansNamed("journal commit"), sink.spansNamed("journal sync")
	links := make(map[string]string) // maps the span id of a put to the span id of its commit
	for _, commit := range commits {
		if len(commit.GetParentSpanId()) != 0 {
			t.Errorf("a commit span has a parent, want a root span: %v", commit)
		}
		for _, l := range commit.GetLinks() {
			links[string(l.GetSpanId())] = string(commit.GetSpanId())
		}
	}
	if len(links) < writers || len(syncs) < writers {
		t.Errorf("%d links to puts and %d sync spans, want at least %d of each", len(links), len(syncs), writers)
	}
	for _, sync := range syncs {
		backLinks := sync.GetLinks()
		if len(backLinks) != 1 || links[string(sync.GetParentSpanId())] != string(backLinks[0].GetSpanId()) {
			t.Errorf("a sync does not link to the commit that links to its put: %v", sync)
		}
	}
}

func TestUnsampledRequestsExportNoSpans(t *testing.T) {
	sink := newSink(t)
	for name, s := range map[string]*testNode{"no endpoint": newTestNode(t, "", 1), "none sampled": newTestNode(t, sink.url, 0)} {
		t.Run(name, func(t *testing.T) {
			for _, header := range []string{"", unsampledTraceparent} {
				got := s.do(t, "PUT", "/k", "value", "Traceparent", header)
				if len(got.traceID()) != 32 || header != "" && got.header.Get("Traceresponse") != unsampledTraceparent {
					t.Errorf("Traceresponse is %q; want the request's traceparent, or a new one if it had none", got.header.Get("Traceresponse"))
				}
			}
			if resp := s.do(t, "PUT", "/_x", "value"); !strings.Contains(resp.body, resp.traceID()) || resp.traceID() == "" {
				t.Errorf("the error does not carry the trace id %s: %s", resp.traceID(), resp.body)
			}
			if n := s.endedSpans(); n != 0 {
				t.Errorf("%v spans were recorded, want 0", n)
			}
		})
	}
}

func TestDeadCollectorDoesNotAffectRequests(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "200") // a refused batch is retried until this timeout
	s := newTestNode(t, "http://127.0.0.1:1", 1)
	for i := range 100 {
		if got := s.do(t, "PUT", fmt.Sprintf("/k%d", i), "value"); got.status != http.StatusCreated {
			t.Fatalf("status %d: %s", got.status, got.body)
		}
	}
	s.flush(t)
	if n := metricValue(t, s.metrics, "telemetry_spans_total", "result", "failed"); n < 600 {
		t.Errorf("%v spans are counted as failed, want at least 600", n)
	}
}

func TestFailedSyncMarksSpansButMissingKeyDoesNot(t *testing.T) {
	sink := newSink(t)
	s := newTestNode(t, sink.url, 0)
	s.do(t, "PUT", "/warm", "y")
	s.do(t, "GET", "/none", "", "Traceparent", sampledTraceparent)
	s.disk.Inject(func(op, name string) error {
		if op == "sync" {
			return fmt.Errorf("%s: the disk is gone", name)
		}
		return nil
	})
	if got := s.do(t, "PUT", "/k", "value", "Traceparent", sampledTraceparent); got.status < 500 {
		t.Fatalf("status %d, want 5xx", got.status)
	}
	poll.Until(t, testTimeout, func() error {
		if n := s.endedSpans(); n < 2+7 {
			return fmt.Errorf("%v spans have ended", n)
		}
		return nil
	})
	s.flush(t)
	for name, failed := range map[string]bool{
		"GET /{key}": false, "store read": false,
		"PUT /{key}": true, "coordinate put": true, "store put": true, "journal sync": true, "journal commit": true, "store stage": false, "store head": false,
	} {
		spans := sink.spansNamed(name)
		if len(spans) == 0 {
			t.Errorf("there is no span %s", name)
			continue
		}
		if got := spans[0].GetStatus().GetCode() == otlp.Status_STATUS_CODE_ERROR; got != failed {
			t.Errorf("%s failed: %v, want %v", name, got, failed)
		}
	}
	if spanAttribute(sink.spansNamed("PUT /{key}")[0], "error.type") == "" {
		t.Error("the failed request has no error.type")
	}
}

// endedSpans returns how many spans have ended so far.
func (s *testNode) endedSpans() float64 {
	families, err := s.metrics.Gather()
	if err != nil {
		return 0
	}
	for _, f := range families {
		if f.GetName() != "estorajed_telemetry_spans_total" {
			continue
		}
		for _, series := range f.GetMetric() {
			if hasLabels(series, []string{"result", "ended"}) {
				return series.GetCounter().GetValue()
			}
		}
	}
	return 0
}
