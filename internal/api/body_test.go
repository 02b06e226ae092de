package api

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

func upload(t *testing.T, addr, body, header string, chunked bool) response {
	t.Helper()
	if !chunked {
		return sendRaw(t, addr, "PUT", fmt.Sprintf("PUT /k HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n%s", header, len(body), body))
	}
	chunks := "0\r\n\r\n"
	if body != "" {
		chunks = fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
	}
	return sendRaw(t, addr, "PUT", "PUT /k HTTP/1.1\r\nHost: x\r\n"+header+"Transfer-Encoding: chunked\r\n\r\n"+chunks)
}

func TestOversizedBodyIsNotStored(t *testing.T) {
	for _, tc := range []struct {
		length, limit int
		chunked       bool
		status        int
	}{
		{10, 10, false, 201},
		{10, 10, true, 201},
		{11, 10, false, 413},
		{11, 10, true, 413},
		{1 << 20, 10, false, 413},
		{1 << 20, 10, true, 413},
	} {
		keys := &memKeys{}
		c := testConfig(keys, new(eventRecorder))
		c.MaxValueSize = int64(tc.limit)
		addr := startServer(t, c)
		r := upload(t, addr, strings.Repeat("x", tc.length), "", tc.chunked)
		if r.StatusCode != tc.status {
			t.Errorf("%d bytes, limit %d, chunked %v = %d, want %d", tc.length, tc.limit, tc.chunked, r.StatusCode, tc.status)
		}
		if _, exists := keys.get("k"); exists != (tc.status == 201) {
			t.Errorf("%d bytes, limit %d: stored %v", tc.length, tc.limit, exists)
		}
		if tc.status == 413 {
			expectErrorBody(t, r, "longer than 10 bytes")
		}
	}
}

func TestTruncatedBodyIsNotStored(t *testing.T) {
	for _, text := range []string{
		"PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n12345",
		"PUT /k HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n12345\r\n",
		"PUT /k HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nwhat\r\n",
	} {
		keys, events := &memKeys{}, new(eventRecorder)
		addr := startServer(t, testConfig(keys, events))
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := io.WriteString(c, text); err != nil {
			t.Fatal(err)
		}
		if err := c.(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		r := readResponse(t, bufio.NewReader(c), "PUT")
		if r.StatusCode != 400 {
			t.Errorf("%q = %d, want 400", text, r.StatusCode)
		}
		expectErrorBody(t, r, "nothing was stored")
		if s := events.waitFinished(t, 1); s.Status != 400 {
			t.Errorf("%q: request summary %+v, want status 400", text, s)
		}
		if v, exists := keys.get("k"); exists {
			t.Errorf("%q stored %q, want nothing stored", text, v)
		}
	}
}

func TestClientDisconnectIsNotAFailure(t *testing.T) {
	entered := make(chan bool)
	keys, events := &memKeys{}, new(eventRecorder)
	keys.beforeRead = func(ctx context.Context) error {
		close(entered)
		<-ctx.Done()
		return ctx.Err()
	}
	addr := startServer(t, testConfig(keys, events))
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(c, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
	<-entered
	c.Close()
	if s := events.waitFinished(t, 1); s.Status != StatusClientGone || len(events.failed) > 0 {
		t.Errorf("request summary %+v, failures %v; want StatusClientGone and no failures", s, events.failed)
	}
}

func Test100ContinueIsSentOnlyForAcceptableBodies(t *testing.T) {
	full := func(int64) error { return register.ErrFull }
	for _, tc := range []struct {
		name, path, header string
		length             int
		writable           func(int64) error
		status             int // the final status; only a success is preceded by 100 Continue
	}{
		{"acceptable body", "/new", "", 5, nil, 201},
		{"condition holds", "/new", "If-None-Match: *\r\n", 5, nil, 201},
		{"condition does not hold", "/there", "If-None-Match: *\r\n", 5, nil, 412},
		{"condition is malformed", "/new", "If-Match: x\r\n", 5, nil, 400},
		{"reserved", "/_x", "", 5, nil, 400},
		{"empty key", "/", "", 5, nil, 400},
		{"too long", "/new", "", 101, nil, 413},
		{"full disk", "/new", "", 5, full, 507},
		{"failed disk", "/new", "", 5, func(int64) error { return register.ErrFailed }, 503},
		{"bad digest header", "/new", "Content-Digest: x=1\r\n", 5, nil, 400},
		{"partial upload", "/new", "Content-Range: bytes 0-4/10\r\n", 5, nil, 400},
		{"bad query", "/new?consistency=no", "", 5, nil, 400},
	} {
		t.Run(tc.name, func(t *testing.T) {
			keys := &memKeys{}
			c := testConfig(keys, new(eventRecorder))
			c.MaxValueSize = 100
			addr := startServer(t, c)
			doRequest(t, addr, "PUT", "/there", nil, "old")
			if tc.writable != nil {
				c.Writable = tc.writable
			}
			addr = startServer(t, c)

			conn, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			fmt.Fprintf(conn, "PUT %s HTTP/1.1\r\nHost: x\r\n%sExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", tc.path, tc.header, tc.length)
			reader := bufio.NewReader(conn)
			r := readResponse(t, reader, "PUT")
			if tc.status != 201 {
				if r.StatusCode != tc.status || !r.Close {
					t.Errorf("the first response is %d %s (close %v), want %d", r.StatusCode, r.body, r.Close, tc.status)
				}
				expectErrorBody(t, r, "")
				return
			}
			if r.StatusCode != 100 {
				t.Fatalf("the first response is %d %s, want 100", r.StatusCode, r.body)
			}
			fmt.Fprint(conn, strings.Repeat("v", tc.length))
			if r := readResponse(t, reader, "PUT"); r.StatusCode != 201 {
				t.Errorf("the second response is %d %s, want 201", r.StatusCode, r.body)
			}
		})
	}
}

func TestFullDiskStillServesReadsAndDeletes(t *testing.T) {
	keys := &memKeys{}
	c := testConfig(keys, nil)
	callHandler(newTestServer(t, c), "PUT", "/k", nil, strings.NewReader("v"))
	c.Writable = func(int64) error { return register.ErrFull }
	s := newTestServer(t, c)
	for _, tc := range []struct {
		method string
		status int
	}{{"PUT", 507}, {"GET", 200}, {"HEAD", 200}, {"DELETE", 204}} {
		if r := callHandler(s, tc.method, "/k", nil, bytes.NewReader([]byte("w"))); r.Code != tc.status {
			t.Errorf("%s on a full disk = %d, want %d", tc.method, r.Code, tc.status)
		}
	}
}
