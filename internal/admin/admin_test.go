package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// fake stands in for the node, and records the last command that it received.
type fake struct{ asked string }

func (f *fake) note(format string, args ...any) (string, error) {
	f.asked = fmt.Sprintf(format, args...)
	if strings.Contains(f.asked, "nobody") {
		return "", errors.New("there is no such node")
	}
	return "so be it", nil
}

func (f *fake) Drain(_ context.Context, n string) (string, error) { return f.note("drain %s", n) }
func (f *fake) Plan(_ context.Context, change, n string, weight float64) (string, error) {
	return f.note("plan %s %s %v", change, n, weight)
}
func (f *fake) Cluster() string { return "ours" }
func (f *fake) Forget(_ context.Context, n string, sure bool) (string, error) {
	return f.note("forget %s %v", n, sure)
}

func (f *fake) Remove(_ context.Context, n string) (string, error) { return f.note("remove %s", n) }

func (f *fake) Undrain(_ context.Context, n string) (string, error) { return f.note("undrain %s", n) }

func (f *fake) Weigh(_ context.Context, n string, w float64) (string, error) {
	return f.note("weight %s %v", n, w)
}
func (f *fake) Pause(context.Context) (string, error)  { return f.note("pause") }
func (f *fake) Resume(context.Context) (string, error) { return f.note("resume") }
func (f *fake) Cancel(context.Context) (string, error) { return f.note("cancel") }

func TestCommandsHaveRoutes(t *testing.T) {
	for _, tc := range []struct {
		method, target, header string
		status                 int
		asked, said            string
	}{
		{"POST", "/_cluster/drain/node_1", "", 202, "drain node_1", `{"status":"so be it"}`},
		{"POST", "/_cluster/drain/a%2Fb", "", 202, "drain a/b", `{"status":"so be it"}`},
		{"POST", "/_cluster/remove/node_1", "", 202, "remove node_1", `{"status":"so be it"}`},
		{"POST", "/_cluster/forget/node_1", "", 202, "forget node_1 false", ""},
		{"POST", "/_cluster/forget/node_1?yes=true", "", 202, "forget node_1 true", ""},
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
		{"POST", "/_cluster/drain/nobody", "", 409, "drain nobody", `{"error":"there is no such node"}`},
		{"GET", "/_cluster/pause", "", 405, "", ""},
		{"POST", "/_cluster/unknown", "", 404, "", ""},
		{"POST", "/_cluster/pause", "Origin: http://page.example", 403, "", "not from web pages"},
		{"POST", "/_cluster/pause", "Host: page.example:8999", 403, "", "not from web pages"},
		{"POST", "/_cluster/pause", "Host: localhost:8999", 202, "pause", ""},
		{"POST", "/_cluster/pause", "Host: [::1]:8999", 202, "pause", ""},
	} {
		f := &fake{}
		r := httptest.NewRequest(tc.method, tc.target, nil)
		r.Host = "127.0.0.1:8999"
		if name, value, _ := strings.Cut(tc.header, ": "); name == "Host" {
			r.Host = value
		} else if name != "" {
			r.Header.Set(name, value)
		}
		w := httptest.NewRecorder()
		Handler(f).ServeHTTP(w, r)
		if w.Code != tc.status || f.asked != tc.asked || !strings.Contains(w.Body.String(), tc.said) {
			t.Errorf("%s %s %s: %d %s, command %q; want %d %s, command %q", tc.method, tc.target, tc.header, w.Code, w.Body, f.asked, tc.status, tc.said, tc.asked)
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
	ended := make(chan error, 1)
	go func() { ended <- Serve(ctx, s.Listener, &fake{}) }()
	r, err := http.Post("http://"+s.Listener.Addr().String()+"/_cluster/pause", "", nil)
	if err != nil || r.StatusCode != http.StatusAccepted {
		t.Fatal(r, err)
	}
	r.Body.Close()
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
