package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/julienschmidt/httprouter"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api/httpconn"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// An endpoint answers a request. If it returns an error, responseFor converts the error to a response. If a response
// has already started, the connection is cut instead, so that the client notices the truncation.
type endpoint func(x *exchange) error

// An exchange holds the state of one request and its response. It wraps the ResponseWriter to record the status and
// count the bytes written.
type exchange struct {
	http.ResponseWriter
	server       *Server
	request      *http.Request
	conn         httpconn.Stream // the request's use of its connection
	ctx          context.Context // the request's context, with its trace
	route        *route
	key          key.Key                   // set if the path is a key
	params       httprouter.Params         // the parts of the path that the route's pattern names
	slot         atomic.Pointer[semaphore] // the concurrency limit that the request now counts against, or nil
	listing      *listRequest              // set by the grants of /_keys and PROPFIND
	watched      *listing.Query            // set by the grant of /_watch
	tokenName    string                    // set once the client's token is found
	refused      token.Refusal             // set if it is not valid
	conflict     bool                      // see Summary.Conflict
	grantedAt    uint64                    // revocations.changes, before the grant
	uploadRules  *rules.Table              // those under which an upload began; nil for other requests
	written      register.Stamp            // the version that the request has stored
	isAnonymous  bool                      // the client has no valid token, and reads a public prefix
	browses      bool                      // the client is a browser at the path of a public folder; set by the grant
	isOnSite     bool                      // the request names Config.SiteHost
	began        time.Time
	body         body  // the request's body
	status       int   // 0 until the response has started
	bytesWritten int64 // bytes of the response's body so far
	traceHeaders traceHeaders
}

// answer answers a request by its row of the table of routes. It handles the steps common to all requests: events,
// tracing, authorization, admission and errors.
func (s *Server) answer(w http.ResponseWriter, r *http.Request, row *route, k key.Key, params httprouter.Params) {
	x := &exchange{ResponseWriter: w, server: s, request: r, route: row, key: k, params: params, isOnSite: s.isSiteHost(r), began: time.Now()}
	s.conns.Open(&x.conn, w, r, x)
	x.ctx = s.config.Events.started(r.Context(), r, row.label)
	defer x.finish()
	x.server.setTraceHeaders(x.ctx, x.Header(), &x.traceHeaders)
	if b := x.request.Body; b != nil && b != http.NoBody {
		limit := x.server.config.MaxValueSize
		if x.isForm() {
			limit += maxFormOverhead
		}
		x.body.open(x, limit)
	}
	err := x.checkOrigin()
	if admit := s.config.Admit; err == nil && admit != nil && !row.describesNode() && (row.pattern != commandPattern || s.config.Policy.Held()) {
		if err = admit(x.ctx); err == nil {
			err = x.refuseWhileRestoring()
		}
	}
	if err == nil && x.isOnSite {
		err = x.checkSite()
	}
	if x.grantedAt = s.revocations.changes.Load(); err == nil {
		err = row.grant(x)
	}
	if err == nil && (x.listing != nil || x.watched != nil || row.label == RouteWait) {
		defer x.endOnRevocation()()
	}
	if err == nil {
		err = row.limit(x)
	}
	if err == nil {
		err = row.handle(x)
	}
	if err != nil {
		x.fail(cmp.Or(x.revocation(), err))
	}
}

// finish turns a panic into a 500 and reports how the request ended. It is deferred by Server.answer.
func (x *exchange) finish() {
	defer x.release() // free the request's semaphore slot only after the response is written
	x.conn.Finish()
	cause := recover()
	if cause != nil && cause != http.ErrAbortHandler {
		if report := x.server.config.Events.Panicked; report != nil {
			report(x.ctx, cause, debug.Stack())
		}
		cause = x.respondToPanic()
	}
	summary := Summary{
		Route: x.route.label, Method: methodName(x.request.Method), Status: x.finalStatus(),
		BytesIn: x.body.bytesRead, BytesOut: x.bytesWritten, Elapsed: time.Since(x.began), Waited: x.body.waited, Token: x.tokenName,
		Refused: x.refused, Key: x.key, Conflict: x.conflict,
	}
	x.audit(&summary)
	if x.listing != nil && summary.Method == http.MethodGet {
		summary.ListFormat, summary.Listed = x.listing.format, x.listing.listed
	}
	x.countForPrefix(summary.Status)
	x.server.config.Events.finished(x.ctx, summary)
	if cause != nil {
		panic(cause)
	}
}

