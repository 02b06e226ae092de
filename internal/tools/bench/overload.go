package main

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

const (
	minOverloadDuration = 10 * time.Second // minimum duration of an overload; allows time for all clients to connect
	recoveryDuration    = 2 * time.Second  // how long recovery is measured after an overload
	optimalConns        = 128              // connections at which three nodes on one core are near their peak rate
)

// overloadConns returns the connection counts that overload the cluster. The larger count exceeds the nodes' limit on
// concurrent requests, so they refuse some.
func overloadConns() []int { return []int{10 * optimalConns, 75 * optimalConns} }

// measureOverloads overloads three nodes, and measures the throughput and latency of the requests that they still
// admit. Each client has one connection. A refused client tries again at once.
func (b *bench) measureOverloads(ctx context.Context) error {
	s, stop, err := b.startWatchedCluster(ctx, "overload")
	if err != nil {
		return err
	}
	defer stop()
	fmt.Printf("| operation | connections | peak req/s (%d connections) | req/s | ratio to peak | turned away/s | p99, ms | ratio to peak after the overload | largest resident set, MiB |\n", optimalConns)
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		for _, conns := range overloadConns() {
			if err := b.measureOverload(ctx, s, method, conns); err != nil {
				return fmt.Errorf("%s, %d connections: %w", method, conns, err)
			}
		}
	}
	return nil
}

// measureOverload measures one row of the table. Each round runs three loads: with optimalConns connections, with
// conns, and with optimalConns again.
func (b *bench) measureOverload(ctx context.Context, s *side, method string, conns int) error {
	optimalLoad := s.withTarget(load{Method: method, Conns: optimalConns, Keys: sharedKeys, ValueSize: b.valueSize, Duration: b.duration})
	heavyLoad, recoveryLoad := optimalLoad, optimalLoad
	heavyLoad.Conns, heavyLoad.Shed, heavyLoad.Duration = conns, true, max(b.duration, minOverloadDuration)
	recoveryLoad.Duration = recoveryDuration
	var peakRates, overloadRates, overloadRatios, shedRates, p99s, recoveryRatios []float64
	for range b.rounds {
		baseline, err := b.runLoad(ctx, optimalLoad)
		if err != nil {
			return err
		}
		r, err := b.runLoad(ctx, heavyLoad)
		if err != nil {
			return err
		}
		recovery, err := b.runLoad(ctx, recoveryLoad)
		if err != nil {
			return err
		}
		peakRates, overloadRates, overloadRatios = append(peakRates, baseline.rate()), append(overloadRates, r.rate()), append(overloadRatios, r.rate()/baseline.rate())
		shedRates, p99s = append(shedRates, float64(r.Shed)/r.Elapsed.Seconds()), append(p99s, float64(r.P99.Milliseconds()))
		recoveryRatios = append(recoveryRatios, recovery.rate()/baseline.rate())
	}
	if _, err := s.settle(ctx); err != nil {
		return err
	}
	maxRSS, err := peakMemory(s.servers)
	if err != nil {
		return err
	}
	fmt.Printf("| %s | %d | %.0f | %.0f | **%.2f** | %.0f | %.0f | %.2f | %d |\n", method, conns, median(peakRates), median(overloadRates), median(overloadRatios),
		median(shedRates), median(p99s), median(recoveryRatios), maxRSS>>20)
	return nil
}
