package harness

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A Program is a server that tests run beside the daemon, such as Prometheus.
type Program struct {
	Process
	Args    []string // its command line
	Healthy string   // URL that answers 200 as soon as the program is ready
}

// Start launches the program and waits until it is ready. If that fails, the error includes the tail of the log.
func (p *Program) Start(ctx context.Context) error {
	if err := p.launch(p.Args); err != nil {
		return err
	}
	ctx, cancel := p.cancelOnExit(ctx)
	defer cancel()
	if err := poll.Await(ctx, func() error { return checkHealth(ctx, p.Healthy) }); err != nil {
		return fmt.Errorf("%s is not serving: %w (%w)\n%s", p.Args[0], context.Cause(ctx), err, p.LogTail())
	}
	return nil
}

// probeClient is the client for health checks. It does not check certificates, as it only asks whether a server is up.
var probeClient = http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

// checkHealth returns nil if a GET request for url is answered with 200.
func checkHealth(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := probeClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned status %d: %s", url, resp.StatusCode, body)
	}
	return nil
}

// ReceiveSpans returns an OTLP/HTTP collector that passes the spans of each request to the callback. Tests use it
// instead of running Jaeger as a Program.
func ReceiveSpans(onSpans func([]*otlp.Span)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		var batch collector.ExportTraceServiceRequest
		if err == nil {
			err = proto.Unmarshal(b, &batch)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		var spans []*otlp.Span
		for _, resource := range batch.GetResourceSpans() {
			for _, scope := range resource.GetScopeSpans() {
				spans = append(spans, scope.GetSpans()...)
			}
		}
		onSpans(spans)
		w.Header().Set("Content-Type", "application/x-protobuf")
	}
}
