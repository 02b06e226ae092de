package main

import (
	"context"
	"fmt"
	"slices"
)

const baselineRounds = 12 // rounds in each repetition

// measureAgainstBaseline compares the CPU time per request of two builds: the current one and the one given by -baseline.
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
	fmt.Println("| operation | callers | rounds | baseline, processor ms | ratio to the baseline | p99, to the baseline's |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: |")
	ops := slices.DeleteFunc(operations(), func(op operation) bool { return op.eventual })
	for _, conns := range b.conns {
		if conns < numNodes {
			continue // some nodes would have no connection
		}
		results := make([][]cpuComparison, len(ops))
		for repetition := range b.rounds {
			if err := b.compareWithBaseline(ctx, ops, conns, repetition, collector.url, results); err != nil {
				return err
			}
		}
		for i, op := range ops {
			var costs, p99s []float64
			for _, c := range results[i] {
				costs = append(costs, c.costs[0]...)
				for round, p99 := range c.p99s[1] {
					p99s = append(p99s, p99/c.p99s[0][round])
				}
			}
			fmt.Printf("| %s | %d | %d | %.3f | %s | %.2f |\n", op.title, conns, len(costs), median(costs), formatRatio(1, results[i]...), median(p99s))
		}
	}
	return nil
}

// compareWithBaseline runs one repetition: it starts a cluster of each build, and puts them under load in turn. It
// appends each operation's result to results.
func (b *bench) compareWithBaseline(ctx context.Context, ops []operation, conns, repetition int, collectorURL string, results [][]cpuComparison) error {
	binaries := []string{b.baseline, b.binary}
	sides := []*side{{name: fmt.Sprint("baseline-", conns, "-", repetition)}, {name: fmt.Sprint("current-", conns, "-", repetition)}}
	for n := range sides {
		i := (n + repetition) % len(sides) // the builds take turns at starting first
		sides[i].secured = b.secured
		defer sides[i].stop()
		if err := b.startFromCopy(ctx, sides[i], binaries[i], collectorURL); err != nil {
			return fmt.Errorf("%s: %w", sides[i].name, err)
		}
	}
	idle, err := idleCost(ctx, sides[0])
	if err != nil {
		return err
	}
	for i, op := range ops {
		c, err := b.compareCPU(ctx, op, conns, sides, idle, baselineRounds, b.duration/2)
		if err != nil {
			return err
		}
		results[i] = append(results[i], c)
	}
	return nil
}
