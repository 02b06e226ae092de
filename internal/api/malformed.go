package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// reportMalformed reports input that is not a valid request, and so reaches no handler. respond sends the response, and
// returns the length of its body.
func (s *Server) reportMalformed(client net.Addr, status int, reason string, respond func(ctx context.Context) (bodyBytes int)) {
	began := time.Now()
	r := &http.Request{URL: &url.URL{}, Header: http.Header{}}
	if client != nil {
		r.RemoteAddr = client.String()
	}
	ctx := s.config.Events.started(context.Background(), r, RouteMalformed)
	s.config.Events.rejected(ctx, reason)
	bodyBytes := respond(ctx)
	s.config.Events.finished(ctx, Summary{
		Route: RouteMalformed, Method: MethodOther, Status: status, BytesOut: int64(bodyBytes), Elapsed: time.Since(began),
	})
}

// reportUnreadable reports a request that net/http could not read, and has answered by itself.
func (s *Server) reportUnreadable(client net.Addr, status, bodyBytes int) {
	s.reportMalformed(client, status, ReasonMalformed, func(context.Context) int { return bodyBytes })
}

// refusePlainText answers plain HTTP on the TLS port with a 400 that tells the client to use HTTPS. net/http never sees
// such a connection.
func (s *Server) refusePlainText(c net.Conn) {
	s.refuseUnread(c, c.RemoteAddr(), errcode.TLSRequired, "this port speaks TLS: write https:// instead of http://; nothing was done")
}

// refuseSlowHeader answers a request whose header has not arrived within Limits.HeaderTimeout.
func (s *Server) refuseSlowHeader(w io.Writer, client net.Addr) {
	text := fmt.Sprintf("the request's header did not arrive within %v; nothing was done", s.limits.HeaderTimeout)
	s.refuseUnread(w, client, errcode.ClientStalled, text)
}

// refuseUnread writes an error response for a request that reaches no handler.
func (s *Server) refuseUnread(c io.Writer, client net.Addr, code errcode.Code, text string) {
	s.reportMalformed(client, code.Status(), rejections[code], func(ctx context.Context) int {
		// Encoding strings cannot fail.
		body, _ := json.Marshal(errcode.Body{Error: text, Code: code, TraceID: s.traceID(ctx)})
		body = append(body, '\n')
		resp := &http.Response{
			StatusCode: code.Status(), ProtoMajor: 1, ProtoMinor: 1, Close: true,
			Header:        http.Header{"Date": {time.Now().UTC().Format(http.TimeFormat)}, "Content-Type": {"application/json"}},
			ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
		}
		s.setTraceHeaders(ctx, resp.Header, new(traceHeaders))
		w := bufio.NewWriter(c)
		_ = resp.Write(w)
		_ = w.Flush() // fails only if the client has gone
		return len(body)
	})
}
