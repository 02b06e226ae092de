package telemetry

// OwnMetrics returns the catalogue rows of this package's own metrics.
func OwnMetrics() []Metric { return new(Metrics).table() }

func (m *Metrics) table() []Metric {
	return []Metric{
		{
			Name: "telemetry_spans_total", Unit: "spans", Labels: []Label{SpanResults}, Target: &m.Spans,
			Help: "Spans. Each counts as 'ended', and again as 'exported', 'failed' or 'dropped' (queue full).",
			Use:  "If the count of failed or dropped spans grows, the collector is unreachable or too slow. Requests are not affected.",
		},
		{
			Name: "telemetry_span_queue_length", Unit: "spans",
			Help:   "Spans that wait to be exported.",
			Use:    "New spans are dropped when the queue length reaches telemetry_span_queue_capacity.",
			Target: GaugeOf(func(s *Tracer) float64 { return float64(s.queue.length()) }),
		},
		{
			Name: "telemetry_span_queue_capacity", Unit: "spans",
			Help:   "Maximum number of queued spans; 0 if trace export is off.",
			Use:    "Compare with telemetry_span_queue_length.",
			Target: GaugeOf(func(s *Tracer) float64 { return float64(s.queue.capacity()) }),
		},
		{
			Name: "telemetry_export_duration_seconds", Unit: "seconds", Buckets: DurationBuckets(), Target: &m.ExportDuration,
			Help: "Time for exporting one batch of spans, retries included.",
			Use:  "High values mean that the collector is slow or hard to reach.",
		},
		{
			Name: "telemetry_last_export_success_timestamp_seconds", Unit: "seconds",
			Help:   "Unix time of the last successful export of spans; 0 if none.",
			Use:    "If it stops advancing while telemetry_spans_total grows, traces are being lost.",
			Target: GaugeOf(func(s *Tracer) float64 { return s.queue.lastSuccess() }),
		},
		{
			Name: "log_messages_total", Unit: "messages", Labels: []Label{Levels}, Target: &m.LogMessages,
			Help: "Log messages written, by level.",
			Use:  "A rising rate of warnings or errors can reveal a problem before an alert fires.",
		},
	}
}

// Labels of this package's own metrics.
var (
	SpanResults = Label{"result", []string{SpansEnded: "ended", SpansExported: "exported", SpansFailed: "failed", SpansDropped: "dropped"}}
	Levels      = Label{"level", []string{LevelTrace: "trace", LevelDebug: "debug", LevelInfo: "info", LevelWarn: "warn", LevelError: "error"}}
)

// Indexes into SpanResults.Values.
const (
	SpansEnded = iota
	SpansExported
	SpansFailed
	SpansDropped
)

// Indexes into Levels.Values.
const (
	LevelTrace = iota
	LevelDebug
	LevelInfo
	LevelWarn
	LevelError
)

// DurationBuckets returns the usual bucket bounds for latencies, in seconds. The lowest is about the duration of a
// cached read. The highest is longer than clients are expected to wait.
func DurationBuckets() []float64 {
	return []float64{0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}
}
