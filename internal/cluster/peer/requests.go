package peer

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A requestStream serves the stream on which another node sends its requests in batches.
// Values that are too long for a batch travel on separate streams.
type requestStream struct {
	*server
	hello      *wire.Hello
	stream     grpc.BidiStreamingServer[wire.Batch, wire.Batch]
	ctx        context.Context // parent context of the operations; ends with the stream
	outbox     *outbox         // queues the answers
	operations sync.WaitGroup  // counts running operations

	mu       sync.Mutex                    // guards the fields below
	running  map[uint64]context.CancelFunc // cancels each running operation, by envelope ID
	stopping bool                          // new operations are refused
	aborted  chan struct{}                 // closed once cause is set
	cause    error                         // why the server ends the stream
}

// Talk serves the operations of a remote node (the caller) until that node closes the stream. When this node begins to
// shut down, Talk refuses new operations and notifies the caller. The caller then closes the stream.
func (s *server) Talk(stream grpc.BidiStreamingServer[wire.Batch, wire.Batch]) error {
	rs := &requestStream{
		server: s, hello: callerHello(stream.Context()), stream: stream, outbox: newOutbox(),
		running: map[uint64]context.CancelFunc{}, aborted: make(chan struct{}),
	}
	var cancel context.CancelFunc
	rs.ctx, cancel = context.WithCancel(stream.Context())
	s.registerStream(rs)
	defer s.unregisterStream(rs)
	sendDone := make(chan error, 1)
	rs.server.wg.Go(func() { sendDone <- rs.outbox.sendLoop(rs.ctx.Done(), rs.send) })
	err := rs.serve()
	rs.stop()
	if err != nil {
		cancel() // the stream has failed, so abort the running operations
		rs.outbox.close()
	}
	rs.operations.Wait()
	rs.outbox.seal()
	if sendErr := <-sendDone; err == nil {
		err = sendErr
	}
	cancel()
	return err
}

// registerStream registers the stream. If the remote node has restarted, registerStream also ends the streams of that
// node's old process, which should no longer be running.
func (s *server) registerStream(rs *requestStream) {
	p := s.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	for other := range p.requestStreams {
		if other.hello.GetNode() == rs.hello.GetNode() && other.hello.GetStart() < rs.hello.GetStart() {
			other.abort(&refusal{ReasonStale, truncateName(rs.hello.GetName()) + " has restarted"})
		}
	}
	p.requestStreams[rs] = true
}

func (s *server) unregisterStream(rs *requestStream) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	delete(s.peers.requestStreams, rs)
}

// abort ends the stream with an error.
func (rs *requestStream) abort(cause error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.cause == nil {
		rs.cause = cause
		close(rs.aborted)
	}
}

func (rs *requestStream) send(b *wire.Batch) error {
	for _, e := range b.GetEnvelopes() {
		rs.peers.config.Events.reportEnvelope(e.GetKind(), true)
	}
	b.Mark = rs.peers.lsn()
	return rs.stream.Send(b)
}

// serve starts the operations that arrive. It returns nil once the caller has closed its side of the stream.
func (rs *requestStream) serve() error {
	receiveDone := make(chan error, 1)
	rs.server.wg.Go(func() { receiveDone <- rs.receive() })
	draining := rs.peers.draining
	for {
		select {
		case err := <-receiveDone:
			return err
		case <-rs.aborted:
			return rs.cause
		case <-draining:
			draining = nil
			rs.stop()
			rs.outbox.announceStopping()
		}
	}
}

// stop makes the stream refuse new operations.
func (rs *requestStream) stop() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.stopping = true
}

func (rs *requestStream) receive() error {
	var lastLSN uint64 // highest journal position (LSN) that the caller has reported
	for {
		batch, err := rs.stream.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if lsn := batch.GetMark(); lsn > lastLSN {
			lastLSN = lsn
			rs.peers.recordProgress(ring.NodeID(rs.hello.GetNode()), lsn, 0)
		}
		if n := len(batch.GetEnvelopes()); n > batchEnvelopesMax {
			return &refusal{ReasonMalformed, fmt.Sprintf("the batch has %d envelopes; at most %d are allowed", n, batchEnvelopesMax)}
		}
		for _, e := range batch.GetEnvelopes() {
			rs.dispatch(e)
		}
		if err := rs.applyBackpressure(); err != nil {
			return err
		}
	}
}

// applyBackpressure blocks while too many answers are queued for the caller. Meanwhile the server reads no new
// requests. Refusing them would not bound the queue, because refusals are answers too.
func (rs *requestStream) applyBackpressure() error {
	for {
		if n, _ := rs.outbox.queued(); n < answersMax {
			return nil
		}
		if err := sleep.For(rs.ctx, silenceCheckInterval); err != nil {
			return err
		}
	}
}

// dispatch starts one operation, or cancels one.
func (rs *requestStream) dispatch(e *wire.Envelope) {
	rs.peers.config.Events.reportEnvelope(e.GetKind(), false)
	if e.GetKind() == wire.Kind_CANCEL {
		rs.mu.Lock()
		cancel := rs.running[e.GetId()]
		rs.mu.Unlock()
		if cancel != nil {
			cancel()
		}
		return
	}
	op := &inboundOperation{requestStream: rs, envelope: e}
	if op.tryInline() {
		return
	}
	op.ctx, op.cancel = rs.operationContext(e)
	if err := rs.trackOperation(op); err != nil {
		op.cancel()
		op.refuse(err)
		return
	}
	rs.pool.Go(op.run)
}

// operationContext returns the context of an operation, with its trace and its timeout.
func (rs *requestStream) operationContext(e *wire.Envelope) (context.Context, context.CancelFunc) {
	ctx := rs.traceContext(e)
	if e.GetTimeoutMicros() == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Duration(min(e.GetTimeoutMicros(), uint64(requestTimeoutMax.Microseconds())))*time.Microsecond)
}

// traceContext returns the stream's context with the operation's trace attached.
func (rs *requestStream) traceContext(e *wire.Envelope) context.Context {
	if e.GetTraceparent() == "" {
		return rs.ctx
	}
	return rs.peers.extract(rs.ctx, e.GetTraceparent(), e.GetTracestate())
}

// admit returns register.ErrStopped if the stream refuses new operations.
func (rs *requestStream) admit() error {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.stopping {
		return register.ErrStopped
	}
	return nil
}

// trackOperation adds op to rs.running. It fails if the stream is stopping, too many operations are running, or op's ID
// is in use.
func (rs *requestStream) trackOperation(op *inboundOperation) error {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	id := op.envelope.GetId()
	switch {
	case rs.stopping:
		return register.ErrStopped
	case len(rs.running) >= handlersMax:
		return register.ErrOverload
	case rs.running[id] != nil:
		return malformed("two operations have the same id")
	}
	rs.running[id] = op.cancel
	rs.operations.Add(1)
	return nil
}
