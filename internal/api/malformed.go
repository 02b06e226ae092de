package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// replaceCannedResponse builds a JSON error for a request that net/http could not read. It replaces net/http's canned
// response. The first line of the canned response holds the status, sometimes followed by a colon and a description of
// the problem.
func (s *Server) replaceCannedResponse(client net.Addr, canned []byte) []byte {
	status, detail, ok := parseCannedStatus(canned)
	if !ok {
		return canned
	}
	return s.refuseMalformed(client, status, s.malformedText(status, detail))
}

// refuseMalformed returns the response to input that is not a valid request, and reports the refusal.
func (s *Server) refuseMalformed(client net.Addr, status int, text string) []byte {
	began := time.Now()
	r := &http.Request{URL: &url.URL{}, Header: http.Header{}}
	if client != nil {
		r.RemoteAddr = client.String()
	}
	ctx := s.config.Events.started(context.Background(), r, RouteMalformed)
	s.config.Events.rejected(ctx, ReasonMalformed)
	// Encoding two strings cannot fail.
	body, _ := json.Marshal(errorBody{Error: text, TraceID: s.traceID(ctx)})
	h := http.Header{"Date": {time.Now().UTC().Format(http.TimeFormat)}, "Content-Type": {"application/json"}}
	s.setTraceHeaders(ctx, h, new(traceHeaders))
	response := malformedResponse(status, h, append(body, '\n'))
	s.config.Events.finished(ctx, Summary{
		Route: RouteMalformed, Method: MethodOther, Status: status, BytesOut: int64(len(body) + 1), Elapsed: time.Since(began),
	})
	return response
}

// parseCannedStatus parses the status line of net/http's canned response, for example "HTTP/1.1 400 Bad Request:
// missing required Host header\r\n...".
func parseCannedStatus(canned []byte) (status int, detail string, ok bool) {
	line, _, ok := bytes.Cut(canned, []byte("\r\n"))
	if !ok || !bytes.HasPrefix(line, []byte("HTTP/1.")) {
		return 0, "", false
	}
	_, rest, _ := bytes.Cut(line, []byte(" "))
	code, text, _ := bytes.Cut(rest, []byte(" "))
	status, err := strconv.Atoi(string(code))
	if err != nil || status < 400 || status > 599 {
		return 0, "", false
	}
	_, detail, _ = strings.Cut(string(text), ": ")
	return status, detail, true
}

func (s *Server) malformedText(status int, detail string) string {
	const nothingDone = "; nothing was done"
	switch status {
	case http.StatusBadRequest:
		text := "the request line or a header is malformed"
		if detail != "" {
			text = "malformed request: " + detail
		}
		return text + "; in a path, a percent sign must be followed by two hexadecimal digits" +
			" (%25 stands for a percent sign itself, %20 for a space)" + nothingDone
	case http.StatusRequestHeaderFieldsTooLarge:
		return fmt.Sprintf("request line and headers are longer than %d bytes, the maximum allowed", s.limits.HeaderBytes) + nothingDone
	case http.StatusNotImplemented:
		return "the transfer encoding is not known: send the body chunked, or with its Content-Length" + nothingDone
	case http.StatusExpectationFailed:
		return "unknown expectation: the Expect header supports only 100-continue" + nothingDone
	case http.StatusHTTPVersionNotSupported:
		return "the protocol version is not known: use HTTP/1.1" + nothingDone
	}
	return strings.ToLower(http.StatusText(status)) + nothingDone
}

func malformedResponse(status int, h http.Header, body []byte) []byte {
	var b bytes.Buffer
	_ = (&http.Response{
		StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Close: true, Header: h,
		ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
	}).Write(&b) // writing to a buffer cannot fail
	return b.Bytes()
}
