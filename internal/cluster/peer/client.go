package peer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// do runs one operation on the peer. It may return a *DownError, register.ErrOverload, a context error, or an error
// from the peer. If it returns sent == false, the peer did not start the operation.
func (p *Peer) do(ctx context.Context, e *wire.Envelope) (answer *wire.Envelope, sent bool, err error) {
	if err := ctx.Err(); err != nil {
		return nil, false, err
	}
	st := p.link.Load()
	if st.session == nil {
		return nil, false, st.downError(p.name())
	}
	e.Traceparent, e.Tracestate = p.peers.inject(ctx)
	result := st.session.do(ctx, e)
	for _, s := range result.answer.GetSteps() {
		timing.Add(ctx, timing.Step(s.GetStep()), time.Duration(s.GetTook()), convertAll[ring.NodeID](s.GetNodes())...)
	}
	return result.unpack()
}

// unpack returns the fields of r. If the answer carries an error from the peer, unpack decodes that error.
func (r callResult) unpack() (answer *wire.Envelope, sent bool, err error) {
	if r.err != nil {
		return nil, r.sent, r.err
	}
	return r.answer, true, decodeFault(r.answer.GetFault())
}

// Ask sends m to the peer's replica of k and returns the answer. It may instead fail with a *DownError,
// register.ErrOverload, a context error, or an error from that replica. A failed Paxos accept may still take effect. If
// the peer will certainly never write the record, the error is wrapped in a *register.NotWrittenError.
func (p *Peer) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	answer, sent, err := p.do(ctx, askEnvelope(k, &m))
	return p.askResult(m.Phase, answer, sent, err)
}

// AskAsync is like Ask, but returns at once and passes the result to done. It calls done exactly once, possibly before
// returning. done must not block, because other answers wait for it.
//
// ctx only supplies the trace; cancelling ctx has no effect. An unanswered request fails with context.Canceled if the
// returned cancel function is called. At the deadline, it fails with context.DeadlineExceeded, up to one
// HeartbeatInterval late.
func (p *Peer) AskAsync(ctx context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) (cancel func()) {
	phase, st := m.Phase, p.link.Load()
	if st.session == nil {
		done(p.askResult(phase, nil, false, st.downError(p.name())))
		return func() {}
	}
	e := askEnvelope(k, &m)
	e.Traceparent, e.Tracestate = p.peers.inject(ctx)
	c := &call{
		outboxItem: outboxItem{envelope: e, deadline: deadline},
		unattended: true,
		finish: func(r callResult) {
			answer, sent, err := r.unpack()
			done(p.askResult(phase, answer, sent, err))
		},
	}
	st.session.start(c)
	return func() { st.session.abandon(c, context.Canceled) }
}

func askEnvelope(k key.Key, m *register.Message) *wire.Envelope {
	return &wire.Envelope{Kind: wire.Kind_ASK, Key: []byte(k), Ask: encodeAsk(m)}
}

// askResult converts the result of a call into the result of Ask.
func (p *Peer) askResult(phase register.Phase, answer *wire.Envelope, sent bool, err error) (register.Answer, error) {
	if err != nil {
		if phase == register.Accept && !sent {
			err = &register.NotWrittenError{Cause: err}
		}
		return register.Answer{}, fmt.Errorf("%v at %v: %w", phase, p.name(), err)
	}
	a, err := decodeAnswer(answer.GetAnswer())
	if err == nil && !a.Reply.Answers(phase) {
		err = malformed(fmt.Sprintf("%v is not a valid reply to %v", a.Reply, phase))
	}
	if err != nil {
		return register.Answer{}, p.reportMalformed(err)
	}
	return a, nil
}

// reportMalformed reports an undecodable answer to Events.Refused, and returns err with the peer's ID added.
func (p *Peer) reportMalformed(err error) error {
	p.peers.reportRefusal(&refusal{ReasonMalformed, err.Error()}, p.name())
	return fmt.Errorf("invalid answer from %v: %w", p.name(), err)
}

// Read returns the peer's local record of k and, if the record is Present, a reader for the value. The caller must
// close the reader, which stays readable after ctx has ended.
func (p *Peer) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return p.readRecord(ctx, k, wire.Kind_READ)
}

