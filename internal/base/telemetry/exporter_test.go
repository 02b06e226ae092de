package telemetry

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestTraceEndpointPrecedence(t *testing.T) {
	for _, tc := range []struct {
		name string
		flag string
		env  env
		want string // URL path at which spans arrive; "" if none are exported
	}{
		{"no endpoint", "", env{}, ""},
		{"flag", "SINK", env{}, "/v1/traces"},
		{"flag with a path", "SINK/in", env{}, "/in/v1/traces"},
		{"flag with the full path", "SINK/v1/traces", env{}, "/v1/traces"},
		{"host and port", "ADDRESS", env{}, "/v1/traces"},
		{"environment", "", env{"OTEL_EXPORTER_OTLP_ENDPOINT": "SINK/base"}, "/base/v1/traces"},
		{"environment for traces", "", env{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://no.invalid", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "SINK/as/is"}, "/as/is"},
		{"host and port for traces", "", env{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "ADDRESS"}, "/v1/traces"},
		{"flags win", "SINK", env{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://no.invalid"}, "/v1/traces"},
		{"disabled", "SINK", env{"OTEL_SDK_DISABLED": "true"}, ""},
		{"no exporter", "SINK", env{"OTEL_TRACES_EXPORTER": "none"}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newSink(t, "http/protobuf")
			expand := strings.NewReplacer("SINK", s.endpoint, "ADDRESS", strings.TrimPrefix(s.endpoint, "http://")).Replace
			getenv := func(name string) string { return expand(tc.env[name]) }
			m := NewMetrics(nil)
			tracer := newTracer(t, TraceConfig{Endpoint: expand(tc.flag), Sample: 1, Getenv: getenv}, m)
			_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "GET /{key}")
			span.End()
			shutdown(t, tracer)
			if s.path != tc.want {
				t.Errorf("spans came to %q, want %q", s.path, tc.want)
			}
			if span.Recording() != (tc.want != "") {
				t.Errorf("Recording() = %v, want %v", span.Recording(), tc.want != "")
			}
		})
	}
}

func TestPortSelectsOTLPProtocol(t *testing.T) {
	for _, tc := range []struct {
		name, receiver string
		port           int
		flag           string
		env            env
	}{
		{"4317 is gRPC", "grpc", 4317, "ADDRESS", env{}},
		{"4318 is HTTP", "http/protobuf", 4318, "ADDRESS", env{}},
		{"4317 of a URL", "grpc", 4317, "http://ADDRESS", env{}},
		{"4318 of a URL", "http/protobuf", 4318, "http://ADDRESS", env{}},
		{"only HTTP has a path", "http/protobuf", 4317, "http://ADDRESS/v1/traces", env{}},
		{"4317 in the environment", "grpc", 4317, "", env{"OTEL_EXPORTER_OTLP_ENDPOINT": "ADDRESS"}},
		{"4318 in the environment", "http/protobuf", 4318, "", env{"OTEL_EXPORTER_OTLP_ENDPOINT": "ADDRESS"}},
		{"4317 in the environment, for traces", "grpc", 4317, "", env{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://ADDRESS"}},
		{"a protocol wins over 4317", "http/protobuf", 4317, "ADDRESS", env{"OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf"}},
		{"a protocol wins over 4318", "grpc", 4318, "ADDRESS", env{"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": "grpc"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := listenOn(t, tc.port)
			s := newSinkAt(t, tc.receiver, l)
			expand := strings.NewReplacer("ADDRESS", l.Addr().String()).Replace
			getenv := func(name string) string { return expand(tc.env[name]) }
			tracer := newTracer(t, TraceConfig{Endpoint: expand(tc.flag), Sample: 1, Getenv: getenv}, NewMetrics(nil))
			_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "GET /{key}")
			span.End()
			shutdown(t, tracer)
			s.span(t, "GET /{key}")
		})
	}
}

// listenOn listens on a fixed port, at a loopback address that nobody else uses.
func listenOn(t *testing.T, port int) net.Listener {
	t.Helper()
	var lastErr error
	rng := rand.New(rand.NewPCG(uint64(os.Getpid()), 0)) // other test processes try other addresses
	for range 100 {
		address := fmt.Sprintf("127.%d.%d.%d:%d", 100+rng.IntN(100), rng.IntN(256), 1+rng.IntN(254), port)
		l, err := net.Listen("tcp", address)
		if err == nil {
			return l
		}
		lastErr = err
	}
	t.Fatalf("port %d is taken at all addresses of this machine: stop what listens there: %v", port, lastErr)
	return nil
}

func TestInvalidEndpointIsReported(t *testing.T) {
	for flag, want := range map[string]string{
		"ftp://x":    `-otlp-endpoint is "ftp://x"`,
		"http://":    `-otlp-endpoint is "http://"`,
		"http://%zz": "-otlp-endpoint",
	} {
		_, err := NewTracer(t.Context(), TraceConfig{Endpoint: flag, Getenv: env{}.get}, NewMetrics(nil), hclog.NewNullLogger())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", flag, err, want)
		}
	}
}

// "The SDK must generate a warning and gracefully ignore the setting" (OpenTelemetry, environment variable
// specification).
func TestInvalidVariablesAreLoggedAndIgnored(t *testing.T) {
	for _, tc := range []struct {
		env  env
		want string // text that the log must contain
		path string // URL path at which spans arrive; "" if none are exported
	}{
		{env{"OTEL_EXPORTER_OTLP_ENDPOINT": "udp://x"}, "OTEL_EXPORTER_OTLP_ENDPOINT", ""},
		{env{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "udp://x", "OTEL_EXPORTER_OTLP_ENDPOINT": "SINK"}, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "/v1/traces"},
		{env{"OTEL_EXPORTER_OTLP_ENDPOINT": "SINK", "OTEL_EXPORTER_OTLP_PROTOCOL": "thrift"}, "thrift", "/v1/traces"},
		{env{"OTEL_EXPORTER_OTLP_ENDPOINT": "SINK", "OTEL_TRACES_SAMPLER": "dice"}, "dice", "/v1/traces"},
		{env{"OTEL_EXPORTER_OTLP_ENDPOINT": "SINK", "OTEL_SDK_DISABLED": "yes"}, "OTEL_SDK_DISABLED", "/v1/traces"},
		{env{"OTEL_EXPORTER_OTLP_ENDPOINT": "SINK", "OTEL_TRACES_EXPORTER": "zipkin"}, "zipkin", "/v1/traces"},
	} {
		t.Run(tc.want, func(t *testing.T) {
			s := newSink(t, "http/protobuf")
			var log strings.Builder
			getenv := func(name string) string { return strings.ReplaceAll(tc.env[name], "SINK", s.endpoint) }
			tracer, err := NewTracer(t.Context(), TraceConfig{Sample: 1, Getenv: getenv}, NewMetrics(nil), hclog.New(&hclog.LoggerOptions{Output: &log}))
			if err != nil {
				t.Fatal(err)
			}
			_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "GET /{key}")
			span.End()
			shutdown(t, tracer)
			if s.path != tc.path || !strings.Contains(log.String(), tc.want) {
				t.Errorf("spans came to %q, want %q; the log says %q", s.path, tc.path, log.String())
			}
		})
	}
}

func TestTimedUnreachableCollectorDelaysNoSpan(t *testing.T) {
	m, log := NewMetrics(nil), &lockedBuffer{}
	logger := hclog.New(&hclog.LoggerOptions{Output: log})
	shortRetries := env{"OTEL_BSP_EXPORT_TIMEOUT": "200"} // a refused batch is retried until this timeout
	tracer, err := NewTracer(t.Context(), TraceConfig{Endpoint: "127.0.0.1:1", Sample: 1, Getenv: shortRetries.get}, m, logger)
	if err != nil {
		t.Fatal(err)
	}
	const spans = 2000
	slowest := time.Duration(0)
	for range spans {
		start := time.Now()
		_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "GET /{key}")
		span.End()
		slowest = max(slowest, time.Since(start))
	}
	if slowest > time.Second {
		t.Errorf("a span took %v, want at most 1s", slowest)
	}
	shutdown(t, tracer)
	wantSpans(t, m, map[int]float64{SpansEnded: spans, SpansExported: 0, SpansFailed: spans, SpansDropped: 0})
	if n := strings.Count(log.String(), "traces cannot be exported"); n != 1 || !strings.Contains(log.String(), "refused") {
		t.Errorf("%d log lines report the failed export, want 1 with the cause:\n%s", n, log)
	}
}

func TestExportErrorsAreRateLimited(t *testing.T) {
	log := &lockedBuffer{}
	c := &exportErrorLogger{logger: hclog.New(&hclog.LoggerOptions{Output: log}), interval: time.Hour}
	for range 100 {
		c.Handle(errors.New("no route"))
	}
	c.next = time.Time{}
	c.Handle(errors.New("no route"))
	if n := strings.Count(log.String(), "\n"); n != 2 || !strings.Contains(log.String(), "left_out=99") {
		t.Errorf("%d lines, want 2, the second with left_out=99:\n%s", n, log)
	}
}

// Headers such as an API key travel with the spans, so the choice of TLS matters. A TLS connection begins with 0x16.
func TestGRPCWithoutSchemeObeysInsecure(t *testing.T) {
	const all, traces = "OTEL_EXPORTER_OTLP_INSECURE", "OTEL_EXPORTER_OTLP_TRACES_INSECURE"
	for _, tc := range []struct {
		name, flag string
		env        env
		tls        bool
	}{
		{"plain by default", "ADDRESS", env{}, false},
		{"true", "ADDRESS", env{all: "true"}, false},
		{"false", "ADDRESS", env{all: "false"}, true},
		{"false, endpoint in the environment", "", env{all: "FALSE", "OTEL_EXPORTER_OTLP_ENDPOINT": "ADDRESS"}, true},
		{"false for traces", "", env{all: "true", traces: "false", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "ADDRESS"}, true},
		{"true for traces", "ADDRESS", env{all: "false", traces: "true"}, false},
		{"an invalid value means false", "ADDRESS", env{all: "no"}, true},
		{"http wins", "http://ADDRESS", env{all: "false"}, false},
		{"https wins", "https://ADDRESS", env{all: "true"}, true},
		{"OTLP over HTTP ignores it", "ADDRESS", env{all: "false", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": "http/protobuf"}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			expand := strings.NewReplacer("ADDRESS", l.Addr().String()).Replace
			t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
			t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "1")
			for name, value := range tc.env {
				t.Setenv(name, expand(value)) // the SDK reads the real environment too
			}
			tracer := newTracer(t, TraceConfig{Endpoint: expand(tc.flag), Sample: 1}, NewMetrics(nil))
			t.Cleanup(func() { tracer.Shutdown(t.Context()) }) // the context has ended by then, so Shutdown does not wait
			endSpans(t, tracer, 1)
			deadline := time.Now().Add(10 * time.Second)
			l.SetDeadline(deadline)
			conn, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.SetDeadline(deadline)
			var first [1]byte
			if _, err := conn.Read(first[:]); err != nil || (first[0] == 0x16) != tc.tls {
				t.Errorf("the connection begins with %q, %v; want TLS: %v", first, err, tc.tls)
			}
		})
	}
}
