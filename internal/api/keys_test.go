package api

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// The Allow headers of keys and of most endpoints.
const keyMethods, endpointMethods = "GET, HEAD, PUT, POST, PATCH, DELETE, LOCK, UNLOCK, PROPFIND, OPTIONS", "GET, HEAD, OPTIONS"

func TestEachPathIsASeparateKey(t *testing.T) {
	keysByPath := map[string]key.Key{
		"/a": "a", "/a/": "a/", "/a//b": "a//b", "/a/b": "a/b", "//x": "/x", "///": "//", "/..": "..", "/../..": "../..",
		"/a/../b": "a/../b", "/b": "b", "/.": ".", "/./a": "./a", "/A": "A", "/%00": "\x00", "/a%00b": "a\x00b", "/%20": " ",
		"/a%20b": "a b", "/a+b": "a+b", "/%25": "%", "/%2525": "%25", "/%252F": "%2F", "/%c3%a9": "é", "/%ff%fe": "\xff\xfe",
		"/%3F": "?", "/a%3Fb=c": "a?b=c", "/%23": "#", "/~'()*!$&,;=:@": "~'()*!$&,;=:@", "/metrics/": "metrics/",
		"/metrics/x": "metrics/x", "/Metrics": "Metrics", "/a_": "a_", "/a/_b": "a/_b", "/%2F_health": "/_health",
		"/" + strings.Repeat("x", key.Max): key.Key(strings.Repeat("x", key.Max)),
		"/" + strings.Repeat("%ff", 1024):  key.Key(strings.Repeat("\xff", 1024)),
		"/%0d%0aX:%20y":                    "\r\nX: y", "/debug/pprof/": "debug/pprof/", "/*": "*", "/http://x/y": "http://x/y", "/ü": "ü", `/"<>{}|`: `"<>{}|`,
	}
	keys := &memKeys{}
	addr := startServer(t, testConfig(keys, nil))
	for path, k := range keysByPath {
		if r := doRequest(t, addr, "PUT", path, nil, "value of "+string(k)); r.StatusCode != 201 || r.body != "" {
			t.Errorf("PUT %s = %d %q, want 201", path, r.StatusCode, r.body)
		}
	}
	for path, k := range keysByPath {
		if v, _ := keys.get(k); v != "value of "+string(k) {
			t.Errorf("key %q holds %q after PUT %s", k, v, path)
		}
		if r := doRequest(t, addr, "GET", path, nil, ""); r.StatusCode != 200 || r.body != "value of "+string(k) {
			t.Errorf("GET %s = %d %q", path, r.StatusCode, r.body)
		}
	}
	if len(keys.values) != len(keysByPath) {
		t.Errorf("%d keys, want %d", len(keys.values), len(keysByPath))
	}
	for path, wantKey := range map[string]key.Key{"/a%2Fb": "a/b", "/%61": "a", "/é": "é", "/%2e%2E": "..", "http://elsewhere/a": "a", "/b?x": "b"} {
		if r := doRequest(t, addr, "GET", path, nil, ""); r.body != "value of "+string(wantKey) {
			t.Errorf("GET %s = %d %q, want the value of %q", path, r.StatusCode, r.body, wantKey)
		}
	}
}

func TestMethodsOnKeys(t *testing.T) {
	s := newTestServer(t, testConfig(&memKeys{}, new(eventRecorder)))
	etag := ""
	for _, tc := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"GET", "/k", "", 404, ""},
		{"HEAD", "/k", "", 404, ""},
		{"DELETE", "/k", "", 204, ""},
		{"POST", "/k", "one", 201, ""},
		{"GET", "/k", "", 200, "one"},
		{"PUT", "/k", "two", 200, ""},
		{"GET", "/k", "", 200, "two"},
		{"HEAD", "/k", "", 200, ""},
		{"PUT", "/empty", "", 201, ""},
		{"GET", "/empty", "", 200, ""},
		{"DELETE", "/k", "", 204, ""},
		{"GET", "/k", "", 404, ""},
		{"PUT", "/k", "three", 201, ""},
	} {
		r := callHandler(s, tc.method, tc.path, nil, strings.NewReader(tc.body))
		if r.Code != tc.status || r.Body.String() != tc.want {
			t.Fatalf("%s %s = %d %q, want %d %q", tc.method, tc.path, r.Code, r.Body, tc.status, tc.want)
		}
		if got := r.Header().Get("Traceresponse"); got != testTraceparent {
			t.Errorf("%s %s: traceresponse %q", tc.method, tc.path, got)
		}
		switch {
		case r.Code == 201 || tc.method == "PUT":
			if e := r.Header().Get("ETag"); e == etag || len(e) < 5 || e[0] != '"' {
				t.Errorf("%s %s: ETag %s, want a quoted tag that differs from the previous %s", tc.method, tc.path, e, etag)
			}
			etag = r.Header().Get("ETag")
		case r.Code == 200:
			h := r.Header()
			if h.Get("ETag") != etag || h.Get("Content-Type") != octetStream || h.Get("Accept-Ranges") != "bytes" || h.Get("Content-Length") == "" {
				t.Errorf("%s %s: headers %v, want ETag %s", tc.method, tc.path, h, etag)
			}
		}
	}
}

