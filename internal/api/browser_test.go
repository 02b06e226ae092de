package api

import (
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
)

var rootToken = token.Token{Name: "root", Read: token.Prefixes{""}, Write: token.Prefixes{""}, Admin: true}

// asPassword returns the headers with their bearer token turned into a Basic login, and with further pairs.
func asPassword(bearer http.Header, pairs ...string) http.Header {
	login := "anybody:" + strings.TrimPrefix(bearer.Get("Authorization"), "Bearer ")
	return headers(append(pairs, "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(login)))...)
}

func TestPasswordWorksWhereverABearerTokenDoes(t *testing.T) {
	c, bearer := configWithTokens(t, nil, rootToken, token.Token{Name: "stranger", Read: token.Prefixes{"other/"}})
	s := newTestServer(t, c)
	table := withOptions(routes())
	for i := range table {
		table[i].handle = func(x *exchange) error { return x.recheckToken(func(*token.Token) error { return nil }) }
	}
	setRoutes(t, s, table)
	for _, row := range table {
		for name, header := range bearer {
			method, path := row.methods[0], examplePath(row.pattern)
			want, got := callHandler(s, method, path, header, nil), callHandler(s, method, path, asPassword(header), nil)
			if got.Code != want.Code || name == "root" && got.Code != 200 && path != "/_invite" {
				t.Errorf("%s %s as %s = %d with a password, and %d with a bearer token", method, path, name, got.Code, want.Code)
			}
		}
	}
}

func TestRefusalHasBothChallenges(t *testing.T) {
	c, _ := configWithTokens(t, nil, rootToken)
	s := newTestServer(t, c)
	const bearer, invalid, basic = `Bearer realm="estorajed"`, `Bearer realm="estorajed", error="invalid_token"`, `Basic realm="estorajed", charset="UTF-8"`
	wrong := headers("Authorization", "Bearer secret")
	for _, tc := range []struct {
		header http.Header
		want   []string
	}{
		{nil, []string{bearer, basic}},
		{headers("Authorization", "Basic !"), []string{bearer, basic}},
		{wrong, []string{invalid, basic}},
		{asPassword(wrong), []string{invalid, basic}},
		{headers("X-Requested-With", "page"), []string{bearer}},
		{asPassword(wrong, "X-Requested-With", "page"), []string{invalid}},
	} {
		r := callHandler(s, "GET", "/k", tc.header, nil)
		if got := r.Header().Values("WWW-Authenticate"); r.Code != 401 || !slices.Equal(got, tc.want) || strings.Contains(r.Body.String(), "secret") {
			t.Errorf("%v: %d %q %s, want %q", tc.header, r.Code, got, r.Body, tc.want)
		}
	}
}

func TestValuesAreConfinedWhereBrowsersLogIn(t *testing.T) {
	c, bearer := configWithTokens(t, nil, rootToken)
	withTokens := newTestServer(t, c)
	c.Tokens = nil
	open := newTestServer(t, c)
	c.ClientCertificates = true
	withCertificates := newTestServer(t, c)
	for _, tc := range []struct{ path, mediaType, policy, embedding string }{
		{"/a.html", "", "sandbox", "same-origin"},
		{"/a.js", "", "sandbox", "same-origin"},
		{"/a", "nonsense", "sandbox", "same-origin"},
		{"/a.pdf", "text/html", "sandbox", "same-origin"},
		{"/a", "application/pdf; a=b, text/html", "sandbox", "same-origin"},
		{"/a", "video", "sandbox", "same-origin"},
		{"/a", "audio/", "sandbox", "same-origin"},
		{"/a", "video/ x", "sandbox", "same-origin"},
		{"/a", "video/x+xml", "sandbox", ""},
		{"/a.svg", "", "sandbox", ""},
		{"/a.css", "", "sandbox", ""},
		{"/a.pdf", "", "", "same-origin"},
		{"/a.mp3", "", "", ""},
		{"/a", `Video/WebM; codecs="vp8, opus"`, "", ""},
	} {
		callHandler(open, "PUT", tc.path, headers("Content-Type", tc.mediaType), strings.NewReader("value"))
		for status, extra := range map[int][]string{200: nil, 206: {"Range", "bytes=0-1"}, 304: {"If-None-Match", "*"}} {
			header := asPassword(bearer["root"], extra...)
			for _, s := range []*Server{withTokens, withCertificates} {
				r := callHandler(s, "GET", tc.path, header, nil)
				if h := r.Header(); r.Code != status || h.Get("Content-Security-Policy") != tc.policy ||
					h.Get("Cross-Origin-Resource-Policy") != tc.embedding || h.Get("X-Content-Type-Options") != "nosniff" {
					t.Errorf("%+v: got %d %v, want %d", tc, r.Code, h, status)
				}
			}
			if h := callHandler(open, "GET", tc.path, header, nil).Header(); h["Content-Security-Policy"] != nil || h["Cross-Origin-Resource-Policy"] != nil {
				t.Errorf("%+v: a node without logins sent %v", tc, h)
			}
		}
	}
	for _, method := range []string{"GET /_keys", "PROPFIND /"} {
		method, path, _ := strings.Cut(method, " ")
		if h := callHandler(withCertificates, method, path, headers("Depth", "1"), nil).Header(); h.Get("Content-Security-Policy") != "sandbox" {
			t.Errorf("%s %s: %v", method, path, h)
		}
	}
	for _, script := range []http.Header{headers("Service-Worker", "script"), headers("Sec-Fetch-Dest", "script"), headers("Sec-Fetch-Dest", "worker")} {
		guarded, unguarded := callHandler(withCertificates, "GET", "/a.js", script, nil), callHandler(open, "GET", "/a.js", script, nil)
		if guarded.Code != 403 || unguarded.Code != 200 {
			t.Errorf("%v: got %d with logins and %d without, want 403 and 200", script, guarded.Code, unguarded.Code)
		}
	}
}

func TestForeignPageCannotWrite(t *testing.T) {
	c, bearer := configWithTokens(t, nil, rootToken)
	c.AllowOrigins = []string{"https://app.test"}
	for _, tokens := range []*token.Tokens{c.Tokens, nil} {
		c.Tokens = tokens
		s := newTestServer(t, c)
		table := routes()
		for i := range table {
			table[i].grant, table[i].limit, table[i].handle = anyToken, noLimit, func(*exchange) error { return nil }
		}
		setRoutes(t, s, table)
		for _, tc := range []struct {
			header []string
			status int
		}{
			{nil, 200},
			{[]string{"Origin", "http://example.com"}, 200}, // the host of test requests
			{[]string{"Origin", "https://front.test", "Sec-Fetch-Site", "same-origin"}, 200},
			{[]string{"Origin", "http://front.test", "X-Forwarded-Host", "front.test"}, 200},
			{[]string{"Origin", "https://app.test", "Sec-Fetch-Site", "cross-site"}, 200},
			{[]string{"Origin", "http://app.test"}, 403},
			{[]string{"Origin", "http://example.com:81"}, 403},
			{[]string{"Origin", "null"}, 403},
			{[]string{"Origin", "http://other.test", "X-Forwarded-Host", "front.test"}, 403},
			{[]string{"Origin", "http://front.test", "X-Forwarded-Host", "front.test", "Sec-Fetch-Site", "cross-site"}, 403},
			{[]string{"Sec-Fetch-Site", "same-site"}, 403},
		} {
			for _, row := range table {
				for _, method := range row.methods {
					want := tc.status
					if method == "GET" || method == "HEAD" || method == "OPTIONS" {
						want = 200
					}
					if r := callHandler(s, method, examplePath(row.pattern), asPassword(bearer["root"], tc.header...), nil); r.Code != want {
						t.Errorf("%s %s with %q = %d, want %d", method, row.pattern, tc.header, r.Code, want)
					}
				}
			}
		}
	}
}

func TestStoredFormCannotUseTheViewersLogin(t *testing.T) {
	c, bearer := configWithTokens(t, nil, rootToken)
	c.AllowOrigins = []string{"https://app.test"}
	s := newTestServer(t, c)
	const own, navigation = "http://example.com", "text/html,*/*;q=0.8"
	for _, tc := range []struct {
		header  http.Header
		refused bool
	}{
		{asPassword(bearer["root"], "Origin", own, "Accept", navigation), true},
		{asPassword(bearer["root"], "Sec-Fetch-Site", "none", "Accept", navigation), true},
		{asPassword(bearer["root"], "Origin", "https://app.test", "Accept", navigation), false},
		{asPassword(bearer["root"], "Origin", own, "Accept", "*/*"), false},
		{asPassword(bearer["root"], "Accept", navigation), false},
		{headers("Authorization", bearer["root"].Get("Authorization"), "Origin", own, "Accept", navigation), false},
	} {
		if r := callHandler(s, "POST", "/k", tc.header, strings.NewReader("v")); (r.Code == 403) != tc.refused || r.Code > 403 {
			t.Errorf("%v: %d %s", tc.header, r.Code, r.Body)
		}
	}
}

func TestOnlyAllowedOriginsReadResponses(t *testing.T) {
	c, bearer := configWithTokens(t, nil, rootToken)
	c.AllowOrigins = []string{"https://one.test", "https://two.test"}
	s := newTestServer(t, c)
	for origin, allowed := range map[string]string{"https://two.test": "https://two.test", "https://two.test.other.test": "", "null": "", "": ""} {
		for _, path := range []string{"/k", "/_keys", "/_none"} {
			preflight := callHandler(s, "OPTIONS", path, headers("Origin", origin, "Access-Control-Request-Method", "PUT", "Access-Control-Request-Headers", "authorization,if-match"), nil)
			h := preflight.Header()
			passes := preflight.Code == 204 && strings.Contains(h.Get("Access-Control-Allow-Methods"), "PUT") && h.Get("Access-Control-Allow-Headers") == "authorization,if-match"
			if passes != (allowed != "") {
				t.Errorf("the preflight of %q for %s: %d %v", origin, path, preflight.Code, h)
			}
			for _, h := range []http.Header{
				h,
				callHandler(s, "GET", path, headers("Origin", origin), nil).Header(),
				callHandler(s, "GET", path, asPassword(bearer["root"], "Origin", origin), nil).Header(),
			} {
				if h.Get("Access-Control-Allow-Origin") != allowed || strings.Contains(h.Get("Access-Control-Expose-Headers"), "ETag") != (allowed != "") ||
					!slices.Contains(h["Vary"], "Origin") || h["Access-Control-Allow-Credentials"] != nil {
					t.Errorf("%s for %q: %v", path, origin, h)
				}
			}
		}
	}
}
