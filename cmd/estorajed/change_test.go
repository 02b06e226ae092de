package main

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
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
	api := httptest.NewServer(http.NotFoundHandler()) // the commands first ask the API for the cluster's name
	t.Cleanup(api.Close)
	apiPort := fmt.Sprint(api.Listener.Addr().(*net.TCPAddr).Port)
	for _, tc := range []struct {
		args, request, output string
		code                  int
	}{
		{"drain node_1 -admin-port " + port, "POST /_cluster/drain/node_1", "so be it [2J", exitSuccess},
		{"drain -admin-port " + port + " node_1", "POST /_cluster/drain/node_1", "so be it", exitSuccess},
		{"drain a/b?c -admin-port=" + port, "POST /_cluster/drain/a%2Fb%3Fc", "so be it", exitSuccess},
		{"undrain node_1 -host 10.0.0.1 -bind 127.0.0.1 -admin-port " + port, "POST /_cluster/undrain/node_1", "so be it", exitSuccess},
		{"weight node_1 1.5 -admin-port " + port, "POST /_cluster/weight/node_1?weight=1.5", "so be it", exitSuccess},
		{"weight node_1 -1 -admin-port " + port, "POST /_cluster/weight/node_1?weight=-1", "so be it", exitSuccess},
		{"forget -yes node_1 -admin-port " + port, "POST /_cluster/forget/node_1?yes=true", "so be it", exitSuccess},
		{"forget node_1 -admin-port " + port, "POST /_cluster/forget/node_1", "so be it", exitSuccess},
		{"plan drain node_1 -admin-port " + port, "POST /_cluster/plan/drain/node_1", "so be it", exitSuccess},
		{"plan weight node_1 2 -admin-port " + port, "POST /_cluster/plan/weight/node_1?weight=2", "so be it", exitSuccess},
		{"plan pause -admin-port " + port, "", "plan needs a command: estorajed plan drain|undrain|remove|weight", exitUsage},
		{"pause -admin-port " + port, "POST /_cluster/pause", "so be it", exitSuccess},
		{"drain nobody -admin-port " + port, "POST /_cluster/drain/nobody", "estorajed: there is no such node", exitFailure},
		{"drain -admin-port " + port, "", "drain needs more arguments: estorajed drain NODE", exitUsage},
		{"weight node_1 -admin-port " + port, "", "weight needs more arguments: estorajed weight NODE NUMBER", exitUsage},
		{"pause node_1 -admin-port " + port, "", "unexpected node_1", exitUsage},
		{"drain -help", "", "usage: estorajed", exitSuccess},
	} {
		request = ""
		var out strings.Builder
		if code := run(t.Context(), strings.Fields(tc.args+" -port "+apiPort), nil, &out, &out); code != tc.code || request != tc.request || !strings.Contains(out.String(), tc.output) {
			t.Errorf("%s: exit code %d, request %q, output %q; want %d, %q, %q", tc.args, code, request, out.String(), tc.code, tc.request, tc.output)
		}
	}
}

func TestUnansweredChangeMayHaveTakenEffect(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(s.Close)
	port := fmt.Sprint(s.Listener.Addr().(*net.TCPAddr).Port)
	api := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(api.Close)
	apiPort := fmt.Sprint(api.Listener.Addr().(*net.TCPAddr).Port)
	expectWarning := func(command string, want bool) {
		t.Helper()
		var out strings.Builder
		code := run(t.Context(), strings.Fields(command+" -admin-port "+port+" -port "+apiPort), nil, &out, &out)
		if code != exitFailure || strings.Contains(out.String(), "may have taken effect") != want {
			t.Errorf("%s: exit code %d, output %q; want a warning: %v", command, code, out.String(), want)
		}
	}
	expectWarning("drain node_1", true)
	expectWarning("plan drain node_1", false)
	s.Close()
	expectWarning("drain node_1", false)
}
