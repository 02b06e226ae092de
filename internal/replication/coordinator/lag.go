package coordinator

import (
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// lateAccepts holds the accepts that are still unanswered after their operation has ended. Such an accept may wait for
// a slow link, a trailing upload or a fetch. Its replica lacks a write that a client may rely on.
type lateAccepts struct {
	mu    sync.Mutex           // also guards reply.answered
	since map[*reply]time.Time // the end of the operation
}

func (l *lateAccepts) add(accept *reply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !accept.answered {
		l.since[accept] = time.Now()
	}
}

// remove may be called before add.
func (l *lateAccepts) remove(accept *reply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	accept.answered = true
	delete(l.since, accept)
}

// Lags returns, for each replica, the age of the oldest finished write that is still on its way there. A write that
// fails to arrive leaves the result only after Config.OnMissedWrite has returned.
func (c *Coordinator) Lags() map[ring.NodeID]time.Duration {
	c.late.mu.Lock()
	defer c.late.mu.Unlock()
	lags, now := map[ring.NodeID]time.Duration{}, time.Now()
	for accept, since := range c.late.since {
		lags[accept.message.To] = max(lags[accept.message.To], now.Sub(since))
	}
	return lags
}
