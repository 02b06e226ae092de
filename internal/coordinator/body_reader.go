package coordinator

import (
	"context"
	"errors"
	"io"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A bodyReader feeds the body of a write to one replica, which stages it: the replica stores the bytes for the write to
// use later. All bodyReaders of a write share a sliding window of the body's chunks, held in the embedded spread.
type bodyReader struct {
	*spread
	node      ring.NodeID
	dataReady chan struct{} // signals that a chunk was added or the body has ended; capacity 1

	nextChunk int  // index of the chunk to read next
	offset    int  // read position within that chunk
	detached  bool // the replica has finished, or the write no longer waits for it
	done      bool // Stage has returned
	value     register.Value
	err       error
}

// stageAtReplica stages the body at one replica.
func (c *Coordinator) stageAtReplica(ctx context.Context, r *bodyReader, size int64) {
	replica := c.replicaOn(r.node)
	if replica == nil {
		r.finish(register.Value{}, register.ErrUnreachable)
		return
	}
	value, err := replica.Stage(ctx, r.id, r, size)
	if unwanted := r.finish(value, err); unwanted && err == nil {
		replica.Unstage(value)
	}
}

// finish records the result of Stage. It returns true if nobody will use the staged value.
func (r *bodyReader) finish(value register.Value, err error) (unwanted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	unwanted = r.detached || r.aborted
	r.done, r.detached, r.value = true, true, value
	if r.err == nil {
		r.err = err
	}
	if err != nil {
		r.votes.Refuse(r.node)
	}
	signal(r.progress)
	return unwanted
}

// staged reports whether the replica has staged the value. After a failed upload, the caller must unstage the value at
// each such replica.
func (r *bodyReader) staged() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.done && r.err == nil
}

// Read returns the body's next bytes, and waits for them if need be.
func (r *bodyReader) Read(p []byte) (int, error) {
	for {
		r.mu.Lock()
		n, ok, err := r.next(p)
		r.mu.Unlock()
		if ok {
			return n, err
		}
		<-r.dataReady
	}
}

var errLeftBehind = errors.New("could not keep up with the other replicas and was left behind")

// next copies the next bytes to p; ok is false if there are none yet. The caller must hold r.mu. Otherwise the reader
// could be detached during the copy, and a new chunk could then overwrite the one being copied.
func (r *bodyReader) next(p []byte) (n int, ok bool, err error) {
	switch {
	case r.detached && r.endErr != nil && r.endErr != io.EOF:
		return 0, true, r.endErr
	case r.detached:
		return 0, true, errLeftBehind
	case r.nextChunk < r.written:
		slot := r.nextChunk % windowChunks
		n = copy(p, r.window[slot][r.offset:r.lengths[slot]])
		if r.offset += n; r.offset == r.lengths[slot] {
			r.nextChunk, r.offset = r.nextChunk+1, 0
			signal(r.progress)
		}
		return n, true, nil
	case r.endErr != nil:
		return 0, true, r.endErr
	}
	return 0, false, nil
}

// lagsFullWindow reports whether the reader lags by a whole window, which leaves no room for the next chunk.
func (r *bodyReader) lagsFullWindow() bool {
	return !r.detached && r.written-r.nextChunk >= windowChunks
}

// busy reports whether the replica is still staging.
func (r *bodyReader) busy() bool { return !r.detached }
