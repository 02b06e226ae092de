package telemetry

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The collector's host name does not resolve, so spans can arrive only through the proxy.
func TestTracesUseProxyFromEnvironment(t *testing.T) {
	for _, protocol := range []string{"http/protobuf", "grpc"} {
		t.Run(protocol, func(t *testing.T) {
			s := newSink(t, protocol)
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Proxy-Authorization") != "Basic dTpw" || !strings.HasPrefix(r.Host, "collector.invalid") {
					t.Errorf("the proxy got a request for %s with headers %v; want collector.invalid and credentials", r.Host, r.Header)
				}
				if r.Method != http.MethodConnect {
					s.post(w, r)
					return
				}
				to, err := net.Dial("tcp", strings.TrimPrefix(s.endpoint, "http://"))
				if err != nil {
					t.Error(err)
					return
				}
				defer to.Close()
				w.WriteHeader(http.StatusOK)
				from, buffered, err := http.NewResponseController(w).Hijack()
				if err != nil {
					t.Error(err)
					return
				}
				defer from.Close()
				go io.Copy(to, buffered)
				io.Copy(from, to)
			}))
			defer proxy.Close()
			at := strings.Replace(proxy.URL, "http://", "http://u:p@", 1)
			tracer := newTracer(t, TraceConfig{Sample: 1, Getenv: env{
				"OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector.invalid:4317", "OTEL_EXPORTER_OTLP_PROTOCOL": protocol, "HTTP_PROXY": at, "https_proxy": at,
			}.get}, NewMetrics(nil))
			_, span := tracer.Start(tracer.Begin(t.Context(), "", ""), "GET /{key}")
			span.End()
			shutdown(t, tracer)
			if n := s.count(); n != 1 {
				t.Errorf("%d spans arrived, want 1", n)
			}
		})
	}
}
