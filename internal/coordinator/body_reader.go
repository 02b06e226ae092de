package coordinator

import (
	"context"
	"errors"
	"io"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A bodyReader feeds the body of a write to one replica. All bodyReaders of a write share one spread struct, which
// buffers a sliding window of the body's chunks.
type bodyReader struct {
	*spread
	node      ring.NodeID
	dataReady chan struct{} // signals that a chunk was added or the body has ended; capacity 1

	at       int  // index of the chunk to read next
	offset   int  // read position within that chunk
	detached bool // the replica has finished, or the write no longer waits for it
	done     bool // Stage has returned
	value    register.Value
	err      error
}

// stageAtReplica stages the body at one replica.
func (c *Coordinator) stageAtReplica(ctx context.Context, t *bodyReader, size int64) {
	replica := c.at(t.node)
	if replica == nil {
		t.finish(register.Value{}, register.ErrUnreachable)
		return
	}
	value, err := replica.Stage(ctx, t.id, t, size)
	if unwanted := t.finish(value, err); unwanted && err == nil {
		replica.Unstage(value)
	}
}

// finish records the result of Stage. It returns true if nobody will use the staged value.
func (t *bodyReader) finish(value register.Value, err error) (unwanted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	unwanted = t.detached || t.aborted
	t.done, t.detached, t.value = true, true, value
	if t.err == nil {
		t.err = err
	}
	if err != nil {
		t.votes.Refuse(t.node)
	}
	signal(t.moved)
	return unwanted
}

// staged reports whether the replica has staged the value. If so, and staging as a whole has failed, the caller must
// unstage the value.
func (t *bodyReader) staged() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.done && t.err == nil
}

// Read returns the body's next bytes, and waits for them if need be.
func (t *bodyReader) Read(p []byte) (int, error) {
	for {
		t.mu.Lock()
		n, ok, err := t.next(p)
		t.mu.Unlock()
		if ok {
			return n, err
		}
		<-t.dataReady
	}
}

var errBehind = errors.New("could not keep up with the other replicas and was left behind")

// next copies the next bytes to p; ok is false if there are none yet. The caller must hold t.mu. Without the lock, this
// reader could be detached in the middle of the copy, and the chunk that it is copying could be overwritten.
func (t *bodyReader) next(p []byte) (n int, ok bool, err error) {
	switch {
	case t.detached && t.end != nil && t.end != io.EOF:
		return 0, true, t.end
	case t.detached:
		return 0, true, errBehind
	case t.at < t.written:
		slot := t.at % windowChunks
		n = copy(p, t.window[slot][t.offset:t.lengths[slot]])
		if t.offset += n; t.offset == t.lengths[slot] {
			t.at, t.offset = t.at+1, 0
			signal(t.moved)
		}
		return n, true, nil
	case t.end != nil:
		return 0, true, t.end
	}
	return 0, false, nil
}

// full reports whether the reader lags by a whole window, so that no further chunk can be written.
func (t *bodyReader) full() bool { return !t.detached && t.written-t.at >= windowChunks }

// busy reports whether the replica is still staging.
func (t *bodyReader) busy() bool { return !t.detached }
