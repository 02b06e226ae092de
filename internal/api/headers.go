package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"
)

// timingPrefix begins the trace in Server-Timing. Browsers show this header to scripts and in their network panel.
const timingPrefix = `traceparent;desc="`

// traceHeaders is the memory for one response's trace headers. It is part of an exchange, which saves allocations.
type traceHeaders struct {
	text   [80]byte // holds timingPrefix, a traceparent and a quote
	values [2]string
}

// setTraceHeaders sets Traceresponse and Server-Timing in h, if ctx has a trace.
func (s *Server) setTraceHeaders(ctx context.Context, h http.Header, mem *traceHeaders) {
	b := s.appendTraceparent(ctx, append(mem.text[:0], timingPrefix...))
	if len(b) == len(timingPrefix) {
		return
	}
	timing := string(append(b, '"'))
	mem.values = [2]string{timing[len(timingPrefix):len(b)], timing}
	h["Traceresponse"], h["Server-Timing"] = mem.values[0:1:1], mem.values[1:2:2]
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

// addHopHeaders adds the headers that name the node that coordinated the operation, and the number of hops to that
// node. Both are known only once the response starts.
func (x *exchange) addHopHeaders() {
	if x.key == "" {
		return
	}
	if coordinator, hops := x.server.config.Hop(x.ctx); coordinator != "" {
		h, values := x.Header(), []string{coordinator, strconv.Itoa(hops)}
		h["Estorajed-Coordinator"], h["Estorajed-Hops"] = values[0:1:1], values[1:2:2]
	}
}
