// Package telemetry holds the daemon's metrics, traces and log lines.
//
// The metrics are a table, of which package observe has most rows. The registry, the handles that count events, the
// documentation and its tests all use this table. A handle is looked up once, when a part is built. Nearly every series
// exists from the start, so that "none yet" is 0 and not a gap.
//
// The traces follow W3C Trace Context. Every request has a trace id: its caller's, or a new one. Whether spans are kept
// is decided once, where the request enters. A trace that is not kept costs only an id and a context. Spans are
// exported by OTLP if an endpoint is configured, through a queue that never delays a request.
//
// The log lines are go-hclog's, text or JSON, and carry the same trace ids.
//
// This package imports no other package of the daemon. Package observe connects them.
package telemetry
