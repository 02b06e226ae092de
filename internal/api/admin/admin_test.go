package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/health"
)

// fakeCommands stands in for the node, and records the last command that it received.
type fakeCommands struct{ command string }

func (f *fakeCommands) record(format string, args ...any) (string, error) {
	f.command = fmt.Sprintf(format, args...)
	if strings.Contains(f.command, "nobody") {
		return "", errors.New("there is no such node")
	}
	return "so be it", nil
}

func (f *fakeCommands) Drain(_ context.Context, n string) (string, error) {
	return f.record("drain %s", n)
}

func (f *fakeCommands) Plan(_ context.Context, change, n string, weight float64) (string, error) {
	return f.record("plan %s %s %v", change, n, weight)
}
func (f *fakeCommands) IsNamed(name string) bool { return name == "ours" }
func (f *fakeCommands) Forget(_ context.Context, nodes []string, confirmed bool) (string, error) {
	return f.record("forget %s %v", strings.Join(nodes, " "), confirmed)
}

func (f *fakeCommands) PlanStop(_ context.Context, n string) (string, error) {
	if n == "needed" {
		return "", health.NotYetError("not now")
	}
	return f.record("may %s stop", n)
}

func (f *fakeCommands) Remove(_ context.Context, n string) (string, error) {
	return f.record("remove %s", n)
}

func (f *fakeCommands) Undrain(_ context.Context, n string) (string, error) {
	return f.record("undrain %s", n)
}

func (f *fakeCommands) SetWeight(_ context.Context, n string, w float64) (string, error) {
	return f.record("weight %s %v", n, w)
}
func (f *fakeCommands) Pause(context.Context) (string, error)  { return f.record("pause") }
func (f *fakeCommands) Resume(context.Context) (string, error) { return f.record("resume") }
func (f *fakeCommands) Cancel(context.Context) (string, error) { return f.record("cancel") }

func TestCommandsHaveRoutes(t *testing.T) {
	for _, tc := range []struct {
		method, target, header string
		status                 int
		command, body          string
	}{
		{"POST", "/_cluster/drain/node_1", "", 202, "drain node_1", `{"status":"so be it"}`},
		{"POST", "/_cluster/drain/a%2Fb", "", 202, "drain a/b", `{"status":"so be it"}`},
		{"POST", "/_cluster/remove/node_1", "", 202, "remove node_1", `{"status":"so be it"}`},
		{"POST", "/_cluster/forget/node_1", "", 202, "forget node_1 false", ""},
		{"POST", "/_cluster/forget/node_1?yes=true", "", 202, "forget node_1 true", ""},
		{"POST", "/_cluster/forget/node_1,node_2?yes=true", "", 202, "forget node_1 node_2 true", ""},
		{"POST", "/_cluster/plan/stop/node_1", "", 202, "may node_1 stop", ""},
		{"POST", "/_cluster/plan/stop/needed", "", 503, "", `{"code":"unavailable","error":"not now"}`},
		{"POST", "/_cluster/undrain/node_1", "", 202, "undrain node_1", `{"status":"so be it"}`},
		{"POST", "/_cluster/weight/node_1?weight=2.5", "", 202, "weight node_1 2.5", `{"status":"so be it"}`},
		{"POST", "/_cluster/weight/node_1?weight=much", "", 409, "", `weight=\"much\" is not a number`},
		{"POST", "/_cluster/pause?cluster=ours", "", 202, "pause", ""},
		{"POST", "/_cluster/pause?cluster=theirs", "", 409, "", "belongs to another cluster"},
		{"POST", "/_cluster/plan/drain/node_1", "", 202, "plan drain node_1 0", ""},
		{"POST", "/_cluster/plan/weight/node_1?weight=2", "", 202, "plan weight node_1 2", ""},
		{"POST", "/_cluster/plan/weight/node_1", "", 409, "", "is not a number"},
		{"POST", "/_cluster/pause", "", 202, "pause", `{"status":"so be it"}`},
		{"POST", "/_cluster/resume", "", 202, "resume", `{"status":"so be it"}`},
		{"POST", "/_cluster/cancel", "", 202, "cancel", `{"status":"so be it"}`},
		{"POST", "/_cluster/drain/nobody", "", 409, "drain nobody", `{"code":"command_failed","error":"there is no such node"}`},
		{"GET", "/_cluster/pause", "", 405, "", ""},
		{"POST", "/_cluster/unknown", "", 404, "", ""},
		{"POST", "/_cluster/pause", "Origin: http://page.example", 403, "", "not from web pages"},
		{"POST", "/_cluster/pause", "Host: page.example:8999", 403, "", "not from web pages"},
		{"POST", "/_cluster/pause", "Host: localhost:8999", 202, "pause", ""},
		{"POST", "/_cluster/pause", "Host: [::1]:8999", 202, "pause", ""},
		{"GET", "/debug/pprof/", "", 200, "", "Types of profiles available"},
		{"GET", "/debug/pprof/goroutine?debug=1", "", 200, "", "TestCommandsHaveRoutes"},
		{"GET", "/debug/pprof/heap", "", 200, "", "\x1f\x8b"},
		{"GET", "/debug/pprof/profile?seconds=1", "", 200, "", "\x1f\x8b"},
		{"GET", "/debug/pprof/trace?seconds=0.01", "", 200, "", " trace"},
		{"POST", "/debug/pprof/symbol", "", 200, "", "num_symbols"},
		{"GET", "/debug/pprof/heap", "Origin: http://page.example", 403, "", "not from web pages"},
		{"GET", "/debug/pprof/cmdline", "Host: page.example:8999", 403, "", "not from web pages"},
	} {
		f := &fakeCommands{}
		r := httptest.NewRequest(tc.method, tc.target, nil)
		r.Host = "127.0.0.1:8999"
		if name, value, _ := strings.Cut(tc.header, ": "); name == "Host" {
			r.Host = value
		} else if name != "" {
			r.Header.Set(name, value)
		}
		w := httptest.NewRecorder()
		Handler(f).ServeHTTP(w, r)
		if w.Code != tc.status || f.command != tc.command || !strings.Contains(w.Body.String(), tc.body) {
			t.Errorf("%s %s %s: %d %s, command %q; want %d %s, command %q", tc.method, tc.target, tc.header, w.Code, w.Body, f.command, tc.status, tc.body, tc.command)
		}
	}
}

func TestAddressIsAlwaysLoopback(t *testing.T) {
	for host, want := range map[string]string{
		"127.0.0.1": "127.0.0.1:1", "127.0.0.3": "127.0.0.3:1", "::1": "[::1]:1", "10.0.0.1": "127.0.0.1:1", "node.example": "127.0.0.1:1", "": "127.0.0.1:1",
	} {
		if got := Address(host, 1); got != want {
			t.Errorf("%q: %s, want %s", host, got, want)
		}
	}
}

func TestServeEndsWithItsContext(t *testing.T) {
	s := httptest.NewUnstartedServer(nil)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Serve(ctx, s.Listener, &fakeCommands{}) }()
	r, err := http.Post("http://"+s.Listener.Addr().String()+"/_cluster/pause", "", nil)
	if err != nil || r.StatusCode != http.StatusAccepted {
		t.Fatal(r, err)
	}
	r.Body.Close()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
