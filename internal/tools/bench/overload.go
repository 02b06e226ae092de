package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	goodputTarget = 0.8              // fraction of the peak rate that must remain under overload
	crowdedFor    = 10 * time.Second // minimum duration of an overload; allows time for all clients to connect
	afterwards    = 2 * time.Second  // how long recovery is measured after an overload
	bestConns     = 128              // optimal number of clients: it brings three nodes on one core near peak rate
)

// overloadConns returns the connection counts that overload the cluster. The larger one exceeds the number of requests that
// the nodes admit at a time.
func overloadConns() []int { return []int{10 * bestConns, 75 * bestConns} }

// overload overloads three nodes, and measures the throughput and latency of the requests that they still admit. It
// uses at least ten times the optimal number of clients. A refused client tries again at once.
func (b *bench) overload(ctx context.Context) error {
	s, stop, err := b.threeNodes(ctx, "overload")
	if err != nil {
		return err
	}
	defer stop()
	fmt.Printf("| operation | connections | peak req/s (%d connections) | req/s | ratio to peak | target | turned away/s | p99, ms | ratio to peak after the overload | largest resident set, MiB |\n", bestConns)
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		for _, crowd := range overloadConns() {
			if err := b.measureOverload(ctx, s, method, crowd); err != nil {
				return fmt.Errorf("%s, %d connections: %w", method, crowd, err)
			}
		}
	}
	return nil
}

// measureOverload measures one row of the table. Each round runs the optimal load, then the overload, and then the
// optimal load again.
func (b *bench) measureOverload(ctx context.Context, s *side, method string, conns int) error {
	best := s.withTarget(load{Method: method, Conns: bestConns, Keys: sharedKeys, Value: b.value, Length: b.length})
	much, after := best, best
	much.Conns, much.Shed, much.Length = conns, true, max(b.length, crowdedFor)
	after.Length = afterwards
	var rates, crowded, shares, away, p99s, recovered []float64
	for range b.rounds {
		calm, err := b.load(ctx, best)
		if err != nil {
			return err
		}
		r, err := b.load(ctx, much)
		if err != nil {
			return err
		}
		again, err := b.load(ctx, after)
		if err != nil {
			return err
		}
		rates, crowded, shares = append(rates, calm.rate()), append(crowded, r.rate()), append(shares, r.rate()/calm.rate())
		away, p99s = append(away, float64(r.Shed)/r.Elapsed.Seconds()), append(p99s, float64(r.P99.Milliseconds()))
		recovered = append(recovered, again.rate()/calm.rate())
	}
	var memory int64
	for _, server := range s.servers {
		_, peak, err := harness.MemoryOf(server.cmd.Process.Pid)
		if err != nil {
			return err
		}
		memory = max(memory, peak)
	}
	fmt.Printf("| %s | %d | %.0f | %.0f | **%.2f** | %.1f | %.0f | %.0f | %.2f | %d |\n", method, conns, median(rates), median(crowded), median(shares), goodputTarget,
		median(away), median(p99s), median(recovered), memory>>20)
	return nil
}
