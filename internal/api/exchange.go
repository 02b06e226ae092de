package api

import (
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

	"github.com/estorajed/estorajed/internal/key"
)

// An endpoint answers a request. If it returns an error, answerTo converts the error to a response. If a response has
// already started, the connection is cut instead, so that the client notices the truncation.
type endpoint func(x *exchange) error

// An exchange holds the state of one request and its response. It wraps the ResponseWriter to record the status and
// count the bytes written.
type exchange struct {
	http.ResponseWriter
	server      *Server
	request     *http.Request
	conn        *conn           // nil unless the request has the connection to itself; see connFor
	ctx         context.Context // the request's context, with its trace
	traceID     string
	route       string
	key         key.Key                   // set if route is RouteKey
	held        atomic.Pointer[semaphore] // the semaphore in which the request holds a slot, or nil
	began       time.Time
	body        body      // the request's body
	status      int       // 0 until the response has started
	out         int64     // bytes of the response's body so far
	lines       []byte    // extra lines of the response's header, see headerLine
	linesBuffer [256]byte // initial storage for the lines field
}

func (s *Server) exchange(w http.ResponseWriter, r *http.Request, route string) *exchange {
	return &exchange{ResponseWriter: w, server: s, request: r, conn: connFor(r), route: route, began: time.Now()}
}

// run answers a request with the given endpoint, and handles the steps common to all requests: events, tracing,
// authorization and errors.
func (x *exchange) run(do endpoint) {
	x.ctx = x.server.config.Events.started(x.request.Context(), x.request, x.route)
	defer x.finish()
	x.writeTrace()
	if b := x.request.Body; b != nil && b != http.NoBody {
		limit := x.server.config.MaxValueSize
		if x.isForm() {
			limit += formBytes
		}
		x.body.open(x.ResponseWriter, x.request, limit)
		if isMultiplexed(x.request) {
			x.body.stream = x
		}
	}
	if c := x.conn; c != nil {
		c.request.Store(x)
	}
	err := x.authorize()
	if err == nil {
		err = do(x)
	}
	if err != nil {
		x.fail(err)
	}
}

// connFor returns r's connection if r has exclusive use of it. It returns nil for HTTP/2, where requests share a
// connection, and in tests that bring their own ResponseWriter.
func connFor(r *http.Request) *conn {
	if c := below(r); c != nil && !c.multiplexed {
		return c
	}
	return nil
}

// below(r) returns the connection on which r arrived, even for HTTP/2. It returns nil in tests that bring their own
// ResponseWriter.
func below(r *http.Request) *conn {
	c, _ := r.Context().Value(connKey{}).(*conn)
	return c
}

// finish turns a panic into a 500 and reports how the request ended. It is deferred by exchange.run.
func (x *exchange) finish() {
	defer x.release()             // free the request's semaphore slot only after the response is written
	if isMultiplexed(x.request) { // set a deadline for net/http's final write, after the handler returns
		_ = http.NewResponseController(x.ResponseWriter).SetWriteDeadline(time.Now().Add(x.server.limits.StallTimeout))
	}
	cause := recover()
	if cause != nil && cause != http.ErrAbortHandler {
		x.server.config.Events.panicked(x.ctx, cause, debug.Stack())
		cause = x.answerPanic()
	}
	x.server.config.Events.finished(x.ctx, Summary{
		Route: x.route, Method: methodName(x.request.Method), Status: x.finalStatus(),
		BytesIn: x.body.bytesRead, BytesOut: x.out, Elapsed: time.Since(x.began), Waited: x.body.waited,
	})
	if cause != nil {
		panic(cause)
	}
}

// answerPanic sends a 500 response. If a response has already started, it returns http.ErrAbortHandler instead. The
// caller panics with that value, which makes net/http abort the response.
func (x *exchange) answerPanic() any {
	if x.status != 0 {
		x.status = http.StatusInternalServerError
		return http.ErrAbortHandler
	}
	x.sendError(answer{status: http.StatusInternalServerError, text: textInternal})
	return nil
}

// finalStatus is the status for the summary. If an endpoint wrote nothing, net/http sends 200.
func (x *exchange) finalStatus() int {
	if x.status == 0 {
		return http.StatusOK
	}
	return x.status
}

// fail reports err through Events and sends the matching error response. If the client is gone or a response has
// started, fail cuts the connection instead.
func (x *exchange) fail(err error) {
	a := answerTo(err)
	if x.server.aborting.Load() && (a.status == StatusClientGone || errors.Is(err, io.ErrClosedPipe)) {
		a, err = shutdownAnswer, fmt.Errorf("%s: %w", shutdownAnswer.text, err)
	}
	if a.reason != "" {
		x.server.config.Events.rejected(x.ctx, a.reason)
	}
	if a.fault {
		x.server.config.Events.failed(x.ctx, err)
	}
	if x.status != 0 || a.status == StatusClientGone {
		x.status = a.status
		panic(http.ErrAbortHandler)
	}
	x.sendError(a)
}

// sendError sends an answer as JSON.
func (x *exchange) sendError(a answer) {
	h := x.Header()
	removeValueHeaders(h)
	if a.retryAfter > 0 {
		h.Set("Retry-After", strconv.Itoa(seconds(a.retryAfter)))
	}
	for name, value := range a.header {
		h.Set(name, value)
	}
	x.sendJSON(a.status, problem{Error: a.text, TraceID: x.traceID})
}

// A problem is the JSON body of an error response.
type problem struct {
	Error   string `json:"error"`
	TraceID string `json:"trace_id"`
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
		x.writeHop()
		x.body.abandon()
	}
	x.ResponseWriter.WriteHeader(status)
}

// Write sends bytes of the response's body.
func (x *exchange) Write(p []byte) (int, error) {
	if x.status == 0 {
		x.status = http.StatusOK
	}
	n, err := 0, error(nil)
	if isMultiplexed(x.request) {
		n, err = x.writeFrames(p)
	} else {
		n, err = x.ResponseWriter.Write(p)
	}
	x.out += int64(n)
	return n, err
}

// Unwrap lets http.ResponseController find the connection.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }
