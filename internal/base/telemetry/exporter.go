package telemetry

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
)

// Limits on exporting.
const (
	retryTimeout         = 10 * time.Second // how long a failed batch is retried before it is dropped
	initialRetryInterval = time.Second      // pause before the second try; doubles up to maxRetryInterval
	maxRetryInterval     = 5 * time.Second
	errorLogInterval     = 30 * time.Second // minimum time between two log lines about failed exports
)

// newResource returns the OpenTelemetry resource, which describes this process in every export.
// OTEL_RESOURCE_ATTRIBUTES and OTEL_SERVICE_NAME override the attributes set here.
func newResource(cfg TraceConfig) (*resource.Resource, error) {
	attrs := []attribute.KeyValue{
		semconv.ServiceName("estorajed"),
		semconv.ServiceInstanceID(cfg.Node),
		semconv.ServiceVersion(cfg.Version),
	}
	if cfg.Cluster != "" {
		attrs = append(attrs, semconv.ServiceNamespace(cfg.Cluster))
	}
	if host, err := os.Hostname(); err == nil {
		attrs = append(attrs, semconv.HostName(host))
	}
	r, err := resource.Merge(resource.NewSchemaless(attrs...), resource.Environment())
	if err != nil && !errors.Is(err, resource.ErrSchemaURLConflict) {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	return resource.NewWithAttributes(r.SchemaURL(), validAttributes(r.Attributes())...), nil
}

// newClient returns the client for the trace collector, as configured by flags and environment variables. It returns nil
// if no collector is configured.
func newClient(cfg TraceConfig, warn warnFunc) (otlptrace.Client, error) {
	if tracingDisabled(cfg.Getenv, warn) {
		return nil, nil
	}
	u, fullPath, err := collectorURL(cfg, warn)
	if u == nil || err != nil {
		return nil, err
	}
	setting, protocol := firstEnv(cfg.Getenv, "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")
	proxy := proxyFromEnv(cfg.Getenv)
	protocol = strings.ToLower(protocol)
	if protocol != "grpc" && protocol != "http/protobuf" {
		if protocol != "" {
			warn(setting, protocol, "http/protobuf, grpc")
		}
		protocol = protocolOf(u)
	}
	if protocol == "grpc" {
		if u.Scheme == "" {
			u.Scheme = grpcScheme(cfg.Getenv, warn)
		}
		client := otlptracegrpc.NewClient(append(grpcOptions(u, proxy), otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{
			Enabled: true, InitialInterval: initialRetryInterval, MaxInterval: maxRetryInterval, MaxElapsedTime: retryTimeout,
		}))...)
		return client, nil
	}
	u.Scheme = cmp.Or(u.Scheme, "http")
	// The OTLP exporter specification says to append v1/traces to OTEL_EXPORTER_OTLP_ENDPOINT, but to use
	// OTEL_EXPORTER_OTLP_TRACES_ENDPOINT unchanged.
	if !fullPath && !strings.HasSuffix(u.Path, "/v1/traces") {
		u = u.JoinPath("v1/traces")
	}
	client := otlptracehttp.NewClient(
		otlptracehttp.WithEndpointURL(u.String()),
		otlptracehttp.WithEncoding(otlptracehttp.EncodingProtobuf), // also if the environment says http/json, which was reported as unknown
		otlptracehttp.WithProxy(func(r *http.Request) (*url.URL, error) { return proxy(r.URL) }),
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{
			Enabled: true, InitialInterval: initialRetryInterval, MaxInterval: maxRetryInterval, MaxElapsedTime: retryTimeout,
		}),
	)
	return client, nil
}

// grpcScheme returns the scheme for a gRPC endpoint that was given without one: https, unless OTEL_EXPORTER_OTLP_INSECURE
// or its variant for traces is true. If neither is set, a bare host:port means plain text, as it does for OTLP over HTTP.
func grpcScheme(getenv func(string) string, warn warnFunc) string {
	setting, value := firstEnv(getenv, "OTEL_EXPORTER_OTLP_TRACES_INSECURE", "OTEL_EXPORTER_OTLP_INSECURE")
	switch strings.ToLower(value) {
	case "", "true":
		return "http"
	case "false":
	default:
		warn(setting, value, "true, false") // the specification reads every other value as false
	}
	return "https"
}

// tracingDisabled reports whether the environment turns traces off.
func tracingDisabled(getenv func(string) string, warn warnFunc) bool {
	switch value := strings.TrimSpace(getenv("OTEL_SDK_DISABLED")); strings.ToLower(value) {
	case "true":
		return true
	case "", "false":
	default:
		warn("OTEL_SDK_DISABLED", value, "true, false")
	}
	switch exporter := strings.TrimSpace(getenv("OTEL_TRACES_EXPORTER")); strings.ToLower(exporter) {
	case "none":
		return true
	case "", "otlp":
	default:
		warn("OTEL_TRACES_EXPORTER", exporter, "otlp, none")
	}
	return false
}

// collectorURL returns the collector's URL, or nil if none is configured. If fullPath is true, the caller must not
// append v1/traces. An invalid -otlp-endpoint is an error. An invalid environment variable is skipped with a warning.
func collectorURL(cfg TraceConfig, warn warnFunc) (u *url.URL, fullPath bool, err error) {
	if flag := strings.TrimSpace(cfg.Endpoint); flag != "" {
		if u, err = parseEndpoint(flag); err != nil {
			err = fmt.Errorf("-otlp-endpoint is %q: %w", flag, err)
		}
		return u, false, err
	}
	const tracesEndpointVar = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
	for _, setting := range []string{tracesEndpointVar, "OTEL_EXPORTER_OTLP_ENDPOINT"} {
		endpoint := strings.TrimSpace(cfg.Getenv(setting))
		if endpoint == "" {
			continue
		}
		if u, err = parseEndpoint(endpoint); err == nil {
			return u, setting == tracesEndpointVar && u.Scheme != "", nil
		}
		warn(setting, endpoint, "a URL such as http://127.0.0.1:4318")
	}
	return nil, false, nil
}

// grpcPort is the port that IANA assigns to OTLP over gRPC. OTLP over HTTP uses 4318.
const grpcPort = "4317"

// protocolOf guesses the protocol: gRPC if the endpoint has grpcPort and no path, HTTP otherwise.
func protocolOf(endpoint *url.URL) string {
	if endpoint.Port() == grpcPort && strings.Trim(endpoint.Path, "/") == "" {
		return "grpc"
	}
	return "http/protobuf"
}

// parseEndpoint parses a URL or a bare host:port. For the latter, the result has no scheme.
func parseEndpoint(endpoint string) (*url.URL, error) {
	bare := !strings.Contains(endpoint, "://")
	if bare {
		endpoint = "//" + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, errors.New("it must be a URL such as http://127.0.0.1:4318")
	}
	if !bare && u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("it must begin with http:// or https:// and name a host")
	}
	return u, nil
}

// firstEnv checks the given environment variables in order, and returns the name and value of the first non-empty one.
func firstEnv(getenv func(string) string, names ...string) (name, value string) {
	for _, name := range names {
		if value := strings.TrimSpace(getenv(name)); value != "" {
			return name, value
		}
	}
	return "", ""
}
