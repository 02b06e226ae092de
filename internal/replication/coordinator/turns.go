package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// turnWaitersMax is how many writes may wait for one key's turn, that is, for the lock on that key.
const turnWaitersMax = 1024

// The turns type is a set of per-key locks. With these locks, this node runs each key's writes one at a time, in order
// of arrival. Concurrent writes would only preempt each other's ballots. Other nodes may still write the same key:
// Paxos resolves those conflicts.
type turns struct {
	mu      sync.Mutex            // guards the fields below
	queues  map[key.Key][]*waiter // the queue of waiting writes for each key that is being written
	waiting int                   // writes in all queues together
}

// A waiter is a write in a key's queue. A mend waits too, with a zero order.
type waiter struct {
	order register.Order
	until time.Time     // when the write gives up waiting
	ready chan struct{} // closed when the waiter has the turn, or when a fold has ended its wait

	// The fields below are guarded by turns.mu until ready is closed.
	folded bool                // a fold has taken the write once; it gets no second fold
	pinned bool                // the write is in a fold, or was in its proposal, so it cannot be cancelled
	op     *register.Operation // what the fold has made of the write
	gaveUp error               // why the write tried to leave while it was pinned
	err    error               // set instead of the turn if the write could leave after all
}

// await waits until w is ready, but not beyond w.until. Errors: register.ErrOverload; context errors.
func (t *turns) await(ctx context.Context, k key.Key, w *waiter) (err error) {
	timer := time.NewTimer(time.Until(w.until))
	defer timer.Stop()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-timer.C:
		err = register.ErrOverload
	}
	if t.cancelWait(k, w, err) {
		return err
	}
	<-w.ready
	return w.err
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

// enqueue takes the turn if it is free, and then returns (nil, nil). Otherwise it joins the queue, or fails with
// register.ErrOverload. The holder of the turn must call t.release.
func (t *turns) enqueue(k key.Key, o register.Order, maxWait time.Duration) (*waiter, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	queue, taken := t.queues[k]
	if !taken {
		t.queues[k] = nil
		return nil, nil
	}
	// If an earlier coordinator has sent an accept, the write may already be applied. Such a write goes to the front of
	// the key's queue: if it timed out there, its outcome would stay unknown.
	i := len(queue)
	if o.Assignment.SentBefore {
		i = 0
		for i < len(queue) && queue[i].pinned { // the writes of a failed fold are as urgent, and older
			i++
		}
	} else if len(queue) >= turnWaitersMax {
		return nil, register.ErrOverload
	}
	w := &waiter{order: o, until: time.Now().Add(maxWait), ready: make(chan struct{})}
	t.queues[k] = slices.Insert(queue, i, w)
	t.waiting++
	return w, nil
}

// takeFoldable removes up to n writes from the front of k's queue, to share a round with the holder of the turn. The
// holder must pass them to t.handBack before it releases the turn.
//
// If the fold fails, its writes go on one by one, and each takes up to roundTime. A write that could not wait so long
// is not taken. Its entry node would take it over, and might not find out whether it was applied.
func (t *turns) takeFoldable(k key.Key, n int, roundTime time.Duration) []*waiter {
	t.mu.Lock()
	defer t.mu.Unlock()
	queue, i := t.queues[k], 0
	for ; i < min(n, len(queue)) && !queue[i].folded && queue[i].order.CanFold(); i++ {
		if time.Until(queue[i].until)+writeTimeReserve < time.Duration(i+2)*roundTime {
			break
		}
		queue[i].folded, queue[i].pinned = true, true
	}
	t.queues[k] = queue[i:]
	t.waiting -= i
	return queue[:i:i]
}

// handBack wakes the writes that a fold has decided. The others return to the front of the queue, to go on alone. Those
// that no accept has carried can be cancelled again. ops has an operation for each write, or nil if no round was run.
func (t *turns) handBack(k key.Key, folded []*waiter, ops []*register.Operation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, w := range slices.Backward(folded) {
		w.op = ops[i]
		switch {
		case w.op != nil && w.op.Decided():
			close(w.ready)
			continue
		case w.op != nil && w.op.Sent():
		case w.gaveUp != nil:
			w.err = w.gaveUp
			close(w.ready)
			continue
		default:
			w.pinned = false
		}
		t.queues[k] = slices.Insert(t.queues[k], 0, w)
		t.waiting++
	}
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
	close(queue[0].ready)
	t.queues[k] = queue[1:]
	t.waiting--
}

// cancelWait leaves the queue. If the caller was given the turn in the meantime, cancelWait passes the turn to the next
// write. It returns false if the write is pinned.
func (t *turns) cancelWait(k key.Key, w *waiter, why error) bool {
	t.mu.Lock()
	if w.pinned {
		w.gaveUp = why
		t.mu.Unlock()
		return false
	}
	i := slices.Index(t.queues[k], w)
	if i >= 0 {
		t.queues[k] = slices.Delete(t.queues[k], i, i+1)
		t.waiting--
	}
	t.mu.Unlock()
	if i < 0 {
		t.release(k)
	}
	return true
}

func (t *turns) status() (keys, waiting int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.queues), t.waiting
}
