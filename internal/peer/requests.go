package peer

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/peer/wire"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A requestStream serves the stream on which another node sends its requests in batches. Long values use other streams.
type requestStream struct {
	*server
	from   *wire.Hello
	stream grpc.BidiStreamingServer[wire.Batch, wire.Batch]
	ctx    context.Context // parent context of the operations; ends with the stream
	box    *outbox         // queues the answers
	works  sync.WaitGroup  // counts running operations

	mu      sync.Mutex // guards the fields below
	running map[uint64]context.CancelFunc
	stops   bool          // new operations are refused
	broken  chan struct{} // closed once cause is set
	cause   error         // why the server ends the stream
}

// Talk serves the operations of a remote node (the caller) until that node closes the stream. When this node begins to
// shut down, Talk refuses new operations and notifies the caller. The caller then closes the stream.
func (s *server) Talk(stream grpc.BidiStreamingServer[wire.Batch, wire.Batch]) error {
	t := &requestStream{
		server: s, from: caller(stream.Context()), stream: stream, box: newOutbox(),
		running: map[uint64]context.CancelFunc{}, broken: make(chan struct{}),
	}
	var cancel context.CancelFunc
	t.ctx, cancel = context.WithCancel(stream.Context())
	s.registerStream(t)
	defer s.leave(t)
	said := make(chan error, 1)
	t.server.works.Go(func() { said <- t.box.pump(t.ctx.Done(), t.send) })
	err := t.serve()
	t.stop()
	if err != nil {
		cancel() // the stream has failed, so abort the running operations
		t.box.close()
	}
	t.works.Wait()
	t.box.seal()
	if failed := <-said; err == nil {
		err = failed
	}
	cancel()
	return err
}

// registerStream registers the stream. It also ends any streams that the same node opened before it restarted, since
// the old process should no longer be running.
func (s *server) registerStream(t *requestStream) {
	p := s.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	for other := range p.requestStreams {
		if other.from.GetNode() == t.from.GetNode() && other.from.GetStart() < t.from.GetStart() {
			other.giveUp(&refusal{ReasonStale, ring.NodeID(t.from.GetNode()).String() + " has restarted"})
		}
	}
	p.requestStreams[t] = true
}

func (s *server) leave(t *requestStream) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	delete(s.peers.requestStreams, t)
}

// giveUp ends the stream with an error.
func (t *requestStream) giveUp(cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cause == nil {
		t.cause = cause
		close(t.broken)
	}
}

func (t *requestStream) send(b *wire.Batch) error {
	for _, e := range b.GetEnvelopes() {
		t.peers.config.Events.reportEnvelope(e.GetKind(), true)
	}
	b.Mark = t.peers.lsn()
	return t.stream.Send(b)
}

// serve starts the operations that arrive. It returns nil once the caller has closed its side of the stream.
func (t *requestStream) serve() error {
	received := make(chan error, 1)
	t.server.works.Go(func() { received <- t.receive() })
	draining := t.peers.draining
	for {
		select {
		case err := <-received:
			return err
		case <-t.broken:
			return t.cause
		case <-draining:
			draining = nil
			t.stop()
			t.box.announce()
		}
	}
}

// stop makes the stream refuse new operations.
func (t *requestStream) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stops = true
}

func (t *requestStream) receive() error {
	var last uint64 // highest journal position (LSN) that the caller has reported
	for {
		batch, err := t.stream.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if lsn := batch.GetMark(); lsn > last {
			last = lsn
			t.peers.recordProgress(ring.NodeID(t.from.GetNode()), lsn, 0)
		}
		if n := len(batch.GetEnvelopes()); n > batchEnvelopes {
			return &refusal{ReasonMalformed, fmt.Sprintf("the batch has %d envelopes; at most %d are allowed", n, batchEnvelopes)}
		}
		for _, e := range batch.GetEnvelopes() {
			t.begin(e)
		}
		if err := t.applyBackpressure(); err != nil {
			return err
		}
	}
}

// applyBackpressure applies backpressure: it blocks while too many answers are queued for the caller. Refusing
// operations would not bound the queue, because refusals are answers too. So the server stops reading new operations
// instead.
func (t *requestStream) applyBackpressure() error {
	for {
		if n, _ := t.box.waiting(); n < answersMax {
			return nil
		}
		select {
		case <-time.After(watchTick):
		case <-t.ctx.Done():
			return t.ctx.Err()
		}
	}
}

// begin starts one operation, or cancels one.
func (t *requestStream) begin(e *wire.Envelope) {
	t.peers.config.Events.reportEnvelope(e.GetKind(), false)
	if e.GetKind() == wire.Kind_CANCEL {
		t.mu.Lock()
		cancel := t.running[e.GetId()]
		t.mu.Unlock()
		if cancel != nil {
			cancel()
		}
		return
	}
	w := &inboundOperation{requestStream: t, envelope: e}
	if w.tryInline() {
		return
	}
	w.ctx, w.cancel = t.context(e)
	if err := t.trackOperation(w); err != nil {
		w.cancel()
		w.refuse(err)
		return
	}
	go w.run()
}

// context returns the context of an operation, with its trace and its timeout.
func (t *requestStream) context(e *wire.Envelope) (context.Context, context.CancelFunc) {
	ctx := t.traced(e)
	if e.GetTimeoutMicros() == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Duration(min(e.GetTimeoutMicros(), uint64(timeoutMost.Microseconds())))*time.Microsecond)
}

// traced returns the stream's context with the operation's trace attached.
func (t *requestStream) traced(e *wire.Envelope) context.Context {
	if e.GetTraceparent() == "" {
		return t.ctx
	}
	return t.peers.extract(t.ctx, e.GetTraceparent())
}

// admit returns register.ErrStopped if the stream refuses new operations.
func (t *requestStream) admit() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stops {
		return register.ErrStopped
	}
	return nil
}

// trackOperation adds w to t.running. It fails if the stream is stopping, too many operations are running, or w's ID is
// in use.
func (t *requestStream) trackOperation(w *inboundOperation) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	id := w.envelope.GetId()
	switch {
	case t.stops:
		return register.ErrStopped
	case len(t.running) >= handlersMax:
		return register.ErrOverload
	case t.running[id] != nil:
		return broken("two operations have the same id")
	}
	t.running[id] = w.cancel
	t.works.Add(1)
	return nil
}
