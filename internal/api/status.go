package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/api/httpconn"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// errorResponse describes the error response to a failed request.
type errorResponse struct {
	code       errcode.Code // "" if the client is gone, so that nothing is sent
	text       string
	retryAfter time.Duration     // value of the Retry-After header; 0 omits the header
	header     map[string]string // further headers
	challenges []string          // the lines of WWW-Authenticate
	body       []byte            // JSON that replaces the usual body, or nil
	conflict   bool              // see Summary.Conflict
	report     bool              // whether to report the cause to the operator, through Events.Failed
}

func (r errorResponse) status() int { return cmp.Or(r.code.Status(), StatusClientGone) }

// tryAgain returns a response that asks the client to repeat its request after a delay.
func tryAgain(code errcode.Code, after time.Duration, text string) errorResponse {
	return errorResponse{code: code, retryAfter: after, text: fmt.Sprintf("%s; try again in %ds", text, ceilSeconds(after))}
}

func afterConflict(text string) errorResponse {
	r := tryAgain(errcode.Overloaded, retrySoon, text)
	r.conflict = true
	return r
}

func (r errorResponse) reported() errorResponse {
	r.report = true
	return r
}

func (r errorResponse) orElsewhere() errorResponse {
	r.text += ", or try another node"
	return r
}

// A refusal is an error that originates in this package. It carries the complete response for the client.
type refusal errorResponse

func (r *refusal) Error() string { return r.text }

func refuse(code errcode.Code, format string, args ...any) error {
	return &refusal{code: code, text: fmt.Sprintf(format, args...)}
}

// A clientGoneError says that the response could not be written: the client left, or stopped reading.
type clientGoneError struct{ cause error }

func (e *clientGoneError) Error() string { return "the response could not be sent: " + e.cause.Error() }
func (e *clientGoneError) Unwrap() error { return e.cause }

// A bodyError is an error from reading the request's body.
type bodyError struct{ cause error }

func (e *bodyError) Error() string { return "read the body: " + e.cause.Error() }
func (e *bodyError) Unwrap() error { return e.cause }

const (
	diskFullText      = "the disk is full on this node or on too many of the key's replicas; nothing was written"
	internalErrorText = "internal error: the node's log has the cause under this trace id; if this was a write, " + register.RetryAdvice

	retrySoon  = time.Second     // Retry-After for an overload or a restart
	retryLater = 2 * time.Second // default Retry-After for a missing quorum
)

// responseFor is the only place that maps errors to HTTP responses. The order of the checks matters, because an error
// that wraps its cause can match two of them. UnknownError is checked before any error that it may wrap, because the
// client must learn that the write may have been applied. ErrFull is checked before QuorumError: if full disks prevent
// a quorum, the client gets 507 rather than 503.
func responseFor(err error) errorResponse {
	if r, ok := errors.AsType[*refusal](err); ok {
		return errorResponse(*r)
	}
	if e, ok := errors.AsType[*errcode.Error](err); ok {
		return errorResponse{code: e.Code, text: e.Text}
	}
	if unknown, ok := errors.AsType[*register.UnknownError](err); ok {
		return errorResponse{code: errcode.OutcomeUnknown, text: unknown.Error(), report: true}
	}
	if b, ok := errors.AsType[*bodyError](err); ok {
		return responseForBodyError(b.cause)
	}
	if exceeded, ok := errors.AsType[*quota.ExceededError](err); ok {
		return errorResponse{code: errcode.QuotaExceeded, text: exceeded.Error() + "; nothing was stored"}
	}
	if held, ok := errors.AsType[*tfstate.HeldError](err); ok {
		return errorResponse{code: errcode.Locked, text: held.Error(), body: held.JSON}
	}
	if g, ok := errors.AsType[*clientGoneError](err); ok {
		if stall, ok := errors.AsType[*httpconn.StallError](g); ok {
			return responseForStall(stall)
		}
		return errorResponse{text: err.Error()}
	}
	// The responses to ErrStateUnknown and ErrFailed blame this node's disk. Skip those two cases if the error is a
	// QuorumError, because its cause may come from another node.
	_, noQuorum := errors.AsType[*register.QuorumError](err)
	switch {
	case errors.Is(err, register.ErrPrecondition):
		return errorResponse{code: errcode.PreconditionFailed, text: "a condition (If-Match, If-None-Match, If-Unmodified-Since) does not hold for the key's current state; nothing was changed"}
	case errors.Is(err, cas.ErrOvertaken): // Terraform tries again after this status
		return afterConflict(cas.ErrOvertaken.Error() + "; nothing was changed")
	case errors.Is(err, tfstate.ErrLocked), errors.Is(err, versions.ErrHeldLease):
		return errorResponse{code: errcode.Locked, text: err.Error() + "; nothing was changed"}
	case errors.Is(err, versions.ErrNotKept):
		return tryAgain(errcode.Unavailable, retrySoon, versions.ErrNotKept.Error()+"; nothing was changed").reported()
	case errors.Is(err, register.ErrFull):
		return errorResponse{code: errcode.DiskFull, text: diskFullText + "; reads and deletes still work, and writes resume when disk space is free"}
	case errors.Is(err, register.ErrStateUnknown) && !noQuorum:
		return errorResponse{
			code: errcode.DiskFailed,
			text: "this node's disk failed during an earlier write of this key: the outcome of that write will be known only after the node restarts; nothing was done for this request",
		}
	case errors.Is(err, register.ErrFailed) && !noQuorum:
		return errorResponse{code: errcode.DiskFailed, text: "this node's disk failed, so the node takes no more writes; nothing was written; try another node"}
	case (errors.Is(err, register.ErrHung) || errors.Is(err, register.ErrClock)) && !noQuorum:
		text := strings.TrimSuffix(err.Error(), "; nothing was written") + "; nothing was written; try another node"
		return errorResponse{code: errcode.NotReady, retryAfter: retryLater, text: text}
	case errors.Is(err, register.ErrPurgesBehind):
		return tryAgain(errcode.Overloaded, retrySoon, "keys are deleted, or expire, faster than this node can purge their tombstones; nothing was begun")
	case errors.Is(err, register.ErrOverload):
		return tryAgain(errcode.Overloaded, retrySoon, "too many operations are under way; nothing was begun")
	}
	return responseForNodeError(err)
}

