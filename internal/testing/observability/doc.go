// Package observability tests dashboards, alerts and traces against a running system: three nodes behind Caddy, a
// Prometheus with the shipped configuration and rules, and Jaeger. A second test needs four nodes and Prometheus only, as
// partitions move there. `make test-observability` runs both. The helpers have tests that need none of these programs.
//
// The rules look at minutes and hours, but the test has no more than a few minutes. So Prometheus reads the rules with
// all durations divided by the same number (the constant haste). Nothing else in an expression changes.
package observability
