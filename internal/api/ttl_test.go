package api

import (
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// ttlEpoch is the time at which memKeys begins each TTL.
var ttlEpoch = time.Unix(1_800_000_000, 0)

// ttlConfig returns a server at which ten seconds of each TTL have passed.
func ttlConfig(t *testing.T, keys *memKeys) Config {
	expire, err := rules.ParseExpire("cache/=1h")
	if err != nil {
		t.Fatal(err)
	}
	c := testConfig(keys, new(eventRecorder))
	c.Rules = fixedRules(rules.Table{Expire: expire})
	c.TimeLeft = func(r *register.Record) (time.Duration, bool) {
		if r.Deadline() == 0 {
			return 0, false
		}
		return r.Deadline().Time().Sub(ttlEpoch) - 10*time.Second, true
	}
	return c
}

func TestTTLIsSetRenewedAndCleared(t *testing.T) {
	addr := startServer(t, ttlConfig(t, &memKeys{}))
	formType, form := buildForm(t, formPart{file: "a.txt", text: "value"})
	for _, step := range []struct {
		request, body string
		header        []string
		status        int
		ttl           string
	}{
		{"PATCH /k?ttl=1m", "", nil, 404, ""},
		{"PATCH /k?ttl=1m", "", []string{"If-Match", "*"}, 404, ""},
		{"PUT /k?ttl=30s", "value", []string{"Content-Type", "a/b"}, 201, "30"},
		{"GET /k", "", nil, 200, "20"},
		{"HEAD /k", "", []string{"If-None-Match", "*"}, 304, "20"},
		{"GET /k", "", []string{"If-Match", `"1-9"`}, 412, ""},
		{"PATCH /k?ttl=1m", "", []string{"If-Match", `"1-9"`}, 412, ""},
		{"PATCH /k?ttl=1d", "", nil, 200, "86400"},
		{"GET /k", "", nil, 200, "86390"},
		{"PATCH /k?ttl=never", "", nil, 200, ""},
		{"GET /k", "", nil, 200, ""},
		{"POST /k?ttl=60", form, []string{"Content-Type", formType}, 200, "60"},
		{"GET /k?ttl=nonsense", "", nil, 200, "50"},
		{"PUT /k", "value", nil, 200, ""},
		{"GET /k", "", nil, 200, ""},
		{"PUT /cache/k", "value", nil, 201, "3600"},
		{"PUT /cache/k?ttl=never", "value", nil, 200, ""},
		{"PATCH /cache/k", "", nil, 200, "3600"},
	} {
		method, path, _ := strings.Cut(step.request, " ")
		r := doRequest(t, addr, method, path, headers(step.header...), step.body)
		if got := r.Header.Get(apitypes.TTLHeader); r.StatusCode != step.status || got != step.ttl || method == "GET" && r.StatusCode == 200 && r.body != "value" {
			t.Fatalf("%s: %d %q with ttl %q; want %d with ttl %q", step.request, r.StatusCode, r.body, got, step.status, step.ttl)
		}
	}
}

func TestOnlyAClientsReadCountsAsUse(t *testing.T) {
	c, served := ttlConfig(t, &memKeys{}), 0
	c.OnServed = func(key.Key, *register.Record) { served++ }
	s := newTestServer(t, c)
	callHandler(s, "GET", "/cache/k", nil, nil)
	callHandler(s, "PUT", "/cache/k", nil, strings.NewReader("value"))
	callHandler(s, "PUT", "/cache/k", headers("If-None-Match", "*", "Expect", "100-continue"), strings.NewReader("value"))
	callHandler(s, "PATCH", "/cache/k", nil, nil)
	if served != 0 {
		t.Errorf("%d uses before any value was read", served)
	}
	if callHandler(s, "HEAD", "/cache/k", nil, nil); served != 1 {
		t.Errorf("%d uses after one read", served)
	}
}

func TestBadTTLChangesNothing(t *testing.T) {
	keys := &memKeys{}
	addr := startServer(t, ttlConfig(t, keys))
	doRequest(t, addr, "PUT", "/k", nil, "old")
	for _, tc := range []struct{ request, body, want string }{
		{"PUT /k?ttl=", "new", "write a time"},
		{"PUT /k?ttl=0", "new", "from 1s"},
		{"PUT /k?ttl=5s&ttl=6s", "new", "not valid"},
		{"PUT /k?tll=5s", "new", "no query parameter"},
		{"DELETE /k?ttl=5s", "", "no query parameter"},
		{"PATCH /k", "", "needs a TTL"},
		{"PATCH /k?ttl=5s", "new", "takes no body"},
	} {
		method, path, _ := strings.Cut(tc.request, " ")
		if r := doRequest(t, addr, method, path, nil, tc.body); r.StatusCode != 400 || !strings.Contains(r.body, tc.want) {
			t.Errorf("%s: %d %s, want 400 and %q", tc.request, r.StatusCode, r.body, tc.want)
		}
	}
	if keys.clock != 1 {
		t.Errorf("%d writes were applied, want only the first", keys.clock)
	}
}

func TestTTLIsRefusedUntilAllNodesAreUpgraded(t *testing.T) {
	c := ttlConfig(t, &memKeys{})
	c.MembersBelow = func(release.Level) []string { return []string{"node_2", "node_3"} }
	addr := startServer(t, c)
	for request, want := range map[string]int{"PUT /k?ttl=5s": 501, "PATCH /k?ttl=5s": 501, "PUT /cache/k": 501, "PUT /k": 201, "PUT /cache/j?ttl=never": 201} {
		method, path, _ := strings.Cut(request, " ")
		if r := doRequest(t, addr, method, path, nil, ""); r.StatusCode != want || want == 501 && !strings.Contains(r.body, "upgrade node_2, node_3") {
			t.Errorf("%s: %d %s, want %d", request, r.StatusCode, r.body, want)
		}
	}
}
