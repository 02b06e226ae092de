package api

import (
	"bytes"
	"strconv"
	"sync"
)

func (x *exchange) writeTrace() {
	if x.server.config.Trace == nil {
		return
	}
	var parent string
	parent, x.traceID = x.server.config.Trace(x.ctx)
	switch {
	case parent == "":
	case x.conn == nil:
		x.headerLine("Traceresponse", parent)
		x.headerLine("Server-Timing", serverTiming(parent))
	default:
		x.lines = appendTraceLines(x.linesBuffer[:0], parent)
	}
}

// appendTraceLines appends the Traceresponse and Server-Timing headers. The traceparent needs no escaping, because this
// node formatted it.
func appendTraceLines(b []byte, traceparent string) []byte {
	b = append(append(b, "Traceresponse: "...), traceparent...)
	b = append(append(b, "\r\nServer-Timing: "+timingPrefix...), traceparent...)
	return append(b, "\"\r\n"...)
}

const timingPrefix = `traceparent;desc="`

// serverTiming formats the trace for Server-Timing. Browsers show this header to scripts and in their network panel.
func serverTiming(traceparent string) string { return timingPrefix + traceparent + `"` }

// writeHop adds the headers that name the operation's coordinator and the number of hops to it. Neither is known until
// the response starts.
func (x *exchange) writeHop() {
	if x.route != RouteKey || x.server.config.Hop == nil {
		return
	}
	if coordinator, hops := x.server.config.Hop(x.ctx); coordinator != "" {
		x.headerLine("Estorajed-Coordinator", coordinator)
		x.headerLine("Estorajed-Hops", strconv.Itoa(hops))
	}
}

// Every response has diagnostic headers, such as the trace and the coordinator. For speed, they bypass http.Header:
// they are kept as raw text in exchange.lines, and the connection inserts them after the status line. If http.Header
// held them as well as the value's headers, it would exceed eight entries, the capacity of a small Go map. The map
// would have to grow twice per response, which costs as much as recording all metrics for the request.

// headerLine adds a diagnostic header to the response. If the request has no connection of its own (HTTP/2, and some
// tests), the header goes into http.Header instead.
func (x *exchange) headerLine(name, value string) {
	if x.conn == nil {
		x.Header()[name] = []string{value}
		return
	}
	if x.lines == nil {
		x.lines = x.linesBuffer[:0]
	}
	x.lines = append(append(x.lines, name...), ": "...)
	start := len(x.lines)
	x.lines = append(x.lines, value...)
	for i, char := range x.lines[start:] {
		x.lines[start+i] = max(char, ' ') // control characters become spaces, so no line break gets in
	}
	x.lines = append(x.lines, "\r\n"...)
}

// respond writes net/http's output to the client. The first write of a response begins with the status line; respond
// inserts the diagnostic headers after that line.
func (c *conn) respond(p []byte) (int, error) {
	x := c.request.Load()
	interim := len("HTTP/1.1 1")
	if x == nil || !bytes.HasPrefix(p, []byte("HTTP/1.")) || len(p) < interim || p[interim-1] == '1' || len(x.lines) == 0 {
		return c.send(p)
	}
	at := bytes.IndexByte(p, '\n') + 1
	whole := joined.Get().(*[]byte)
	defer joined.Put(whole)
	*whole = append(append(append((*whole)[:0], p[:at]...), x.lines...), p[at:]...)
	x.lines = nil
	n, err := c.send(*whole)
	return min(n, len(p)), err
}

// joined is a pool of buffers for conn.respond. Each buffer grows to the size of one write by net/http: the response
// header plus 4 KiB.
var joined = sync.Pool{New: func() any { return new([]byte) }}
