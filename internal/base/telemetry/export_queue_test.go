package telemetry

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// endSpans records n traces of one span each.
func endSpans(t *testing.T, tracer *Tracer, n int) {
	for range n {
		_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "GET /{key}")
		span.End()
	}
}

// newLoggingTracer returns a tracer that samples every trace, with its metrics and its log.
func newLoggingTracer(t *testing.T, endpoint string, e env) (*Tracer, *Metrics, *lockedBuffer) {
	t.Helper()
	m, log := NewMetrics(nil), &lockedBuffer{}
	tracer, err := NewTracer(t.Context(), TraceConfig{Endpoint: endpoint, Sample: 1, Getenv: e.get}, m, hclog.New(&hclog.LoggerOptions{Output: log}))
	if err != nil {
		t.Fatal(err)
	}
	return tracer, m, log
}

// newHangingCollector returns the URL of a collector that never answers.
func newHangingCollector(t *testing.T) string {
	released := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-released }))
	t.Cleanup(s.Close)
	t.Cleanup(func() { close(released) })
	return s.URL
}

func TestTimedHangingCollectorFillsOnlyTheQueue(t *testing.T) {
	const queue, spans = 64, 1000
	tracer, m, _ := newLoggingTracer(t, newHangingCollector(t), env{"OTEL_BSP_MAX_QUEUE_SIZE": "64"})
	endSpans(t, tracer, spans)
	wantSpans(t, m, map[int]float64{SpansEnded: spans, SpansExported: 0, SpansFailed: 0, SpansDropped: spans - queue})
	if length, capacity := tracer.queue.length(), tracer.queue.capacity(); length != queue || capacity != queue {
		t.Errorf("%d of at most %d spans wait, want %d of %d", length, capacity, queue, queue)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	start := time.Now()
	if err := tracer.Shutdown(ctx); err == nil {
		t.Error("Shutdown succeeded although the collector hangs; want an error")
	}
	poll.UntilTrue(t, 10*time.Second, "the queued spans are discarded", func() bool { return tracer.queue.length() == 0 })
	if took := time.Since(start); took > 5*time.Second {
		t.Errorf("shutting down took %v, want at most 5s", took)
	}
	endSpans(t, tracer, 1)
	wantSpans(t, m, map[int]float64{SpansFailed: queue, SpansExported: 0, SpansDropped: spans - queue + 1})
}

func TestBatchSizeFollowsTheEnvironment(t *testing.T) {
	s := newSink(t, "http/protobuf")
	tracer, _, _ := newLoggingTracer(t, s.endpoint, env{"OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "4", "OTEL_BSP_SCHEDULE_DELAY": "3600000"})
	endSpans(t, tracer, 10)
	shutdown(t, tracer)
	if want := []int{4, 4, 2}; !slices.Equal(s.batches, want) {
		t.Errorf("batches of %v spans, want %v", s.batches, want)
	}
}

func TestTimedDelayAndTimeoutFollowTheEnvironment(t *testing.T) {
	tracer, m, _ := newLoggingTracer(t, newHangingCollector(t), env{"OTEL_BSP_SCHEDULE_DELAY": "10", "OTEL_BSP_EXPORT_TIMEOUT": "10"})
	start := time.Now()
	endSpans(t, tracer, 1)
	poll.UntilTrue(t, 10*time.Second, "the export has timed out", func() bool { return Count(m.Spans.At(SpansFailed)) == 1 })
	if took := time.Since(start); took > 4*time.Second {
		t.Errorf("the export failed after %v, want it well before the default delay of 5s", took)
	}
	shutdown(t, tracer)
}

func TestInvalidBatchSettingsAreLoggedAndIgnored(t *testing.T) {
	for _, tc := range []struct{ name, value string }{
		{"OTEL_BSP_MAX_QUEUE_SIZE", "-1"},
		{"OTEL_BSP_MAX_QUEUE_SIZE", "2000000000"},
		{"OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "0"},
		{"OTEL_BSP_SCHEDULE_DELAY", "5s"},
		{"OTEL_BSP_EXPORT_TIMEOUT", "-1"},
	} {
		t.Run(tc.name+"="+tc.value, func(t *testing.T) {
			t.Setenv(tc.name, tc.value) // the SDK reads the real environment too
			s := newSink(t, "http/protobuf")
			tracer, _, log := newLoggingTracer(t, s.endpoint, env{tc.name: tc.value})
			endSpans(t, tracer, 3)
			shutdown(t, tracer)
			if s.count() != 3 || !strings.Contains(log.String(), tc.name) {
				t.Errorf("%d spans arrived, want 3; the log says %q, want the variable's name", s.count(), log)
			}
		})
	}
}

func TestInvalidSamplerIsNoExportError(t *testing.T) {
	t.Setenv("OTEL_TRACES_SAMPLER", "dice")
	tracer, _, log := newLoggingTracer(t, newSink(t, "http/protobuf").endpoint, env{"OTEL_TRACES_SAMPLER": "dice"})
	shutdown(t, tracer)
	if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "ignoring an invalid") {
		t.Errorf("the log says %q, want only the warning about the setting", log)
	}
}

func TestPartialSuccessCountsOnlyRejectedSpans(t *testing.T) {
	const spans = 10
	for _, protocol := range []string{"http/protobuf", "grpc"} {
		for _, tc := range []struct {
			name, message string
			rejected      int64
			failed        float64
		}{
			{"some", "too old", 3, 3},
			{"only a warning", "slow down", 0, 0},
			{"no message", "", 1, 1},
			{"a message with a count of its own", "two\nlines (7 spans rejected)", 2, 2},
			{"more than were sent", "too old", 99, spans},
			{"a negative count", "too old", -1, 0},
		} {
			t.Run(protocol+" "+tc.name, func(t *testing.T) {
				s := newSink(t, protocol)
				s.mu.Lock()
				s.partial = &collector.ExportTracePartialSuccess{RejectedSpans: tc.rejected, ErrorMessage: tc.message}
				s.mu.Unlock()
				tracer, m, log := newLoggingTracer(t, s.endpoint, env{"OTEL_EXPORTER_OTLP_PROTOCOL": protocol})
				endSpans(t, tracer, spans)
				shutdown(t, tracer)
				wantSpans(t, m, map[int]float64{SpansEnded: spans, SpansExported: spans - tc.failed, SpansFailed: tc.failed})
				if succeeded := tracer.queue.lastSuccess() > 0; succeeded != (tc.failed < spans) {
					t.Errorf("the export counts as a success: %v, want %v", succeeded, !succeeded)
				}
				if firstLine, _, _ := strings.Cut(tc.message, "\n"); s.count() != spans || !strings.Contains(log.String(), firstLine) {
					t.Errorf("%d spans arrived, want %d without a retry; the log says %q, want the collector's message", s.count(), spans, log)
				}
			})
		}
	}
}
