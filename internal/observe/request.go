package observe

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// slowRate raises the slow-request threshold for large requests. A request counts as slow only if it takes longer than
// Config.Slow plus the time to transfer its bytes at this rate. Time spent waiting for the client is excluded,
// because a slow connection is not the node's fault.
const slowRate = 1 << 20 // bytes a second

// linesMax bounds the log lines per second about requests that failed or were slow. If the disk is full or a quorum is
// missing, all requests fail for the same reason and would flood the log. The metrics still count every request.
// Internal errors are bugs and are always logged.
const linesMax = 100

// Requests returns the callbacks that instrument the API's requests. Each request is counted, timed, logged and
// given a trace id. A sampled request also gets a server span. A request is logged at debug level, or at a higher level
// if the request failed or was slow.
func (o *Observer) Requests() api.Events {
	q := &requests{Observer: o, refusals: intervalLimiter{pause: refusalPause}}
	for status := range q.codes {
		q.codes[status] = uint8(Codes.Position(strconv.Itoa(status)))
	}
	for _, route := range Routes.Values {
		var names [MethodOther + 1]string
		for i, method := range Methods.Values {
			if i == MethodOther {
				method = "HTTP" // as the semantic conventions for HTTP spans require
			}
			names[i] = method + " " + route
		}
		q.names = append(q.names, names)
	}
	return api.Events{Started: q.started, Finished: q.finished, Rejected: q.rejected, Failed: q.failed, Refused: q.refused, Panicked: q.panicked}
}

type requests struct {
	*Observer
	codes    [600]uint8                // maps a status code to its index in Codes
	names    [][MethodOther + 1]string // span names, by route and method
	lines    budget
	refusals intervalLimiter
}

// refusalPause is the minimum time between two log lines about clients whose TLS handshake failed. Without a limit,
// anybody could flood the log.
const refusalPause = 10 * time.Second

// request is a context.Context that also holds the telemetry state of one HTTP request.
type request struct {
	context.Context
	of    *http.Request
	route int // index in Routes
	span  telemetry.Span

	// Used only by the request's own goroutine.
	cause       error       // why the request failed
	coordinated bool        // whether an operation on a key was started
	coordinator ring.NodeID // node that coordinates the operation; 0 means this node
}

type requestKey struct{}

func (r *request) Value(key any) any {
	if _, ok := key.(requestKey); ok {
		return r
	}
	return r.Context.Value(key)
}

// requestOf returns the request that ctx belongs to, or nil if there is none.
func requestOf(ctx context.Context) *request {
	if r, ok := ctx.(*request); ok {
		return r
	}
	r, _ := ctx.Value(requestKey{}).(*request)
	return r
}

func (q *requests) started(ctx context.Context, r *http.Request, route string) context.Context {
	position := slices.Index(Routes.Values, route)
	if position < 0 {
		position = RouteMalformed
	}
	q.metrics.HTTPInFlight.At(position).Inc()
	ctx = q.tracer.Begin(ctx, one(r.Header["Traceparent"]), strings.Join(r.Header["Tracestate"], ","))
	state := &request{Context: ctx, of: r, route: position}
	if q.tracer.Keeps(ctx) {
		state.Context, state.span = q.tracer.Open(ctx, q.names[position][Methods.Position(r.Method)], answers)
	}
	return state
}

// one returns a header's value if the header was sent exactly once, and "" otherwise.
func one(values []string) string {
	if len(values) != 1 {
		return ""
	}
	return values[0]
}

func (q *requests) finished(ctx context.Context, s api.Summary) {
	state := requestOf(ctx)
	if state == nil {
		return
	}
	m, t := q.metrics, telemetry.TraceOf(ctx)
	route, method := state.route, Methods.Position(s.Method)
	if s.Method == http.MethodOptions && s.Route != api.RouteKey {
		method = MethodGet // a load balancer's probe
	}
	m.HTTPInFlight.At(route).Dec()
	m.HTTPRequests.At(route, method, int(q.codes[min(s.Status, len(q.codes)-1)])).Inc()
	m.HTTPDuration.At(route, method, class(s.Status)).Observe(s.Elapsed.Seconds(), t)
	body := min(route, 1) // route index: 0 for keys, 1 for everything else
	if s.BytesIn > 0 {
		m.HTTPRequestBytes.At(body).Observe(float64(s.BytesIn), t)
	}
	if s.BytesOut > 0 {
		m.HTTPResponseBytes.At(body).Observe(float64(s.BytesOut), t)
	}
	slow := s.Status != http.StatusTooManyRequests && s.Elapsed-s.Waited > q.slow+time.Duration(s.BytesIn+s.BytesOut)*time.Second/slowRate
	if slow {
		m.HTTPSlow.At(route).Inc()
	}
	q.log(ctx, state, s, slow)
	q.close(state, s)
}

func class(status int) int { return min(max(status/100-1, Class1xx), Class5xx) }

// log writes the request's log line, unless the line's log level is disabled.
func (q *requests) log(ctx context.Context, state *request, s api.Summary, slow bool) {
	level := hclog.Debug
	switch {
	case s.Route == api.RouteReady || s.Route == api.RouteHealth: // for a probe, 503 is a normal answer
	case s.Status == http.StatusInternalServerError:
		level = hclog.Error
	case (s.Status > http.StatusInternalServerError || s.Status == http.StatusTooManyRequests || slow || state.cause != nil) && q.lines.take(time.Now()):
		level = hclog.Warn
	}
	if level == hclog.Debug && !q.logger.IsDebug() {
		return
	}
	message := "request"
	switch {
	case s.Status == http.StatusRequestTimeout:
		message = "client stalled and was disconnected"
	case s.Status >= http.StatusInternalServerError || state.cause != nil:
		message = "failed request"
	case s.Status == http.StatusTooManyRequests:
		message = "request turned away"
	case slow:
		message = "slow request"
	}
	line := fields(ctx, "method", s.Method, "route", s.Route, "status", s.Status, "elapsed", s.Elapsed.String(), "bytes_in", s.BytesIn, "bytes_out", s.BytesOut)
	if hash, ok := q.keyOf(state.of, s.Route); ok {
		line = append(line, "key_hash", hash)
	}
	line = append(line, "client", clientOf(state.of))
	if state.cause != nil {
		line = append(line, "error", state.cause)
	}
	q.logger.Log(level, message, line...)
}

