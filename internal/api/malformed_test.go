package api

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// The answer is the one that a bare net/http server gives; a 400 without a reason also lists the usual causes. The
// metrics and the log still learn of it.
func TestMalformedRequestsAreReportedButNotRewritten(t *testing.T) {
	const host = " HTTP/1.1\r\nHost: x\r\n\r\n"
	bare := httptest.NewUnstartedServer(http.NotFoundHandler())
	bare.Config.MaxHeaderBytes = defaultHeaderBytes
	bare.Start()
	t.Cleanup(bare.Close)
	for _, tc := range []struct {
		name, text string
		status     int
	}{
		{"bad escape", "GET /%zz" + host, 400},
		{"truncated escape", "GET /100%" + host, 400},
		{"bad escape of an upload", "PUT /%zz HTTP/1.1\r\nHost: x\r\nContent-Length: 300000\r\n\r\n" + strings.Repeat("x", 300000), 400},
		{"a space in the path", "GET /a b" + host, 400},
		{"a control character", "GET /a\x01b" + host, 400},
		{"no path", "GET" + host, 400},
		{"no method", " /k" + host, 400},
		{"a path without a slash", "GET k" + host, 400},
		{"noise", "\x16\x03\x01\x02\r\n\r\n", 400},
		{"no host", "GET /k HTTP/1.1\r\n\r\n", 400},
		{"two hosts", "GET /k HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400},
		{"a bad header", "GET /k HTTP/1.1\r\nHost: x\r\nno colon\r\n\r\n", 400},
		{"a bad header name", "GET /k HTTP/1.1\r\nHost: x\r\na b: c\r\n\r\n", 400},
		{"a bad length", "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: +3\r\n\r\nabc", 400},
		{"two lengths", "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\nabcd", 400},
		{"a long header", "GET /k HTTP/1.1\r\nHost: x\r\nX: " + strings.Repeat("x", 32<<10) + "\r\n\r\n", 431},
		{"a long path", "GET /" + strings.Repeat("x", 32<<10) + host, 431},
		{"many headers", "GET /k HTTP/1.1\r\nHost: x\r\n" + strings.Repeat("X: y\r\n", 5000) + "\r\n", 431},
		{"unknown transfer encoding", "PUT /k HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip\r\n\r\n", 501},
		{"unknown version", "GET /k HTTP/3.0\r\nHost: x\r\n\r\n", 505},
		{"unknown expectation", "PUT /k HTTP/1.1\r\nHost: x\r\nExpect: a miracle\r\nContent-Length: 5\r\n\r\n", 417},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			events := new(eventRecorder)
			addr := startServer(t, testConfig(&memKeys{}, events))
			r := sendRaw(t, addr, "GET", tc.text)
			if r.StatusCode != tc.status || !r.Close {
				t.Errorf("%.60q = %d %v, want %d", tc.text, r.StatusCode, r.Header, tc.status)
			}
			// A bare server may reset the connection while a long request is still being sent.
			short := strings.TrimRight(tc.text, "x")
			if want := sendRaw(t, bare.Listener.Addr().String(), "GET", short); r.Status != want.Status || !strings.HasPrefix(r.body, want.body) || len(r.Header) != len(want.Header) {
				t.Errorf("%.60q = %s %v %q, want net/http's %s %v %q", tc.text, r.Status, r.Header, r.body, want.Status, want.Header, want.body)
			}
			s := events.waitFinished(t, 1)
			if s.Route != RouteMalformed || s.Status != tc.status || s.BytesOut != int64(len(r.body)) || events.started[0] != RouteMalformed {
				t.Errorf("request summary %+v, want RouteMalformed, status %d and %d bytes out", s, tc.status, len(r.body))
			}
			if len(events.rejected) != 1 || events.rejected[0] != ReasonMalformed {
				t.Errorf("rejection reasons %v, want only ReasonMalformed", events.rejected)
			}
		})
	}
}

func TestCarriageReturnAfterATokenIsNamed(t *testing.T) {
	addr := startServer(t, testConfig(&memKeys{}, nil))
	r := sendRaw(t, addr, "GET", "GET /k HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer x\r\r\n\r\n")
	if r.StatusCode != 400 || !strings.Contains(r.body, "carriage return") {
		t.Errorf("got %d %q, want a 400 that names the carriage return", r.StatusCode, r.body)
	}
}

func TestValueThatLooksLikeAnErrorResponseIsServedUnchanged(t *testing.T) {
	canned := "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n400 Bad Request"
	// The value repeats one of net/http's built-in error responses. The loop tries every offset, so some write to the
	// connection starts exactly like that response.
	value := strings.Repeat(canned, 3*chunkBytes/len(canned))
	addr := startServer(t, testConfig(&memKeys{}, nil))
	doRequest(t, addr, "PUT", "/k", nil, value)
	for offset := range int64(len(canned)) {
		r := doRequest(t, addr, "GET", "/k", headers("Range", fmt.Sprintf("bytes=%d-", offset)), "")
		if r.StatusCode != 206 || r.body != value[offset:] {
			t.Fatalf("GET from byte %d = %d with %d bytes, want %d", offset, r.StatusCode, len(r.body), len(value)-int(offset))
		}
	}
}

