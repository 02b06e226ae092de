package api

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
)

// configWithTokens returns a configuration that enables all endpoints and accepts the given tokens. It also returns the
// Authorization header for each token, by token name.
func configWithTokens(t *testing.T, events *eventRecorder, tokens ...token.Token) (c Config, bearer map[string]http.Header) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	bearer = map[string]http.Header{}
	for _, entry := range tokens {
		secret, err := token.Add(path, entry)
		if err != nil {
			t.Fatal(err)
		}
		bearer[entry.Name] = headers("Authorization", "Bearer "+secret)
	}
	c = testConfig(&memKeys{}, events)
	var err error
	if c.Tokens, err = token.Open(path); err != nil {
		t.Fatal(err)
	}
	return c, bearer
}

func TestTokenDecidesWhatARequestMayDo(t *testing.T) {
	c, bearer := configWithTokens(t, new(eventRecorder),
		token.Token{Name: "reader", Read: token.Prefixes{""}},
		token.Token{Name: "shop", Read: token.Prefixes{"orders/", "a b"}, Write: token.Prefixes{"orders/"}},
		token.Token{Name: "prometheus", Metrics: true},
		token.Token{Name: "ops", Admin: true},
	)
	s := newTestServer(t, c)
	const noToken = ""
	for _, tc := range []struct {
		method, path string
		want         map[string]int // expected status, by token name
	}{
		{"GET", "/_health", map[string]int{noToken: 200, "shop": 200}},
		{"GET", "/_ready", map[string]int{noToken: 200}},
		{"OPTIONS", "/", map[string]int{noToken: 200}},
		{"GET", "/orders/1", map[string]int{noToken: 401, "reader": 404, "shop": 404, "prometheus": 403, "ops": 403}},
		{"GET", "/orders%2F1", map[string]int{"shop": 404}},
		{"GET", "/a%20b", map[string]int{"shop": 404}},
		{"HEAD", "/orders/1", map[string]int{noToken: 401, "reader": 404, "shop": 404, "prometheus": 403}},
		{"PUT", "/orders/1", map[string]int{noToken: 401, "reader": 403, "shop": 201, "ops": 403}},
		{"GET", "/orders/1", map[string]int{noToken: 401, "reader": 200, "prometheus": 403}},
		{"POST", "/orders/2", map[string]int{noToken: 401, "reader": 403, "shop": 201}},
		{"DELETE", "/orders/2", map[string]int{noToken: 401, "reader": 403, "shop": 204}},
		{"GET", "/orders", map[string]int{"reader": 404, "shop": 403}},
		{"GET", "//orders/1", map[string]int{"reader": 404, "shop": 403}},
		{"PUT", "/Orders/1", map[string]int{"shop": 403}},
		{"PATCH", "/orders/1?ttl=1h", map[string]int{noToken: 401, "reader": 403, "shop": 200, "ops": 403}},
		{"PATCH", "/other?ttl=1h", map[string]int{"shop": 403}},
		{"TRACE", "/orders/1", map[string]int{noToken: 401, "shop": 405}},
		{"OPTIONS", "/orders/1", map[string]int{noToken: 401, "ops": 200}},
		{"GET", "/", map[string]int{noToken: 401, "shop": 400}},
		{"GET", "/_nodes/orders/1", map[string]int{noToken: 401, "reader": 200, "shop": 200, "ops": 403}},
		{"GET", "/_nodes/x", map[string]int{noToken: 401, "reader": 200, "shop": 403}},
		{"GET", "/_nodes/", map[string]int{noToken: 401, "shop": 400}},
		{"GET", "/metrics", map[string]int{noToken: 401, "reader": 200, "shop": 403, "prometheus": 200, "ops": 200}},
		{"GET", "/_cluster_status", map[string]int{noToken: 401, "reader": 200, "shop": 200, "prometheus": 200, "ops": 200}},
		{"GET", "/_nodes_discovery", map[string]int{noToken: 401, "shop": 200}},
		{"GET", "/_nodes_discovery_plain", map[string]int{noToken: 401, "shop": 200}},
		{"GET", "/_none", map[string]int{noToken: 401, "shop": 404}},
		{"PUT", "/_none", map[string]int{noToken: 401, "shop": 400}},
		{"DELETE", "/_nodes/delete/n1", map[string]int{noToken: 401, "reader": 403, "shop": 403, "prometheus": 403, "ops": 202}},
	} {
		for token, want := range tc.want {
			if r := callHandler(s, tc.method, tc.path, bearer[token], nil); r.Code != want {
				t.Errorf("%s %s with %q = %d %s, want %d", tc.method, tc.path, token, r.Code, r.Body, want)
			}
		}
	}
	c.OpenMetrics = true
	if r := callHandler(newTestServer(t, c), "GET", "/metrics", nil, nil); r.Code != 200 {
		t.Errorf("GET /metrics with OpenMetrics and no token = %d %s, want 200", r.Code, r.Body)
	}
}