// audit adds the key to the summary of a change under -audit. Requests without a valid token are left out, or strangers
// could fill the log.
func (x *exchange) audit(s *Summary) {
	switch s.Method {
	case http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete, methodLock, methodUnlock:
	default:
		return
	}
	if _, covered := x.rules().Audit.For(x.key); !covered || x.key == "" || x.tokenName == "" && x.server.config.Tokens.Required() {
		return
	}
	if s.AuditedKey = EscapeKey(x.key); !x.written.IsZero() {
		s.AuditedETag = x.written.String()
	}
}

// respondToPanic sends a 500 response. If a response has already started, respondToPanic returns http.ErrAbortHandler
// instead. The caller panics with that value, which makes net/http abort the response.
func (x *exchange) respondToPanic() any {
	if x.status != 0 {
		x.status = http.StatusInternalServerError
		return http.ErrAbortHandler
	}
	x.sendError(errorResponse{code: errcode.Internal, text: internalErrorText})
	return nil
}

// finalStatus returns the status to report in Summary. If an endpoint wrote nothing, net/http sends 200.
func (x *exchange) finalStatus() int {
	if x.status == 0 {
		return http.StatusOK
	}
	return x.status
}

// fail reports err through Events and sends the matching error response. If the client is gone or a response has
// started, fail cuts the connection instead.
func (x *exchange) fail(err error) {
	resp := responseFor(err)
	x.conflict = resp.conflict
	if resp.code == errcode.DiskFull {
		resp = x.refuseForFullDisk()
	}
	if x.server.conns.Aborting() && (resp.status() == StatusClientGone || errors.Is(err, io.ErrClosedPipe)) {
		resp, err = shutdownResponse, fmt.Errorf("%s: %w", shutdownResponse.text, err)
	}
	if reason := rejections[resp.code]; reason != "" {
		x.server.config.Events.rejected(x.ctx, reason)
	}
	if resp.report {
		x.server.config.Events.failed(x.ctx, err)
	}
	if x.status != 0 || resp.status() == StatusClientGone {
		x.status = resp.status()
		panic(http.ErrAbortHandler)
	}
	x.sendError(resp)
}

// sendError sends resp with a JSON body.
func (x *exchange) sendError(resp errorResponse) {
	h := x.Header()
	removeValueHeaders(h)
	if resp.retryAfter > 0 {
		h.Set("Retry-After", strconv.Itoa(ceilSeconds(resp.retryAfter)))
	}
	for name, value := range resp.header {
		h.Set(name, value)
	}
	for _, challenge := range resp.challenges {
		h.Add("WWW-Authenticate", challenge)
	}
	if resp.body != nil {
		h["Content-Type"], h["X-Content-Type-Options"] = []string{"application/json"}, nosniff
		x.WriteHeader(resp.status())
		_, _ = x.Write(resp.body) // fails only if the client has gone
		return
	}
	x.sendJSON(resp.status(), errcode.Body{Error: resp.text, Code: resp.code, TraceID: x.server.traceID(x.ctx)})
}

// sendJSON sends a response with v as its JSON body.
func (x *exchange) sendJSON(status int, v any) {
	x.Header().Set("Content-Type", "application/json")
	x.WriteHeader(status)
	if x.request.Method == http.MethodHead {
		return
	}
	e := json.NewEncoder(x)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil && x.ctx.Err() == nil {
		x.server.config.Events.failed(x.ctx, err)
	}
}

// WriteHeader begins the response.
func (x *exchange) WriteHeader(status int) {
	if status >= 200 && x.status == 0 {
		x.status = status
		x.addHopHeaders()
		x.body.setDrainDeadline()
	}
	x.ResponseWriter.WriteHeader(status)
}

// Write sends bytes of the response's body.
func (x *exchange) Write(p []byte) (int, error) {
	if x.status == 0 {
		x.status = http.StatusOK
	}
	n, err := x.conn.Write(p)
	x.bytesWritten += int64(n)
	return n, err
}

// Unwrap lets http.ResponseController find the connection.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }
