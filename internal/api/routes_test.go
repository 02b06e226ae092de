package api

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/estorajed/estorajed/internal/access/token"
)

// examplePath returns a path that the pattern matches.
func examplePath(pattern string) string {
	if pattern == waitPattern {
		return "/x?wait=1"
	}
	return regexp.MustCompile(`\{key\}|[:*]\w+`).ReplaceAllString(pattern, "x")
}

// A row must keep out clients without a token, and tokens that are meant for other keys. The exceptions are listed
// here, so that opening a route takes a decision in two places.
func TestEveryRouteIsGuarded(t *testing.T) {
	needNoToken := []string{"/_health", "/_ready", "/_ui", "/_ui/*file", "OPTIONS /", "/_join"}
	needNoScope := []string{"/_nodes_discovery", "/_nodes_discovery_plain", "/_cluster_status", "/_token", "/_overview", "/_top", "/_events", "/_upkeep", "OPTIONS " + keyPattern, "PROPFIND /"}
	events := new(eventRecorder)
	c, bearer := configWithTokens(t, events,
		token.Token{Name: "stranger", Read: token.Prefixes{"other/"}, Write: token.Prefixes{"other/"}},
		token.Token{Name: "root", Read: token.Prefixes{""}, Write: token.Prefixes{""}, Metrics: true, Admin: true},
	)
	s := newTestServer(t, c)
	table := withOptions(routes())
	handled := -1 // index of the row whose handler ran
	for i := range table {
		table[i].handle = func(*exchange) error { handled = i; return nil }
	}
	setRoutes(t, s, table)
	for i, row := range table {
		for _, method := range row.methods {
			listed := func(list []string) bool {
				return slices.Contains(list, row.pattern) || slices.Contains(list, method+" "+row.pattern)
			}
			want := map[string]int{"": 401, "stranger": 403, "root": 200}
			if listed(needNoToken) {
				want[""] = 200
			}
			if listed(needNoToken) || listed(needNoScope) {
				want["stranger"] = 200
			}
			if row.pattern == "/_invite" { // only for the node's own token
				want["root"] = 403
			}
			path := examplePath(row.pattern)
			if row.pattern != waitPattern {
				path += "?prefix=x"
			}
			for token, status := range want {
				handled = -1
				r := callHandler(s, method, path, bearer[token], nil)
				if r.Code != status || status == 200 && handled != i || status != 200 && handled != -1 {
					t.Errorf("%s %s with the token %q = %d, handled by row %d; want %d from row %d", method, row.pattern, token, r.Code, handled, status, i)
				}
				if label := events.finished[len(events.finished)-1].Route; label != row.label || !slices.Contains(Routes(), label) {
					t.Errorf("%s %s was reported as %q, want %q, which Routes must list", method, row.pattern, label, row.label)
				}
			}
		}
	}
}

func setRoutes(t *testing.T, s *Server, table []route) {
	t.Helper()
	var err error
	if s.router, err = s.newRouter(table); err != nil {
		t.Fatal(err)
	}
}

func TestRequestWithoutARowIsRefused(t *testing.T) {
	c, bearer := configWithTokens(t, nil, token.Token{Name: "root", Read: token.Prefixes{""}, Write: token.Prefixes{""}, Admin: true})
	s := newTestServer(t, c)
	table := withOptions(routes())
	paths := []string{"/_none", "/_health/"}
	for i, row := range table {
		if row.pattern != waitPattern { // for other methods, it is a key
			paths = append(paths, examplePath(row.pattern))
		}
		table[i].handle = func(x *exchange) error { x.WriteHeader(http.StatusTeapot); return nil }
	}
	setRoutes(t, s, table)
	for _, path := range paths {
		for _, method := range []string{"GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS", "PATCH", "TRACE", "PROPFIND", "get"} {
			if slices.ContainsFunc(table, func(row route) bool {
				prefix, _, catchAll := strings.Cut(row.pattern, "*")
				return slices.Contains(row.methods, method) && (examplePath(row.pattern) == path || catchAll && strings.HasPrefix(path, prefix))
			}) {
				continue
			}
			if r := callHandler(s, method, path, nil, nil); r.Code != 401 {
				t.Errorf("%s %s without a token = %d, want 401", method, path, r.Code)
			}
			if r := callHandler(s, method, path, bearer["root"], nil); r.Code != 400 && r.Code != 404 && r.Code != 405 {
				t.Errorf("%s %s with every scope = %d, want 400, 404 or 405", method, path, r.Code)
			}
		}
	}
}

func TestFaultyRowIsRefused(t *testing.T) {
	s := newTestServer(t, testConfig(&memKeys{}, nil))
	for _, tc := range []struct {
		want  string
		spoil func(*route)
	}{
		{"has no grant", func(row *route) { row.grant = nil }},
		{"has no grant", func(row *route) { row.grant = nil }},
		{"has no limit", func(row *route) { row.limit = nil }},
		{"needs methods", func(row *route) { row.methods = nil }},
		{"a label", func(row *route) { row.label = "" }},
		{"a handler", func(row *route) { row.handle = nil }},
		{"not a reserved path", func(row *route) { row.pattern = "/ui/*file" }},
		{"two routes match GET", func(row *route) { row.pattern = keyPattern }},
	} {
		row := route{pattern: "/_new", methods: []string{"GET"}, grant: anyToken, limit: noLimit, label: "/_new", handle: (*exchange).health}
		tc.spoil(&row)
		if _, err := s.newRouter(append(routes(), row)); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("got %v, want an error that says %q", err, tc.want)
		}
	}
}

func TestNewRouteIsOneRow(t *testing.T) {
	c, bearer := configWithTokens(t, nil,
		token.Token{Name: "reader", Read: token.Prefixes{""}}, token.Token{Name: "writer", Write: token.Prefixes{"a/"}})
	s := newTestServer(t, c)
	echo := func(x *exchange) error {
		x.sendJSON(http.StatusOK, string(x.key)+x.params.ByName("file"))
		return nil
	}
	setRoutes(t, s, append(routes(),
		route{pattern: keyPattern, methods: []string{"BREW"}, grant: writeKey, limit: inFlight, label: RouteKey, handle: echo},
		route{pattern: "/_new/*file", methods: []string{"GET", "TASTE"}, grant: anyToken, limit: noLimit, label: "/_new/{file}", handle: echo},
	))
	for _, tc := range []struct {
		method, path, token string
		status              int
		body, allow         string
	}{
		{"BREW", "/a/1", "writer", 200, `"a/1"`, ""},
		{"BREW", "/a/1", "reader", 403, "lacks the scope write", ""},
		{"BREW", "/", "writer", 400, "empty", ""},
		{"TASTE", "/a/1", "reader", 405, "", "GET, HEAD, PUT, POST, PATCH, DELETE, LOCK, UNLOCK, PROPFIND, BREW, OPTIONS"},
		{"TASTE", "/_new/b/c", "reader", 200, `"/b/c"`, ""},
		{"TASTE", "/_new/b/c", "", 401, "", ""},
		{"OPTIONS", "/_new/", "reader", 200, "", "GET, TASTE, OPTIONS"},
		{"DELETE", "/_new/", "reader", 405, "", "GET, TASTE, OPTIONS"},
	} {
		r := callHandler(s, tc.method, tc.path, bearer[tc.token], nil)
		if r.Code != tc.status || !strings.Contains(r.Body.String(), tc.body) || r.Header().Get("Allow") != tc.allow {
			t.Errorf("%s %s as %q = %d %s, Allow %q; want %d %s, Allow %q", tc.method, tc.path, tc.token, r.Code, r.Body, r.Header().Get("Allow"), tc.status, tc.body, tc.allow)
		}
	}
}

// Operators and load balancers must get answers from an overloaded node.
func TestOverloadRefusesOnlyOperationsOnKeys(t *testing.T) {
	c, _ := configWithTokens(t, nil, token.Token{Name: "unused", Admin: true})
	c.Tokens, c.Limits.InFlight = nil, 1
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, c)
		s.requests <- struct{}{}
		for _, row := range withOptions(routes()) {
			for _, method := range row.methods {
				want := (row.pattern == keyPattern || row.pattern == "/") && method != http.MethodOptions ||
					row.label == routeVersion && method != http.MethodOptions && method != http.MethodDelete // only an admin gets that far
				if r := callHandler(s, method, examplePath(row.pattern), nil, nil); (r.Code == 429) != want {
					t.Errorf("%s %s = %d; want 429: %v", method, row.pattern, r.Code, want)
				}
			}
		}
	})
}