func TestRefusalsNameWhatIsMissing(t *testing.T) {
	events := new(eventRecorder)
	c, bearer := configWithTokens(t, events, token.Token{Name: "shop", Read: token.Prefixes{"orders/", "a\"\n"}})
	addr := startServer(t, c)
	for _, tc := range []struct {
		method, path string
		header       http.Header
		status       int
		text         string
	}{
		{"GET", "/k", nil, 401, "send the header 'Authorization: Bearer TOKEN'; nothing was done"},
		{"GET", "/k", headers("Authorization", "Digest eDp5"), 401, "a token is needed"},
		{"GET", "/k", bearer["shop"], 403, `the token shop may only read keys that begin with \"orders/\" or \"a\\\"\\n\"; nothing was done`},
		{"PUT", "/orders/1", bearer["shop"], 403, "the token shop lacks the scope write"},
		{"GET", "/metrics", bearer["shop"], 403, "the token shop lacks the scope metrics"},
		{"DELETE", "/_nodes/delete/n1", bearer["shop"], 403, "the token shop lacks the scope admin"},
	} {
		r := doRequest(t, addr, tc.method, tc.path, tc.header, "")
		if r.StatusCode != tc.status || !strings.Contains(r.body, tc.text) || strings.HasPrefix(r.Header.Get("WWW-Authenticate"), bearerChallenge) != (tc.status == 401) {
			t.Errorf("%s %s = %d %v %s, want %d %s", tc.method, tc.path, r.StatusCode, r.Header, r.body, tc.status, tc.text)
		}
	}
	events.waitFinished(t, 6)
	if want := "unauthorized unauthorized forbidden forbidden forbidden forbidden"; strings.Join(events.rejected, " ") != want {
		t.Errorf("rejection reasons %v, want %s", events.rejected, want)
	}
}

func TestRefusedUploadIsNotAskedFor(t *testing.T) {
	c, _ := configWithTokens(t, nil, token.Token{Name: "ops", Admin: true})
	r := sendRaw(t, startServer(t, c), "PUT", "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n")
	if r.StatusCode != 401 {
		t.Errorf("PUT without a token = %d %s, want 401", r.StatusCode, r.body)
	}
}

func TestWrongTokenIsRefusedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := configWithTokens(t, nil, rootToken)
		s, began := newTestServer(t, c), time.Now()
		for _, token := range []string{"esto_root_1", "esto_root_" + strings.Repeat("0", 64)} {
			r := callHandler(s, "GET", "/k", headers("Authorization", "Bearer "+token), nil)
			if r.Code != 401 || r.Header().Get("Connection") != "" || time.Since(began) != 0 {
				t.Errorf("%s got %d %v after %v; want 401 at once, with the connection kept open", token, r.Code, r.Header(), time.Since(began))
			}
		}
	})
}

func TestRevokedTokenIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "tokens.yaml")
		secret, err := token.Add(path, token.Token{Name: "a", Read: token.Prefixes{""}})
		if err != nil {
			t.Fatal(err)
		}
		c := testConfig(&memKeys{}, nil)
		if c.Tokens, err = token.Open(path); err != nil {
			t.Fatal(err)
		}
		changed := make(chan error)
		go c.Tokens.Watch(t.Context(), func(_ int, err error) { changed <- err })
		s := newTestServer(t, c)
		if r := callHandler(s, "GET", "/k", headers("Authorization", "Bearer "+secret), nil); r.Code != 404 {
			t.Errorf("before the token was revoked: %d %s, want 404", r.Code, r.Body)
		}
		if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := <-changed; err != nil {
			t.Error(err)
		}
		if r := callHandler(s, "GET", "/k", headers("Authorization", "Bearer "+secret), nil); r.Code != 401 {
			t.Errorf("after the token was revoked: %d %s, want 401", r.Code, r.Body)
		}
	})
}

// At the connection limit, a new connection evicts a stranger: a connection that has not sent a valid token.
// Authenticated connections stay open.
func TestUnauthenticatedClientsDoNotKeepOthersOut(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	secret, err := token.Add(path, token.Token{Name: "a", Read: token.Prefixes{""}})
	if err != nil {
		t.Fatal(err)
	}
	c := testConfig(&memKeys{}, nil)
	c.Limits.Connections, c.Limits.HeaderTimeout, c.Limits.IdleTimeout = 3, time.Minute, time.Minute
	if c.Tokens, err = token.Open(path); err != nil {
		t.Fatal(err)
	}
	addr := startServer(t, c)
	get := func(conn net.Conn, token string) string {
		t.Helper()
		_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
		fmt.Fprintf(conn, "GET /k HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\n\r\n", token)
		r, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		return r.Status[:3]
	}
	dial := func() net.Conn {
		t.Helper()
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	first := dial()
	if got := get(first, secret); got != "404" {
		t.Errorf("with a token: %s, want 404", got)
	}
	if got := get(dial(), "esto_a_0"); got != "401" {
		t.Errorf("with a wrong token: %s, want 401", got)
	}
	dial() // this connection never sends a request
	for range 3 {
		another := dial()
		if got := get(another, secret); got != "404" {
			t.Errorf("with a token, while unauthenticated connections fill the other slots: %s, want 404", got)
		}
		another.Close()
		dial()
	}
	if got := get(first, secret); got != "404" {
		t.Errorf("on the first connection: %s, want 404", got)
	}
}