func TestUnknownMethodGetsAllowHeader(t *testing.T) {
	addr := startServer(t, testConfig(&memKeys{}, new(eventRecorder)))
	for _, tc := range []struct{ method, target, allow string }{
		{"TRACE", "/k", keyMethods},
		{"CONNECT", "host:80", keyMethods},
		{"CONNECT", "/k", keyMethods},
		{"BREW", "/k", keyMethods},
		{"get", "/k", keyMethods},
		{"TRACE", "/", keyMethods},
		{"PATCH", "/_health", endpointMethods},
		{"DELETE", "/_health", endpointMethods},
		{"TRACE", "/_nothing", endpointMethods},
	} {
		r := doRequest(t, addr, tc.method, tc.target, nil, "")
		if r.StatusCode != 405 || r.Header.Get("Allow") != tc.allow {
			t.Errorf("%s %s = %d, Allow %q; want 405, %q", tc.method, tc.target, r.StatusCode, r.Header.Get("Allow"), tc.allow)
		}
		expectErrorBody(t, r, tc.method)
	}
}

// expectErrorBody checks that r is a JSON error response with the test's trace ID, and that its message contains
// substr.
func expectErrorBody(t testing.TB, r response, substr string) {
	t.Helper()
	var p errcode.Body
	if err := json.Unmarshal([]byte(r.body), &p); err != nil {
		t.Errorf("%d %q is not JSON: %v", r.StatusCode, r.body, err)
	}
	if r.Header.Get("Content-Type") != "application/json" || p.TraceID != testTraceID || r.Header.Get("Traceresponse") != testTraceparent ||
		r.Header.Get("Server-Timing") != `traceparent;desc="`+testTraceparent+`"` {
		t.Errorf("%d %q with headers %v lacks the JSON content type or the trace ID", r.StatusCode, r.body, r.Header)
	}
	if p.Code.Status() != r.StatusCode {
		t.Errorf("the %d response has the code %q, whose status is %d", r.StatusCode, p.Code, p.Code.Status())
	}
	if !strings.Contains(p.Error, substr) {
		t.Errorf("the %d response has message %q, want it to contain %q", r.StatusCode, p.Error, substr)
	}
}

func TestInvalidKeysAreRefused(t *testing.T) {
	events := new(eventRecorder)
	keys := &memKeys{beforeWrite: func(context.Context) error {
		t.Error("a write with an invalid key reached Keys.Write")
		return nil
	}}
	c := testConfig(keys, events)
	addr := startServer(t, c)
	for _, tc := range []struct {
		method, path string
		status       int
		wantText     string
	}{
		{"PUT", "/", 400, "empty"},
		{"GET", "/", 400, "empty"},
		{"GET", "http://host", 400, "empty"},
		{"GET", "*", 400, "empty"},
		{"PUT", "/" + strings.Repeat("x", key.Max+1), 400, "1025 bytes; at most 1024"},
		{"PUT", "/_new", 400, "reserved"},
		{"POST", "/_health", 400, "reserved"},
		{"POST", "/%5Fhealth", 400, "reserved"},
		{"PUT", "/metrics", 400, "reserved"},
		{"PUT", "/%6detrics", 400, "reserved"},
		{"PUT", "/_a/b", 400, "reserved"},
		{"PUT", "/_%2Fb", 400, "reserved"},
		{"GET", "/_new", 404, "no endpoint"},
		{"GET", "/_health/", 404, "no endpoint"},
		{"DELETE", "/_new", 404, "no endpoint"},
		{"DELETE", "/_no/delete/n1", 404, "no endpoint"},
	} {
		r := doRequest(t, addr, tc.method, tc.path, nil, "")
		if r.StatusCode != tc.status {
			t.Errorf("%s %.40s = %d %q, want %d", tc.method, tc.path, r.StatusCode, r.body, tc.status)
		}
		expectErrorBody(t, r, tc.wantText)
	}
	for _, reason := range events.rejected {
		if reason != ReasonBadKey {
			t.Errorf("rejection reason %q, want ReasonBadKey", reason)
		}
	}
	if r := doRequest(t, addr, "HEAD", "/_new", nil, ""); r.StatusCode != 404 || r.body != "" {
		t.Errorf("HEAD /_new = %d %q", r.StatusCode, r.body)
	}
}

func TestUnknownConsistencyIsRefused(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, nil))
	callHandler(s, "PUT", "/k", nil, strings.NewReader("v"))
	for _, tc := range []struct {
		query    string
		status   int
		eventual bool
	}{
		{"", 200, false},
		{"?", 200, false},
		{"?other=1", 200, false},
		{"?consistency=eventual", 200, true},
		{"?consistency=linearizable", 200, false},
		{"?consistency=", 400, false},
		{"?consistency", 400, false},
		{"?consistency=Eventual", 400, false},
		{"?consistency=eventual&consistency=linearizable", 400, false},
		{"?consistency=%zz", 400, false},
		{"?a;b", 400, false},
	} {
		keys.eventualReads = nil
		r := callHandler(s, "GET", "/k"+tc.query, nil, nil)
		if r.Code != tc.status {
			t.Errorf("GET /k%s = %d, want %d", tc.query, r.Code, tc.status)
		}
		if tc.status == 200 && keys.eventualReads[0] != tc.eventual {
			t.Errorf("GET /k%s called Read with eventual = %v, want %v", tc.query, keys.eventualReads[0], tc.eventual)
		}
	}
}