// clientOf returns the client's address. It prefers the last X-Forwarded-For entry, which a load balancer adds, and
// falls back to the connection's remote address.
func clientOf(r *http.Request) string {
	if via := r.Header["X-Forwarded-For"]; len(via) > 0 {
		last := via[len(via)-1]
		if seen, err := netip.ParseAddr(strings.TrimSpace(last[strings.LastIndexByte(last, ',')+1:])); err == nil {
			return seen.String()
		}
	}
	return r.RemoteAddr
}

// keyOf returns the hash of the request's key. It returns false if the request has no valid key.
func (q *requests) keyOf(r *http.Request, route string) (string, bool) {
	if route != api.RouteKey || r.URL == nil {
		return "", false
	}
	k, err := key.FromPath(r.URL.EscapedPath())
	return q.hashed(k), err == nil
}

// close ends the server span. Only a 5xx status marks the span as failed: "4xx MUST be left unset" (semantic
// conventions for HTTP spans).
func (q *requests) close(state *request, s api.Summary) {
	if !state.span.Recording() {
		return
	}
	r := state.of
	var room [12]attribute.KeyValue
	about := append(room[:0], semconv.HTTPRoute(s.Route), semconv.HTTPResponseStatusCode(s.Status), semconv.URLScheme(scheme(r)))
	about = withServer(withMethod(about, r.Method), r.Host)
	if s.BytesIn > 0 {
		about = append(about, semconv.HTTPRequestBodySize(int(s.BytesIn)))
	}
	if s.BytesOut > 0 {
		about = append(about, semconv.HTTPResponseBodySize(int(s.BytesOut)))
	}
	if r.ProtoMajor != 1 || r.ProtoMinor != 1 {
		about = append(about, semconv.NetworkProtocolVersion(strconv.Itoa(r.ProtoMajor)+"."+strconv.Itoa(r.ProtoMinor)))
	}
	if hash, ok := q.keyOf(r, s.Route); ok {
		about = append(about, keyHash.String(hash))
	}
	state.span.Set(about...)
	if s.Status >= http.StatusInternalServerError {
		cause := state.cause
		if cause == nil {
			cause = errors.New(http.StatusText(s.Status))
		}
		state.span.Fail(strconv.Itoa(s.Status), cause)
	}
	state.span.End()
}

func scheme(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	return "http"
}

func withMethod(about []attribute.KeyValue, method string) []attribute.KeyValue {
	if Methods.Position(method) == MethodOther {
		return append(about, semconv.HTTPRequestMethodOther, semconv.HTTPRequestMethodOriginal(method))
	}
	return append(about, semconv.HTTPRequestMethodKey.String(method))
}

func withServer(about []attribute.KeyValue, host string) []attribute.KeyValue {
	address, port, err := net.SplitHostPort(host)
	if err != nil {
		return append(about, semconv.ServerAddress(host))
	}
	about = append(about, semconv.ServerAddress(address))
	if number, err := strconv.Atoi(port); err == nil {
		about = append(about, semconv.ServerPort(number))
	}
	return about
}

func (q *requests) rejected(ctx context.Context, reason string) {
	q.metrics.HTTPRejected.At(Rejections.Position(reason)).Inc()
	if state := requestOf(ctx); state != nil && state.span.Recording() {
		state.span.Event("rejected", reasonKey.String(reason))
	}
}

// failed saves err for the request's log line. If ctx has no request, as with some net/http errors, err is logged
// immediately.
func (q *requests) failed(ctx context.Context, err error) {
	if state := requestOf(ctx); state != nil {
		state.cause = err
		return
	}
	q.logger.Warn("http", "error", err)
}

func (q *requests) refused(client net.Addr, err error) {
	if q.refusals.take(time.Now()) {
		q.logger.Warn("a client's TLS handshake failed", "address", client.String(), "error", err)
	}
}

func (q *requests) panicked(ctx context.Context, cause any, stack []byte) {
	q.metrics.HTTPPanics.At().Inc()
	q.logger.Error("panic in a request", fields(ctx, "cause", cause, "stack", string(stack))...)
}

// budget limits one kind of log message to linesMax lines per second.
type budget struct {
	second atomic.Int64
	taken  atomic.Int64
}

// take reports whether another line may be logged in the current second. A race at the start of a second may let an
// extra line through.
func (b *budget) take(now time.Time) bool {
	if second := now.Unix(); b.second.Swap(second) != second {
		b.taken.Store(0)
	}
	return b.taken.Add(1) <= linesMax
}

// intervalLimiter is a rate limiter that enforces a minimum pause between log lines.
type intervalLimiter struct {
	pause time.Duration
	next  atomic.Int64 // earliest time for the next line, in Unix nanoseconds
}

// take reports whether a line may be logged now. If so, it starts a new pause.
func (r *intervalLimiter) take(now time.Time) bool {
	next := r.next.Load()
	return now.UnixNano() >= next && r.next.CompareAndSwap(next, now.Add(r.pause).UnixNano())
}
