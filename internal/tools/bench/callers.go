package main

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// A caller sends one request after the other through a blocking client library. With such a library, load.Conns is the
// number of callers, not of connections.
type caller struct {
	load
	send      func(ctx context.Context, key string) error
	rng       *rand.Rand
	sent      *atomic.Int64 // number of requests sent, shared by all callers
	latencies []time.Duration
}

// runCallers runs the load with l.Conns concurrent callers. Caller i sends its requests with the function that
// newSender(i) returns.
func (l load) runCallers(ctx context.Context, newSender func(i int) func(ctx context.Context, key string) error) (result, error) {
	callers := make([]*caller, l.Conns)
	var sent atomic.Int64
	for i := range callers {
		callers[i] = &caller{load: l, send: newSender(i), rng: rand.New(rand.NewPCG(1, uint64(i))), sent: &sent}
	}
	group, ctx := errgroup.WithContext(ctx)
	start, cpuBefore := time.Now(), processCPUTime()
	for _, c := range callers {
		group.Go(func() error { return c.sendLoop(ctx, start) })
	}
	if err := group.Wait(); err != nil {
		return result{}, err
	}
	elapsed, cpuUsed := time.Since(start), processCPUTime()-cpuBefore
	var latencies []time.Duration
	for _, c := range callers {
		latencies = append(latencies, c.latencies...)
	}
	r := summarize(latencies, elapsed, cpuUsed)
	if l.AllLatencies {
		r.All = latencies
	}
	return r, nil
}

// sendLoop sends one request after the other until the load is over.
func (c *caller) sendLoop(ctx context.Context, start time.Time) error {
	for began := time.Now(); c.Duration == 0 || began.Sub(start) < c.Duration; {
		sent := int(c.sent.Add(1))
		if c.Count > 0 && sent > c.Count {
			return nil
		}
		n := c.First + sent - 1
		if c.Keys > 0 {
			n = c.First + c.rng.IntN(c.Keys)
		}
		if err := c.send(ctx, keyName(n)); err != nil {
			return err
		}
		ended := time.Now()
		c.latencies = append(c.latencies, ended.Sub(began))
		began = ended
	}
	return nil
}
