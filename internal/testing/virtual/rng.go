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
func newRNG(seed uint64, which ...uint64) *rng {
	stream := uint64(0)
	for _, w := range which {
		stream = stream*1_000_003 + w + 1
	}
	return &rng{r: rand.New(rand.NewPCG(seed, stream))}
}

// upTo returns a random number below n.
func (l *rng) upTo(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.r.IntN(n)
}

// chance returns true with the given probability, in thousandths.
func (l *rng) chance(thousandths int) bool { return l.upTo(1000) < thousandths }

// within returns a random duration of at most d.
func (l *rng) within(d time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Duration(l.r.Int64N(int64(d) + 1))
}

// of returns one of the given values at random.
func of[T any](l *rng, from ...T) T { return from[l.upTo(len(from))] }
