package peer

import (
	"context"
	"errors"

	"github.com/estorajed/estorajed/internal/peer/wire"
	"github.com/estorajed/estorajed/internal/register"
)

// A call is an operation that waits for its answer.
type call struct {
	outboxItem
	done chan callResult // capacity 1
}

type callResult struct {
	answer *wire.Envelope
	err    error
}

// deliver hands an answer to the caller that waits for it.
func (s *session) deliver(e *wire.Envelope) {
	s.mu.Lock()
	c := s.calls[e.GetId()]
	delete(s.calls, e.GetId())
	s.mu.Unlock()
	if c == nil {
		return // the caller has given up
	}
	s.peer.peers.config.Events.reportEnvelope(c.envelope.GetKind(), false)
	c.done <- callResult{answer: e}
}

// do sends an operation and waits for its answer. The result "sent" is true if the other node may have started the
// operation. It is always true on success.
func (s *session) do(ctx context.Context, e *wire.Envelope) (answer *wire.Envelope, sent bool, err error) {
	c := &call{outboxItem: outboxItem{envelope: e}, done: make(chan callResult, 1)}
	c.deadline, _ = ctx.Deadline()
	if err = s.registerCall(c); err == nil {
		if err = s.outbox.push(&c.outboxItem); err != nil && !s.unregisterCall(c) {
			err = (<-c.done).err // the session ended concurrently and failed the call
		}
	}
	if err != nil {
		if err == register.ErrOverload {
			s.peer.peers.config.Events.reportOverload(s.peer.node)
		}
		return nil, false, err
	}
	select {
	case r := <-c.done:
		return r.answer, !isUnsent(r.err), r.err
	case <-ctx.Done():
	}
	if !s.unregisterCall(c) {
		r := <-c.done // the result arrived just as ctx ended
		return r.answer, !isUnsent(r.err), r.err
	}
	if sent = !s.outbox.withdraw(&c.outboxItem); sent {
		_ = s.outbox.push(&outboxItem{envelope: &wire.Envelope{Id: e.GetId(), Kind: wire.Kind_CANCEL}})
	}
	return nil, sent, ctx.Err()
}

func isUnsent(err error) bool { return errors.Is(err, register.ErrUnreachable) }

// registerCall gives the call an id and registers it. It fails if the session has ended or if too many calls are
// pending.
func (s *session) registerCall(c *call) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.endState; e != nil {
		return &DownError{Node: s.peer.node, Since: e.since, Cause: e.cause, Unsent: true}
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

// unregisterCall removes c from s.calls. It returns false if another goroutine removed c first. In that case, c.done
// has a result or will soon get one.
func (s *session) unregisterCall(c *call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[c.envelope.GetId()] != c {
		return false
	}
	delete(s.calls, c.envelope.GetId())
	return true
}
