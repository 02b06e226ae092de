package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/api/admin"
)

func TestChangesAskTheNodeOnThisMachine(t *testing.T) {
	request := ""
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request = r.Method + " " + r.URL.RequestURI()
		if strings.Contains(request, "nobody") {
			w.WriteHeader(http.StatusConflict)
			fmt.Fprint(w, `{"error":"there is no such node"}`)
			return
		}
		fmt.Fprint(w, `{"status":"so be it\u001b[2J"}`)
	}))
	t.Cleanup(s.Close)
	port := fmt.Sprint(s.Listener.Addr().(*net.TCPAddr).Port)
	apiPort := fmt.Sprint(startServer(t, respond(http.StatusOK, `{"cluster":"c"}`)))
	for _, tc := range []struct {
		args, request, output string
		code                  int
	}{
		{"drain node_1 -admin-port " + port, "POST /_cluster/drain/node_1?cluster=c", "so be it [2J", exitSuccess},
		{"drain -admin-port " + port + " node_1", "POST /_cluster/drain/node_1?cluster=c", "so be it", exitSuccess},
		{"drain a/b?c -admin-port=" + port, "POST /_cluster/drain/a%2Fb%3Fc?cluster=c", "so be it", exitSuccess},
		{"undrain node_1 -host 10.0.0.1 -bind 127.0.0.1 -admin-port " + port, "POST /_cluster/undrain/node_1?cluster=c", "so be it", exitSuccess},
		{"weight node_1 1.5 -admin-port " + port, "POST /_cluster/weight/node_1?cluster=c&weight=1.5", "so be it", exitSuccess},
		{"weight node_1 -1 -admin-port " + port, "POST /_cluster/weight/node_1?cluster=c&weight=-1", "so be it", exitSuccess},
		{"forget -yes node_1 -admin-port " + port, "POST /_cluster/forget/node_1?cluster=c&yes=true", "so be it", exitSuccess},
		{"forget node_1 -admin-port " + port, "POST /_cluster/forget/node_1?cluster=c", "so be it", exitSuccess},
		{"forget node_1 -admin-port " + port + " node_2 -yes", "POST /_cluster/forget/node_1%2Cnode_2?cluster=c&yes=true", "so be it", exitSuccess},
		{"plan stop node_1 -admin-port " + port, "POST /_cluster/plan/stop/node_1?cluster=c", "so be it", exitSuccess},
		{"plan stop -wait nobody -admin-port " + port, "POST /_cluster/plan/stop/nobody?cluster=c", "there is no such node", exitFailure},
		{"plan stop -admin-port " + port, "", "plan needs more arguments: estorajed plan CHANGE NODE", exitUsage},
		{"plan drain node_1 -admin-port " + port, "POST /_cluster/plan/drain/node_1?cluster=c", "so be it", exitSuccess},
		{"plan weight node_1 2 -admin-port " + port, "POST /_cluster/plan/weight/node_1?cluster=c&weight=2", "so be it", exitSuccess},
		{"plan pause -admin-port " + port, "", "pause cannot follow plan: write estorajed plan stop|drain|undrain|remove|weight", exitUsage},
		{"pause -admin-port " + port, "POST /_cluster/pause?cluster=c", "so be it", exitSuccess},
		{"drain nobody -admin-port " + port, "POST /_cluster/drain/nobody?cluster=c", "estorajed: there is no such node", exitFailure},
		{"drain -admin-port " + port, "", "drain needs more arguments: estorajed drain NODE", exitUsage},
		{"weight node_1 -admin-port " + port, "", "weight needs more arguments: estorajed weight NODE NUMBER", exitUsage},
		{"pause node_1 -admin-port " + port, "", "unexpected node_1", exitUsage},
		{"drain -help", "", "usage: estorajed", exitSuccess},
	} {
		request = ""
		var out strings.Builder
		if code := Run(t.Context(), Build{}, strings.Fields(tc.args+" -port "+apiPort), nil, nil, &out, &out); code != tc.code || request != tc.request || !strings.Contains(out.String(), tc.output) {
			t.Errorf("%s: exit code %d, request %q, output %q; want %d, %q, %q", tc.args, code, request, out.String(), tc.code, tc.request, tc.output)
		}
	}
}

func TestPlanStopWaitsForAYesOnlyIfAsked(t *testing.T) {
	for _, tc := range []struct {
		flag           string
		code, requests int
	}{{"", exitFailure, 1}, {"-wait", exitSuccess, 3}} {
		var requests atomic.Int32
		port := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			[]http.HandlerFunc{respond(http.StatusServiceUnavailable, `{"error":"not now"}`), hangUp, respond(http.StatusAccepted, `{"status":"yes"}`)}[requests.Add(1)-1](w, r)
		}))
		args := fmt.Sprintf("plan stop node_1 %s -admin-port %d -port %d", tc.flag, port, startServer(t, respond(http.StatusOK, `{"cluster":"c"}`)))
		var out strings.Builder
		if code := Run(t.Context(), Build{}, strings.Fields(args), nil, nil, &out, &out); code != tc.code || int(requests.Load()) != tc.requests || !strings.Contains(out.String(), "not now") {
			t.Errorf("%s: exit code %d after %d requests, output %q; want %d after %d, and the reason", args, code, requests.Load(), out.String(), tc.code, tc.requests)
		}
	}
}

