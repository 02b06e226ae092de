package virtual

import (
	"math/rand/v2"
	"sync"
	"time"
)

// An rng is a seeded random number generator. It is safe for concurrent use.
type rng struct {
	mu sync.Mutex
	r  *rand.Rand
}

// newRNG returns a generator derived from seed. The other arguments select one of many independent streams.
func newRNG(seed uint64, streamIDs ...uint64) *rng {
	stream := uint64(0)
	for _, id := range streamIDs {
		stream = stream*1_000_003 + id + 1
	}
	return &rng{r: rand.New(rand.NewPCG(seed, stream))}
}

// intN returns a random number below n.
func (g *rng) intN(n int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.r.IntN(n)
}

// chance returns true with the given probability, in thousandths.
func (g *rng) chance(perMille int) bool { return g.intN(1000) < perMille }

// duration returns a random duration of at most d.
func (g *rng) duration(d time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Duration(g.r.Int64N(int64(d) + 1))
}

// pick returns one of the given values at random.
func pick[T any](g *rng, choices ...T) T { return choices[g.intN(len(choices))] }
