package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A session connects this node to one run of another node's process, from the handshake to the first failure. A failed
// session is never reused. Each session has two connections, so that heartbeats and small operations do not queue
// behind long values in the kernel's buffers.
type session struct {
	peer       *Peer
	handshake  *wire.Hello      // the peer's handshake
	conn       *grpc.ClientConn // carries requests and heartbeats
	bulkConn   *grpc.ClientConn // carries long values; gRPC reconnects it automatically
	bulkClient wire.PeerClient  // client on the bulk connection
	bulkSocket atomic.Pointer[net.Conn]
	requests   wire.Peer_TalkClient
	heartbeats wire.Peer_PulseClient
	outbox     *outbox
	ctx        context.Context // parent context of the session's streams
	cancel     context.CancelFunc
	done       chan struct{} // closed when the session has ended

	rtt      atomic.Int64                  // smoothed round-trip time of heartbeats, in nanoseconds
	reported atomic.Pointer[health.Report] // what the peer last said of itself
	received atomic.Bool                   // a message has arrived since the last check for silence
	began    time.Time                     // the base of sentAt, so that a step of the wall clock changes no round-trip time
	sentAt   sentTimes

	transfersDone chan struct{} // signaled when the last transfer of a long value ends; capacity 1
	uploadWindow  chan struct{} // see uploadWindow.pool

	mu       sync.Mutex       // guards the fields below
	calls    map[uint64]*call // requests that wait for their answers, by envelope id
	lastID   uint64           // highest envelope id assigned so far
	streams  int              // long values in transfer
	endState *endState
}

// An endState records why a session no longer accepts calls.
type endState struct {
	reason string
	cause  error
	since  time.Time
}

// serve runs the session until it has ended, and returns its duration. All its goroutines have ended by then.
func (s *session) serve() time.Duration {
	began := time.Now()
	var wg sync.WaitGroup
	wg.Go(s.sendRequests)
	wg.Go(s.receiveAnswers)
	wg.Go(s.receiveHeartbeats)
	s.heartbeatLoop()
	s.close()
	wg.Wait()
	return time.Since(began)
}

// close ends all streams, and both connections.
func (s *session) close() {
	s.cancel()
	s.conn.Close()
	if s.bulkConn != nil {
		s.bulkConn.Close()
	}
}

// sendRequests sends the requests that are queued in the outbox.
func (s *session) sendRequests() {
	err := s.outbox.sendLoop(s.done, func(b *wire.Batch) error {
		for _, e := range b.GetEnvelopes() {
			s.peer.peers.config.Events.reportEnvelope(e.GetKind(), true)
		}
		b.Mark = s.peer.peers.lsn()
		return s.requests.Send(b)
	})
	if err == nil {
		_ = s.requests.CloseSend() // if the stream has failed, Recv in receiveAnswers reports the error
	}
}

// receiveAnswers delivers the answers to their callers.
func (s *session) receiveAnswers() {
	var lastLSN uint64 // highest journal position (LSN) that the peer has reported
	for {
		batch, err := s.requests.Recv()
		if err != nil {
			if err == io.EOF && s.ended() {
				s.awaitTransfers()
			}
			s.end(DownBroken, stripGRPC(err))
			return
		}
		s.received.Store(true)
		if lsn := batch.GetMark(); lsn > lastLSN {
			lastLSN = lsn
			// Record the LSN before delivering the answers. The recorded LSN then covers every acknowledged write. If
			// the peer later restarts with a lower LSN, this node can tell that the peer has lost data.
			s.peer.peers.recordProgress(s.peer.node, lsn, 0)
		}
		for _, e := range batch.GetEnvelopes() {
			s.deliver(e)
		}
		if batch.GetClosing() {
			s.retire()
		}
	}
}

