package cli

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHealthReportsWhetherTheNodeServes(t *testing.T) {
	for _, tc := range []struct {
		name   string
		status int
		body   string
		code   int
		stdout string
		stderr string
	}{
		{"ready", 200, `{"status":"ready"}`, exitSuccess, "ready\n", ""},
		{"ready with a warning", 200, `{"status":"ready","trouble":"etcd has no quorum"}`, exitSuccess, "ready; etcd has no quorum\n", ""},
		{"not ready", 503, `{"error":"not ready: waiting for node_2","trace_id":"1"}`, exitFailure, "", "estorajed: not ready: waiting for node_2\n"},
		{"control characters are replaced", 503, `{"error":"a\n\u001b[2Jb"}`, exitFailure, "", "estorajed: a  [2Jb\n"},
		{"another service answers", 200, `<html>`, exitFailure, "", "is not estorajed (200 OK)\n"},
		{"another service redirects", 302, ``, exitFailure, "", "is not estorajed (302 Found)\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/_ready" {
					t.Errorf("request for %s, want /_ready", r.URL.Path)
				}
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(tc.status)
				fmt.Fprint(w, tc.body)
			}))
			defer node.Close()
			port := node.Listener.Addr().(*net.TCPAddr).Port
			var stdout, stderr strings.Builder
			code := Run(t.Context(), Build{}, []string{"health"}, []string{fmt.Sprintf("ESTORAJED_PORT=%d", port)}, nil, &stdout, &stderr)
			if code != tc.code || stdout.String() != tc.stdout || !strings.HasSuffix(stderr.String(), tc.stderr) {
				t.Errorf("exit code %d, stdout %q, stderr %q; want %d, %q, %q", code, stdout.String(), stderr.String(), tc.code, tc.stdout, tc.stderr)
			}
		})
	}
}

func TestHealthReportsThatNoNodeRuns(t *testing.T) {
	var stdout, stderr strings.Builder
	code := Run(t.Context(), Build{}, []string{"health", "-port", "1"}, nil, nil, &stdout, &stderr)
	if want := "estorajed: no node answers on 127.0.0.1:1: "; code != exitFailure || stdout.Len() > 0 || !strings.HasPrefix(stderr.String(), want) {
		t.Errorf("exit code %d, stdout %q, stderr %q; want %d and %q", code, stdout.String(), stderr.String(), exitFailure, want)
	}
}

func TestHealthIsSettledOnlyIfEachNamedNodeIs(t *testing.T) {
	var urls []string
	for _, settled := range []bool{true, false} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !settled && r.URL.Query().Has("settled") {
				http.Error(w, `{"error":"not settled: no vote"}`, http.StatusServiceUnavailable)
				return
			}
			fmt.Fprint(w, `{"status":"ready"}`)
		}))
		defer node.Close()
		urls = append(urls, node.URL)
	}
	for args, want := range map[string]int{urls[1]: exitSuccess, urls[0] + " -settled": exitSuccess, strings.Join(urls, ",") + " -settled": exitFailure} {
		var out strings.Builder
		code := Run(t.Context(), Build{}, strings.Fields("health -url "+args), nil, nil, &out, &out)
		if code != want || strings.Contains(out.String(), "no vote") != (want == exitFailure) {
			t.Errorf("%s: exit code %d, want %d: %s", args, code, want, &out)
		}
	}
}
