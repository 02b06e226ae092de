package api

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
)

// Events holds callbacks that report what happens to requests. Any callback may be nil. Each call comes from the
// request's own goroutine, so many may run at the same time.
type Events struct {
	// Started is called after a request has been read and routed, before any work is done for it. The returned context
	// is used for the rest of the request, including its later events. For a request that is too malformed to be read,
	// r holds only the remote address, and route is RouteMalformed.
	Started func(ctx context.Context, r *http.Request, route string) context.Context
	// Finished is called when the response's last byte was handed to the connection, or the request was cut off.
	Finished func(ctx context.Context, s Summary)
	// Rejected is called when the server rejects a request. The reason is one of the Reason constants.
	Rejected func(ctx context.Context, reason string)
	// Failed is called when the server aborts a request, or sends a 5xx whose body may omit part of the cause. Failed
	// also reports net/http's own log messages; for those, ctx is a background context.
	Failed func(ctx context.Context, err error)
	// ForcedUnlock is called when a client has freed a lock that another has taken. id and who describe the holder.
	// token names the client's token, or is "".
	ForcedUnlock func(ctx context.Context, id, who, token string)
	// TLSHandshakeFailed is called when a TLS handshake fails, for example because the client has no trusted
	// certificate.
	TLSHandshakeFailed func(client net.Addr, err error)
	// Panicked is called when a handler panics. The client gets a 500, or its connection is closed.
	Panicked func(ctx context.Context, cause any, stack []byte)
}

// Summary describes a finished request.
type Summary struct {
	Route    string // the label of the request's route; see Routes
	Method   string // a method that HTTP defines or that has a route, or MethodOther
	Status   int    // the status sent; if the response was aborted, a status that says why, such as StatusClientGone
	BytesIn  int64  // bytes read from the request's body
	BytesOut int64  // bytes written to the response's body
	Elapsed  time.Duration
	Waited   time.Duration // part of Elapsed spent waiting for the client to send or receive
	Conflict bool          // it got 429 because other requests changed its key or its rule, not for a lack of capacity
	Token    string        // the name of the client's token, if that is valid
	Refused  token.Refusal // of a token that is not
	Key      key.Key       // if the path is one; it must reach no log, span or metric

	AuditedKey  string // percent-encoded; set only for a change under -audit
	AuditedETag string // the version that this change has stored or destroyed, without quotes

	ListFormat string // a Format constant if the request was a valid GET of /_keys; otherwise ""
	Listed     int64  // keys and folders in the list
}

// StatusClientGone is reported for a request whose client did not wait for the answer. This status is never sent to a
// client. If the server itself aborts a response, Summary.Status is 408 (the client stalled) or 503 (the node stopped).
const StatusClientGone = 499

// MethodOther stands for all methods that HTTP does not define and that have no route.
const MethodOther = "_OTHER"

func methodName(method string) string {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete,
		http.MethodOptions, http.MethodPatch, http.MethodConnect, http.MethodTrace, methodLock, methodUnlock, methodPropfind:
		return method
	}
	return MethodOther
}

// The reasons that Rejected reports.
const (
	ReasonBadKey       = "bad_key"     // the key is empty, too long or reserved
	ReasonBadRequest   = "bad_request" // a header, the query or the body is invalid
	ReasonMalformed    = "malformed"   // the input could not be parsed as an HTTP request
	ReasonMethod       = "method"      // the method is not allowed for the path
	ReasonTooLarge     = "too_large"
	ReasonSlow         = "slow" // the client stalled for too long
	ReasonOverload     = "overload"
	ReasonFull         = "full"     // the disk is full
	ReasonFailed       = "failed"   // the disk failed; no writes until a restart
	ReasonDraining     = "draining" // the node is stopping
	ReasonNotReady     = "not_ready"
	ReasonUnauthorized = "unauthorized" // the token is missing or unknown
	ReasonForbidden    = "forbidden"    // the token does not allow the request
	ReasonQuota        = "quota"        // the key's prefix has no room
)

// rejections gives the reason under which an error counts as a rejected request. The other codes do not count.
var rejections = map[errcode.Code]string{
	errcode.BadKey: ReasonBadKey, errcode.NoEndpoint: ReasonBadKey, errcode.TLSRequired: ReasonMalformed, errcode.MethodNotAllowed: ReasonMethod,
	errcode.BadRequest: ReasonBadRequest, errcode.BadValue: ReasonBadRequest, errcode.Unsupported: ReasonBadRequest, errcode.LocalOnly: ReasonBadRequest,
	errcode.DepthRequired: ReasonBadRequest, errcode.Conflict: ReasonBadRequest,
	errcode.LockLost: ReasonBadRequest, errcode.LengthRequired: ReasonBadRequest, errcode.UpgradeRequired: ReasonBadRequest,
	errcode.CommandFailed: ReasonBadRequest,
	errcode.TooLarge:      ReasonTooLarge, errcode.QuotaExceeded: ReasonQuota, errcode.ClientStalled: ReasonSlow, errcode.Overloaded: ReasonOverload,
	errcode.DiskFull: ReasonFull, errcode.DiskFailed: ReasonFailed, errcode.ShuttingDown: ReasonDraining, errcode.NotReady: ReasonNotReady,
	errcode.Unauthorized: ReasonUnauthorized, errcode.Forbidden: ReasonForbidden, errcode.TokenDenied: ReasonForbidden,
}

// Reasons returns all reasons.
func Reasons() []string {
	return []string{
		ReasonBadKey, ReasonBadRequest, ReasonMalformed, ReasonMethod, ReasonTooLarge, ReasonSlow,
		ReasonOverload, ReasonFull, ReasonFailed, ReasonDraining, ReasonNotReady, ReasonUnauthorized, ReasonQuota, ReasonForbidden,
	}
}

func (e *Events) started(ctx context.Context, r *http.Request, route string) context.Context {
	if e.Started == nil {
		return ctx
	}
	return e.Started(ctx, r, route)
}

func (e *Events) finished(ctx context.Context, s Summary) {
	if e.Finished != nil {
		e.Finished(ctx, s)
	}
}

func (e *Events) rejected(ctx context.Context, reason string) {
	if e.Rejected != nil {
		e.Rejected(ctx, reason)
	}
}

func (e *Events) failed(ctx context.Context, err error) {
	if e.Failed != nil {
		e.Failed(ctx, err)
	}
}
