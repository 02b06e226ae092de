package api

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

func TestEndpointsAnswer(t *testing.T) {
	var located key.Key
	var notReady, problemText string
	c := testConfig(&memKeys{}, new(eventRecorder))
	c.NotReady = func() string { return notReady }
	c.Problem = func() string { return problemText }
	c.Metrics = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(testTraceKey{}) == nil {
			t.Error("the metrics handler was called without the request's trace context")
		}
		io.WriteString(w, "up 1\n")
	})
	nodes := []apitypes.Node{{ID: 1, Name: "n1", Address: "127.0.0.1:8000"}, {ID: 2, Name: "n2", Address: "127.0.0.2:8000"}}
	c.Nodes = func() []apitypes.Node { return nodes }
	c.Locate = func(k key.Key) (apitypes.Placement, error) {
		located = k
		return apitypes.Placement{Partition: 311, Epoch: 4, Replicas: nodes[1:]}, nil
	}
	c.Status = func(func(string) bool) any { return map[string]any{"members": nodes[:1]} }
	s := newTestServer(t, c)
	addr := startServer(t, c)

	const n1, n2 = `{"id":1,"name":"n1","address":"127.0.0.1:8000"}`, `{"id":2,"name":"n2","address":"127.0.0.2:8000"}`
	for _, tc := range []struct {
		path, want string
		key        key.Key
	}{
		{"/_health", `{"status":"live"}`, ""},
		{"/%5Fhealth", `{"status":"live"}`, ""},
		{"/_ready", `{"status":"ready"}`, ""},
		{"/metrics", "up 1", ""},
		{"/_nodes_discovery", `{"nodes":[` + n1 + "," + n2 + `]}`, ""},
		{"/_nodes_discovery_plain", "127.0.0.1:8000\n127.0.0.2:8000", ""},
		{"/_cluster_status", `{"members":[` + n1 + `]}`, ""},
		{"/_nodes/k", `{"partition":311,"epoch":4,"replicas":[` + n2 + `]}`, "k"},
		{"/_nodes/a/../b", `*`, "a/../b"},
		{"/_nodes//a//", `*`, "/a//"},
		{"/_nodes/a%2Fb", `*`, "a/b"},
		{"/_nodes%2Fa%252F", `*`, "a%2F"},
		{"/_nodes/%00%ff", `*`, "\x00\xff"},
		{"/_nodes/delete/n1", `*`, "delete/n1"},
		{"/_nodes/" + strings.Repeat("x", key.Max), `*`, key.Key(strings.Repeat("x", key.Max))},
	} {
		located = ""
		r := doRequest(t, addr, "GET", tc.path, nil, "")
		if r.StatusCode != 200 || tc.want != "*" && strings.TrimSuffix(r.body, "\n") != tc.want || located != tc.key {
			t.Errorf("GET %.40s = %d %s for key %q, want %s for %q", tc.path, r.StatusCode, r.body, located, tc.want, tc.key)
		}
		if r := callHandler(s, "HEAD", tc.path, nil, nil); r.Code != 200 || r.Body.Len() > 0 && tc.path != "/metrics" {
			t.Errorf("HEAD %.40s = %d %s", tc.path, r.Code, r.Body)
		}
	}
	for path, wantText := range map[string]string{
		"/_nodes/": "empty", "/_nodes/_x": "reserved", "/_nodes/" + strings.Repeat("x", key.Max+1): "1025 bytes",
	} {
		r := doRequest(t, addr, "GET", path, nil, "")
		if r.StatusCode != 400 {
			t.Errorf("GET %.40s = %d, want 400", path, r.StatusCode)
		}
		expectErrorBody(t, r, wantText)
	}

	problemText = "etcd has no quorum"
	if r := doRequest(t, addr, "GET", "/_ready", nil, ""); r.StatusCode != 200 || strings.TrimSuffix(r.body, "\n") != `{"status":"ready","trouble":"etcd has no quorum"}` {
		t.Errorf("GET /_ready with Problem set = %d %s, want 200 and the trouble text", r.StatusCode, r.body)
	}
	notReady = "the disk is full\nn3 is missing"
	unready := doRequest(t, addr, "GET", "/_ready", nil, "")
	if unready.StatusCode != 503 {
		t.Errorf("GET /_ready = %d, want 503", unready.StatusCode)
	}
	expectErrorBody(t, unready, "not ready: the disk is full; n3 is missing")
}

func TestUnencodableStatusIsLogged(t *testing.T) {
	events := new(eventRecorder)
	c := testConfig(&memKeys{}, events)
	c.Status = func(func(string) bool) any { return func() {} }
	callHandler(newTestServer(t, c), "GET", "/_cluster_status", nil, nil)
	if _, ok := errors.AsType[*json.UnsupportedTypeError](events.failed[0]); !ok {
		t.Errorf("reported failures: %v, want an UnsupportedTypeError", events.failed)
	}
}

func TestErrorsOfHTTPLibraryBecomeEvents(t *testing.T) {
	events := new(eventRecorder)
	c := testConfig(&memKeys{}, events)
	c.Metrics = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(200)
		w.WriteHeader(200)
	})
	doRequest(t, startServer(t, c), "GET", "/metrics", nil, "")
	events.waitFinished(t, 1)
	if len(events.failed) != 1 || !strings.Contains(events.failed[0].Error(), "superfluous") {
		t.Errorf("reported failures: %v, want one about the superfluous WriteHeader", events.failed)
	}
}

func TestNewRefusesInvalidConfig(t *testing.T) {
	for _, c := range []Config{{}, {MaxValueSize: 1}, {Keys: &memKeys{}}, {Keys: &memKeys{}, MaxValueSize: -1}} {
		if s, err := New(c); err == nil || s != nil {
			t.Errorf("New(%+v) = %v, %v; want an error", c, s, err)
		}
	}
}

func TestCopyReportShowsReplicaState(t *testing.T) {
	writeTime := time.Date(2026, 12, 18, 5, 27, 8, 0, time.UTC)
	version := register.Stamp{Time: register.TimeOf(writeTime), Node: 3}
	shown := func(kind register.Kind) register.Answer {
		return register.Answer{Reply: register.Shown, Record: register.Record{
			Version: version, Kind: kind, Metadata: []register.Field{{Name: register.ContentType, Value: "text/plain"}}, Value: register.Value{Length: 5},
		}}
	}
	for _, tc := range []struct {
		name string
		a    register.Answer
		err  error
		want apitypes.Copy
	}{
		{"a value", shown(register.Data), nil, apitypes.Copy{State: "value", ETag: entityTag(version), Bytes: 5, Type: "text/plain", Time: "2026-12-18T05:27:08Z"}},
		{"a tombstone", shown(register.Tombstone), nil, apitypes.Copy{State: "deleted", ETag: entityTag(version), Time: "2026-12-18T05:27:08Z"}},
		{"nothing", shown(register.None), nil, apitypes.Copy{State: "none"}},
		{"damage", register.Answer{}, &register.DamageError{Where: "f", What: "rot"}, apitypes.Copy{State: "damaged", Reason: (&register.DamageError{Where: "f", What: "rot"}).Error()}},
		{"no answer", register.Answer{}, errors.New("it is down"), apitypes.Copy{State: "unknown", Reason: "it is down"}},
		{"stale epoch", register.Answer{Reply: register.Stale}, nil, apitypes.Copy{State: "unknown", Reason: "the replica refused the request: stale"}},
	} {
		var got apitypes.Copy
		if DescribeCopy(&got, tc.a, tc.err); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", tc.name, got, tc.want)
		}
	}
}

func TestPrometheusGetsEveryMemberAsATarget(t *testing.T) {
	var members []apitypes.Node
	c := testConfig(&memKeys{}, nil)
	c.Nodes, c.Members = func() []apitypes.Node { return []apitypes.Node{} }, func() []apitypes.Node { return members }
	s := newTestServer(t, c)
	if r := callHandler(s, "GET", "/_nodes_discovery?format=prometheus", nil, nil); r.Code != 503 {
		t.Errorf("without members: %d %s, want 503", r.Code, r.Body)
	}
	members = []apitypes.Node{{Name: "a", Address: "h:1"}, {Name: "b", Address: "[::1]:2", Scheme: "https"}}
	for format, want := range map[string]string{
		"prometheus": `[{"targets":["h:1"],"labels":{"__scheme__":"http","instance":"a"}},{"targets":["[::1]:2"],"labels":{"__scheme__":"https","instance":"b"}}]`,
		"json":       `{"nodes":[]}`,
	} {
		if r := callHandler(s, "GET", "/_nodes_discovery?format="+format, nil, nil); r.Body.String() != want+"\n" || r.Header().Get("Content-Type") != "application/json" {
			t.Errorf("format=%s: %d %s, want %s", format, r.Code, r.Body, want)
		}
	}
}
