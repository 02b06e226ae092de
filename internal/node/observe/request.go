package observe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"golang.org/x/time/rate"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// DefaultSlow is the default of Config.Slow: a request that takes longer is logged as slow.
const DefaultSlow = time.Second

// minTransferRate raises the slow-request threshold for large requests. A request counts as slow only if it takes
// longer than Config.Slow plus the time to transfer its bytes at this rate. Time spent waiting for the client never
// counts, because a slow connection is not the node's fault.
const minTransferRate = 1 << 20 // bytes a second

// maxLogLinesPerSecond limits how many failed or slow requests are logged per second. If the disk is full or a quorum
// is missing, all requests fail for the same reason and would flood the log. The metrics still count every request.
// Responses with status 500 indicate bugs, and are always logged.
const maxLogLinesPerSecond = 100

// Requests returns the callbacks that instrument the API's requests. Each request is counted, timed, logged and given a
// trace id. A sampled request also gets a server span. Failed and slow requests are logged as warnings or errors, all
// others at debug level.
func (o *Observer) Requests() api.Events {
	ro := &requestObserver{Observer: o, logLimiter: newLogLimiter(maxLogLinesPerSecond, time.Second), refusalLogLimiter: newLogLimiter(maxRefusalLinesPerSecond, time.Second), handshakeLogLimiter: newLogLimiter(1, handshakeLogInterval)}
	for status := range ro.codeIndex {
		ro.codeIndex[status] = uint8(Codes.Index(strconv.Itoa(status)))
	}
	for _, route := range Routes.Values {
		var spanNames [MethodOther + 1]string
		for i, method := range Methods.Values {
			if i == MethodOther {
				method = "HTTP" // as the semantic conventions for HTTP spans require
			}
			spanNames[i] = method + " " + route
		}
		ro.spanNames = append(ro.spanNames, spanNames)
	}
	return api.Events{Started: ro.started, Finished: ro.finished, Rejected: ro.rejected, Failed: ro.failed, ForcedUnlock: ro.forcedUnlock, TLSHandshakeFailed: ro.tlsHandshakeFailed, Panicked: ro.panicked}
}

type requestObserver struct {
	*Observer
	codeIndex           [600]uint8                // maps a status code to its index in Codes
	spanNames           [][MethodOther + 1]string // span names, by route and method
	logLimiter          *rate.Limiter
	refusalLogLimiter   *rate.Limiter
	handshakeLogLimiter *rate.Limiter
	refusedTokens       refusedTokens
}

// maxRefusalLinesPerSecond limits the lines about requests that a valid token was refused. They have a limit of their
// own, so that one team's mistake hides no failure.
const maxRefusalLinesPerSecond = 10

// handshakeLogInterval is the minimum time between two log lines about failed TLS handshakes. Without a limit, anybody
// could flood the log.
const handshakeLogInterval = 10 * time.Second

// requestContext is a context.Context that also holds the telemetry state of one HTTP request.
type requestContext struct {
	telemetry.Context
	req   *http.Request
	route int // index in Routes
	span  telemetry.Span
	steps timing.Steps

	slowUpload atomic.Bool // the replicas have held it up, so its size is no excuse

	// Used only by the request's own goroutine.
	cause       error       // why the request failed
	rejection   string      // the reason of api.Events.Rejected
	coordinated bool        // whether an operation on a key was started
	coordinator ring.NodeID // node that coordinates the operation; 0 means this node
}

type requestKey struct{}

func (r *requestContext) Value(key any) any {
	switch key.(type) {
	case requestKey:
		return r
	case timing.Key:
		return &r.steps
	}
	return r.Context.Value(key)
}

// requestOf returns the request that ctx belongs to, or nil if there is none.
func requestOf(ctx context.Context) *requestContext {
	if r, ok := ctx.(*requestContext); ok {
		return r
	}
	r, _ := ctx.Value(requestKey{}).(*requestContext)
	return r
}

// traceOf is like telemetry.TraceOf, but faster if ctx is a requestContext. An unsampled request has such a context.
func traceOf(ctx context.Context) telemetry.Trace {
	if r, ok := ctx.(*requestContext); ok {
		return r.Trace()
	}
	return telemetry.TraceOf(ctx)
}

func (ro *requestObserver) started(ctx context.Context, r *http.Request, route string) context.Context {
	routeIndex := Routes.Index(route)
	ro.metrics.HTTPInFlight.At(routeIndex).Add(1)
	state := &requestContext{req: r, route: routeIndex}
	traceparent, tracestate := singleValue(r.Header["Traceparent"]), ""
	if traceparent != "" {
		tracestate = strings.Join(r.Header["Tracestate"], ",")
	}
	ro.tracer.Begin(ctx, &state.Context, traceparent, tracestate)
	if !ro.tracer.IsSampled(&state.Context) {
		return state
	}
	// The span's context is a child of state, so requestOf still finds state.
	ctx, state.span = ro.tracer.StartWithOptions(state, ro.spanNames[routeIndex][Methods.Index(r.Method)], serverSpanOptions)
	return ctx
}

