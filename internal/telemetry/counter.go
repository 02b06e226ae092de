package telemetry

import (
	"math"
	"sync/atomic"
)

// Each request updates about a dozen counters and gauges. The Prometheus client library defines both types as
// interfaces, so each update would be an indirect call, often with a cache miss. This file defines concrete types
// instead, whose methods can be inlined.

// A Counter counts events or bytes.
type Counter struct{ n atomic.Int64 }

// Inc adds 1.
func (c *Counter) Inc() { c.n.Add(1) }

// Add adds n. It panics if n is negative, because Prometheus would interpret a decrease as a restart.
func (c *Counter) Add(n int64) {
	if n < 0 {
		panic("telemetry: a counter cannot decrease")
	}
	c.n.Add(n)
}

// Value returns the current count.
func (c *Counter) Value() float64 { return float64(c.n.Load()) }

// A Gauge is a number that can go up and down.
type Gauge struct {
	bits atomic.Uint64 // the bits of a float64
}

// Set replaces the value.
func (g *Gauge) Set(v float64) { g.bits.Store(math.Float64bits(v)) }

// Add adds v, which may be negative.
func (g *Gauge) Add(v float64) {
	for {
		old := g.bits.Load()
		if g.bits.CompareAndSwap(old, math.Float64bits(math.Float64frombits(old)+v)) {
			return
		}
	}
}

// Value returns the current value.
func (g *Gauge) Value() float64 { return math.Float64frombits(g.bits.Load()) }
