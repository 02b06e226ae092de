package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// DELETE /_nodes/delete/{node} changes the cluster. If tokens are not configured, only a client on the node's own
// machine may send it.
func TestRemovalIsForThisMachineOnly(t *testing.T) {
	gotNode := ""
	c := testConfig(&memKeys{}, new(eventRecorder))
	c.Remove = func(_ context.Context, node string) (string, error) {
		if gotNode = node; node == "nobody" {
			return "", errors.New("there is no such node")
		}
		return "it begins", nil
	}
	s := newTestServer(t, c)
	for _, tc := range []struct {
		name, node, from, to, header string
		status                       int
		wantText                     string
	}{
		{"loopback", "node_1", "127.0.0.1:5000", "127.0.0.1:8000", "", 202, `{"status":"it begins"}`},
		{"loopback, IPv6", "node_1", "[::1]:5000", "[::1]:8000", "", 202, ""},
		{"the node's own address", "node_1", "10.0.0.1:5000", "10.0.0.1:8000", "", 202, ""},
		{"the node's own address, IPv4-mapped", "node_1", "[::ffff:10.0.0.1]:5000", "10.0.0.1:8000", "", 202, ""},
		{"another machine", "node_1", "10.0.0.2:5000", "10.0.0.1:8000", "", 403, "only a client on the node's own machine"},
		{"a proxy on this machine", "node_1", "127.0.0.1:5000", "127.0.0.1:8000", "X-Forwarded-For", 403, ""},
		{"a web page", "node_1", "127.0.0.1:5000", "127.0.0.1:8000", "Origin", 403, ""},
		{"no such node", "nobody", "127.0.0.1:5000", "127.0.0.1:8000", "", 409, "there is no such node"},
	} {
		gotNode = ""
		localAddr, err := net.ResolveTCPAddr("tcp", tc.to)
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest(http.MethodDelete, "/_nodes/delete/"+tc.node, nil)
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, localAddr))
		r.RemoteAddr = tc.from
		if tc.header != "" {
			r.Header.Set(tc.header, "x")
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != tc.status || !strings.Contains(w.Body.String(), tc.wantText) || (gotNode != "") != (tc.status != 403) {
			t.Errorf("%s: %d %s, Remove called with %q; want %d", tc.name, w.Code, w.Body, gotNode, tc.status)
		}
	}
}

func TestCommandsAreRefusedWithoutTokens(t *testing.T) {
	c := testConfig(&memKeys{}, new(eventRecorder))
	c.Commands = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the command ran") })
	r, w := httptest.NewRequest(http.MethodPost, "/_cluster/pause", nil), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:5000" // it may be a proxy
	newTestServer(t, c).ServeHTTP(w, r)
	if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "admin port") {
		t.Errorf("%d %s, want a 403 that names the admin port", w.Code, w.Body)
	}
}
