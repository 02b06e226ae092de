package peer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// An inboundOperation holds the state of one operation that another node has requested on its request stream.
type inboundOperation struct {
	*requestStream
	envelope *wire.Envelope
	ctx      context.Context
	cancel   context.CancelFunc
}

// tryInline tries to run the operation directly on the goroutine that reads the stream. It does so only for operations
// that do not block, and so need neither cancellation nor a timeout. If the operation may have to wait, tryInline
// returns false, and requestStream.dispatch runs the operation on another goroutine.
func (op *inboundOperation) tryInline() bool {
	e, local := op.envelope, op.peers.config.Local
	if e.GetKind() != wire.Kind_ASK || e.GetAsk().GetPhase() > uint32(register.Prepare) {
		return false
	}
	k, err := decodeKey(e.GetKey())
	if err != nil {
		return false
	}
	m, err := decodeAsk(e.GetAsk(), op.peers.config.Node)
	if err != nil || !local.CanAnswerNow(k, m, false) {
		return false
	}
	if err := op.admit(); err != nil {
		op.refuse(err)
		return true
	}
	// Setting m.NoWait makes Ask return an empty answer instead of blocking. Blocking here would delay all later
	// operations.
	m.NoWait = true
	a, err := local.Ask(op.traceContext(e), k, m)
	switch {
	case err != nil:
		op.answer(&wire.Envelope{Fault: encodeFault(err)})
	case a.Reply == 0:
		return false
	default:
		op.answer(&wire.Envelope{Answer: encodeAnswer(&a)})
	}
	return true
}

// run carries out the operation and queues the answer in the stream's outbox.
func (op *inboundOperation) run() {
	defer op.operations.Done()
	var steps *timing.Steps
	if kind := op.envelope.GetKind(); kind == wire.Kind_CARRY || kind == wire.Kind_GET {
		steps = new(timing.Steps)
		op.ctx = context.WithValue(op.ctx, timing.Key{}, steps)
	}
	answer, err := op.do()
	cancelled := errors.Is(op.ctx.Err(), context.Canceled)
	op.cancel()
	op.mu.Lock()
	delete(op.running, op.envelope.GetId())
	op.mu.Unlock()
	if errors.Is(err, errMalformed) {
		op.abort(&refusal{ReasonMalformed, err.Error()})
		return
	}
	if cancelled || op.envelope.GetKind() == wire.Kind_UNSTAGE {
		return // no caller waits for an answer
	}
	if err != nil {
		answer = &wire.Envelope{Fault: encodeFault(err)}
	}
	if steps != nil {
		for _, e := range steps.Entries() {
			answer.Steps = append(answer.Steps, &wire.Step{Step: uint32(e.Step), Took: int64(e.Took), Nodes: convertAll[uint32](e.Nodes)})
		}
	}
	op.answer(answer)
}

// caller returns the node that asked for the operation.
func (op *inboundOperation) caller() ring.NodeID { return ring.NodeID(op.hello.GetNode()) }

func (op *inboundOperation) answer(a *wire.Envelope) {
	a.Id, a.Kind = op.envelope.GetId(), op.envelope.GetKind()
	op.outbox.forcePush(&outboxItem{envelope: a})
}

// refuse rejects an operation with err, without starting it.
func (op *inboundOperation) refuse(err error) {
	if err == register.ErrOverload {
		op.peers.config.Events.reportOverload(op.caller())
	}
	e := op.envelope
	switch {
	case errors.Is(err, errMalformed):
		op.abort(&refusal{ReasonMalformed, err.Error()})
		return
	case e.GetKind() == wire.Kind_UNSTAGE:
		return
	case e.GetKind() == wire.Kind_CARRY:
		op.answer(&wire.Envelope{Report: encodeReport(&register.Report{Err: err})})
		return
	case e.GetKind() == wire.Kind_ASK && e.GetAsk().GetPhase() == uint32(register.Accept):
		err = &register.NotWrittenError{Cause: err}
	}
	op.answer(&wire.Envelope{Fault: encodeFault(err)})
}

// do carries out the operation and returns its answer.
func (op *inboundOperation) do() (*wire.Envelope, error) {
	e, local := op.envelope, op.peers.config.Local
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
		return op.digests()
	case wire.Kind_LIST:
		return op.list()
	case wire.Kind_SCAN:
		return op.scan()
	case wire.Kind_FEED:
		return op.feed()
	case wire.Kind_STATUS:
		return op.describe()
	case wire.Kind_ASK, wire.Kind_READ, wire.Kind_CARRY, wire.Kind_GET:
	default:
		return nil, fmt.Errorf("operation kind %d is not supported by %v", e.GetKind(), op.peers.config.Name)
	}
	k, err := decodeKey(e.GetKey())
	if err != nil {
		return nil, err
	}
	switch e.GetKind() {
	case wire.Kind_ASK:
		m, err := decodeAsk(e.GetAsk(), op.peers.config.Node)
		if err != nil {
			return nil, err
		}
		a, err := local.Ask(op.ctx, k, m)
		if err != nil {
			return nil, err
		}
		return &wire.Envelope{Answer: encodeAnswer(&a)}, nil
	case wire.Kind_CARRY:
		o, err := decodeOrder(e.GetOrder())
		if err != nil {
			return nil, err
		}
		r := register.Report{Err: errOtherIncarnation}
		if e.GetOrder().GetStart() == op.peers.config.Start {
			r = local.Execute(op.ctx, k, o)
		}
		return &wire.Envelope{Report: encodeReport(&r)}, nil
	case wire.Kind_GET:
		return op.buildReadAnswer(local.Get(op.ctx, k))
	}
	return op.buildReadAnswer(local.Read(op.ctx, k))
}

// buildReadAnswer builds the answer to a read: a record and its value. For a long value, the answer only tells the
// other node to fetch the value on a separate stream. A short value must be fetched that way too if the outbox already
// holds more than answerBytesMax bytes.
func (op *inboundOperation) buildReadAnswer(rec register.Record, body io.ReadSeekCloser, err error) (*wire.Envelope, error) {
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
		return nil, fmt.Errorf("%v returned a record without its value", op.peers.config.Name)
	}
	_, queuedBytes := op.outbox.queued()
	if rec.Value.Length > register.InlineMax || queuedBytes > answerBytesMax {
		rec.Value.Inline, rec.Value.Stage = nil, register.Stamp{}
		return &wire.Envelope{Copy: &wire.Copy{Long: true, Record: encodeRecord(&rec)}}, nil
	}
	if rec.Value.Inline == nil {
		rec.Value.Inline = make([]byte, rec.Value.Length)
		if _, err := io.ReadFull(body, rec.Value.Inline); err != nil {
			return nil, fmt.Errorf("read the value on %v: %w", op.peers.config.Name, err)
		}
	}
	rec.Value.Stage = register.Stamp{}
	return &wire.Envelope{Copy: &wire.Copy{Record: encodeRecord(&rec)}}, nil
}