// responseForNodeError handles the errors that responseFor did not match, mainly those caused by an unavailable node or
// partition.
func responseForNodeError(err error) errorResponse {
	if u, ok := errors.AsType[*listing.UnavailableError](err); ok {
		return tryAgain(errcode.NoQuorum, retryLater, u.Error()).reported()
	}
	if u, ok := errors.AsType[*expiry.UnavailableError](err); ok {
		return tryAgain(errcode.Unavailable, retrySoon, u.Why+"; nothing was changed").orElsewhere().reported()
	}
	if q, ok := errors.AsType[*register.QuorumError](err); ok {
		code, redacted := errcode.NoQuorum, *q
		if q.OnlyDamage() {
			code = errcode.Damaged
		}
		if d, ok := errors.AsType[*register.DamageError](q.Cause); ok {
			redacted.Cause = errors.New(d.What) // only the operator gets to see where the damage is
		}
		return tryAgain(code, cmp.Or(max(q.RetryAfter, 0), retryLater), redacted.Error()).reported()
	}
	if d, ok := errors.AsType[*register.DamageError](err); ok {
		return errorResponse{
			code: errcode.Damaged, report: true,
			text: fmt.Sprintf("the copy of this key is damaged (%s) and is not served; a PUT, POST or DELETE without a condition makes the key usable again", d.What),
		}
	}
	if n, ok := errors.AsType[*register.NotReadyError](err); ok {
		return tryAgain(errcode.NotReady, retrySoon, n.Error()+"; nothing was begun").orElsewhere()
	}
	switch {
	case errors.Is(err, watch.ErrLostKeys):
		return errorResponse{code: errcode.KeysLost, text: err.Error() + "; /_keys?incomplete=true lists those that are known"}
	case errors.Is(err, register.ErrStopped):
		return tryAgain(errcode.ShuttingDown, retrySoon, "this node is shutting down; nothing was begun").orElsewhere()
	case errors.Is(err, context.Canceled):
		return errorResponse{text: "the client is gone"}
	case errors.Is(err, context.DeadlineExceeded):
		return errorResponse{code: errcode.OutcomeUnknown, report: true, text: "no answer in time; if this was a write, its outcome is unknown; " + register.RetryAdvice}
	case errors.Is(err, register.ErrInterrupted):
		return tryAgain(errcode.Unavailable, retrySoon, register.ErrInterrupted.Error()).orElsewhere().reported()
	}
	return errorResponse{code: errcode.Internal, report: true, text: internalErrorText}
}

// responseForBodyError maps an error from reading the request body to a response. Nothing is stored after such an
// error.
func responseForBodyError(cause error) errorResponse {
	if maxBytesErr, ok := errors.AsType[*http.MaxBytesError](cause); ok {
		return errorResponse(*tooLarge(maxBytesErr.Limit))
	}
	if stall, ok := errors.AsType[*httpconn.StallError](cause); ok {
		return responseForStall(stall)
	}
	if errors.Is(cause, io.ErrUnexpectedEOF) {
		return errorResponse{code: errcode.BadValue, text: "the body ended prematurely; nothing was stored"}
	}
	if _, ok := errors.AsType[*net.OpError](cause); ok {
		return errorResponse{text: "the client is gone"}
	}
	return errorResponse{code: errcode.BadValue, text: fmt.Sprintf("the body cannot be read: %v; nothing was stored", cause)}
}

// responseForStall returns the response for a client that made no progress. The stall is also reported to the operator,
// who can raise -stall-timeout if needed.
func responseForStall(e *httpconn.StallError) errorResponse {
	return errorResponse{code: errcode.ClientStalled, report: true, header: map[string]string{"Connection": "close"}, text: e.Error() + "; nothing was stored"}
}

// shutdownResponse is the response to a request that was aborted because the node was shutting down.
var shutdownResponse = errorResponse{code: errcode.ShuttingDown, report: true, text: "the node stopped before the client had finished sending or receiving"}

func tooLarge(limit int64) *refusal {
	return &refusal{code: errcode.TooLarge, text: fmt.Sprintf("the value is longer than %d bytes, the maximum allowed (-max-value-size); nothing was stored", limit)}
}

// ceilSeconds rounds d up to whole seconds, the unit of Retry-After.
func ceilSeconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }
