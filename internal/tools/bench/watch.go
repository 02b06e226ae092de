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

const scrapeInterval = time.Second

// watch implements 'bench watch'. It stands in for Prometheus and an OTLP collector, which normally run on other
// machines. It scrapes the URLs given as arguments, and counts the bytes of the spans that it receives. It does not
// decode the spans, because that would slow down the load generator, which runs on the same core.
func watch(args []string) error {
	flags := flag.NewFlagSet("watch", flag.ContinueOnError)
	port := flags.Int("port", 0, "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	var spanBytes, scrapes atomic.Int64
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/traces", func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body) // the error is ignored, because the sending node counts failed exports
		spanBytes.Add(n)
		w.Header().Set("Content-Type", "application/x-protobuf")
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "%s %d\n%s %d\n", spanBytesMetric, spanBytes.Load(), scrapesMetric, scrapes.Load())
	})
	go func() {
		for range time.Tick(scrapeInterval) {
			for _, url := range flags.Args() {
				if _, err := scrape(url); err == nil { // the server may not have started yet
					scrapes.Add(1)
				}
			}
		}
	}()
	return http.ListenAndServe(localAddr(*port), mux)
}

const (
	spanBytesMetric = "span_bytes_total"
	scrapesMetric   = "scrapes_total"
)

// A watcher is a running 'bench watch' process.
type watcher struct {
	*process
	url string // base URL of the process
}

// startWatch starts 'bench watch' for the clusters with the given API ports. The clusters need not be running yet.
func (b *bench) startWatch(ctx context.Context, apiPorts ...int) (*watcher, error) {
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, err
	}
	command := []string{b.selfPath, "watch", "-port", strconv.Itoa(ports.API)}
	for _, port := range apiPorts {
		for i := range numNodes {
			command = append(command, nodeURL(i, port)+"/metrics")
		}
	}
	w := &watcher{url: "http://" + localAddr(ports.API)}
	if w.process, err = b.spawn(ctx, generatorCore, filepath.Join(b.dir, "watch.log"), command...); err != nil {
		return nil, err
	}
	return w, w.awaitServing(ctx, w.url+"/metrics")
}

// check returns an error if no spans were received or no metrics were read, because telemetry was then off.
func (w *watcher) check() error {
	text, err := scrape(w.url + "/metrics")
	if err != nil {
		return err
	}
	spanBytes, _, err := sumSeries(text, spanBytesMetric, "")
	if err != nil {
		return err
	}
	scrapes, _, err := sumSeries(text, scrapesMetric, "")
	if err != nil {
		return err
	}
	if spanBytes == 0 || scrapes == 0 {
		return fmt.Errorf("telemetry was off: got %.0f bytes of spans and %.0f scrapes, want both above 0", spanBytes, scrapes)
	}
	return nil
}
