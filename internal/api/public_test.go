package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/rules"
)

func TestEverybodyReadsAPublicPrefixAndNothingElse(t *testing.T) {
	c, bearer := configWithTokens(t, new(eventRecorder),
		token.Token{Name: "owner", Write: token.Prefixes{""}}, token.Token{Name: "other", Read: token.Prefixes{"x/"}})
	bearer["nobody"], bearer["revoked"] = nil, headers("Authorization", "Bearer wrong")
	table := &rules.Table{Public: rules.List[struct{}]{{Prefix: "pub/"}}}
	c.Rules = func() *rules.Table { return table }
	s := newTestServer(t, c)
	for _, k := range []string{"/pub/a", "/pub", "/private"} {
		callHandler(s, "PUT", k, bearer["owner"], strings.NewReader("v"))
	}
	send := func(who, request string) int {
		method, path, _ := strings.Cut(request, " ")
		h := headers("Depth", "0", "Authorization", bearer[who].Get("Authorization"))
		return callHandler(s, method, path, h, nil).Code
	}
	for who, refusal := range map[string]int{"nobody": 401, "revoked": 401, "other": 403} {
		for request, want := range map[string]int{
			"GET /pub/a": 200, "HEAD /pub/a": 200, "GET /pub/none": 404, "GET /_keys?prefix=pub/": 200, "GET /_keys?prefix=pub/a": 200, "PROPFIND /pub/a": 207,
			"PROPFIND /pub": 404, // the folder's list, which is empty here; never the private key of that name
			"GET /pub":      refusal, "GET /private": refusal, "GET /_keys?prefix=pub": refusal, "GET /_watch?prefix=p": refusal, "GET /_nodes/pub/a": refusal,
			"PUT /pub/a": refusal, "DELETE /pub/a": refusal, "PATCH /pub/a?ttl=1s": refusal, "LOCK /pub/l": refusal,
		} {
			if got := send(who, request); got != want {
				t.Errorf("%s by %s = %d, want %d", request, who, got, want)
			}
		}
	}
	// A client that sends its password only when it is asked must not get a part of the list, and take that for all.
	for _, request := range []string{"GET /_keys", "PROPFIND /", "GET /_overview", "GET /_cluster_status"} {
		if got := send("nobody", request); got != 401 {
			t.Errorf("%s without a token = %d", request, got)
		}
	}
	table = &rules.Table{}
	if got := send("nobody", "GET /pub/a"); got != 401 {
		t.Errorf("after the rule was removed, a read = %d", got)
	}
}

func TestBrowserIsRefusedUnderAForeignName(t *testing.T) {
	c := testConfig(&memKeys{}, nil)
	c.AllowHosts = []string{"Store.lan"}
	addr := startServer(t, c)
	const browser = "Accept-Language: en\r\n"
	for _, tc := range []struct {
		host, header string
		refused      bool
	}{
		{"evil.test:8000", browser, true},
		{"evil.test", "Accept-Language:\r\nUser-Agent: curl/8\r\n", true},
		{"evil.test", "User-Agent: Mozilla/5.0 Gecko/20100101 Firefox/140.0\r\n", true},
		{"evil.test", browser + "X-Forwarded-For: 10.0.0.1\r\nX-Forwarded-Host: localhost\r\nForwarded: host=localhost\r\n", true},
		{"localhost.evil.test", browser, true},
		{"evil.test", "User-Agent: curl/8\r\n", false},
		{"evil.test", "User-Agent: Wget/1.21\r\nReferer: http://evil.test/\r\n", false},
		{"evil.test", "Accept-Language: *\r\nSec-Fetch-Mode: cors\r\n", false},
		{"store.example.com", browser + "Via: 1.1 Caddy\r\n", false},
		{"localhost:8000", browser, false},
		{"app.localhost", browser, false},
		{"127.0.0.1:8000", browser, false},
		{"[::1]:8000", browser, false},
		{"store.lan.:8000", browser, false},
	} {
		r := sendRaw(t, addr, "GET", "GET /k HTTP/1.1\r\nHost: "+tc.host+"\r\n"+tc.header+"\r\n")
		if (r.StatusCode == http.StatusForbidden) != tc.refused {
			t.Errorf("%+v = %d %s", tc, r.StatusCode, r.body)
		}
	}
}

func TestStrangersLeaveRoomForClientsWithTokens(t *testing.T) {
	c, bearer := configWithTokens(t, new(eventRecorder), token.Token{Name: "team", Read: token.Prefixes{"pub/"}})
	c.Rules, c.Limits.Lists = fixedRules(rules.Table{Public: rules.List[struct{}]{{Prefix: "pub/"}}}), 2
	s := newTestServer(t, c)
	s.lists <- struct{}{} // a slow list
	if stranger, team := callHandler(s, "GET", "/_keys?prefix=pub/", nil, nil), callHandler(s, "GET", "/_keys?prefix=pub/", bearer["team"], nil); stranger.Code != 429 || team.Code != 200 {
		t.Errorf("with half of the slots taken, a stranger got %d, and a token %d", stranger.Code, team.Code)
	}
}
