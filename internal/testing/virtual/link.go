package virtual

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// A link lets a running node call another node over the simulated network. It stands in for peer.Peer. A link may
// duplicate some requests, but never an Execute request, which forwards a write to another coordinator.
type link struct {
	from *incarnation
	*netPath
}

func (l link) currentSession() *session {
	if s := l.session.Load(); s != nil && s.from == l.from {
		return s
	}
	return nil
}

// Up and Ready implement coordinator.Peer.
func (l link) Up() bool    { return l.currentSession() != nil }
func (l link) Ready() bool { return l.Up() }

func (l link) KeepsLineage() bool { return true }

// Link implements coordinator.Peer. A slow path seems distant, and makes its far end seem remote.
func (l link) Link() health.Link {
	if l.slow.Load() {
		return health.Link{RTT: 40 * ms, Remoteness: 40 * ms}
	}
	return health.Link{}
}

// exchange runs handler at the other node and waits for the answer. The result 'sent' reports whether the request left
// this node. If it did, handler may have started even when err is not nil. If mayDuplicate is true, the request may
// arrive twice. If discard is not nil, exchange calls it with each answer that is lost or comes too late.
func exchange[T any](ctx context.Context, l link, mayDuplicate bool, handler func(ctx context.Context, s *session) T, discard func(T)) (answer T, sent bool, err error) {
	l.from.waitWhileFrozen(ctx)
	s := l.currentSession()
	switch {
	case ctx.Err() != nil:
		return answer, false, ctx.Err()
	case s == nil:
		l.counts.inc("refused: down")
		return answer, false, errDown
	}
	answers, callerDone := make(chan T), make(chan struct{})
	defer close(callerDone)
	copies := 1
	if mayDuplicate && !l.healed.Load() && l.rng.chance(l.profile.duplicateRate) {
		l.counts.inc("messages doubled")
		copies = 2
	}
	for range copies {
		l.traffic.Go(func() {
			a, ok := serve(ctx, s, handler)
			if ok && s.transmit(s.returnPath, "answers lost") {
				select {
				case answers <- a:
					return
				case <-callerDone:
				case <-s.ctx.Done():
				}
			}
			if ok && discard != nil {
				discard(a)
			}
			if _, hasDeadline := ctx.Deadline(); hasDeadline { // a call without one hangs, and fails the run
				s.breakUnless(callerDone)
			}
		})
	}
	select {
	case answer = <-answers:
	case <-s.ctx.Done():
		err = context.Cause(s.ctx)
	case <-ctx.Done():
		err = ctx.Err()
	}
	l.from.waitWhileFrozen(l.from.ctx)
	return answer, true, err
}

// serve is the receiving side of exchange. Unless the request is lost, serve calls handler. The handler may run until
// the caller's deadline. If the caller gives up earlier, the handler is canceled after a network delay.
func serve[T any](ctx context.Context, s *session, handler func(ctx context.Context, s *session) T) (answer T, ok bool) {
	if !s.transmit(s.netPath, "requests lost") {
		return answer, false
	}
	n := s.to
	n.waitWhileFrozen(s.ctx)
	if s.ctx.Err() != nil {
		return answer, false
	}
	handlerCtx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	if deadline, ok := ctx.Deadline(); ok {
		var cancelDeadline context.CancelFunc
		handlerCtx, cancelDeadline = context.WithDeadline(handlerCtx, deadline)
		defer cancelDeadline()
	}
	defer context.AfterFunc(ctx, func() {
		if delay, _ := s.pickDelayAndLoss(); s.wait(delay) {
			cancel()
		}
	})()
	n.handlers.Add(1)
	defer n.handlers.Add(-1)
	answer = handler(handlerCtx, s)
	n.waitWhileFrozen(s.ctx)
	return answer, true
}

// response holds an answer, or the error that prevented one.
type response[T any] struct {
	value T
	err   error
}

func (l link) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	m.NoWait = false
	got, sent, err := exchange(ctx, l, true, func(ctx context.Context, s *session) response[register.Answer] {
		a, err := s.to.handleAsk(ctx, k, m)
		return response[register.Answer]{stripForWire(a), err}
	}, nil)
	switch {
	case err == nil:
		return got.value, toWireError(got.err)
	case m.Phase == register.Accept && !sent:
		err = &register.NotWrittenError{Cause: err}
	}
	return register.Answer{}, err
}

