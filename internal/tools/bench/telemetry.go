package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// telemetry measures what observation costs. Three clusters run side by side and are loaded in turn; one of them is
// built without telemetry.
func (b *bench) telemetry(ctx context.Context) error {
	dir, err := b.folder("unobserved")
	if err != nil {
		return err
	}
	without := *b
	if without.binary, err = harness.Build(dir, "-tags=unobserved"); err != nil {
		return err
	}
	collector, err := b.startWatch(ctx)
	if err != nil {
		return err
	}
	defer collector.stop()
	sides := []*side{{name: "without"}, {name: "unsampled"}, {name: "sampled"}}
	for i, s := range sides {
		defer s.stop()
		ports, err := harness.FreePorts()
		if err != nil {
			return err
		}
		by, share := b, "-trace-sample=0"
		switch i {
		case 0:
			by = &without
		case len(sides) - 1:
			share = "-trace-sample=1"
		}
		if err := by.startCluster(ctx, s, ports, collector.url, share); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		if _, err := s.cpuMillisAtRest(ctx, load{Method: http.MethodPost}); err != nil { // startCluster has written all keys
			return err
		}
	}
	fmt.Println("| processor time per request | rounds | without telemetry, ms | metrics, traces unsampled | every trace sampled |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: |")
	for _, op := range operations() {
		// The machine's speed drifts by more than telemetry costs. Many short rounds cancel the drift.
		fine := *b
		fine.rounds, fine.length = 16*b.rounds, b.length/8
		if op.method == http.MethodPost { // each round of writes ends with a wait
			fine.rounds, fine.length = 5*b.rounds, b.length/2
		}
		l := load{Method: op.method, Eventual: op.eventual, Conns: bestConns, Keys: sharedKeys, Value: b.value, Length: fine.length}
		without, ratios, err := fine.weigh(ctx, l, sides)
		if err != nil {
			return err
		}
		fmt.Printf("| %s | %d of %v | %.3f | **%.3f** | **%.3f** |\n", op.title, fine.rounds, fine.length, without, ratios[1], ratios[2])
	}
	if err := sides[2].reportSpans(); err != nil {
		return err
	}
	fmt.Println("\n| scrape | time, ms | bytes |\n| --- | ---: | ---: |")
	return b.scrapes(ctx, sides[1])
}

// reportSpans prints what became of a side's spans. Spans that are not exported would make traces look cheap.
func (s *side) reportSpans() error {
	spans := map[string]float64{}
	for _, server := range s.servers {
		for _, result := range []string{"exported", "dropped", "failed"} {
			n, err := metric(server.metrics, "estorajed_telemetry_spans_total", `result="`+result+`"`)
			if err != nil {
				return err
			}
			spans[result] += n
		}
	}
	fmt.Printf("\n%.0f spans were exported, and %.0f were lost.\n", spans["exported"], spans["dropped"]+spans["failed"])
	return nil
}

// weigh runs interleaved rounds. It returns what a request costs the first side, in ms, and for each side the median of
// the rounds' ratios to the first.
func (b *bench) weigh(ctx context.Context, l load, sides []*side) (first float64, ratios []float64, err error) {
	prices := make([][]float64, len(sides))
	for round := range b.rounds + 1 {
		for turn := range sides {
			i := (round + turn) % len(sides) // no side is always measured first
			s := sides[i]
			before, err := s.cpuMillis()
			if err != nil {
				return 0, nil, err
			}
			r, err := b.load(ctx, s.aimed(l))
			if err != nil {
				return 0, nil, fmt.Errorf("%s: %w", s.name, err)
			}
			after, err := s.cpuMillisAtRest(ctx, l)
			if err != nil {
				return 0, nil, err
			}
			if round > 0 { // the first round warms up
				prices[i] = append(prices[i], (after-before)/float64(r.Requests))
			}
		}
	}
	for _, own := range prices {
		perRound := make([]float64, len(own))
		for round := range own {
			perRound[round] = own[round] / prices[0][round]
		}
		ratios = append(ratios, median(perRound))
	}
	return median(prices[0]), ratios, nil
}

// cpuMillis returns the processor time that all servers of a side have used so far.
func (s *side) cpuMillis() (sum float64, err error) {
	for _, server := range s.servers {
		one, err := server.cpuMillis()
		if err != nil {
			return 0, err
		}
		sum += one
	}
	return sum, nil
}

const (
	writebackWithin = 1100 * time.Millisecond // after the last write, a store begins to write its key files
	restFor         = 100 * time.Millisecond  // a side that is nearly idle for so long has finished
)

// cpuMillisAtRest is cpuMillis once the side has finished the work of a load. Key files are written after the answers.
// That work belongs to these requests, and must not disturb the next side.
func (s *side) cpuMillisAtRest(ctx context.Context, l load) (float64, error) {
	began := time.Now()
	used, err := s.cpuMillis()
	for busy := l.Method == http.MethodPost; busy && err == nil; {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(restFor):
		}
		before := used
		used, err = s.cpuMillis()
		busy = time.Since(began) < writebackWithin || used-before > float64(restFor.Milliseconds())/5
	}
	return used, err
}

const scrapesTimed = 20

// scrapes prints how long it takes to read a node's metrics, idle and under load, and how large they are.
func (b *bench) scrapes(ctx context.Context, s *side) error {
	for _, format := range []struct{ name, accept string }{{"text", "text/plain"}, {"OpenMetrics", "application/openmetrics-text; version=1.0.0"}} {
		for _, loaded := range []bool{false, true} {
			name, done := "idle", make(chan error, 1)
			if loaded {
				name = "under load"
				go func() {
					_, err := b.load(ctx, s.aimed(load{Method: http.MethodPost, Conns: bestConns, Keys: sharedKeys, Value: b.value, Length: b.length}))
					done <- err
				}()
			} else {
				done <- nil
			}
			var times []float64
			size := int64(0)
			for range scrapesTimed {
				began := time.Now()
				var err error
				if size, err = read(ctx, s.servers[0].metrics, format.accept); err != nil {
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

// read reads metrics in that format, uncompressed, and returns their size.
func read(ctx context.Context, url, format string) (size int64, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	r.Header.Set("Accept", format)
	r.Header.Set("Accept-Encoding", "identity")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	return io.Copy(io.Discard, resp.Body)
}
