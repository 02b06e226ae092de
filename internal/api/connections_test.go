package api

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// dialAndSend opens a connection and sends text on it.
func dialAndSend(t *testing.T, addr, text string) *bufio.Reader {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	fmt.Fprint(conn, text)
	return bufio.NewReader(conn)
}

// wantResponse reads one response, checks its status, and returns it with its body.
func wantResponse(t *testing.T, what string, conn *bufio.Reader, status int) (*http.Response, string) {
	t.Helper()
	resp, err := http.ReadResponse(conn, nil)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != status {
		t.Fatalf("%s: %s %s, want %d", what, resp.Status, body, status)
	}
	return resp, string(body)
}

func TestProbesAreAnsweredAtTheLimitOfConnections(t *testing.T) {
	t.Parallel()
	const (
		get    = "GET /k HTTP/1.1\r\nHost: x\r\n\r\n"
		probe  = "GET /_ready HTTP/1.1\r\nHost: x\r\n\r\n"
		upload = "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n" // its body never comes
	)
	c := testConfig(&memKeys{}, nil)
	c.Limits.Connections, c.Limits.HeaderTimeout = 2, time.Minute
	addr := startServer(t, c)
	for range 2 {
		if resp, _ := wantResponse(t, "within the limit", dialAndSend(t, addr, get), http.StatusNotFound); resp.Close {
			t.Error("a connection within the limit is closed")
		}
	}
	for range 2 { // half of the spare slots
		wantResponse(t, "an upload beyond the limit", dialAndSend(t, addr, upload), http.StatusContinue)
	}
	wantResponse(t, "a key, when only slots for probes are left", dialAndSend(t, addr, get), http.StatusTooManyRequests)
	for range 3 {
		dialAndSend(t, addr, "") // silent clients fill those slots too
	}
	if resp, _ := wantResponse(t, "a probe", dialAndSend(t, addr, probe), http.StatusOK); !resp.Close {
		t.Error("a connection beyond the limit stays open")
	}
}

func TestSlowHeaderGets408(t *testing.T) {
	t.Parallel()
	c := testConfig(&memKeys{}, nil)
	c.Limits.HeaderTimeout, c.Limits.IdleTimeout = 500*time.Millisecond, 2*time.Second
	addr := startServer(t, c)
	conns := map[string]*bufio.Reader{}
	for _, text := range []string{"G", "GET /k HT", "GET /k HTTP/1.1\r\n", "GET /k HTTP/1.1\r\nHos", "GET /k HTTP/1.1\r\nHost: x\r\n"} {
		conns[text] = dialAndSend(t, addr, text)
	}
	silent := dialAndSend(t, addr, "")
	conns["a second request"] = dialAndSend(t, addr, "GET /k HTTP/1.1\r\nHost: x\r\n\r\nGET /k HT")
	wantResponse(t, "the first request", conns["a second request"], http.StatusNotFound)
	for name, conn := range conns {
		if _, body := wantResponse(t, name, conn, http.StatusRequestTimeout); !strings.Contains(body, "did not arrive within 500ms") {
			t.Errorf("%q: the body %s does not name the cause", name, body)
		}
		if rest, _ := io.ReadAll(conn); len(rest) > 0 {
			t.Errorf("%q: after the 408 came %q", name, rest)
		}
	}
	if got, err := io.ReadAll(silent); len(got) > 0 || err != nil {
		t.Errorf("a client that sent nothing got %q, %v; want a closed connection", got, err)
	}
}

// A balancer pools connections that it has opened but not needed. A write on one that is being closed gets 502.
func TestUnusedConnectionStaysOpenLikeAnIdleOne(t *testing.T) {
	t.Parallel()
	c := testConfig(&memKeys{}, nil)
	c.Limits.HeaderTimeout = 200 * time.Millisecond
	addr := startServer(t, c)
	unused, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer unused.Close()
	for range 2 { // the time for a header passes
		wantResponse(t, "a slow header", dialAndSend(t, addr, "G"), http.StatusRequestTimeout)
	}
	io.WriteString(unused, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
	wantResponse(t, "the first request", bufio.NewReader(unused), http.StatusNotFound)
}
