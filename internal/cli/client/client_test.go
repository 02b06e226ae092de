package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

func clientOf(t *testing.T, rawURL string) Client {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	c := New(Config{URL: *u, Token: "secret"})
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func TestOneConnectionServesSuccessesAndErrors(t *testing.T) {
	peers := map[string]int{}
	c := clientOf(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if peers[r.RemoteAddr]++; peers[r.RemoteAddr]%2 == 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, `{"status":"ready"}`)
	}))
	c.Timeout = time.Minute
	for range 10 {
		_, _ = c.Ready(t.Context())
	}
	if len(peers) != 1 {
		t.Errorf("ten requests came from %v, want one connection", peers)
	}
}

// The server echoes each byte before the client sends the next, so neither body can have been buffered.
func TestBodiesStream(t *testing.T) {
	c := clientOf(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		for b := make([]byte, 1); control.Flush() == nil; _, _ = w.Write(b) {
			if _, err := io.ReadFull(r.Body, b); err != nil {
				return
			}
		}
	}))
	c.Timeout = time.Minute
	upload, sender := io.Pipe()
	defer sender.Close()
	resp, err := c.Call(t.Context(), Request{Method: http.MethodPut, Path: "/k", Body: upload})
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for _, sent := range []byte("abc") {
		_, _ = sender.Write([]byte{sent})
		echo := make([]byte, 1)
		if _, err := io.ReadFull(resp.Body, echo); err != nil || echo[0] != sent {
			t.Fatalf("sent %c, got %q, %v", sent, echo, err)
		}
	}
}

func TestAnyKeyArrivesUnchanged(t *testing.T) {
	c := clientOf(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Authorization"), r.URL.RawQuery, r.URL.Path)
	})+"/store/")
	rng := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"/", "..", "?", "#", "%", "%2F", " ", "+", "\n", "\x00", "\xff", "é", "a", "*"}
	for range 500 {
		var key strings.Builder
		for range 1 + rng.IntN(6) {
			key.WriteString(pieces[rng.IntN(len(pieces))])
		}
		resp, err := c.Call(t.Context(), Request{Path: KeyPath(key.String())})
		if err != nil {
			t.Fatalf("key %q: %v", key.String(), err)
		}
		got, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if want := "Bearer secret/store/" + key.String(); string(got) != want {
			t.Errorf("the server saw %q, want %q", got, want)
		}
	}
}

func TestErrorsHaveTypes(t *testing.T) {
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	for _, tc := range []struct{ name, url, kind, text string }{
		{"a refusal", serve(t, respond(503, `{"error":"not ready"}`)), "status 503", "not ready"},
		{"a redirect is not followed", serve(t, respond(302, "")), "status 302", "is not estorajed (302 Found)"},
		{"another service", serve(t, respond(200, "<html>")), "protocol", "is not estorajed (200 OK)"},
		{"another JSON service", serve(t, respond(200, "{}")), "protocol", "is not estorajed (200 OK)"},
		{"nobody listens", "http://127.0.0.1:1", "not sent", "no node answers on 127.0.0.1:1"},
		{"an unknown CA", untrusted.URL, "not sent", "is not trusted"},
		{"TLS to a plain port", strings.Replace(serve(t, respond(200, "")), "http", "https", 1), "not sent", "does not speak TLS"},
		{"a hang-up", serve(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }), "perhaps sent", "no node answers"},
		{"a short body", serve(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "9") }), "perhaps sent", "was cut short"},
	} {
		_, err := clientOf(t, tc.url).Ready(t.Context())
		if kindOf(err) != tc.kind || !strings.Contains(fmt.Sprint(err), tc.text) {
			t.Errorf("%s: %s: %v; want %s: %s", tc.name, kindOf(err), err, tc.kind, tc.text)
		}
	}
}

func kindOf(err error) string {
	if e, ok := errors.AsType[*ConnectionError](err); ok {
		return map[bool]string{true: "not sent", false: "perhaps sent"}[e.NotSent()]
	}
	if _, ok := errors.AsType[*ProtocolError](err); ok {
		return "protocol"
	}
	return fmt.Sprint("status ", StatusOf(err))
}

func TestTimeoutEndsASilentRequest(t *testing.T) {
	c := clientOf(t, serve(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	c.Timeout = 10 * time.Millisecond
	if _, err := c.Status(t.Context()); !errors.Is(err, context.DeadlineExceeded) || !strings.HasSuffix(err.Error(), "within 10ms") {
		t.Errorf("got %v, want a timeout that names its length", err)
	}
}

func TestCodeComesFromTheBodyOrFromAnOlderText(t *testing.T) {
	for _, tc := range []struct {
		status int
		body   string
		want   errcode.Code
	}{
		{503, `{"error":"reworded","code":"damaged"}`, errcode.Damaged},
		{400, `{"error":"?ttl=x; nothing was stored","code":"bad_request"}`, errcode.BadRequest},
		{400, `{"error":"this port speaks TLS: write https:// instead of http://; nothing was done"}`, errcode.TLSRequired},
		{400, "Client sent an HTTP request to an HTTPS server.", errcode.TLSRequired},
		{400, `{"error":"Content-Type is 2000 bytes; nothing was stored"}`, errcode.BadValue},
		{400, `{"error":"?ttl=never is not part of the key; nothing was done"}`, errcode.Unsupported},
		{403, `{"error":"the token x lacks the scope admin"}`, errcode.TokenDenied},
		{404, `{"error":"there is no endpoint"}`, errcode.NoEndpoint},
		{404, "", ""},
		{503, `{"error":"a PUT, POST or DELETE without a condition makes the key usable again"}`, errcode.Damaged},
		{503, `{"error":"no quorum"}`, ""},
	} {
		_, err := clientOf(t, serve(t, respond(tc.status, tc.body))).Call(t.Context(), Request{Path: "/k"})
		if got := CodeOf(err); got != tc.want || StatusOf(err) != tc.status {
			t.Errorf("%d %s has the code %q (%v), want %q", tc.status, tc.body, got, err, tc.want)
		}
	}
}
