package main

import (
	"context"
	"fmt"
	"net/http"
)

const baselineRounds = 12 // rounds in each repetition

// measureAgainstBaseline compares the CPU time per write of two builds: the current one and the one given by -baseline.
// Even two clusters of the same build can differ in speed. To average that out, each repetition starts new clusters.
func (b *bench) measureAgainstBaseline(ctx context.Context) error {
	if b.baseline == "" {
		fmt.Println("Not measured: -baseline names no other build.")
		return nil
	}
	collector, err := b.startWatch(ctx)
	if err != nil {
		return err
	}
	defer collector.stop()
	fmt.Println("| processor time per POST | rounds | baseline, ms | ratio to the baseline |")
	fmt.Println("| --- | ---: | ---: | ---: |")
	for _, conns := range b.conns {
		if conns < numNodes {
			continue // some nodes would have no connection
		}
		var results []cpuComparison
		var baselineCosts []float64
		for repetition := range b.rounds {
			c, err := b.compareWithBaseline(ctx, conns, repetition, collector.url)
			if err != nil {
				return err
			}
			results, baselineCosts = append(results, c), append(baselineCosts, c.costs[0]...)
		}
		fmt.Printf("| %d callers | %d | %.3f | %s |\n", conns, len(baselineCosts), median(baselineCosts), formatRatio(1, results...))
	}
	return nil
}

// compareWithBaseline runs one repetition: it starts a cluster of each build, and puts them under load in turn.
func (b *bench) compareWithBaseline(ctx context.Context, conns, repetition int, collectorURL string) (cpuComparison, error) {
	binaries := []string{b.baseline, b.binary}
	sides := []*side{{name: fmt.Sprint("baseline-", conns, "-", repetition)}, {name: fmt.Sprint("current-", conns, "-", repetition)}}
	for n := range sides {
		i := (n + repetition) % len(sides) // the builds take turns at starting first
		defer sides[i].stop()
		if err := b.startFromCopy(ctx, sides[i], binaries[i], collectorURL); err != nil {
			return cpuComparison{}, fmt.Errorf("%s: %w", sides[i].name, err)
		}
	}
	idle, err := idleCost(ctx, sides[0])
	if err != nil {
		return cpuComparison{}, err
	}
	return b.compareCPU(ctx, operation{method: http.MethodPost}, conns, sides, idle, baselineRounds, b.duration/2)
}