// singleValue returns a header's value if the header was sent exactly once, and "" otherwise.
func singleValue(values []string) string {
	if len(values) != 1 {
		return ""
	}
	return values[0]
}

func (ro *requestObserver) finished(ctx context.Context, s api.Summary) {
	state := requestOf(ctx)
	if state == nil {
		return
	}
	m, t := ro.metrics, traceOf(ctx)
	route, method := state.route, Methods.Index(s.Method)
	if s.Method == http.MethodOptions && s.Route != api.RouteKey {
		method = MethodGet // load balancers probe endpoints with OPTIONS or GET; count both as GET
	}
	m.HTTPInFlight.At(route).Add(-1)
	m.HTTPRequests.At(route, method, int(ro.codeIndex[min(s.Status, len(ro.codeIndex)-1)])).Inc()
	m.HTTPDuration.At(route, method, statusClass(s.Status)).Observe(s.Elapsed.Seconds(), t)
	bodyRoute := min(route, 1) // the body size histograms distinguish only keys (0) from all other routes (1)
	if s.BytesIn > 0 {
		m.HTTPRequestBytes.At(bodyRoute).Observe(float64(s.BytesIn), t)
	}
	if s.BytesOut > 0 {
		m.HTTPResponseBytes.At(bodyRoute).Observe(float64(s.BytesOut), t)
	}
	if s.ListFormat != "" {
		ro.listFinished(state, s, t)
	}
	slow := s.Status != http.StatusTooManyRequests && s.Elapsed-s.Waited > ro.slowThreshold+time.Duration(s.BytesIn+s.BytesOut)*time.Second/minTransferRate
	if slow = slow || state.slowUpload.Load(); slow {
		m.HTTPSlow.At(route).Inc()
	}
	if s.Status >= http.StatusBadRequest || slow || state.cause != nil || ro.logger.IsDebug() {
		var steps []apitypes.Step
		if slow {
			steps = ro.stepsOf(state, s)
		}
		ro.log(ctx, state, s, steps)
		ro.remember(ctx, state, s, steps)
		ro.countTrouble(&s, slow)
	}
	ro.countUsage(ctx, state, &s)
	if s.AuditedKey != "" {
		ro.auditLogger.Info("audit", logFields(ctx, "method", s.Method, "route", s.Route, "key", s.AuditedKey, "token", s.Token, "client", clientAddr(state.req), "status", s.Status, "etag", s.AuditedETag, "remote", state.req.RemoteAddr)...)
	}
	if state.span.Recording() {
		ro.endServerSpan(state, s)
	}
}

func statusClass(status int) int { return min(max(status/100-1, Class1xx), Class5xx) }

// log writes the request's log line, unless the line's log level is disabled. Only a slow request has steps.
func (ro *requestObserver) log(ctx context.Context, state *requestContext, s api.Summary, steps []apitypes.Step) {
	level, slow := hclog.Debug, steps != nil
	isRefused := s.Token != "" && state.rejection != "" && s.Status < http.StatusInternalServerError
	switch {
	case s.Route == api.RouteReady || s.Route == api.RouteHealth: // for a probe, 503 is a normal answer
	case s.Status == http.StatusInternalServerError:
		level = hclog.Error
	case (s.Status > http.StatusInternalServerError || s.Status == http.StatusTooManyRequests || slow || state.cause != nil) && ro.logLimiter.Allow():
		level = hclog.Warn
	case isRefused && ro.refusalLogLimiter.Allow():
		level = hclog.Info
	}
	if level == hclog.Debug && !ro.logger.IsDebug() {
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
	case isRefused:
		message = "refused request"
	}
	args := logFields(ctx, "method", s.Method, "route", s.Route, "status", s.Status, "elapsed", s.Elapsed.String(), "bytes_in", s.BytesIn, "bytes_out", s.BytesOut)
	if slow {
		args = append(args, "steps", formatSteps(steps))
	}
	if hash, ok := ro.keyHashOf(state.req, s.Route); ok {
		args = append(args, "key_hash", hash)
	}
	if s.Token != "" {
		args = append(args, "token", s.Token)
	}
	if isRefused {
		args = append(args, "reason", state.rejection)
	}
	args = append(args, "client", clientAddr(state.req), "remote", state.req.RemoteAddr)
	if state.cause != nil {
		args = append(args, "error", state.cause)
	}
	ro.logger.Log(level, message, args...)
}

// clientAddr returns the client's address. It prefers the last X-Forwarded-For entry, which a load balancer adds, and
// falls back to the connection's remote address. Any client can send that header, so lines also have the field remote.
func clientAddr(r *http.Request) string {
	if client, remote := api.ClientAddress(r); client != remote {
		return client.String()
	}
	return r.RemoteAddr
}

// keyHashOf returns the hash of the request's key. It returns false if the request has no valid key.
func (ro *requestObserver) keyHashOf(r *http.Request, route string) (string, bool) {
	if route != api.RouteKey && route != api.RouteWait || r.URL == nil {
		return "", false
	}
	k, err := key.FromPath(r.URL.EscapedPath())
	return ro.HashKey(k), err == nil
}

