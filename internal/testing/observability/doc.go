// Package observability tests dashboards, alerts and traces against a running system. One test runs Jaeger, Prometheus,
// and three nodes behind Caddy. Prometheus uses the shipped configuration and rules. A second test moves partitions,
// and needs only four nodes and Prometheus. `make test-observability` runs both tests. The unit tests of the helper
// functions need none of these programs.
//
// The rules use time windows of minutes or hours, but a test runs for only a few minutes. So Prometheus reads the
// rules with all durations divided by a constant factor (see [speedup]). Nothing else in an expression changes.
package observability