func TestUnansweredChangeMayHaveTakenEffect(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(s.Close)
	port := fmt.Sprint(s.Listener.Addr().(*net.TCPAddr).Port)
	apiPort := fmt.Sprint(startServer(t, respond(http.StatusOK, `{"cluster":"c"}`)))
	expectWarning := func(command string, want bool) {
		t.Helper()
		var out strings.Builder
		code := Run(t.Context(), Build{}, strings.Fields(command+" -admin-port "+port+" -port "+apiPort), nil, nil, &out, &out)
		if code != exitFailure || strings.Contains(out.String(), "may have taken effect") != want {
			t.Errorf("%s: exit code %d, output %q; want a warning: %v", command, code, out.String(), want)
		}
	}
	expectWarning("drain node_1", true)
	expectWarning("plan drain node_1", false)
	s.Close()
	expectWarning("drain node_1", false)
}

// Cluster "theirs" holds the admin port. The operator's flags select a node whose API may fail to name its cluster.
func TestChangeNeverReachesAnotherCluster(t *testing.T) {
	for _, tc := range []struct {
		name   string
		api    http.HandlerFunc
		paused bool
	}{
		{"same cluster", respond(http.StatusOK, `{"cluster":"theirs"}`), true},
		{"other cluster", respond(http.StatusOK, `{"cluster":"ours"}`), false},
		{"no answer", hangUp, false},
		{"not joined yet", respond(http.StatusOK, `{"cluster":""}`), false},
		{"-certs is missing", respond(http.StatusBadRequest, `{"error":"this port speaks TLS"}`), false},
		{"not estorajed", respond(http.StatusOK, "<html>"), false},
	} {
		theirs := &pausableCluster{}
		args := fmt.Sprintf("pause -port %d -admin-port %d", startServer(t, tc.api), startServer(t, admin.Handler(theirs)))
		var out strings.Builder
		code := Run(t.Context(), Build{}, strings.Fields(args), nil, nil, &out, &out)
		if theirs.paused.Load() != tc.paused || (code == exitSuccess) != tc.paused || strings.Contains(out.String(), "nothing was changed") == tc.paused {
			t.Errorf("%s: paused = %v, exit code %d, output %q; want paused = %v", tc.name, theirs.paused.Load(), code, out.String(), tc.paused)
		}
	}
}

func TestChangeNeedsTheAPIOnlyIfANodeIsSelected(t *testing.T) {
	for flags, want := range map[string]bool{"": true, "-log-level debug": true, "-name a": false, "-host 127.0.0.1": false, "-dataPath a": false} {
		cluster, found := &pausableCluster{}, targetOf(t, "pause "+flags)
		// These stand in for the default ports.
		found.node = targetOf(t, fmt.Sprint("pause -port ", startServer(t, http.HandlerFunc(hangUp)))).node
		found.config.AdminPort = startServer(t, admin.Handler(cluster))
		_, err := newChangeRequest([]string{"pause"}, nil).send(t.Context(), found)
		if cluster.paused.Load() != want {
			t.Errorf("flags %q: paused = %v, error %v; want paused = %v", flags, cluster.paused.Load(), err, want)
		}
	}
}

func TestChangeWithAURLGoesToThatNodeAlone(t *testing.T) {
	for _, tc := range []struct {
		node http.HandlerFunc
		want string
	}{
		{func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"status":"%s %s %s"}`, r.Method, r.URL, r.Header.Get("Authorization"))
		}, "POST /_cluster/weight/n?weight=2 Bearer secret\n"},
		{respond(http.StatusForbidden, `{"error":"no","code":"token_denied"}`), "put another token into ESTORAJED_TOKEN"},
		{respond(http.StatusBadRequest, `{"error":"this name is reserved"}`), "a balancer or an older release"},
		{respond(http.StatusBadGateway, ""), "may have taken effect"},
	} {
		environ := []string{"ESTORAJED_TOKEN=secret", fmt.Sprint("ESTORAJED_URL=http://127.0.0.1:", startServer(t, tc.node))}
		var out strings.Builder
		if Run(t.Context(), Build{}, strings.Fields("weight n 2"), environ, nil, &out, &out); !strings.Contains(out.String(), tc.want) {
			t.Errorf("output %q, want %q", out.String(), tc.want)
		}
	}
}

// A pausableCluster has the id "theirs" and supports only Pause.
type pausableCluster struct {
	admin.Commands
	paused atomic.Bool
}

func (*pausableCluster) IsNamed(name string) bool { return name == "theirs" }

func (c *pausableCluster) Pause(context.Context) (string, error) {
	c.paused.Store(true)
	return "paused", nil
}
