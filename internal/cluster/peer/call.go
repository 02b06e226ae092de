package peer

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A call is a request that waits for its answer. Its finish function runs exactly once: the goroutine that removes the
// call from session.calls must invoke it.
type call struct {
	outboxItem
	finish func(callResult) // must not block: it may run on the goroutine that receives all answers
	// unattended is set if no goroutine waits for the call, as with Peer.AskAsync. session.expireCalls then enforces
	// the call's deadline.
	unattended bool
}

// A callResult is the answer to a call, or the reason why there is none.
type callResult struct {
	answer *wire.Envelope
	sent   bool // the other node may have started the operation; always true if there is an answer
	err    error
}

// do sends a request and waits for its result, or until ctx ends.
func (s *session) do(ctx context.Context, e *wire.Envelope) callResult {
	done := make(chan callResult, 1)
	c := &call{outboxItem: outboxItem{envelope: e}, finish: func(r callResult) { done <- r }}
	c.deadline, _ = ctx.Deadline()
	s.start(c)
	select {
	case r := <-done:
		return r
	case <-ctx.Done():
		s.abandon(c, ctx.Err())
		return <-done // holds ctx's error, unless the call finished just before it was abandoned
	}
}

// start queues the call's request. If that is not possible, start finishes the call with an error.
func (s *session) start(c *call) {
	err := s.registerCall(c)
	if err == nil {
		if err = s.outbox.push(&c.outboxItem); err == nil || !s.unregisterCall(c) {
			return // another goroutine finishes the call
		}
	}
	if err == register.ErrOverload {
		s.peer.peers.config.Events.reportOverload(s.peer.node)
	}
	c.finish(callResult{err: err})
}

// deliver finishes the call that an answer belongs to.
func (s *session) deliver(e *wire.Envelope) {
	s.mu.Lock()
	c := s.calls[e.GetId()]
	delete(s.calls, e.GetId())
	s.mu.Unlock()
	if c == nil {
		return // the call was abandoned
	}
	s.peer.peers.config.Events.reportEnvelope(c.envelope.GetKind(), false)
	c.finish(callResult{answer: e, sent: true})
}

// abandon finishes a call with the given error, unless the call is finished already. A request that is still queued is
// withdrawn. If the request was sent, abandon asks the other node to cancel the operation.
func (s *session) abandon(c *call, err error) {
	if !s.unregisterCall(c) {
		return
	}
	sent := !s.outbox.withdraw(&c.outboxItem)
	if sent {
		_ = s.outbox.push(&outboxItem{envelope: &wire.Envelope{Id: c.envelope.GetId(), Kind: wire.Kind_CANCEL}})
	}
	c.finish(callResult{sent: sent, err: err})
}

// expireCalls abandons the unattended calls whose deadline has passed. One periodic scan is cheaper than a timer for
// each call.
func (s *session) expireCalls(now time.Time) {
	var expired []*call
	s.mu.Lock()
	for _, c := range s.calls {
		if c.unattended && now.After(c.deadline) {
			expired = append(expired, c)
		}
	}
	s.mu.Unlock()
	for _, c := range expired {
		s.abandon(c, context.DeadlineExceeded)
	}
}

// registerCall gives the call an id and registers it. It fails if the session has ended or if too many calls are
// pending.
func (s *session) registerCall(c *call) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.endState; e != nil {
		return &DownError{Node: s.peer.name(), Since: e.since, Cause: e.cause, Unsent: true}
	}
	if len(s.calls) >= pendingMax {
		return register.ErrOverload
	}
	s.lastID++
	c.envelope.Id = s.lastID
	s.calls[s.lastID] = c
	return nil
}

// nextID allocates an id for a request that expects no answer.
func (s *session) nextID() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID++
	return s.lastID
}

// unregisterCall removes c from s.calls. It returns false if another goroutine removed c first. That goroutine then
// finishes the call.
func (s *session) unregisterCall(c *call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[c.envelope.GetId()] != c {
		return false
	}
	delete(s.calls, c.envelope.GetId())
	return true
}
