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
					s.handlePost(w, r)
					return
				}
				upstream, err := net.Dial("tcp", strings.TrimPrefix(s.endpoint, "http://"))
				if err != nil {
					t.Error(err)
					return
				}
				defer upstream.Close()
				w.WriteHeader(http.StatusOK)
				client, buffered, err := http.NewResponseController(w).Hijack()
				if err != nil {
					t.Error(err)
					return
				}
				defer client.Close()
				go io.Copy(upstream, buffered)
				io.Copy(client, upstream)
			}))
			defer proxy.Close()
			proxyURL := strings.Replace(proxy.URL, "http://", "http://u:p@", 1)
			tracer := newTracer(t, TraceConfig{Sample: 1, Getenv: env{
				"OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector.invalid:4317", "OTEL_EXPORTER_OTLP_PROTOCOL": protocol, "HTTP_PROXY": proxyURL, "https_proxy": proxyURL,
			}.get}, NewMetrics(nil))
			_, span := tracer.Start(tracer.Begin(t.Context(), new(Context), "", ""), "GET /{key}")
			span.End()
			shutdown(t, tracer)
			if n := s.count(); n != 1 {
				t.Errorf("%d spans arrived, want 1", n)
			}
		})
	}
}
