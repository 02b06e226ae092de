package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const scrapeEvery = time.Second

// watch implements 'bench watch'. It stands in for Prometheus and an OTLP collector, which normally run on other
// machines. It scrapes the URLs given as arguments, and counts the bytes of the spans that it receives. It does not
// decode the spans, because that would slow down the load generator, which runs on the same core.
func watch(args []string) error {
	flags := flag.NewFlagSet("watch", flag.ContinueOnError)
	port := flags.Int("port", 0, "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	var spans, scrapes atomic.Int64
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/traces", func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body) // the error is ignored, because the sending node counts failed exports
		spans.Add(n)
		w.Header().Set("Content-Type", "application/x-protobuf")
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "%s %d\n%s %d\n", spansMetric, spans.Load(), scrapesMetric, scrapes.Load())
	})
	go func() {
		for range time.Tick(scrapeEvery) {
			for _, url := range flags.Args() {
				if _, err := scrape(url); err == nil { // the server may not have started yet
					scrapes.Add(1)
				}
			}
		}
	}()
	return http.ListenAndServe(local(*port), mux)
}

const (
	spansMetric   = "span_bytes_total"
	scrapesMetric = "scrapes_total"
)

// An observers value represents a running 'bench watch' process.
type observers struct {
	*process
	url string // base URL of the process
}

// startWatch starts 'bench watch' for the clusters with the given API ports. The clusters need not be running yet.
func (b *bench) startWatch(ctx context.Context, apiPorts ...int) (*observers, error) {
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, err
	}
	command := []string{b.self, "watch", "-port", strconv.Itoa(ports.API)}
	for _, port := range apiPorts {
		for i := range nodes {
			command = append(command, node(i, port)+"/metrics")
		}
	}
	o := &observers{url: "http://" + local(ports.API)}
	if o.process, err = b.spawn(ctx, generatorCore, filepath.Join(b.dir, "watch.log"), command...); err != nil {
		return nil, err
	}
	return o, o.awaitServing(ctx, o.url+"/metrics")
}

// report prints the bytes of spans received and the number of scrapes. It returns an error if either is zero, because
// that means that telemetry was off.
func (o *observers) report() error {
	text, err := scrape(o.url + "/metrics")
	if err != nil {
		return err
	}
	spans, _, err := total(text, spansMetric, "")
	if err != nil {
		return err
	}
	scrapes, _, err := total(text, scrapesMetric, "")
	if err != nil {
		return err
	}
	if spans == 0 || scrapes == 0 {
		return fmt.Errorf("telemetry was off: got %.0f bytes of spans and %.0f scrapes, want both above 0", spans, scrapes)
	}
	fmt.Printf("\nDuring the benchmark, the collector received %.0f bytes of spans, and metrics were read %.0f times.\n", spans, scrapes)
	return nil
}
