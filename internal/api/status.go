package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/register"
)

// An answer is what a client is told when its request did not succeed.
type answer struct {
	status     int
	text       string
	retryAfter time.Duration     // 0: no such header
	header     map[string]string // further headers
	reason     string            // one of Reasons if the request was refused
	fault      bool              // report the cause to the operator
}

// A refusal is an error that this package makes itself, complete with its answer.
type refusal answer

func (r *refusal) Error() string { return r.text }

func refuse(status int, reason, format string, args ...any) error {
	return &refusal{status: status, reason: reason, text: fmt.Sprintf(format, args...)}
}

// A goneError says that the response could not be written: the client left, or stopped reading.
type goneError struct{ cause error }

func (e *goneError) Error() string { return "the response could not be sent: " + e.cause.Error() }
func (e *goneError) Unwrap() error { return e.cause }

// A bodyError is an error from reading the request's body.
type bodyError struct{ cause error }

func (e *bodyError) Error() string { return "read the body: " + e.cause.Error() }
func (e *bodyError) Unwrap() error { return e.cause }

const (
	textInternal = "internal error: the node's log has the cause under this trace id; read the key before writing again"

	retrySoon  = time.Second     // Retry-After for an overload or a restart
	retryLater = 2 * time.Second // default Retry-After for a missing quorum
)

// answerTo is the one place that maps outcomes to statuses. The order matters, because an unknown outcome and a missing
// quorum both wrap their cause. An unknown outcome comes first. A full disk gets its own status even if it is the cause
// of a missing quorum.
func answerTo(err error) answer {
	if a, ok := errors.AsType[*refusal](err); ok {
		return answer(*a)
	}
	if unknown, ok := errors.AsType[*register.UnknownError](err); ok {
		return answer{status: http.StatusGatewayTimeout, text: unknown.Error(), fault: true}
	}
	if b, ok := errors.AsType[*bodyError](err); ok {
		return answerToBody(b.cause)
	}
	if g, ok := errors.AsType[*goneError](err); ok {
		if stall, ok := errors.AsType[*stallError](g); ok {
			return answerToStall(stall)
		}
		return answer{status: StatusClientGone, text: err.Error()}
	}
	_, lacking := errors.AsType[*register.QuorumError](err) // a QuorumError wraps another node's error
	switch {
	case errors.Is(err, register.ErrPrecondition):
		return answer{
			status: http.StatusPreconditionFailed,
			text:   "a condition (If-Match, If-None-Match, If-Unmodified-Since) does not hold for the key as it is now; nothing was changed",
		}
	case errors.Is(err, register.ErrFull):
		return answer{
			status: http.StatusInsufficientStorage, reason: ReasonFull,
			text: "the disk is full, here or at too many of the key's replicas; nothing was written; reads and deletes go on, writes come back when there is room",
		}
	case errors.Is(err, register.ErrUnsettled) && !lacking:
		return answer{
			status: http.StatusServiceUnavailable, reason: ReasonFailed,
			text: "this node's disk failed while the key was being written: whether that write counts is known once the node was started again; nothing was done now",
		}
	case errors.Is(err, register.ErrFailed) && !lacking:
		return answer{
			status: http.StatusServiceUnavailable, reason: ReasonFailed,
			text: "this node's disk failed and it takes no more writes; nothing was written; try another node",
		}
	case errors.Is(err, register.ErrOverload):
		return answer{
			status: http.StatusTooManyRequests, retryAfter: retrySoon, reason: ReasonOverload,
			text: "too many operations are under way; nothing was begun; try again in 1s",
		}
	}
	return answerToNode(err)
}

// answerToNode maps the errors of an unavailable node or partition.
func answerToNode(err error) answer {
	if q, ok := errors.AsType[*register.QuorumError](err); ok {
		after := q.RetryAfter
		if after <= 0 {
			after = retryLater
		}
		public := *q
		if d, ok := errors.AsType[*register.DamageError](q.Cause); ok {
			public.Cause = errors.New(d.What) // the location is for the operator only
		}
		return answer{
			status: http.StatusServiceUnavailable, retryAfter: after, fault: true,
			text: fmt.Sprintf("%v; try again in %ds", &public, seconds(after)),
		}
	}
	if d, ok := errors.AsType[*register.DamageError](err); ok {
		return answer{
			status: http.StatusServiceUnavailable, fault: true,
			text: fmt.Sprintf("the copy of this key is damaged (%s) and is not served; a PUT or POST without a condition, or a DELETE, makes the key good again", d.What),
		}
	}
	if n, ok := errors.AsType[*register.NotReadyError](err); ok {
		return answer{
			status: http.StatusServiceUnavailable, retryAfter: retrySoon, reason: ReasonNotReady,
			text: n.Error() + "; nothing was begun; try again in 1s, or another node",
		}
	}
	switch {
	case errors.Is(err, register.ErrStopped):
		return answer{
			status: http.StatusServiceUnavailable, retryAfter: retrySoon, reason: ReasonDraining,
			text: "this node is shutting down; nothing was begun; try again in 1s, or another node",
		}
	case errors.Is(err, context.Canceled):
		return answer{status: StatusClientGone, text: "the client is gone"}
	case errors.Is(err, context.DeadlineExceeded):
		return answer{
			status: http.StatusGatewayTimeout, fault: true,
			text: "no answer in time; if this was a write its outcome is unknown: read the key before writing again",
		}
	}
	return answer{status: http.StatusInternalServerError, fault: true, text: textInternal}
}

// answerToBody says what was wrong with a body. In all these cases nothing was stored.
func answerToBody(cause error) answer {
	if large, ok := errors.AsType[*http.MaxBytesError](cause); ok {
		return answer(*tooLarge(large.Limit))
	}
	if stall, ok := errors.AsType[*stallError](cause); ok {
		return answerToStall(stall)
	}
	if errors.Is(cause, io.ErrUnexpectedEOF) {
		return answer{
			status: http.StatusBadRequest, reason: ReasonBadRequest,
			text: "the body ended before its declared end; nothing was stored",
		}
	}
	if _, ok := errors.AsType[*net.OpError](cause); ok {
		return answer{status: StatusClientGone, text: "the client is gone"}
	}
	return answer{
		status: http.StatusBadRequest, reason: ReasonBadRequest,
		text: fmt.Sprintf("the body cannot be read: %v; nothing was stored", cause),
	}
}

// answerToStall answers a client that made no progress. The stall is also reported, so the operator can allow more
// time.
func answerToStall(e *stallError) answer {
	return answer{
		status: http.StatusRequestTimeout, reason: ReasonSlow, fault: true,
		header: map[string]string{"Connection": "close"},
		text:   e.Error() + "; nothing was stored",
	}
}

// cutByStop is the outcome of a request that was unfinished when the node had to stop.
var cutByStop = answer{
	status: http.StatusServiceUnavailable, reason: ReasonDraining, fault: true,
	text: "the node stopped before the client had sent or taken all",
}

func tooLarge(limit int64) *refusal {
	return &refusal{
		status: http.StatusRequestEntityTooLarge, reason: ReasonTooLarge,
		text: fmt.Sprintf("the value is longer than %d bytes, the most that is taken (-max-value-size); nothing was stored", limit),
	}
}

// seconds rounds up, because Retry-After has no unit below one second.
func seconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }
