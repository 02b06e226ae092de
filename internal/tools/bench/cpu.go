package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// A cpuComparison holds the CPU time per request of several clusters (sides). The first side is the baseline.
type cpuComparison struct {
	costs [][]float64 // milliseconds per request, by side and round
	p99s  [][]float64 // in milliseconds, by side and load
}

// compareCPU measures each side's CPU time per request. In each round, it puts the sides under load one after the
// other, each for about loadDuration. The comparison must resolve differences of a few percent, so it reduces three
// sources of error:
//
//   - The machine's speed drifts. So only measurements from the same round are compared.
//   - A node runs an expensive checkpoint after a fixed amount of writes. All sides get equally many requests, so
//     they reach their checkpoints in the same rounds.
//   - A node writes its per-key files after it has responded, so this work outlasts the load. A side is thus charged
//     for all its CPU time from the start of one load to the start of its next load. The last round ends when the files
//     are written.
//
// That charge includes CPU time that a side would use even without requests. This idle use is the same for every side,
// so it would pull all ratios towards 1. For each pause between loads, compareCPU therefore subtracts the idle use.
// The parameter idle gives the idle use in milliseconds per second; see idleCost.
func (b *bench) compareCPU(ctx context.Context, op operation, conns int, sides []*side, idle float64, rounds int, loadDuration time.Duration) (cpuComparison, error) {
	l := load{Method: op.method, Eventual: op.eventual, Conns: conns, Keys: sharedKeys, ValueSize: b.valueSize, Duration: b.duration / 4}
	c := cpuComparison{costs: make([][]float64, len(sides)), p99s: make([][]float64, len(sides))}
	requests := 0
	for _, s := range sides { // warms up, and finds out how many requests fit into a round
		if err := isolate(s, sides); err != nil {
			return c, err
		}
		r, err := b.runLoad(ctx, s.withTarget(l))
		if err != nil {
			return c, fmt.Errorf("%s: %w", s.name, err)
		}
		requests = max(requests, int(r.rate()*loadDuration.Seconds()), l.Conns)
	}
	l.Count, l.Duration = requests, 0

	order := rand.Perm(len(sides)) // the same in all rounds, so that all sides rest equally long between their loads
	usedBefore, loadEnded := make([]float64, len(sides)), make([]time.Time, len(sides))
	for round := range rounds + 1 { // a round's cost is known only when the next round starts
		for _, i := range order {
			if round == rounds && op.method == http.MethodPost {
				if _, err := sides[i].settle(ctx); err != nil {
					return c, err
				}
			}
			used, err := sides[i].cpuMillis()
			if err != nil {
				return c, err
			}
			if round > 0 {
				cost := used - usedBefore[i] - idle*time.Since(loadEnded[i]).Seconds()
				c.costs[i] = append(c.costs[i], cost/float64(requests))
			}
			if round == rounds {
				continue
			}
			if err := isolate(sides[i], sides); err != nil {
				return c, err
			}
			r, err := b.runLoad(ctx, sides[i].withTarget(l))
			if err != nil {
				return c, fmt.Errorf("%s: %w", sides[i].name, err)
			}
			usedBefore[i], loadEnded[i], c.p99s[i] = used, time.Now(), append(c.p99s[i], millis(r.P99))
		}
	}
	return c, nil
}

// idleSeconds is how long idleCost observes a side. idleCost takes one sample per second and returns the median. Work
// left over from a load affects fewer than half of the samples, so it does not distort the result.
const idleSeconds = 9

// idleCost returns the CPU time that a side uses without requests, in milliseconds per second.
func idleCost(ctx context.Context, s *side) (float64, error) {
	var costs []float64
	for range idleSeconds {
		used, err := s.cpuMillisDuring(ctx, time.Second)
		if err != nil {
			return 0, err
		}
		costs = append(costs, used)
	}
	return median(costs), nil
}

// cpuMillisDuring waits for the given time, and returns the CPU time that the side's servers used meanwhile.
func (s *side) cpuMillisDuring(ctx context.Context, d time.Duration) (float64, error) {
	before, err := s.cpuMillis()
	if err != nil {
		return 0, err
	}
	if err := sleep.For(ctx, d); err != nil {
		return 0, err
	}
	after, err := s.cpuMillis()
	return after - before, err
}

// formatRatio formats a side's cost relative to the baseline, over one or more repetitions of a comparison. It shows:
//
//   - The median ratio of all rounds. The median ignores outliers.
//   - With several repetitions, the range of their medians. The range shows the noise.
//   - The ratio of the total costs. Unlike the median, it includes real costs that occur in only a few rounds.
func formatRatio(side int, repetitions ...cpuComparison) string {
	var ratios, medians []float64
	var total, baselineTotal float64
	for _, c := range repetitions {
		first := len(ratios)
		for round, cost := range c.costs[side] {
			ratios = append(ratios, cost/c.costs[0][round])
			total += cost
			baselineTotal += c.costs[0][round]
		}
		medians = append(medians, median(ratios[first:]))
	}
	spread := ""
	if len(medians) > 1 {
		spread = fmt.Sprintf(" (%.3f to %.3f)", slices.Min(medians), slices.Max(medians))
	}
	return fmt.Sprintf("**%.3f**%s, total %.3f", median(ratios), spread, total/baselineTotal)
}

// cpuMillis returns the CPU time that all servers of a side have used so far.
func (s *side) cpuMillis() (sum float64, err error) {
	for _, server := range s.servers {
		used, err := server.cpuMillis()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}
