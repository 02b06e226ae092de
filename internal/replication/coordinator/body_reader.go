package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A bodyReader feeds the body of a write to one replica, which stages it: the replica stores the bytes for the write to
// use later. All bodyReaders of a write share the buffer of its spread.
type bodyReader struct {
	spread    *spread
	node      ring.NodeID
	older     bool            // see health.Link; the write must keep to this replica's pace
	dataReady chan struct{}   // signals that a chunk was added or the reader was dropped; capacity 1
	ctx       context.Context // of the upload; ends when Stage has returned, at the latest
	cancel    context.CancelFunc

	offset   int64 // of the next byte to read
	detached bool  // the replica has finished, or was dropped
	trailing bool  // the write has gone on without this replica
	value    register.Value
	err      error

	lagged    time.Duration // see spread.timeLaggards
	lagsSince time.Time
}

// upload stages the body at the reader's replica.
func (r *bodyReader) upload() {
	s := r.spread
	defer s.leave()
	defer r.cancel()
	replica := s.replicaOn(r.node)
	if replica == nil {
		r.finish(register.Value{}, register.ErrUnreachable)
		return
	}
	value, err := replica.Stage(r.ctx, s.id, r, s.size)
	switch unwanted, trailing := r.finish(value, err); {
	case err != nil:
	case unwanted:
		replica.Unstage(value)
	case trailing: // the write may have unstaged the value too early
		time.AfterFunc(maxStageUseTime, func() { replica.Unstage(value) })
	}
}

// finish records the result of Stage. unwanted means that nobody will use the staged value.
func (r *bodyReader) finish(value register.Value, err error) (unwanted, trailing bool) {
	s := r.spread
	s.mu.Lock()
	defer s.mu.Unlock()
	if unwanted = r.detached; err != nil {
		r.drop(err)
	} else if !unwanted {
		r.detached, r.value = true, value
	}
	signal(s.progress)
	return unwanted, r.trailing
}

// drop gives up on the replica. The caller holds the spread's mutex.
func (r *bodyReader) drop(cause error) {
	if r.detached = true; r.err == nil {
		r.err = cause
	}
	r.spread.votes.Refuse(r.node)
	r.cancel()
	signal(r.dataReady)
}

var errLeftBehind = errors.New("could not keep up with the other replicas and was left behind")

// staged reports whether the replica has staged the value. The caller holds the spread's mutex.
func (r *bodyReader) staged() bool { return r.detached && r.err == nil }

// Read returns the body's next bytes, and waits for them if need be.
func (r *bodyReader) Read(p []byte) (int, error) {
	s := r.spread
	s.mu.Lock()
	defer s.mu.Unlock()
	for !r.detached && r.offset == s.buffer.end && s.endErr == nil {
		s.mu.Unlock()
		<-r.dataReady
		s.mu.Lock()
	}
	var n int
	switch b := &s.buffer; {
	case r.detached:
		return 0, fmt.Errorf("%w: %w", context.Canceled, r.err)
	case r.offset == b.end:
		return 0, io.EOF
	case r.offset >= b.start:
		n = b.copyAt(p, r.offset)
	default:
		file, p := b.file, p[:min(int64(len(p)), b.start-r.offset)]
		s.mu.Unlock()
		_, err := file.ReadAt(p, r.offset)
		s.mu.Lock()
		if n = len(p); err != nil {
			return 0, fmt.Errorf("read the scratch file: %s", err.Error()) // not wrapped: io.EOF would end the value
		}
	}
	if r.offset += int64(n); s.endErr != nil {
		s.trim() // the pump has ended
	}
	signal(s.progress)
	return n, nil
}

// lagsFullWindow reports whether the reader is too far behind for the next chunk.
func (r *bodyReader) lagsFullWindow() bool {
	return !r.detached && r.spread.buffer.end-r.offset > (windowChunks-1)*chunkSize
}

// isBehind reports whether the write would have to wait if it needed this replica.
func (r *bodyReader) isBehind() bool {
	return r.lagsFullWindow() || !r.detached && r.spread.endErr != nil
}

// holdsBuffer reports whether the reader still needs the oldest chunk in memory.
func (r *bodyReader) holdsBuffer() bool {
	return !r.detached && r.offset < r.spread.buffer.start+chunkSize
}
