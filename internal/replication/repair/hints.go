package repair

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	hintsMax     = 64 << 10        // hints for one peer
	hintBytesMax = 4 << 20         // total size of the keys in one peer's hints
	hintTriesMax = 4               // maximum attempts to replay a hint; see recordAttempt for which failures count
	trendPeriod  = 5 * time.Second // over which a queue is judged to grow
)

// The hints type holds one queue per peer. A hint is a note that a replica missed a write to a key. To replay a hint is
// to send that replica the key's current state. The type is not safe for concurrent use.
type hints struct {
	queues map[ring.NodeID]*hintQueue
}

// A hintQueue holds the hints for one replica, oldest first and without duplicates.
type hintQueue struct {
	keys     []key.Key // keys that are still to be replayed
	queued   map[key.Key]bool
	bytes    int
	inFlight int             // keys that are being replayed
	tries    map[key.Key]int // by key: how many replay attempts have failed; see retryOrDrop
	began    time.Time       // when the replay began
	missedAt time.Time       // when the replica last missed a write
	result   ReplayResult    // the result so far

	sampled   int       // hints at sampledAt
	sampledAt time.Time // zero while the replica is down
	grows     bool      // the queue has grown, or was full, in the latest trendPeriod
}

// noteTrend samples the length of the queue.
func (q *hintQueue) noteTrend(now time.Time, up bool) {
	pending := len(q.keys) + q.inFlight
	switch {
	case !up:
		q.sampledAt, q.grows = time.Time{}, false
	case now.Sub(q.sampledAt) >= trendPeriod:
		q.grows = !q.sampledAt.IsZero() && (pending > q.sampled || pending >= hintsMax)
		q.sampled, q.sampledAt = pending, now
	}
}

func (h *hints) grows(node ring.NodeID) bool { return h.queues[node] != nil && h.queues[node].grows }

// add stores a hint, or returns false if there is no space for it. Dropping a hint is safe: the replica finds the key
// in its next repair round, when it compares its copies with those of other nodes.
func (h *hints) add(node ring.NodeID, k key.Key) bool {
	q := h.queues[node]
	if q == nil {
		q = &hintQueue{queued: map[key.Key]bool{}, tries: map[key.Key]int{}}
		h.queues[node] = q
	}
	if q.queued[k] {
		return true
	}
	if len(q.keys) >= hintsMax || q.bytes+len(k) > hintBytesMax {
		return false
	}
	q.keys = append(q.keys, k)
	q.queued[k] = true
	q.bytes += len(k)
	return true
}

// take removes up to n keys from the queue, to be replayed. The caller must call h.recordAttempt for each key. If the
// replica misses another write to one of these keys meanwhile, the key is queued again.
func (h *hints) take(node ring.NodeID, n int) []key.Key {
	q := h.queues[node]
	if q == nil || len(q.keys) == 0 {
		return nil
	}
	n = min(n, len(q.keys))
	taken := q.keys[:n:n]
	q.keys = q.keys[n:]
	for _, k := range taken {
		delete(q.queued, k)
		q.bytes -= len(k)
	}
	q.inFlight += n
	return taken
}

// recordAttempt records the result of an attempt to replay a key. It returns true if the caller should pause, usually
// because the key was requeued. What happens after a failure depends on its cause:
//
//   - The replica cannot be reached: the hint stays.
//   - The replica refused the update, the attempt timed out, or the key or the ring has changed meanwhile: the hint
//     stays, for up to hintTriesMax attempts.
//   - Anything else: the hint is dropped, and a repair round will find the key. If the replay failed for lack of a
//     quorum, the caller must still pause. Such a replay tried to settle the key with Paxos. That counts as a write, so
//     each replica that missed it got a new hint. Without a pause, the new hints would be replayed at once and fail
//     again.
func (h *hints) recordAttempt(node ring.NodeID, k key.Key, bytes int64, err error) (pause bool) {
	switch {
	case err == nil:
		h.markDelivered(node, k, bytes)
		return false
	case errors.Is(err, register.ErrUnreachable):
		return h.requeue(node, k)
	case errors.Is(err, errRefused), errors.Is(err, errSurveyExpired), errors.Is(err, errOverwritten), errors.Is(err, errStaleEpoch),
		errors.Is(err, context.DeadlineExceeded):
		return h.retryOrDrop(node, k)
	}
	h.drop(node, k)
	_, noQuorum := errors.AsType[*register.QuorumError](err)
	return noQuorum
}

// markDelivered notes that the replica has the key now, and counts the bytes transferred.
func (h *hints) markDelivered(node ring.NodeID, k key.Key, bytes int64) {
	q := h.queues[node]
	delete(q.tries, k)
	q.inFlight--
	q.result.Keys++
	q.result.Bytes += bytes
}

// drop gives up on a hint that was being replayed. A later repair round will find the key.
func (h *hints) drop(node ring.NodeID, k key.Key) {
	q := h.queues[node]
	delete(q.tries, k)
	q.inFlight--
	q.result.Failed++
}

// requeue puts a hint back into the queue after a failed replay. It returns false if there is no space for the hint.
func (h *hints) requeue(node ring.NodeID, k key.Key) bool {
	if !h.add(node, k) {
		h.drop(node, k)
		return false
	}
	h.queues[node].inFlight--
	return true
}

// retryOrDrop requeues the hint when the replica did not accept the update. After hintTriesMax attempts, it drops the
// hint and returns false.
func (h *hints) retryOrDrop(node ring.NodeID, k key.Key) bool {
	q := h.queues[node]
	if q.tries[k]++; q.tries[k] < hintTriesMax {
		return h.requeue(node, k)
	}
	h.drop(node, k)
	return false
}

// removeIfEmpty removes and returns the replica's queue, provided that no hints are left. Otherwise it returns nil.
func (h *hints) removeIfEmpty(node ring.NodeID) *hintQueue {
	q := h.queues[node]
	if q == nil || q.inFlight > 0 || len(q.keys) > 0 {
		return nil
	}
	delete(h.queues, node)
	return q
}

// countPending returns the number of hints for the replica that are queued or being replayed.
func (h *hints) countPending(node ring.NodeID) int {
	if q := h.queues[node]; q != nil {
		return len(q.keys) + q.inFlight
	}
	return 0
}