// awaitTransfers waits until no long value is in transfer. A peer that is shutting down lets these transfers continue
// for up to drainTimeout, and then aborts them. So this wait needs no timeout of its own.
func (s *session) awaitTransfers() {
	for {
		if _, streams := s.countInFlight(); streams == 0 {
			return
		}
		select {
		case <-s.transfersDone:
		case <-s.done:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// beginTransfer returns the current session and counts one more long value in transfer. The caller must call
// endTransfer when that transfer has ended.
func (p *Peer) beginTransfer() (*session, error) {
	st := p.link.Load()
	if st.session == nil {
		return nil, st.downError(p.name())
	}
	s := st.session
	s.mu.Lock()
	e, full := s.endState, s.streams >= streamsMax
	if e == nil && !full {
		s.streams++
	}
	s.mu.Unlock()
	switch {
	case e != nil:
		return nil, &DownError{Node: p.name(), Since: e.since, Cause: e.cause, Unsent: true}
	case full:
		p.peers.config.Events.reportOverload(p.node)
		return nil, register.ErrOverload
	}
	return s, nil
}

// endTransfer records that the transfer of a long value has ended.
func (s *session) endTransfer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams--; s.streams == 0 {
		select {
		case s.transfersDone <- struct{}{}:
		default:
		}
	}
}

var (
	errStarting  = errors.New("it is starting")
	errRestarted = errors.New("it has restarted")
	errStopping  = errors.New("it is stopping")
)

// retire closes the session to new calls, because the other node is stopping. That node still answers the operations
// that it has started.
func (s *session) retire() {
	if s.refuseCalls(DownStopped, errStopping) {
		s.outbox.close()
		s.failCalls(false)
	}
}

// end ends the session. All pending calls fail.
func (s *session) end(reason string, cause error) {
	s.refuseCalls(reason, cause)
	s.outbox.close()
	s.failCalls(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.done:
	default:
		close(s.done)
	}
}

// refuseCalls closes the session to new calls and reports the peer as down. It returns false if the session was closed
// already.
func (s *session) refuseCalls(reason string, cause error) bool {
	p := s.peer
	s.mu.Lock()
	first := s.endState == nil
	if first {
		s.endState = &endState{reason, cause, time.Now()}
		p.dropouts.noteEnd(s, reason)
		// Store the link state while holding the lock. After the unlock, another goroutine may see that this session
		// has ended and open a new session. A Store call after the unlock could overwrite the new session's link state.
		p.link.Store(&linkState{
			since: s.endState.since, cause: cause, start: s.handshake.GetStart(), epoch: s.state().Epoch,
		})
	}
	s.mu.Unlock()
	if !first {
		return false
	}
	if onDown := p.peers.config.Events.Down; onDown != nil && p.peers.ctx.Err() == nil {
		onDown(p.node, reason, cause)
	}
	return true
}

// endIfRestarted ends the session if the peer has restarted, so that answers from its previous process are ignored.
// start is the peer's latest incarnation number, which grows with each restart.
func (p *Peer) endIfRestarted(start uint64) {
	if s := p.link.Load().session; s != nil && s.handshake.GetStart() < start {
		s.end(DownBroken, errRestarted)
	}
}

// failCalls fails the calls that were not sent. If includeSent is set, it fails every call. The outbox must be closed
// already.
func (s *session) failCalls(includeSent bool) {
	s.mu.Lock()
	var dropped []*call
	for id, c := range s.calls {
		if withdrawn := s.outbox.withdraw(&c.outboxItem); withdrawn || includeSent {
			dropped = append(dropped, c)
			delete(s.calls, id)
		}
	}
	s.mu.Unlock()
	for _, c := range dropped {
		c.finish(callResult{sent: c.taken, err: s.downError(!c.taken)})
	}
}

// downError returns the error for a call or stream that was interrupted when the session ended.
func (s *session) downError(unsent bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &DownError{Node: s.peer.name(), Since: s.endState.since, Cause: s.endState.cause, Unsent: unsent}
}

// ended reports whether the session takes no more calls. After retire, this is true even before s.done is closed.
func (s *session) ended() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endState != nil
}

// countInFlight returns how many calls wait for their answers, and how many long values are in transfer.
func (s *session) countInFlight() (calls, streams int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.calls), s.streams
}
