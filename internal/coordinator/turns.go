package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// turnWaitersMax is how many writes may wait for one key's turn, that is, for the lock on that key.
const turnWaitersMax = 1024

// The turns type is a set of per-key locks. With these locks, this node runs each key's writes one at a time, in order
// of arrival. Concurrent writes would only preempt each other's ballots. Other nodes may still write the same key:
// Paxos resolves those conflicts.
type turns struct {
	mu      sync.Mutex                  // guards the fields below
	queues  map[key.Key][]chan struct{} // the queue of waiting writes for each key that is being written
	waiting int                         // writes in all queues together
}

// acquire waits for k's turn, but no longer than maxWait. If the error is nil, the caller has the turn and must call
// t.release. If urgent is set, the caller goes to the front of the queue (see Coordinator.coordinate). Errors:
// register.ErrOverload; context errors.
func (t *turns) acquire(ctx context.Context, k key.Key, maxWait time.Duration, urgent bool) (waited bool, err error) {
	granted, err := t.enqueue(k, urgent)
	if granted == nil {
		return false, err
	}
	timer := time.NewTimer(maxWait)
	defer timer.Stop()
	select {
	case <-granted:
		return true, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-timer.C:
		err = register.ErrOverload
	}
	t.cancelWait(k, granted)
	return true, err
}

// tryAcquire takes k's turn if it is free.
func (t *turns) tryAcquire(k key.Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, taken := t.queues[k]
	if !taken {
		t.queues[k] = nil
	}
	return !taken
}

// enqueue takes the turn if it is free, and then returns (nil, nil). Otherwise it joins the queue and returns a
// channel, which is closed when the turn comes.
func (t *turns) enqueue(k key.Key, urgent bool) (chan struct{}, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	queue, taken := t.queues[k]
	if !taken {
		t.queues[k] = nil
		return nil, nil
	}
	if len(queue) >= turnWaitersMax && !urgent {
		return nil, register.ErrOverload
	}
	granted := make(chan struct{})
	i := len(queue)
	if urgent {
		i = 0
	}
	t.queues[k] = slices.Insert(queue, i, granted)
	t.waiting++
	return granted, nil
}

// release passes the turn to the first write that waits for it.
func (t *turns) release(k key.Key) {
	t.mu.Lock()
	defer t.mu.Unlock()
	queue := t.queues[k]
	if len(queue) == 0 {
		delete(t.queues, k)
		return
	}
	close(queue[0])
	t.queues[k] = queue[1:]
	t.waiting--
}

// cancelWait leaves the queue. If the caller was given the turn in the meantime, cancelWait passes the turn to the next
// write.
func (t *turns) cancelWait(k key.Key, granted chan struct{}) {
	t.mu.Lock()
	i := slices.Index(t.queues[k], granted)
	if i >= 0 {
		t.queues[k] = slices.Delete(t.queues[k], i, i+1)
		t.waiting--
	}
	t.mu.Unlock()
	if i < 0 {
		t.release(k)
	}
}

func (t *turns) status() (keys, waiting int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.queues), t.waiting
}
