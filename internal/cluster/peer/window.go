package peer

import (
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// A distant link needs megabytes in flight. gRPC gives each stream the same window, and the receiver must buffer all of
// it if its disk or its client stalls. So gRPC's window is wide, and the caller of each transfer sets the real one:
// streamWindow, plus what it can borrow from a bounded pool. Older releases do not do that, and keep gRPC's narrow window.

// piecesPerAck is how many pieces of an upload the receiver acknowledges at once.
const piecesPerAck = streamWindow / pieceBytes

// An uploadWindow counts the pieces of one upload that the peer has not acknowledged. Each holds a slot in a channel.
type uploadWindow struct {
	own      chan struct{}
	pool     chan struct{} // shared by all uploads to the peer
	borrowed atomic.Int64  // slots of pool
}

// acquire waits for room for one piece. It returns io.EOF if the upload has ended.
func (w *uploadWindow) acquire(ended <-chan struct{}) error {
	select {
	case w.own <- struct{}{}:
		return nil
	default:
	}
	select {
	case w.own <- struct{}{}:
	case w.pool <- struct{}{}:
		w.borrowed.Add(1)
	case <-ended:
		return io.EOF
	}
	return nil
}

// release frees the room of some pieces, that of the pool first. It must not run concurrently with itself.
func (w *uploadWindow) release(pieces int64) {
	for ; pieces > 0 && w.borrowed.Load() > 0; pieces-- {
		w.borrowed.Add(-1)
		<-w.pool
	}
	for ; pieces > 0 && len(w.own) > 0; pieces-- {
		<-w.own
	}
}

// A fetchWindow decides how far ahead of its reader a download may run. The window grows while the reader mostly waits
// for the network, and shrinks while it does not. So slow clients leave the pool to others.
type fetchWindow struct {
	pool     *semaphore.Weighted // shared by all downloads of this node; nil if the peer knows no limits
	size     int64
	borrowed int64 // bytes of pool
	limit    int64 // see wire.Wanted
	dueAt    int64 // the offset at which to move the limit next

	movedAt time.Time     // when the limit was last moved
	waited  time.Duration // for the network, since then
}

// initialFetchWindow lets a value of this size arrive in one round trip.
const initialFetchWindow = 1 << 20

// due reports whether a reader at the offset should move the limit.
func (w *fetchWindow) due(offset, length int64) bool {
	return w.pool != nil && offset >= w.dueAt && w.limit < length
}

// move returns the next limit for a reader at the offset. A limit never moves back.
func (w *fetchWindow) move(offset int64) int64 {
	if w.pool == nil {
		return 0
	}
	switch {
	case w.size == 0:
		w.size = initialFetchWindow
	case 2*w.waited > time.Since(w.movedAt):
		w.size = min(2*w.size, wideWindow)
	default:
		w.size = max(w.size/2, streamWindow)
	}
	more := max(w.size, w.limit-offset) - streamWindow - w.borrowed
	switch {
	case more < 0:
		w.pool.Release(-more)
	case !w.pool.TryAcquire(more):
		w.size, more = streamWindow+w.borrowed, 0
	}
	w.borrowed += more
	w.limit, w.dueAt = offset+streamWindow+w.borrowed, offset+min(w.size/4, 2*streamWindow)
	w.movedAt, w.waited = time.Now(), 0
	return w.limit
}

func (w *fetchWindow) close() {
	if w.borrowed > 0 {
		w.pool.Release(w.borrowed)
	}
}
