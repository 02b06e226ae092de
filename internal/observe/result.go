package observe

import (
	"context"
	"errors"
	"io"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// resultOf is the position of an outcome in the label result. Errors wrap their causes, so the order of the checks
// matters. It follows the API's choice of a status.
func resultOf(err error) int {
	if err == nil {
		return ResultOK
	}
	if _, unknown := errors.AsType[*register.UnknownError](err); unknown {
		return ResultUnknown
	}
	switch {
	case errors.Is(err, register.ErrPrecondition):
		return ResultPrecondition
	case errors.Is(err, register.ErrFull):
		return ResultFull
	case errors.Is(err, register.ErrFailed), errors.Is(err, register.ErrStopped):
		return ResultUnavailable
	case errors.Is(err, register.ErrOverload):
		return ResultOverload
	}
	if _, quorum := errors.AsType[*register.QuorumError](err); quorum {
		return ResultUnavailable
	}
	if _, early := errors.AsType[*register.NotReadyError](err); early {
		return ResultUnavailable
	}
	if _, damaged := errors.AsType[*register.DamageError](err); damaged {
		return ResultDamaged
	}
	switch {
	case errors.Is(err, context.Canceled):
		return ResultClient
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, register.ErrUnreachable):
		return ResultUnavailable
	}
	if _, down := errors.AsType[*peer.DownError](err); down {
		return ResultUnavailable
	}
	return ResultError
}

// fault tells whether a result is the node's fault. The span of such a result is marked as failed.
func fault(result int) bool {
	switch result {
	case ResultOK, ResultNotFound, ResultPrecondition, ResultClient:
		return false
	}
	return true
}

// end closes a span with its attributes and its result. The result ok is left out.
func end(span telemetry.Span, result int, err error, attributes ...attribute.KeyValue) {
	if !span.Recording() {
		return
	}
	span.Set(attributes...)
	name := Results.Values[result]
	if result != ResultOK {
		span.Set(resultKey.String(name))
	}
	if fault(result) {
		span.Fail(name, err)
	}
	span.End()
}

// looked returns the span of a look-up that began at start and has ended. A quick look-up without a fault gets the zero
// Span.
func (o *Observer) looked(ctx context.Context, name string, start stopwatch, took time.Duration, result int, kind trace.SpanKind) telemetry.Span {
	if !o.tracer.Keeps(ctx) || took <= o.quick && !fault(result) {
		return telemetry.Span{}
	}
	_, span := o.tracer.Open(ctx, name, telemetry.Opening{Kind: kind, At: time.Now().Add(-start.elapsed())})
	return span
}

// An upload is a request's body on its way to the store. It remembers an error of the client, so that the error does
// not count as a fault of the node. If a write's trace is not kept, the upload is the only allocation that observing
// the write costs.
type upload struct {
	from io.Reader
	err  error // from reading the body; never io.EOF
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.from.Read(p)
	if err != nil && err != io.EOF {
		u.err = err
	}
	return n, err
}

// resultOfUpload is resultOf for an operation that read a body.
func resultOfUpload(body io.Reader, err error) int {
	result := resultOf(err)
	if u, ok := body.(*upload); ok && result == ResultError && u.err != nil {
		return ResultClient
	}
	return result
}

// A download is the bytes of a read whose trace is kept. Its span lasts until Close.
type download struct {
	io.ReadSeekCloser
	span   func(result int, read time.Duration) telemetry.Span // called once, at the end
	result int
	read   time.Duration // time spent reading; the client's pace does not count
	given  int64
	err    error // from reading; never io.EOF
}

func (d *download) Read(p []byte) (int, error) {
	start := startStopwatch()
	n, err := d.ReadSeekCloser.Read(p)
	d.read += start.elapsed()
	d.given += int64(n)
	if err != nil && err != io.EOF {
		d.err, d.result = err, resultOf(err)
	}
	return n, err
}

func (d *download) Close() error {
	err := d.ReadSeekCloser.Close()
	if d.err == nil && err != nil {
		d.err, d.result = err, resultOf(err)
	}
	end(d.span(d.result, d.read), d.result, d.err, valueBytes.Int64(d.given))
	return err
}

// follow ends the span of a read when its body is closed, or at once if there is no body. It returns the body.
func follow(span telemetry.Span, body io.ReadSeekCloser, result int, err error) io.ReadSeekCloser {
	if !span.Recording() {
		return body
	}
	if body == nil {
		end(span, result, err)
		return nil
	}
	return &download{ReadSeekCloser: body, span: func(int, time.Duration) telemetry.Span { return span }, result: result, err: err}
}