// HTTP/1.0 has no chunks, so the end of a body without a length is unknown. net/http treats such a body as empty. The
// server must refuse the request, rather than store an empty value.
func TestHTTP10BodyNeedsContentLength(t *testing.T) {
	for _, tc := range []struct {
		method, header, body string
		status               int
		want                 string
	}{
		{"PUT", "", "new value", 411, "precious"},
		{"POST", "Connection: keep-alive\r\n", "new value", 411, "precious"},
		{"PUT", "Transfer-Encoding: chunked\r\n", "3\r\nnew\r\n0\r\n\r\n", 411, "precious"},
		{"PUT", "", "", 411, "precious"},
		{"PUT", "", strings.Repeat("x", 200_000), 411, "precious"},
		{"PUT", "Content-Length: 3\r\n", "new", 200, "new"},
		{"PUT", "Content-Length: 0\r\n", "", 200, ""},
		{"PUT", "Content-Length: 3\r\nExpect: 100-continue\r\n", "new", 200, "new"},
	} {
		keys := &memKeys{}
		addr := startServer(t, testConfig(keys, new(eventRecorder)))
		doRequest(t, addr, "PUT", "/k", nil, "precious")
		r := sendRaw(t, addr, tc.method, tc.method+" /k HTTP/1.0\r\n"+tc.header+"\r\n"+tc.body)
		if v, _ := keys.get("k"); r.StatusCode != tc.status || v != tc.want {
			t.Errorf("%s with %q and %d bytes = %d, and the key holds %q; want %d, %q", tc.method, tc.header, len(tc.body), r.StatusCode, v, tc.status, tc.want)
		}
		if tc.status == 411 {
			expectErrorBody(t, r, "needs a Content-Length")
		}
	}
}

func TestHTTP10KeepsConnectionsThatAskForIt(t *testing.T) {
	addr := startServer(t, testConfig(&memKeys{}, nil))
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	reader := bufio.NewReader(conn)
	for _, tc := range []struct {
		method, header, body string
		status               int
		want                 string
	}{
		{"PUT", "Content-Length: 3\r\n", "new", 201, ""},
		{"GET", "", "", 200, "new"},
		{"GET", "Range: bytes=1-\r\n", "", 206, "ew"},
		{"DELETE", "", "", 204, ""},
		{"GET", "", "", 404, ""},
	} {
		fmt.Fprintf(conn, "%s /k HTTP/1.0\r\nConnection: keep-alive\r\n%s\r\n%s", tc.method, tc.header, tc.body)
		if r := readResponse(t, reader, tc.method); r.StatusCode != tc.status || r.body != tc.want || r.TransferEncoding != nil {
			t.Errorf("%s = %d %q, want %d %q", tc.method, r.StatusCode, r.body, tc.status, tc.want)
		}
	}
}

func TestEmptyLinesBeforeRequestAreIgnored(t *testing.T) {
	for _, prefix := range []string{"\r\n", "\n", "\r\n\r\n\r\n"} {
		addr := startServer(t, testConfig(&memKeys{}, nil))
		r := sendRaw(t, addr, "PUT", prefix+"PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: 6\r\n\r\n\r\nv\r\n\n")
		if r.StatusCode != 201 {
			t.Errorf("PUT after %q = %d %s", prefix, r.StatusCode, r.body)
		}
		if r := doRequest(t, addr, "GET", "/k", nil, ""); r.body != "\r\nv\r\n\n" {
			t.Errorf("the value is %q, want its empty lines preserved", r.body)
		}
	}
}

// Scripts search for "ETag", as packaging/docs/use/http.md and the RFC spell it. Go's canonical spelling would be "Etag".
func TestETagHeaderSpelling(t *testing.T) {
	addr := startServer(t, testConfig(&memKeys{}, nil))
	for _, request := range []string{
		"PUT /k HTTP/1.1\r\nContent-Length: 0\r\n", "GET /k HTTP/1.1\r\n", "HEAD /k HTTP/1.1\r\n", "GET /k HTTP/1.1\r\nIf-None-Match: *\r\n",
	} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		fmt.Fprint(conn, request+"Host: x\r\nConnection: close\r\n\r\n")
		if resp, err := io.ReadAll(conn); err != nil || !strings.Contains(string(resp), "\r\nETag: \"1-1\"\r\n") || strings.Contains(string(resp), "Etag") {
			t.Errorf("%q got the response %q, %v; want a header spelled ETag", request, resp, err)
		}
	}
}

func TestPipelinedRequestsAreAnsweredInOrder(t *testing.T) {
	addr := startServer(t, testConfig(&memKeys{}, new(eventRecorder)))
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	fmt.Fprint(conn, "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv"+
		"GET /k HTTP/1.1\r\nHost: x\r\n\r\n"+
		"HEAD /k HTTP/1.1\r\nHost: x\r\n\r\n"+
		"HEAD /_none HTTP/1.1\r\nHost: x\r\n\r\n"+
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n"+
		"DELETE /k HTTP/1.1\r\nHost: x\r\n\r\n"+
		"GET /k HTTP/1.1\r\nHost: x\r\n\r\n"+
		"GET /%zz HTTP/1.1\r\nHost: x\r\n\r\n"+
		"GET /never HTTP/1.1\r\nHost: x\r\n\r\n")
	reader := bufio.NewReader(conn)
	for i, want := range []struct {
		method string
		status int
		body   string
	}{
		{"PUT", 201, ""},
		{"GET", 200, "v"},
		{"HEAD", 200, ""},
		{"HEAD", 404, ""},
		{"GET", 400, "*"},
		{"DELETE", 204, ""},
		{"GET", 404, ""},
		{"GET", 400, "400 Bad Request"},
	} {
		r := readResponse(t, reader, want.method)
		if r.StatusCode != want.status || want.body != "*" && strings.Split(r.body, ": ")[0] != want.body {
			t.Errorf("response %d is %d %q, want %d %q", i, r.StatusCode, r.body, want.status, want.body)
		}
		if want.body == "*" {
			expectErrorBody(t, r, "")
		}
	}
	if _, err := reader.ReadByte(); err == nil {
		t.Error("the server kept responding after a malformed request; want the connection closed")
	}
}
