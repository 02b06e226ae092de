package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	missedShare   = 10 // the node misses writes to one key in this many
	lightConns    = 8  // connections that keep the servers busy without making requests queue
	catchUpTarget = 2 * time.Minute
	// A miss of the target should show in the table, so the timeout is much longer.
	catchUpTimeout = 5 * time.Minute
)

// measureCatchUp measures how long a node needs to catch up after an absence, and how much the repair slows down client
// requests.
func (b *bench) measureCatchUp(ctx context.Context) error {
	progress("starting a cluster with %d keys", b.catchUpKeys)
	s, stop, err := b.startWatchedCluster(ctx, "away")
	if err != nil {
		return err
	}
	defer stop()
	fill := s.withTarget(load{Method: http.MethodPost, Conns: fillConns, Count: b.catchUpKeys, ValueSize: b.valueSize})
	if _, err := b.runLoad(ctx, fill); err != nil {
		return err
	}
	fmt.Printf("The cluster has %d keys. The third node is killed, %d keys are overwritten, and the node is restarted. %d connections send requests throughout. The p99 latency is measured for each period of %v. The table shows the median of these values. "+
		"A restart alone also adds latency, so a restart without missed writes is measured for comparison.\n\n", max(b.catchUpKeys, sharedKeys), b.missedWrites(), lightConns, 2*b.duration)
	fmt.Println("| operation | p99 before, ms | p99 after a restart without missed writes, ms | p99 during repair, ms | p99 during repair, relative to before | ratio to a restart without missed writes | time until copies are equal, s | target |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		if err := b.measureRejoin(ctx, s, method); err != nil {
			return fmt.Errorf("%s: %w", method, err)
		}
	}
	return nil
}

func (b *bench) missedWrites() int { return max(b.catchUpKeys/missedShare, 1) }

// measureRejoin is the benchmark for one HTTP method, and prints one row of the table. In each round the third node
// restarts twice: first at once, and then after it has missed many writes.
func (b *bench) measureRejoin(ctx context.Context, s *side, method string) error {
	var baselineP99s, restartP99s, repairP99s, ratiosToBaseline, ratiosToRestart, took []float64
	lightLoad := s.withTarget(load{Method: method, Conns: lightConns, Keys: sharedKeys, ValueSize: b.valueSize, Duration: 2 * b.duration})
	for repetition := range b.repetitions {
		progress("%s, repetition %d of %d: a restart without missed writes", method, repetition+1, b.repetitions)
		if err := s.awaitConverged(ctx); err != nil {
			return err
		}
		baseline, err := b.runLoad(ctx, lightLoad)
		if err != nil {
			return err
		}
		s.servers[numNodes-1].stop()
		if err := b.restartNode(ctx, s, numNodes-1); err != nil {
			return err
		}
		afterRestart, err := b.runLoad(ctx, lightLoad)
		if err != nil {
			return err
		}
		if err := s.awaitConverged(ctx); err != nil {
			return err
		}
		s.servers[numNodes-1].stop()
		progress("%s: a restart after %d missed writes", method, b.missedWrites())
		missed := s.withTarget(load{Method: http.MethodPost, Conns: fillConns, Count: b.missedWrites(), ValueSize: b.valueSize})
		missed.Hosts = numNodes - 1
		if _, err := b.runLoad(ctx, missed); err != nil {
			return err
		}
		if err := b.restartNode(ctx, s, numNodes-1); err != nil {
			return err
		}
		began := time.Now()
		repairP99, err := b.loadUntilConverged(ctx, s, lightLoad)
		if err != nil {
			return err
		}
		took = append(took, time.Since(began).Seconds())
		baselineP99s, restartP99s, repairP99s = append(baselineP99s, millis(baseline.P99)), append(restartP99s, millis(afterRestart.P99)), append(repairP99s, repairP99)
		ratiosToBaseline, ratiosToRestart = append(ratiosToBaseline, repairP99/millis(baseline.P99)), append(ratiosToRestart, repairP99/millis(afterRestart.P99))
	}
	fmt.Printf("| %s | %.1f | %.1f | %.1f | %.2f | %.2f | **%.1f** | %.0f |\n", method,
		median(baselineP99s), median(restartP99s), median(repairP99s), median(ratiosToBaseline), median(ratiosToRestart), median(took), catchUpTarget.Seconds())
	return nil
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// loadUntilConverged runs a load repeatedly, and stops once all copies are equal. It takes the p99 latency of each run,
// and returns their median in ms.
func (b *bench) loadUntilConverged(ctx context.Context, s *side, l load) (p99 float64, err error) {
	var p99s []float64
	for began := time.Now(); ; {
		r, err := b.runLoad(ctx, l)
		if err != nil {
			return 0, err
		}
		p99s = append(p99s, millis(r.P99))
		err = s.checkConverged()
		elapsed := time.Since(began).Round(time.Second)
		switch {
		case err == nil:
			progress("the copies are equal after %v", elapsed)
			return median(p99s), nil
		case elapsed > catchUpTimeout:
			return 0, fmt.Errorf("repair has not finished after %v: %w", elapsed, err)
		}
		progress("repairing for %v; p99 %.1f ms", elapsed, millis(r.P99))
	}
}

// restartNode restarts the stopped node i and waits until it is ready.
func (b *bench) restartNode(ctx context.Context, s *side, i int) error {
	if err := b.spawnNode(ctx, s, i); err != nil {
		return err
	}
	return s.servers[i].awaitServing(ctx, nodeURL(i, s.targetSettings.Port)+"/_ready")
}

// spawnNode starts a new process for the stopped node i.
func (b *bench) spawnNode(ctx context.Context, s *side, i int, extraFlags ...string) error {
	dir := b.nodeDir(s, i)
	p, err := b.spawn(ctx, serverCore, dir+".log", append(s.command(i, nodeName(i), dir), extraFlags...)...)
	if err == nil {
		s.servers[i].process = p
	}
	return err
}

// awaitConverged waits until all nodes show the same digest of their copies.
func (s *side) awaitConverged(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return poll.Await(ctx, s.checkConverged)
}

// checkConverged returns nil if all nodes have equally many keys, and show the same digest of their copies.
func (s *side) checkConverged() error {
	var first copies
	for i := range s.servers {
		c, err := s.fetchCopies(i)
		if err != nil {
			return err
		}
		if i == 0 {
			first = c
		}
		if c.digest != first.digest || c.keys != first.keys {
			return fmt.Errorf("the copies differ: %+v on %s, but %+v on %s", first, nodeName(0), c, nodeName(i))
		}
	}
	return nil
}

// copies describes what one node holds.
type copies struct {
	digest string
	keys   int
	ready  bool // the node serves requests
}

// fetchCopies asks the i-th node what it holds.
func (s *side) fetchCopies(i int) (copies, error) {
	status, err := s.status(i)
	if err != nil {
		return copies{}, err
	}
	for _, m := range status.Members {
		if m.Storage != nil && status.Repair != nil {
			return copies{status.Repair.Digest, int(m.Storage.Keys), m.Ready}, nil
		}
	}
	return copies{}, fmt.Errorf("%s reports no digest", nodeName(i))
}
