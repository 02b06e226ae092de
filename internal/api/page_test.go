package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
)

func TestBrowserIsLedToThePage(t *testing.T) {
	c, bearer := configWithTokens(t, nil, token.Token{Name: "reader", Read: token.Prefixes{""}})
	s := newTestServer(t, c)
	browser := headers("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")
	for _, path := range []string{"/", "/_ui"} {
		if r := callHandler(s, "GET", path, browser, nil); r.Code != 302 || r.Header().Get("Location") != "/_ui/" || !strings.Contains(fmt.Sprint(r.Header()["Vary"]), "Accept") {
			t.Errorf("GET %s = %d %v, want a redirect to the page", path, r.Code, r.Header())
		}
	}
	if r := callHandler(s, "GET", "/_ui/", nil, nil); r.Code != 200 || r.Header().Get("Content-Type") != "text/html; charset=utf-8" {
		t.Errorf("the page without a token = %d %v", r.Code, r.Header())
	}
	for _, path := range []string{"/_ui/none.js", "/_ui/../k", "/_ui/..%2Fk"} {
		if r := callHandler(s, "GET", path, nil, nil); r.Code != 404 || !strings.Contains(r.Body.String(), "the web UI has no file") {
			t.Errorf("GET %s = %d %s, want 404", path, r.Code, r.Body)
		}
	}
	if r := callHandler(s, "GET", "/", bearer["reader"], nil); r.Code != 400 {
		t.Errorf("GET / from a program = %d, want 400", r.Code)
	}
	if r := callHandler(s, "PUT", "/", browser, nil); r.Code != 401 {
		t.Errorf("PUT / from a browser = %d, want 401", r.Code)
	}
}

func TestTokenLearnsItsGrants(t *testing.T) {
	c, bearer := configWithTokens(t, nil,
		token.Token{Name: "shop", Read: token.Prefixes{"orders/", "a b%"}, Write: token.Prefixes{""}},
		token.Token{Name: "ops", Admin: true})
	open, openMetrics := c, c
	open.Tokens, openMetrics.OpenMetrics = nil, true
	for _, tc := range []struct {
		config      Config
		token, want string
	}{
		{c, "shop", `"required":true,"name":"shop","read":["orders/","a%20b%25"],"write":[""],"metrics":false,"admin":false`},
		{openMetrics, "shop", `"required":true,"name":"shop","read":["orders/","a%20b%25"],"write":[""],"metrics":true,"admin":false`},
		{c, "ops", `"required":true,"name":"ops","read":[],"write":[],"metrics":true,"admin":true`},
		{open, "", `"required":false,"read":[""],"write":[""],"metrics":true,"admin":false`},
	} {
		want := fmt.Sprintf(`{%s,"max_value_size":%d}`+"\n", tc.want, c.MaxValueSize)
		if r := callHandler(newTestServer(t, tc.config), "GET", "/_token", bearer[tc.token], nil); r.Body.String() != want || r.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("as %q: %d %s, want %s", tc.token, r.Code, r.Body, want)
		}
	}
}
