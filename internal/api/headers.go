package api

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
)

func (x *exchange) addTraceHeaders() {
	if x.conn != nil {
		x.extraHeaders = x.server.appendTraceLines(x.ctx, x.extraHeadersBuf[:0])
	} else if traceparent := string(x.server.appendTraceparent(x.ctx, x.extraHeadersBuf[:0])); traceparent != "" {
		x.addExtraHeader("Traceresponse", traceparent)
		x.addExtraHeader("Server-Timing", serverTiming(traceparent))
	}
}

// appendTraceLines appends the Traceresponse and Server-Timing headers, if ctx has a trace. The traceparent needs no
// escaping, because this node formats it.
func (s *Server) appendTraceLines(ctx context.Context, b []byte) []byte {
	const firstName = "Traceresponse: "
	lines := s.appendTraceparent(ctx, append(b, firstName...))
	traceparent := lines[len(b)+len(firstName):]
	if len(traceparent) == 0 {
		return b
	}
	lines = append(append(lines, "\r\nServer-Timing: "+timingPrefix...), traceparent...)
	return append(lines, "\"\r\n"...)
}

func (s *Server) appendTraceparent(ctx context.Context, b []byte) []byte {
	if s.config.Traceparent == nil {
		return b
	}
	return s.config.Traceparent(ctx, b)
}

// traceID returns the trace id of ctx, or "" if there is none. A traceparent has the form VERSION-TRACE-SPAN-FLAGS.
func (s *Server) traceID(ctx context.Context) string {
	_, rest, _ := strings.Cut(string(s.appendTraceparent(ctx, nil)), "-")
	id, _, _ := strings.Cut(rest, "-")
	return id
}

const timingPrefix = `traceparent;desc="`

// serverTiming formats the trace for Server-Timing. Browsers show this header to scripts and in their network panel.
func serverTiming(traceparent string) string { return timingPrefix + traceparent + `"` }

// addHopHeaders adds the headers that name the node that coordinated the operation, and the number of hops to that
// node. Both are known only once the response starts.
func (x *exchange) addHopHeaders() {
	if x.route != RouteKey || x.server.config.Hop == nil {
		return
	}
	if coordinator, hops := x.server.config.Hop(x.ctx); coordinator != "" {
		x.addExtraHeader("Estorajed-Coordinator", coordinator)
		x.addExtraHeader("Estorajed-Hops", strconv.Itoa(hops))
	}
}

// Every response has diagnostic headers, such as the trace and the coordinator. For speed, they bypass http.Header:
// they are kept as raw text in exchange.extraHeaders, and the connection inserts them after the status line.
// http.Header is a map, and a small Go map holds eight entries. That is too few for the value's headers plus the
// diagnostic ones. The map would have to grow twice per response, which costs as much as recording all metrics for the
// request.

// addExtraHeader adds a diagnostic header to the response. The header goes into http.Header instead if x.conn is nil.
// That is the case in some tests, and for HTTP/2, where requests share a connection.
func (x *exchange) addExtraHeader(name, value string) {
	if x.conn == nil {
		x.Header()[name] = []string{value}
		return
	}
	if x.extraHeaders == nil {
		x.extraHeaders = x.extraHeadersBuf[:0]
	}
	x.extraHeaders = append(append(x.extraHeaders, name...), ": "...)
	start := len(x.extraHeaders)
	x.extraHeaders = append(x.extraHeaders, value...)
	for i, char := range x.extraHeaders[start:] {
		x.extraHeaders[start+i] = max(char, ' ') // control characters become spaces, so no line break gets in
	}
	x.extraHeaders = append(x.extraHeaders, "\r\n"...)
}

// writeResponse writes net/http's output to the client. The first write of a response begins with the status line, and
// writeResponse inserts the diagnostic headers after that line. Interim (1xx) responses are left unchanged.
func (c *conn) writeResponse(p []byte) (int, error) {
	x := c.request.Load()
	statusClassEnd := len("HTTP/1.1 1")
	if x == nil || !bytes.HasPrefix(p, []byte("HTTP/1.")) || len(p) < statusClassEnd || p[statusClassEnd-1] == '1' || len(x.extraHeaders) == 0 {
		return c.writePlaintext(p)
	}
	statusLineEnd := bytes.IndexByte(p, '\n') + 1
	c.responseBuf = slices.Grow(c.responseBuf[:0], len(p)+len(x.extraHeaders))
	c.responseBuf = append(append(append(c.responseBuf, p[:statusLineEnd]...), x.extraHeaders...), p[statusLineEnd:]...)
	x.extraHeaders = nil
	n, err := c.writePlaintext(c.responseBuf)
	return min(n, len(p)), err
}
