package api

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

func TestResponseNamesTheCoordinator(t *testing.T) {
	called := false
	keys := &memKeys{beforeWrite: func(context.Context) error {
		called = true
		return nil
	}, beforeRead: func(context.Context) error {
		called = true
		return nil
	}}
	c := testConfig(keys, new(eventRecorder))
	c.Hop = func(ctx context.Context) (string, int) {
		if !called || ctx.Value(testTraceKey{}) != testTraceparent {
			return "", 0
		}
		return "node_2", 1
	}
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		method, path, body string
		status             int
		wantHeaders        bool
	}{
		{"PUT", "/k", "value", 201, true},
		{"GET", "/k", "", 200, true},
		{"HEAD", "/k", "", 200, true},
		{"GET", "/absent", "", 404, true},
		{"DELETE", "/k", "", 204, true},
		{"PUT", "/k?consistency=none", "value", 400, false},
		{"GET", "/_reserved", "", 404, false},
	} {
		called = false
		r := httptest.NewRecorder()
		s.ServeHTTP(r, httptest.NewRequest(tc.method, tc.path, strings.NewReader(tc.body)))
		name, hops := r.Header().Get("Estorajed-Coordinator"), r.Header().Get("Estorajed-Hops")
		if r.Code != tc.status || (name == "node_2" && hops == "1") != tc.wantHeaders || (name == "") == tc.wantHeaders {
			t.Errorf("%s %s: %d, coordinator %q, hops %q; want %d, with these headers: %v", tc.method, tc.path, r.Code, name, hops, tc.status, tc.wantHeaders)
		}
	}
	keys.beforeWrite = func(context.Context) error {
		called = true
		return &register.UnknownError{Cause: register.ErrFailed}
	}
	r := httptest.NewRecorder()
	s.ServeHTTP(r, httptest.NewRequest("PUT", "/k", strings.NewReader("value")))
	if r.Code != 504 || r.Header().Get("Estorajed-Coordinator") != "node_2" {
		t.Errorf("write with unknown outcome: %d, %v; want 504 and coordinator node_2", r.Code, r.Header())
	}
}

// Headers must not leak between the responses on one connection. The test mixes errors, a 100 Continue, and values that
// themselves look like HTTP responses.
func TestResponsesHaveTheirOwnTraceAndCoordinatorHeaders(t *testing.T) {
	c := testConfig(&memKeys{}, new(eventRecorder))
	c.Hop = func(context.Context) (string, int) { return "node\r\nX-Injected: 2", 1 }
	conn, err := net.Dial("tcp", startServer(t, c))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	reader := bufio.NewReader(conn)
	fakeResponse := "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n"
	for _, tc := range []struct {
		method, header, body string
		status               int
		want                 string
	}{
		{"PUT", "Expect: 100-continue\r\n", fakeResponse + strings.Repeat("v", 100_000), 201, ""},
		{"GET", "", "", 200, fakeResponse + strings.Repeat("v", 100_000)},
		{"GET", "Range: bytes=0-9\r\n", "", 206, fakeResponse[:10]},
		{"HEAD", "", "", 200, ""},
		{"PUT", "", fakeResponse, 200, ""},
		{"GET", "", "", 200, fakeResponse},
		{"PUT", "If-None-Match: *\r\n", "v", 412, "*"},
		{"DELETE", "", "", 204, ""},
		{"GET", "", "", 404, ""},
	} {
		fmt.Fprintf(conn, "%s /k HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n%s", tc.method, tc.header, len(tc.body), tc.body)
		r := readResponse(t, reader, tc.method)
		if r.StatusCode == 100 {
			if len(r.Header) > 0 {
				t.Errorf("an interim response has headers %v, want none", r.Header)
			}
			r = readResponse(t, reader, tc.method)
		}
		if r.StatusCode != tc.status || tc.want != "*" && r.body != tc.want {
			t.Errorf("%s: %d with %d bytes, want %d with %d", tc.method, r.StatusCode, len(r.body), tc.status, len(tc.want))
		}
		for _, name := range []string{"Traceresponse", "Server-Timing", "Estorajed-Coordinator", "Estorajed-Hops"} {
			if values := r.Header[name]; len(values) != 1 {
				t.Errorf("%s: header %s is %q, want exactly one value", tc.method, name, values)
			}
		}
		if injected := r.Header.Get("X-Injected"); injected != "" {
			t.Errorf("%s: a line break in the coordinator's name injected a header", tc.method)
		}
	}
}

// A handler sees the trace headers only if they are in http.Header, and not added to the bytes on the connection.
func TestTraceHeadersGoThroughHeader(t *testing.T) {
	c := testConfig(&memKeys{}, new(eventRecorder))
	c.Metrics = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, w.Header().Get("Traceresponse")) })
	r := doRequest(t, startServer(t, c), "GET", "/metrics", nil, "")
	if r.body != testTraceparent || r.Header.Get("Traceresponse") != testTraceparent {
		t.Errorf("the handler saw the trace %q and the client %q, want %q for both", r.body, r.Header.Get("Traceresponse"), testTraceparent)
	}
}
