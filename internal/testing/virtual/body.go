package virtual

import (
	"context"
	"io"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/valueio"
)

// chunkSize is the size of one chunk of a streamed value, in bytes.
const chunkSize = 64 << 10

// A remoteBody is a value that streams from another node while it is read.
type remoteBody struct {
	*session
	// free is a semaphore that guards the fields below. A mutex would not work: the virtual time of testing/synctest
	// does not advance while a goroutine waits for a mutex.
	free   chan struct{}
	body   io.ReadSeekCloser
	cancel context.CancelFunc // cancels the read at the other node
	stop   func() bool
	closed bool
}

func newFarBody(s *session, body io.ReadSeekCloser, cancel context.CancelFunc) *remoteBody {
	f := &remoteBody{session: s, free: make(chan struct{}, 1), body: body, cancel: cancel}
	s.to.handlers.Add(1)
	f.free <- struct{}{}
	f.stop = context.AfterFunc(s.ctx, func() { f.Close() })
	return f
}

func (f *remoteBody) Read(b []byte) (int, error) {
	if !f.transmitChunk(f.back) || f.random.chance(f.p.cutOff) && !f.over.Load() {
		f.counts.one("values cut off")
		return 0, errLost
	}
	f.from.waitWhileFrozen(f.ctx)
	<-f.free
	defer func() { f.free <- struct{}{} }()
	if f.closed {
		return 0, errLost
	}
	return f.body.Read(b[:min(len(b), chunkSize)])
}

func (f *remoteBody) Seek(offset int64, whence int) (int64, error) {
	<-f.free
	defer func() { f.free <- struct{}{} }()
	if f.closed {
		return 0, errLost
	}
	return f.body.Seek(offset, whence)
}

func (f *remoteBody) Close() error {
	<-f.free
	defer func() { f.free <- struct{}{} }()
	if f.closed {
		return nil
	}
	f.closed = true
	f.stop()
	f.cancel()
	f.to.handlers.Add(-1)
	return f.body.Close()
}

// Stage implements coordinator.Replica. The value streams in pieces, as fast as the other node takes them. If the
// stream hangs, so does Stage, until one side gives up.
func (l link) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	pieces := make(chan []byte)
	over, end := context.WithCancelCause(ctx) // cancelled when the call to exchange returns
	defer end(nil)
	type staged = answered[register.Value]
	var got staged
	var err error
	done := make(chan struct{})
	l.traffic.Go(func() {
		defer close(done)
		defer end(errLost)
		got, _, err = exchange(over, l, false, func(ctx context.Context, s *session) staged {
			v, err := s.to.stage(ctx, id, &chunkReader{ctx: ctx, pieces: pieces, session: s}, size)
			return staged{v, err}
		}, nil)
	})
	for last := false; !last && over.Err() == nil; {
		b := make([]byte, chunkSize)
		var n int
		var failed error
		if n, last, failed = valueio.Fill(body, b); failed != nil {
			end(failed) // the receiver must see an error instead of io.EOF
			<-done
			return register.Value{}, failed
		}
		if n > 0 {
			send(over, pieces, b[:n])
		}
	}
	send(over, pieces, nil) // the end of the value
	<-done
	if err == nil {
		err = toWireError(got.err)
	}
	return got.is, err
}

func send(over context.Context, pieces chan<- []byte, p []byte) {
	select {
	case pieces <- p:
	case <-over.Done():
	}
}

// A chunkReader is the receiving side of a streamed value.
type chunkReader struct {
	*session
	ctx    context.Context
	pieces chan []byte
	rest   []byte
}

func (f *chunkReader) Read(b []byte) (int, error) {
	for len(f.rest) == 0 {
		if !f.transmitChunk(f.way) || f.random.chance(f.p.cutOff) && !f.over.Load() {
			<-f.ctx.Done() // the stream hangs
			return 0, f.ctx.Err()
		}
		select {
		case p := <-f.pieces:
			if len(p) == 0 {
				return 0, io.EOF
			}
			f.rest = p
		case <-f.ctx.Done():
			return 0, f.ctx.Err()
		}
	}
	n := copy(b, f.rest)
	f.rest = f.rest[n:]
	return n, nil
}
