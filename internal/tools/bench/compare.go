package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	warmupDuration = 500 * time.Millisecond // duration of the warm-up load before the first measured round
	sharedKeys     = 10_000                 // keys that the requests are spread over
)

// measureGet benchmarks reads.
func (b *bench) measureGet(ctx context.Context) error { return b.compare(ctx, http.MethodGet) }

// measurePost benchmarks writes.
func (b *bench) measurePost(ctx context.Context) error { return b.compare(ctx, http.MethodPost) }

// compare measures one HTTP method on the daemon and on the bare server (a minimal HTTP server used as the baseline).
// It prints one table row for each number of connections.
func (b *bench) compare(ctx context.Context, method string) error {
	bare, err := b.startBare(ctx, sharedKeys)
	if err != nil {
		return err
	}
	defer bare.stop()
	d, err := b.startDaemon(ctx, method, sharedKeys)
	if err != nil {
		return err
	}
	defer d.Kill()

	fmt.Println("| connections | bare req/s | estorajed req/s | ratio | bare p50 | estorajed p50 | bare p99 | estorajed p99 | syncs per write | generator busy (bare, estorajed) |")
	fmt.Println("| ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	for _, conns := range b.conns {
		row, err := b.compareWithBare(ctx, load{Method: method, Conns: conns, Keys: sharedKeys, ValueSize: b.valueSize, Duration: b.duration}, bare, d)
		if err != nil {
			return err
		}
		fmt.Println(row)
	}
	return nil
}

// compareWithBare runs the load l against the bare server and the daemon in turn, and returns one row of the table.
func (b *bench) compareWithBare(ctx context.Context, l load, bare *bareServer, d *harness.Daemon) (string, error) {
	bareLoad, daemonLoad := l, l
	bareLoad.Port, daemonLoad.Port = bare.port, d.Ports.API
	for _, l := range []load{bareLoad, daemonLoad} {
		l.Duration = warmupDuration
		if _, err := b.runLoad(ctx, l); err != nil {
			return "", err
		}
	}
	var bareRounds, daemonRounds rounds
	for range b.rounds {
		// An idle daemon uses processor time, so it leaves the core to the bare server. An idle bare server uses none.
		if err := errors.Join(moveToCore(d.PID(), generatorCore), bareRounds.add(b.runLoad(ctx, bareLoad)), moveToCore(d.PID(), serverCore)); err != nil {
			return "", err
		}
		before, err := scrapeMetric(d.URL("metrics"), "estorajed_journal_syncs_total", `result="ok"`)
		if err != nil {
			return "", err
		}
		if err := daemonRounds.add(b.runLoad(ctx, daemonLoad)); err != nil {
			return "", err
		}
		after, err := scrapeMetric(d.URL("metrics"), "estorajed_journal_syncs_total", `result="ok"`)
		if err != nil {
			return "", err
		}
		daemonRounds.syncs += after - before
	}
	syncs := "-"
	if l.Method == http.MethodPost {
		syncs = fmt.Sprintf("%.3f", daemonRounds.syncs/float64(daemonRounds.requests))
	}
	ratios := make([]float64, b.rounds)
	for i := range ratios {
		ratios[i] = daemonRounds.rates[i] / bareRounds.rates[i]
	}
	return fmt.Sprintf("| %d | %.0f | %.0f | **%.2f** | %s | %s | %s | %s | %s | %.0f %%, %.0f %% |",
		l.Conns, median(bareRounds.rates), median(daemonRounds.rates), median(ratios),
		formatMedianMicros(bareRounds.p50s), formatMedianMicros(daemonRounds.p50s), formatMedianMicros(bareRounds.p99s), formatMedianMicros(daemonRounds.p99s),
		syncs, 100*median(bareRounds.busy), 100*median(daemonRounds.busy)), nil
}

// A rounds value collects one server's results over all rounds of a measurement.
type rounds struct {
	rates, p50s, p99s, busy []float64 // one element per round; see result for the meanings; latencies are in µs
	requests                int       // total of all rounds
	syncs                   float64   // journal syncs, total of all rounds
}

// add records one round. Its arguments are the results of bench.runLoad. If err is not nil, add records nothing and
// returns err.
func (r *rounds) add(res result, err error) error {
	if err != nil {
		return err
	}
	r.rates = append(r.rates, res.rate())
	r.p50s = append(r.p50s, float64(res.P50.Microseconds()))
	r.p99s = append(r.p99s, float64(res.P99.Microseconds()))
	r.busy = append(r.busy, res.Busy)
	r.requests += res.Requests
	return nil
}

func formatMedianMicros(values []float64) string { return fmt.Sprintf("%.0f µs", median(values)) }

// median returns NaN for an empty slice. For an even number of values, it averages the middle two.
func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[middle]
	}
	return (sorted[middle-1] + sorted[middle]) / 2
}

// percentile returns the given quantile (0 to 1) of the sorted latencies, or 0 if there are none. It uses the
// nearest-rank method, so the result is always a measured value.
func percentile(sorted []time.Duration, quantile float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	rank := int(math.Ceil(quantile * float64(len(sorted))))
	return sorted[min(max(rank, 1), len(sorted))-1]
}