// endServerSpan ends the server span. Only a 5xx status marks the span as failed: "4xx MUST be left unset" (semantic
// conventions for HTTP spans).
func (ro *requestObserver) endServerSpan(state *requestContext, s api.Summary) {
	r := state.req
	var buf [12]attribute.KeyValue
	attrs := append(buf[:0], semconv.HTTPRoute(s.Route), semconv.HTTPResponseStatusCode(s.Status), semconv.URLScheme(scheme(r)))
	attrs = appendServerAttrs(appendMethodAttrs(attrs, r.Method), r.Host)
	if s.BytesIn > 0 {
		attrs = append(attrs, semconv.HTTPRequestBodySize(int(s.BytesIn)))
	}
	if s.BytesOut > 0 {
		attrs = append(attrs, semconv.HTTPResponseBodySize(int(s.BytesOut)))
	}
	if r.ProtoMajor != 1 || r.ProtoMinor != 1 {
		attrs = append(attrs, semconv.NetworkProtocolVersion(strconv.Itoa(r.ProtoMajor)+"."+strconv.Itoa(r.ProtoMinor)))
	}
	if hash, ok := ro.keyHashOf(r, s.Route); ok {
		attrs = append(attrs, keyHashKey.String(hash))
	}
	state.span.Set(attrs...)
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

func appendMethodAttrs(attrs []attribute.KeyValue, method string) []attribute.KeyValue {
	if Methods.Index(method) == MethodOther {
		return append(attrs, semconv.HTTPRequestMethodOther, semconv.HTTPRequestMethodOriginal(method))
	}
	return append(attrs, semconv.HTTPRequestMethodKey.String(method))
}

func appendServerAttrs(attrs []attribute.KeyValue, host string) []attribute.KeyValue {
	address, port, err := net.SplitHostPort(host)
	if err != nil {
		return append(attrs, semconv.ServerAddress(host))
	}
	attrs = append(attrs, semconv.ServerAddress(address))
	if number, err := strconv.Atoi(port); err == nil {
		attrs = append(attrs, semconv.ServerPort(number))
	}
	return attrs
}

func (ro *requestObserver) rejected(ctx context.Context, reason string) {
	ro.metrics.HTTPRejected.At(Rejections.Index(reason)).Inc()
	state := requestOf(ctx)
	if state == nil {
		return
	}
	if state.rejection = reason; state.span.Recording() {
		state.span.Event("rejected", reasonKey.String(reason))
	}
}

// failed saves err for the request's log line. If ctx has no request, as with some net/http errors, err is logged
// immediately.
func (ro *requestObserver) failed(ctx context.Context, err error) {
	if state := requestOf(ctx); state != nil {
		state.cause = err
		return
	}
	ro.logger.Warn("http", "error", err)
}

func (ro *requestObserver) forcedUnlock(ctx context.Context, id, who, token string) {
	r := requestOf(ctx).req
	hash, _ := ro.keyHashOf(r, api.RouteKey)
	ro.logger.Warn("a lock was forced open", logFields(ctx, "key_hash", hash, "lock_id", fmt.Sprintf("%.100q", id), "holder", fmt.Sprintf("%.100q", who), "token", token, "client", clientAddr(r), "remote", r.RemoteAddr)...)
}

// AuditEnd logs the end of a value that no client has deleted; see expiry.Config.OnEnd.
func (o *Observer) AuditEnd(ctx context.Context, k key.Key, version register.Stamp, end expiry.End) {
	method, status := "EXPIRE", http.StatusNoContent
	if end.Evicted {
		method = "EVICT"
	}
	if end.Unknown {
		status = http.StatusGatewayTimeout
	}
	o.auditLogger.Info("audit", logFields(ctx, "method", method, "key", api.EscapeKey(k), "status", status, "etag", version.String())...)
}

// ReplacedDamaged implements versions.Keeper.OnDamaged.
func (o *Observer) ReplacedDamaged(ctx context.Context, k key.Key) {
	o.logger.Warn("a value is damaged on all replicas, so it is replaced without being kept as a version", logFields(ctx, "key_hash", o.HashKey(k))...)
}

func (ro *requestObserver) tlsHandshakeFailed(client net.Addr, err error) {
	if ro.handshakeLogLimiter.Allow() {
		ro.logger.Warn("a client's TLS handshake failed", "address", client.String(), "error", err)
	}
}

func (ro *requestObserver) panicked(ctx context.Context, cause any, stack []byte) {
	ro.metrics.HTTPPanics.At().Inc()
	ro.logger.Error("panic in a request", logFields(ctx, "cause", cause, "stack", string(stack))...)
}

// newLogLimiter limits one kind of log message to the given number of lines per interval.
func newLogLimiter(lines int, interval time.Duration) *rate.Limiter {
	return rate.NewLimiter(rate.Every(interval/time.Duration(lines)), lines)
}
