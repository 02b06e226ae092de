package virtual

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/valueio"
	"github.com/estorajed/estorajed/internal/model/register"
)

// chunkSize is the size of one chunk of a streamed value, in bytes.
const chunkSize = 64 << 10

// stallTimeout is how long a receiver waits for the next chunk of an upload, as in package peer.
const stallTimeout = 30 * time.Second

// A remoteBody is a value that streams from another node while it is read.
type remoteBody struct {
	*session
	// sem is a semaphore that guards the fields below. A mutex would not work: the virtual time of testing/synctest
	// does not advance while a goroutine waits for a mutex.
	sem    chan struct{}
	body   io.ReadSeekCloser
	cancel context.CancelFunc // cancels the read at the other node
	stop   func() bool
	closed bool
}

func newRemoteBody(s *session, body io.ReadSeekCloser, cancel context.CancelFunc) *remoteBody {
	r := &remoteBody{session: s, sem: make(chan struct{}, 1), body: body, cancel: cancel}
	s.to.handlers.Add(1)
	r.sem <- struct{}{}
	r.stop = context.AfterFunc(s.ctx, func() { r.Close() })
	return r
}

func (r *remoteBody) Read(b []byte) (int, error) {
	if !r.transmitChunk(r.returnPath) || r.rng.chance(r.profile.streamBreakRate) && !r.healed.Load() {
		r.counts.inc("values cut off")
		return 0, errLost
	}
	r.from.waitWhileFrozen(r.ctx)
	<-r.sem
	defer func() { r.sem <- struct{}{} }()
	if r.closed {
		return 0, errLost
	}
	return r.body.Read(b[:min(len(b), chunkSize)])
}

func (r *remoteBody) Seek(offset int64, whence int) (int64, error) {
	<-r.sem
	defer func() { r.sem <- struct{}{} }()
	if r.closed {
		return 0, errLost
	}
	return r.body.Seek(offset, whence)
}

func (r *remoteBody) Close() error {
	<-r.sem
	defer func() { r.sem <- struct{}{} }()
	if r.closed {
		return nil
	}
	r.closed = true
	r.stop()
	r.cancel()
	r.to.handlers.Add(-1)
	return r.body.Close()
}

// Stage uploads a value to the other node, ahead of the write that uses it. The value streams in chunks, as fast as the
// other node takes them. If the stream hangs, so does Stage, until one side gives up.
func (l link) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	chunks := make(chan []byte)
	callCtx, cancel := context.WithCancelCause(ctx) // cancelled when the call to exchange returns
	defer cancel(nil)
	type stageResult = response[register.Value]
	var got stageResult
	var err error
	done := make(chan struct{})
	l.traffic.Go(func() {
		defer close(done)
		defer cancel(errLost)
		got, _, err = exchange(callCtx, l, false, func(ctx context.Context, s *session) stageResult {
			v, err := s.to.stage(ctx, id, &chunkReader{ctx: ctx, chunks: chunks, session: s}, size)
			return stageResult{v, err}
		}, nil)
	})
	for last := false; !last && callCtx.Err() == nil; {
		b := make([]byte, chunkSize)
		var n int
		var readErr error
		if n, last, readErr = valueio.Fill(body, b); readErr != nil {
			cancel(readErr) // the receiver must see an error instead of io.EOF
			<-done
			return register.Value{}, readErr
		}
		if n > 0 {
			sendChunk(callCtx, chunks, b[:n])
		}
	}
	sendChunk(callCtx, chunks, nil) // an empty chunk marks the end of the value
	<-done
	if err == nil {
		err = toWireError(got.err)
	}
	return got.value, err
}

func sendChunk(ctx context.Context, chunks chan<- []byte, p []byte) {
	select {
	case chunks <- p:
	case <-ctx.Done():
	}
}

// A chunkReader is the receiving side of a streamed value.
type chunkReader struct {
	*session
	ctx    context.Context
	chunks chan []byte
	rest   []byte
}

func (r *chunkReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		if !r.transmitChunk(r.netPath) || r.rng.chance(r.profile.streamBreakRate) && !r.healed.Load() {
			return 0, cmp.Or(sleep.For(r.ctx, stallTimeout), errLost) // the stream hangs
		}
		select {
		case p := <-r.chunks:
			if len(p) == 0 {
				return 0, io.EOF
			}
			r.rest = p
		case <-r.ctx.Done():
			return 0, r.ctx.Err()
		}
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
