package peer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/estorajed/estorajed/internal/peer/wire"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/stack"
)

// An inboundOperation holds the state of one operation that another node has requested on its request stream.
type inboundOperation struct {
	*requestStream
	envelope *wire.Envelope
	ctx      context.Context
	cancel   context.CancelFunc
}

// tryInline tries to run the operation directly on the goroutine that reads the stream. It does so only for operations
// that do not block, and so need neither cancellation nor a timeout. If the operation may have to wait, tryInline returns
// false, and requestStream.begin runs the operation in a new goroutine.
func (w *inboundOperation) tryInline() bool {
	e, local := w.envelope, w.peers.config.Local
	if e.GetKind() != wire.Kind_ASK || e.GetAsk().GetPhase() > uint32(register.Prepare) {
		return false
	}
	k, err := decodeKey(e.GetKey())
	if err != nil {
		return false
	}
	m, err := decodeAsk(e.GetAsk(), w.peers.config.Node)
	if err != nil || !local.CanAnswerNow(k, m, false) {
		return false
	}
	if err := w.admit(); err != nil {
		w.refuse(err)
		return true
	}
	// Setting m.Now makes Ask return an empty answer instead of blocking. Blocking here would delay all later
	// operations.
	m.Now = true
	a, err := local.Ask(w.traced(e), k, m)
	switch {
	case err != nil:
		w.answer(&wire.Envelope{Fault: encodeFault(err)})
	case a.Reply == 0:
		return false
	default:
		w.answer(&wire.Envelope{Answer: encodeAnswer(&a)})
	}
	return true
}

// run carries out the operation and puts the answer into the outbox.
func (w *inboundOperation) run() {
	stack.Grow()
	defer w.works.Done()
	answer, err := w.do()
	cancelled := errors.Is(w.ctx.Err(), context.Canceled)
	w.cancel()
	w.mu.Lock()
	delete(w.running, w.envelope.GetId())
	w.mu.Unlock()
	if errors.Is(err, errBroken) {
		w.giveUp(&refusal{ReasonMalformed, err.Error()})
		return
	}
	if cancelled || w.envelope.GetKind() == wire.Kind_UNSTAGE {
		return // no caller waits for an answer
	}
	if err != nil {
		answer = &wire.Envelope{Fault: encodeFault(err)}
	}
	w.answer(answer)
}

// caller returns the node that asked for the operation.
func (w *inboundOperation) caller() ring.NodeID { return ring.NodeID(w.from.GetNode()) }

func (w *inboundOperation) answer(a *wire.Envelope) {
	a.Id, a.Kind = w.envelope.GetId(), w.envelope.GetKind()
	w.box.force(&item{envelope: a})
}

// refuse rejects an operation with err, without starting it.
func (w *inboundOperation) refuse(err error) {
	if err == register.ErrOverload {
		w.peers.config.Events.overloaded(w.caller())
	}
	e := w.envelope
	switch {
	case errors.Is(err, errBroken):
		w.giveUp(&refusal{ReasonMalformed, err.Error()})
		return
	case e.GetKind() == wire.Kind_UNSTAGE:
		return
	case e.GetKind() == wire.Kind_CARRY:
		w.answer(&wire.Envelope{Report: encodeReport(&register.Report{Err: err})})
		return
	case e.GetKind() == wire.Kind_ASK && e.GetAsk().GetPhase() == uint32(register.Accept):
		err = &register.NotWrittenError{Cause: err}
	}
	w.answer(&wire.Envelope{Fault: encodeFault(err)})
}

// do carries out the operation and returns its answer.
func (w *inboundOperation) do() (*wire.Envelope, error) {
	e, local := w.envelope, w.peers.config.Local
	switch e.GetKind() {
	case wire.Kind_UNSTAGE:
		v, err := decodeValue(e.GetUnstage())
		if err == nil {
			local.Unstage(v)
		}
		return nil, err
	case wire.Kind_TABLE:
		return &wire.Envelope{Table: local.Table()}, nil
	case wire.Kind_DIGESTS:
		return w.digests()
	case wire.Kind_LIST:
		return w.list()
	case wire.Kind_ASK, wire.Kind_READ, wire.Kind_CARRY, wire.Kind_GET:
	default:
		return nil, fmt.Errorf("operation kind %d is not supported by %v", e.GetKind(), w.peers.config.Node)
	}
	k, err := decodeKey(e.GetKey())
	if err != nil {
		return nil, err
	}
	switch e.GetKind() {
	case wire.Kind_ASK:
		m, err := decodeAsk(e.GetAsk(), w.peers.config.Node)
		if err != nil {
			return nil, err
		}
		a, err := local.Ask(w.ctx, k, m)
		if err != nil {
			return nil, err
		}
		return &wire.Envelope{Answer: encodeAnswer(&a)}, nil
	case wire.Kind_CARRY:
		o, err := decodeOrder(e.GetOrder())
		if err != nil {
			return nil, err
		}
		r := register.Report{Err: errOtherLife}
		if e.GetOrder().GetStart() == w.peers.config.Start {
			r = local.Execute(w.ctx, k, o)
		}
		return &wire.Envelope{Report: encodeReport(&r)}, nil
	case wire.Kind_GET:
		return w.buildReadAnswer(local.Get(w.ctx, k))
	}
	return w.buildReadAnswer(local.Read(w.ctx, k))
}

// buildReadAnswer builds the answer to a read: a record and its value. If the value is long, or the outbox already
// holds more than answersBytes, the answer only says that the caller must fetch the value.
func (w *inboundOperation) buildReadAnswer(rec register.Record, body io.ReadSeekCloser, err error) (*wire.Envelope, error) {
	if err != nil {
		return nil, err
	}
	if body != nil {
		defer body.Close()
	}
	if !rec.Present() {
		return &wire.Envelope{Copy: &wire.Copy{Record: encodeRecord(&rec)}}, nil
	}
	if body == nil {
		return nil, fmt.Errorf("%v returned a record without its value", w.peers.config.Node)
	}
	_, waiting := w.box.waiting()
	if rec.Value.Length > register.InlineMax || waiting > answersBytes {
		return &wire.Envelope{Copy: &wire.Copy{Long: true}}, nil
	}
	if rec.Value.Inline == nil {
		rec.Value.Inline = make([]byte, rec.Value.Length)
		if _, err := io.ReadFull(body, rec.Value.Inline); err != nil {
			return nil, fmt.Errorf("read the value on %v: %w", w.peers.config.Node, err)
		}
	}
	rec.Value.Stage = register.Stamp{}
	return &wire.Envelope{Copy: &wire.Copy{Record: encodeRecord(&rec)}}, nil
}
