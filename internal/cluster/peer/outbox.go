package peer

import (
	"fmt"
	"runtime"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/register"
)

// An outboxItem is one envelope (a request or an answer) that waits to be sent in a batch. After push, only the outbox
// may change the item.
type outboxItem struct {
	envelope  *wire.Envelope
	deadline  time.Time // zero if there is no deadline
	size      int       // encoded size in bytes
	taken     bool      // the item was put in a batch, and can no longer be withdrawn
	withdrawn bool      // the item was cancelled while queued, and will not be sent
}

// An outbox holds the envelopes that are waiting to be sent on one stream. Adding an envelope never blocks. One
// goroutine drains the outbox, taking as many envelopes as fit in a batch.
type outbox struct {
	wake chan struct{} // wakes sendLoop when the outbox changes; capacity 1

	mu       sync.Mutex    // guards the fields below
	queue    []*outboxItem // includes withdrawn items; push limits its length to queuedMax
	spare    []*outboxItem // reusable buffer for the items left over after a batch; swapped with queue
	bytes    int           // size of all items in queue; push keeps it within queuedBytesMax
	sealed   bool          // new items are ignored; queued items are still sent
	closed   bool          // new items are ignored; queued items were dropped
	stopping bool          // the next batch says that the server is stopping
}

func newOutbox() *outbox { return &outbox{wake: make(chan struct{}, 1)} }

var errTooLong = fmt.Errorf("an envelope of more than %d bytes cannot be sent", envelopeMax)

// push queues an item. A sealed or closed outbox ignores it. push returns register.ErrOverload if the queue is full,
// and errTooLong if the envelope exceeds envelopeMax.
func (o *outbox) push(it *outboxItem) error {
	if it.size = proto.Size(it.envelope); it.size > envelopeMax {
		return errTooLong
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || o.sealed {
		return nil
	}
	if len(o.queue) >= queuedMax || o.bytes+it.size > queuedBytesMax {
		return register.ErrOverload
	}
	o.add(it)
	return nil
}

// forcePush is like push, but ignores the queue's limits. The caller must itself keep the queue from growing without
// bound. forcePush is used for answers. If an answer is too long, errTooLong is sent in its place.
func (o *outbox) forcePush(it *outboxItem) {
	if it.size = proto.Size(it.envelope); it.size > envelopeMax {
		it.envelope = &wire.Envelope{Id: it.envelope.GetId(), Kind: it.envelope.GetKind(), Fault: encodeFault(errTooLong)}
		it.size = proto.Size(it.envelope)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed && !o.sealed {
		o.add(it)
	}
}

func (o *outbox) add(it *outboxItem) {
	o.queue = append(o.queue, it)
	o.bytes += it.size
	o.signal()
}

func (o *outbox) signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// withdraw cancels an item. It returns false if the item is already in a batch and can no longer be held back.
func (o *outbox) withdraw(it *outboxItem) (withdrawn bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	it.withdrawn = !it.taken
	return it.withdrawn
}

// announceStopping makes the next batch say that the server is stopping.
func (o *outbox) announceStopping() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stopping = true
	o.signal()
}

// seal makes the outbox ignore new items. sendLoop returns once all queued items are sent.
func (o *outbox) seal() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sealed = true
	o.signal()
}

// close drops all queued items, and makes the outbox ignore new ones.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed, o.queue, o.bytes = true, nil, 0
	o.signal()
}

// queued returns the number and total size of the queued envelopes.
func (o *outbox) queued() (envelopes, bytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.queue), o.bytes
}

// takeBatch returns the next batch of queued items, or nil if there are none. The boolean result is false if no further
// batch will follow.
func (o *outbox) takeBatch() (batch *wire.Batch, open bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) == 0 && !o.stopping || o.closed {
		return nil, !o.closed && !o.sealed
	}
	batch = &wire.Batch{Closing: o.stopping, Envelopes: make([]*wire.Envelope, 0, min(len(o.queue), batchEnvelopesMax))}
	o.stopping = false
	now := time.Now()
	n, bytes := 0, 0
	for _, it := range o.queue {
		if n > 0 && (len(batch.Envelopes) == batchEnvelopesMax || bytes+it.size > batchBytesMax) {
			break
		}
		n++
		o.bytes -= it.size
		if it.withdrawn {
			continue
		}
		it.taken = true
		bytes += it.size
		if !it.deadline.IsZero() {
			it.envelope.TimeoutMicros = uint64(max(it.deadline.Sub(now).Microseconds(), 1))
		}
		batch.Envelopes = append(batch.Envelopes, it.envelope)
	}
	rest := append(o.spare[:0], o.queue[n:]...)
	clear(o.queue)
	o.spare, o.queue = o.queue[:0], rest
	return batch, true
}

// sendLoop sends the queued items, batch after batch. It returns when sending fails, the done channel is closed, or the
// outbox is closed. It also returns once a sealed outbox is empty. Before taking a batch, sendLoop yields the
// processor, so that other goroutines can queue more items. If no other goroutine can run, yielding costs nothing.
func (o *outbox) sendLoop(done <-chan struct{}, send func(*wire.Batch) error) error {
	for {
		select {
		case <-done:
			return nil
		case <-o.wake:
		}
		for {
			runtime.Gosched()
			batch, open := o.takeBatch()
			if !open {
				return nil
			}
			if batch == nil {
				break
			}
			if err := send(batch); err != nil {
				return err
			}
		}
	}
}
