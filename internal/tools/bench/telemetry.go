package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// measureTelemetry measures the CPU cost of metrics and traces. Three clusters ("sides") are put under load in turn.
// The first is built without telemetry, the second samples no traces, and the third samples all traces.
//
// Two clusters of the same build can differ in speed by a few percent, and the difference lasts as long as they run. To
// average out that difference, the measurement is repeated with new clusters. Each repetition has many rounds, in which
// every side is loaded once. The table combines the rounds of all repetitions.
func (b *bench) measureTelemetry(ctx context.Context) error {
	dir, err := b.makeFolder("unobserved")
	if err != nil {
		return err
	}
	progress("building the daemon without telemetry")
	unobserved, err := harness.Build(dir, "-tags=unobserved")
	if err != nil {
		return err
	}
	variants := []struct{ name, binary, flag string }{
		{"without", unobserved, "-trace-sample=0"},
		{"unsampled", b.binary, "-trace-sample=0"},
		{"sampled", b.binary, "-trace-sample=1"},
	}
	collector, err := b.startWatch(ctx)
	if err != nil {
		return err
	}
	defer collector.stop()
	results := make([][]cpuComparison, len(operations())) // by operation and repetition
	var sides []*side
	stop := func() {
		for _, s := range sides {
			s.stop()
		}
		sides = nil
	}
	defer stop()
	var idle float64
	for repetition := range b.repetitions {
		progress("repetition %d of %d: starting three clusters", repetition+1, b.repetitions)
		stop()
		for _, v := range variants {
			sides = append(sides, &side{name: fmt.Sprint(v.name, "-", repetition)})
		}
		for n := range variants {
			i := (n + repetition) % len(variants) // each repetition starts the clusters in a different order
			if err := b.startFromCopy(ctx, sides[i], variants[i].binary, collector.url, variants[i].flag); err != nil {
				return fmt.Errorf("%s: %w", sides[i].name, err)
			}
		}
		if repetition == 0 {
			if idle, err = idleCost(ctx, sides[0]); err != nil {
				return err
			}
		}
		if err := b.compareTelemetry(ctx, sides, idle, results); err != nil {
			return err
		}
	}
	fmt.Println("| processor time per request | rounds | without telemetry, ms | metrics, traces unsampled | every trace sampled |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: |")
	for i, op := range operations() {
		var baseline []float64
		for _, c := range results[i] {
			baseline = append(baseline, c.costs[0]...)
		}
		fmt.Printf("| %s | %d | %.3f | %s | %s |\n", op.title, len(baseline), median(baseline), formatRatio(1, results[i]...), formatRatio(2, results[i]...))
	}
	fmt.Println("\n| scrape | time, ms | bytes |\n| --- | ---: | ---: |")
	if err := isolate(sides[1], sides); err != nil {
		return err
	}
	return b.measureScrapes(ctx, sides[1])
}

// startFromCopy starts a cluster from its own copy of a binary. Even identical files can differ in speed by a few
// percent. Each repetition therefore runs a new copy, so that this difference averages out.
func (b *bench) startFromCopy(ctx context.Context, s *side, binary, collectorURL string, flags ...string) error {
	program, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	withCopy := *b
	withCopy.binary = filepath.Join(b.dir, s.name+".bin")
	if err := os.WriteFile(withCopy.binary, program, 0o700); err != nil {
		return err
	}
	ports, err := harness.FreePorts()
	if err != nil {
		return err
	}
	return withCopy.startCluster(ctx, s, ports, collectorURL, flags...)
}

// The number of rounds in each repetition.
const (
	readRounds  = 12
	writeRounds = 6
)

// compareTelemetry measures each operation on the three sides, and adds the rounds to that operation's result.
func (b *bench) compareTelemetry(ctx context.Context, sides []*side, idle float64, results [][]cpuComparison) error {
	for i, op := range operations() {
		rounds, duration := readRounds, b.duration/8
		if op.method == http.MethodPost {
			rounds, duration = writeRounds, b.duration/2 // longer rounds spread the cost of connecting over more writes
		}
		c, err := b.compareCPU(ctx, op, optimalConns, sides, idle, rounds, duration)
		if err != nil {
			return err
		}
		results[i] = append(results[i], c)
		progress("%s: unsampled %s; sampled %s", op.title, formatRatio(1, c), formatRatio(2, c))
	}
	return errors.Join(sides[0].checkUnobserved(), sides[2].checkSpans())
}

// checkUnobserved fails if the side that was built without telemetry has counted requests. That side is the baseline,
// so any telemetry in it would make telemetry look cheaper than it is.
func (s *side) checkUnobserved() error {
	for _, name := range []string{"estorajed_http_requests_total", "estorajed_store_ops_total", "estorajed_peer_messages_total"} {
		n, err := scrapeMetric(s.servers[0].metricsURL, name, "")
		if err != nil {
			return err
		}
		if n != 0 {
			return fmt.Errorf("%s is %.0f in the build without telemetry, want 0", name, n)
		}
	}
	return nil
}

// checkSpans fails unless the side has exported all its spans. Lost spans would make tracing look cheaper than it is.
func (s *side) checkSpans() error {
	spans := map[string]float64{}
	for _, server := range s.servers {
		for _, result := range []string{"exported", "dropped", "failed"} {
			n, err := scrapeMetric(server.metricsURL, "estorajed_telemetry_spans_total", `result="`+result+`"`)
			if err != nil {
				return err
			}
			spans[result] += n
		}
	}
	if lost := spans["dropped"] + spans["failed"]; lost > 0 || spans["exported"] == 0 {
		return fmt.Errorf("%.0f spans were exported and %.0f were lost, so the measured cost of tracing is too low", spans["exported"], lost)
	}
	return nil
}

const scrapeSamples = 20

// measureScrapes prints the duration and response size of a metrics scrape, both for an idle node and for a node under
// load.
func (b *bench) measureScrapes(ctx context.Context, s *side) error {
	for _, format := range []struct{ name, accept string }{{"text", "text/plain"}, {"OpenMetrics", "application/openmetrics-text; version=1.0.0"}} {
		for _, loaded := range []bool{false, true} {
			name, done := "idle", make(chan error, 1)
			if loaded {
				name = "under load"
				go func() {
					_, err := b.runLoad(ctx, s.withTarget(load{Method: http.MethodPost, Conns: optimalConns, Keys: sharedKeys, ValueSize: b.valueSize, Duration: b.duration}))
					done <- err
				}()
			} else {
				done <- nil
			}
			var times []float64
			size := int64(0)
			for range scrapeSamples {
				began := time.Now()
				var err error
				if size, err = scrapeSize(ctx, s.servers[0].metricsURL, format.accept); err != nil {
					return err
				}
				times = append(times, float64(time.Since(began).Microseconds())/1000)
			}
			if err := <-done; err != nil {
				return err
			}
			fmt.Printf("| %s, %s | **%.1f** | %d |\n", format.name, name, median(times), size)
		}
	}
	return nil
}

// scrapeSize reads metrics in the given format, uncompressed, and returns their size.
func scrapeSize(ctx context.Context, url, format string) (size int64, err error) {
	body, err := fetch(ctx, url, http.Header{"Accept": {format}})
	return int64(len(body)), err
}