// Get asks the peer to coordinate a linearizable read. Its results are like those of Read.
func (p *Peer) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return p.readRecord(ctx, k, wire.Kind_GET)
}

func (p *Peer) readRecord(ctx context.Context, k key.Key, kind wire.Kind) (register.Record, io.ReadSeekCloser, error) {
	answer, _, err := p.do(ctx, &wire.Envelope{Kind: kind, Key: []byte(k)})
	if err != nil {
		return register.Record{}, nil, fmt.Errorf("read at %v: %w", p.name(), err)
	}
	if !answer.GetCopy().GetLong() {
		return p.decodeInlineCopy(answer.GetCopy())
	}
	// A version's bytes never change. So the peer's own copy of the version that it has just read saves a second quorum.
	if read, err := decodeRecord(answer.GetCopy().GetRecord()); kind == wire.Kind_GET && err == nil && read.Present() {
		rec, body, err := p.fetch(ctx, k, false)
		if err == nil && rec.Version == read.Version {
			return rec, body, nil
		}
		if body != nil {
			body.Close()
		}
	}
	return p.fetch(ctx, k, kind == wire.Kind_GET)
}

// decodeInlineCopy decodes the answer to a read that needs no separate fetch: the value, if any, arrived with the
// record.
func (p *Peer) decodeInlineCopy(c *wire.Copy) (register.Record, io.ReadSeekCloser, error) {
	rec, err := decodeRecord(c.GetRecord())
	if err == nil && rec.Present() && rec.Value.Inline == nil {
		err = malformed("the record arrived without its value")
	}
	if err != nil {
		return register.Record{}, nil, p.reportMalformed(err)
	}
	if !rec.Present() {
		return *rec, nil, nil
	}
	body := &inlineBody{}
	body.Reset(rec.Value.Inline)
	return *rec, body, nil
}

// inlineBody is the body of a value that arrived in the same message as its record.
type inlineBody struct{ bytes.Reader }

func (*inlineBody) Close() error { return nil }

// Unstage asks the peer to drop a value that Stage uploaded. It does nothing if the peer is not connected.
func (p *Peer) Unstage(v register.Value) {
	if s := p.link.Load().session; s != nil && v.Inline == nil && !v.Stage.IsZero() {
		_ = s.outbox.push(&outboxItem{envelope: &wire.Envelope{Id: s.nextID(), Kind: wire.Kind_UNSTAGE, Unstage: encodeValue(&v)}})
	}
}

// Execute delegates a write to the peer, which coordinates it, and returns the coordinator's report. The write
// certainly did not start if Report.Sent is false and Report.Err matches one of register.ErrUnreachable, ErrOverload
// and ErrStopped. If Execute itself returns an error, no report arrived: the write may have started, and may still be
// in progress.
func (p *Peer) Execute(ctx context.Context, k key.Key, o register.Order) (register.Report, error) {
	answer, sent, err := p.execute(ctx, k, &o)
	switch {
	case err == nil:
		return decodeReport(answer.GetReport()), nil
	case sent:
		return register.Report{}, fmt.Errorf("forwarding a write to %v: %w", p.name(), err)
	case ctx.Err() != nil:
		err = &notStartedError{err}
	}
	return register.Report{Err: fmt.Errorf("forwarding a write to %v: %w", p.name(), err)}, nil
}

func (p *Peer) execute(ctx context.Context, k key.Key, o *register.Order) (*wire.Envelope, bool, error) {
	// The peer may restart before the request is sent. So the request carries the peer's current incarnation number,
	// which grows with each restart. A restarted peer sees the mismatch and refuses the write.
	wantStart := p.link.Load().start
	answer, sent, err := p.do(ctx, &wire.Envelope{Kind: wire.Kind_CARRY, Key: []byte(k), Order: encodeOrder(o, wantStart)})
	if err == nil && answer.GetReport() == nil {
		err = p.reportMalformed(malformed("the coordinator's report is missing"))
	}
	return answer, sent, err
}

// Table returns the peer's ring table in its encoded form.
func (p *Peer) Table(ctx context.Context) ([]byte, error) {
	answer, _, err := p.do(ctx, &wire.Envelope{Kind: wire.Kind_TABLE})
	if err != nil {
		return nil, fmt.Errorf("ring table of %v: %w", p.name(), err)
	}
	return answer.GetTable(), nil
}