// AskAsync implements coordinator.Peer.
func (l link) AskAsync(ctx context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) func() {
	if !l.Up() { // like peer.Peer, report this failure before returning
		l.counts.inc("refused: down")
		err := errDown
		if m.Phase == register.Accept {
			err = &register.NotWrittenError{Cause: err}
		}
		done(register.Answer{}, err)
		return func() {}
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	go func() {
		defer cancel()
		done(l.Ask(ctx, k, m))
	}()
	return cancel
}

// handleAsk is the receiving side of Ask. Like package peer, it first tries the non-blocking path (Message.NoWait).
func (in *incarnation) handleAsk(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	if m.Phase <= register.Prepare && in.replica.CanAnswerNow(k, m, false) {
		nonBlocking := m
		nonBlocking.NoWait = true
		if a, err := in.replica.Ask(ctx, k, nonBlocking); err != nil || a.Reply != 0 {
			return a, err
		}
	}
	return in.replica.Ask(ctx, k, m)
}

// stripForWire strips the fields of an answer that the real network does not carry. It always removes the value's bytes
// and staging ID. An answer to a Look (a request for the replica's record) usually loses its history and metadata too.
//
// The exception is a Look that repair sent to compare all copies of a key. stripForWire recognizes the answer to such a
// Look by its nonzero Clock.
func stripForWire(a register.Answer) register.Answer {
	a.Record.Value.Inline, a.Record.Value.Stage = nil, register.Stamp{}
	if a.Reply == register.Shown && a.Clock == 0 {
		a.Record.History, a.Record.Metadata = nil, nil
	}
	return a
}

// toWireError converts a remote node's error to the form in which the real network would deliver it. The result no
// longer matches register.ErrUnreachable. Suppose that node A calls B, and B fails because it cannot reach C. If B's
// error still matched ErrUnreachable, A would wrongly conclude that its request never reached B.
func toWireError(err error) error {
	if !errors.Is(err, register.ErrUnreachable) {
		return err
	}
	plain := errors.New(err.Error())
	if quorum, ok := errors.AsType[*register.QuorumError](err); ok {
		q := *quorum
		q.Cause = plain
		return &q
	}
	if _, ok := errors.AsType[*register.UnknownError](err); ok {
		return &register.UnknownError{Cause: plain}
	}
	if _, ok := errors.AsType[*register.NotWrittenError](err); ok {
		return &register.NotWrittenError{Cause: plain}
	}
	return plain
}

// Execute implements coordinator.Peer.
func (l link) Execute(ctx context.Context, k key.Key, o register.Order) (register.Report, error) {
	if s := l.currentSession(); s != nil && !l.healed.Load() && l.rng.chance(l.profile.resetRate) {
		l.traffic.Go(func() {
			if s.wait(l.rng.duration(4*l.profile.maxDelay + 20*ms)) {
				l.dropSession(s)
			}
		})
	}
	report, sent, err := exchange(ctx, l, false, func(ctx context.Context, s *session) register.Report { return s.to.coord.Execute(ctx, k, o) }, nil)
	switch {
	case err == nil:
		report.Err = toWireError(report.Err)
		return report, nil
	case sent:
		return register.Report{}, err
	}
	return register.Report{Err: errors.Join(register.ErrUnreachable, err)}, nil
}

// Read implements coordinator.Replica.
func (l link) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return l.readRemote(ctx, func(ctx context.Context, n *incarnation) (register.Record, io.ReadSeekCloser, error) {
		return n.replica.Read(ctx, k)
	})
}

// Get implements coordinator.Peer.
func (l link) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return l.readRemote(ctx, func(ctx context.Context, n *incarnation) (register.Record, io.ReadSeekCloser, error) {
		return n.coord.Get(ctx, k)
	})
}

// readResult holds the result of a remote read: a record and its bytes.
type readResult struct {
	rec  register.Record
	body *remoteBody // nil if the key has no value
	err  error
}

func (l link) readRemote(ctx context.Context, read func(context.Context, *incarnation) (register.Record, io.ReadSeekCloser, error)) (register.Record, io.ReadSeekCloser, error) {
	got, _, err := exchange(ctx, l, false, func(ctx context.Context, s *session) readResult {
		// The other node keeps the value open until the caller closes it, or the session ends.
		readCtx, cancel := context.WithCancel(s.ctx)
		stop := context.AfterFunc(ctx, cancel)
		rec, body, err := read(readCtx, s.to)
		stop()
		rec.Value.Inline, rec.Value.Stage = nil, register.Stamp{}
		if body == nil {
			cancel()
			return readResult{rec: rec, err: err}
		}
		return readResult{rec, newRemoteBody(s, body, cancel), err}
	}, readResult.close)
	if err == nil {
		err = toWireError(got.err)
	}
	if err != nil || got.body == nil {
		got.close()
		return got.rec, nil, err
	}
	return got.rec, got.body, nil
}

func (r readResult) close() {
	if r.body != nil {
		r.body.Close()
	}
}

// Unstage implements coordinator.Replica. It sends a message and does not wait for an answer.
func (l link) Unstage(v register.Value) {
	s := l.currentSession()
	if s == nil || v.Stage.IsZero() {
		return
	}
	copies := 1
	if l.rng.chance(l.profile.duplicateRate) && !l.healed.Load() {
		copies = 2
	}
	for range copies {
		l.traffic.Go(func() {
			_, _ = serve(s.ctx, s, func(_ context.Context, s *session) bool { s.to.unstage(v); return true })
		})
	}
}

// Digests implements repair.Peer.
func (l link) Digests(ctx context.Context, req inventory.DigestRequest) (inventory.Digests, error) {
	got, _, err := exchange(ctx, l, true, func(_ context.Context, s *session) inventory.Digests { return s.to.repair.Digests(l.from.id, req) }, nil)
	return got, err
}

// List implements repair.Peer.
func (l link) List(ctx context.Context, listing inventory.ListRequest) (inventory.Entries, error) {
	got, _, err := exchange(ctx, l, true, func(ctx context.Context, s *session) response[inventory.Entries] {
		e, err := s.to.repair.List(ctx, listing)
		return response[inventory.Entries]{e, err}
	}, nil)
	if err == nil {
		err = toWireError(got.err)
	}
	return got.value, err
}

var (
	_ coordinator.Peer = link{}
	_ repair.Peer      = link{}
)
