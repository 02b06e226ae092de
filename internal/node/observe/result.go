package observe

import (
	"context"
	"errors"
	"io"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/model/register"
)

// resultOf maps err to an index into Results.Values. An error wraps its causes and may match several checks, so the
// order of the checks matters. The API uses the same order to choose a status code.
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
	if _, noQuorum := errors.AsType[*register.QuorumError](err); noQuorum {
		return ResultUnavailable
	}
	if _, undecided := errors.AsType[*expiry.UnavailableError](err); undecided {
		return ResultUnavailable
	}
	if _, notReady := errors.AsType[*register.NotReadyError](err); notReady {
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

// isNodeFault reports whether a result is the node's fault. The span of such a result is marked as failed.
func isNodeFault(result int) bool {
	switch result {
	case ResultOK, ResultNotFound, ResultPrecondition, ResultClient:
		return false
	}
	return true
}

// endSpan sets a span's attributes and result, and ends the span. The result attribute is omitted for ResultOK.
func endSpan(span telemetry.Span, result int, err error, attributes ...attribute.KeyValue) {
	if !span.Recording() {
		return
	}
	span.Set(attributes...)
	name := Results.Values[result]
	if result != ResultOK {
		span.Set(resultKey.String(name))
	}
	if isNodeFault(result) {
		span.Fail(name, err)
	}
	span.End()
}

// backdateSpan creates a span, with a start time in the past, for a step that has already finished. The step must
// belong to a sampled trace, and must have failed or taken longer than Config.Quick. Otherwise backdateSpan returns the
// zero Span.
func (o *Observer) backdateSpan(ctx context.Context, name string, start stopwatch, took time.Duration, result int, kind trace.SpanKind) telemetry.Span {
	if took <= o.quickThreshold && !isNodeFault(result) || !o.tracer.IsSampled(ctx) {
		return telemetry.Span{}
	}
	_, span := o.tracer.StartWithOptions(ctx, name, telemetry.SpanOptions{Kind: kind, StartTime: start.began()})
	return span
}

// uploadReader wraps the request body of a write. It remembers read errors, so that they are blamed on the client
// rather than the node. It is the only allocation that this package adds to an unsampled write.
type uploadReader struct {
	src io.Reader
	err error // last error from reading the body; never io.EOF
}

func (u *uploadReader) Read(p []byte) (int, error) {
	n, err := u.src.Read(p)
	if err != nil && err != io.EOF {
		u.err = err
	}
	return n, err
}

// resultOfUpload is like resultOf, but returns ResultClient instead of ResultError if reading the body failed.
func resultOfUpload(body io.Reader, err error) int {
	result := resultOf(err)
	if u, ok := body.(*uploadReader); ok && result == ResultError && u.err != nil {
		return ResultClient
	}
	return result
}

// A downloadReader wraps the value of a read whose trace is sampled. Close ends the read's span.
type downloadReader struct {
	io.ReadSeekCloser
	getSpan   func(result int, readTime time.Duration) telemetry.Span // returns the span to end; called by Close
	result    int                                                     // index into Results.Values
	readTime  time.Duration                                           // time in Read; excludes waits for the client
	bytesRead int64
	err       error // error to report in the span; never io.EOF
}

func (d *downloadReader) Read(p []byte) (int, error) {
	start := startStopwatch()
	n, err := d.ReadSeekCloser.Read(p)
	d.readTime += start.elapsed()
	d.bytesRead += int64(n)
	if err != nil && err != io.EOF {
		d.err, d.result = err, resultOf(err)
	}
	return n, err
}

func (d *downloadReader) Close() error {
	err := d.ReadSeekCloser.Close()
	if d.err == nil && err != nil {
		d.err, d.result = err, resultOf(err)
	}
	endSpan(d.getSpan(d.result, d.readTime), d.result, d.err, valueBytesKey.Int64(d.bytesRead))
	return err
}

// endSpanOnClose wraps body so that closing it ends span. If body is nil, endSpanOnClose ends span immediately. The
// caller must use the returned body.
func endSpanOnClose(span telemetry.Span, body io.ReadSeekCloser, result int, err error) io.ReadSeekCloser {
	if !span.Recording() {
		return body
	}
	if body == nil {
		endSpan(span, result, err)
		return nil
	}
	return &downloadReader{ReadSeekCloser: body, getSpan: func(int, time.Duration) telemetry.Span { return span }, result: result, err: err}
}
