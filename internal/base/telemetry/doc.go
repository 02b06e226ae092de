// Package telemetry holds the daemon's metrics, traces and log lines.
//
// Metrics are declared in a table, with one row per metric. Package observe supplies most of the rows. The registry,
// the documentation and the tests are all derived from this table. Each series is updated through a handle: a counter,
// gauge or histogram. All handles are created at startup. So a series reads 0 before its first event, instead of being
// absent. Histograms can opt out with Metric.Lazy.
//
// The traces follow W3C Trace Context. Every request has a trace id: its caller's, or a new one. The node that receives
// a request decides whether the trace is sampled for export. An unsampled trace records no spans, so it costs almost
// nothing. If an endpoint is configured, OpenTelemetry's SDK records the spans of sampled traces. Its batch processor
// exports them by OTLP, and never delays a request.
//
// Log lines are written by go-hclog, as text or JSON, and carry the same trace ids.
//
// This package imports no other package of the daemon. Package observe connects it to the other packages.
package telemetry