// A client that writes to /p?1.jpg and /p?2.jpg means two keys. If the server ignored the query, both writes would
// overwrite the key "p", so it refuses them.
func TestUnescapedQuestionMarkIsRefused(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, new(eventRecorder)))
	callHandler(s, "PUT", "/p", nil, strings.NewReader("old"))
	for _, method := range []string{"PUT", "POST", "DELETE"} {
		for _, query := range []string{"?1.jpg", "?a=b", "?", "?consistancy=eventual", "?consistency=eventual&v=2", "?a;b", "?%zz", "?Consistency=eventual"} {
			r := callHandler(s, method, "/p"+query, nil, strings.NewReader("new"))
			if r.Code != 400 || !strings.Contains(r.Body.String(), "%3F") {
				t.Errorf("%s /p%s = %d %s, want 400 that names %%3F", method, query, r.Code, r.Body)
			}
		}
	}
	if v, _ := keys.get("p"); v != "old" {
		t.Errorf("the key holds %q, want the old value", v)
	}
	for _, query := range []string{"?consistency=eventual", "?consistency=linearizable"} {
		if r := callHandler(s, "PUT", "/p"+query, nil, strings.NewReader("new")); r.Code != 200 {
			t.Errorf("PUT /p%s = %d %s", query, r.Code, r.Body)
		}
	}
	if r := callHandler(s, "GET", "/p?1.jpg", nil, nil); r.Code != 200 {
		t.Errorf("GET /p?1.jpg = %d", r.Code)
	}
}

func TestOptionsListsAllowedMethods(t *testing.T) {
	c := testConfig(&memKeys{}, new(eventRecorder))
	notReady := ""
	c.NotReady = func() string { return notReady }
	c.Limits.InFlight = 1
	addr := startServer(t, c)
	for _, tc := range []struct {
		target string
		status int
		allow  string
	}{
		{"/", 200, keyMethods},
		{"*", 200, keyMethods},
		{"/k", 200, keyMethods},
		{"/k?x", 200, keyMethods},
		{"/_health", 200, endpointMethods},
		{"/_nothing", 404, ""},
		{"/" + strings.Repeat("x", key.Max+1), 400, ""},
	} {
		for _, version := range []string{"HTTP/1.0", "HTTP/1.1"} {
			r := sendRaw(t, addr, "OPTIONS", "OPTIONS "+tc.target+" "+version+"\r\nHost: x\r\n\r\n")
			if r.StatusCode != tc.status || r.Header.Get("Allow") != tc.allow || tc.status == 200 && (r.ContentLength != 0 || r.body != "") {
				t.Errorf("OPTIONS %.20s %s = %d, Allow %q, length %d; want %d, %q", tc.target, version, r.StatusCode, r.Header.Get("Allow"), r.ContentLength, tc.status, tc.allow)
			}
		}
	}
	notReady = "draining"
	for target, status := range map[string]int{"/": 503, "*": 503, "/k": 200} {
		if r := sendRaw(t, addr, "OPTIONS", "OPTIONS "+target+" HTTP/1.0\r\n\r\n"); r.StatusCode != status {
			t.Errorf("OPTIONS %s on a draining node = %d, want %d", target, r.StatusCode, status)
		}
	}
}

func TestWritesAndDeletesWaitForPurgesButDeletesNeedNoRoom(t *testing.T) {
	for cause, want := range map[error][2]int{register.ErrPurgesBehind: {429, 429}, register.ErrFull: {507, 204}} {
		c := testConfig(&memKeys{}, nil)
		c.Writable = func(int64) error { return cause }
		s := newTestServer(t, c)
		if got := [2]int{callHandler(s, "PUT", "/k", nil, nil).Code, callHandler(s, "DELETE", "/k", nil, nil).Code}; got != want {
			t.Errorf("%v: PUT and DELETE get %v, want %v", cause, got, want)
		}
	}
}

func TestWritesBesideBusyPurgesAreRefusedSoonAndLeaveReadsAlone(t *testing.T) {
	c := testConfig(&memKeys{}, nil)
	c.PurgesBusy, c.Limits.AdmitTimeout = func() bool { return true }, time.Hour
	s := newTestServer(t, c)
	if got := callHandler(s, "PUT", "/k", nil, nil).Code; got != 201 {
		t.Errorf("a single PUT gets %d", got)
	}
	for range slowedWrites {
		s.slowedWrites <- struct{}{}
	}
	for method, want := range map[string]int{"PUT": 429, "DELETE": 429, "GET": 200} {
		if got := callHandler(s, method, "/k", nil, nil).Code; got != want {
			t.Errorf("%s gets %d, want %d", method, got, want)
		}
	}
}
