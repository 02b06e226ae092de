package cli

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/config"
)

func targetOf(t *testing.T, line string) *target {
	t.Helper()
	in, err := parsed(line, map[string]string{"named": "host: h1\nbind: '*'\nport: 8001"})
	if err != nil {
		t.Fatal(err)
	}
	found, err := selectTarget(in)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestCommandsAskTheMachineThatIsNamed(t *testing.T) {
	for line, want := range map[string]string{
		"health":                        "http://127.0.0.1:8000",
		"health -port 9":                "http://127.0.0.1:9",
		"health -host 10.0.0.1":         "http://10.0.0.1:8000",
		"health -host h2":               "http://h2:8000",
		"status -host h2 -config named": "http://h2:8001",
		"explain k -host h2":            "http://h2:8000",

		// These describe a node on this machine.
		"health -config named":                                  "http://127.0.0.1:8001",
		"health ESTORAJED_HOST=h1":                              "http://127.0.0.1:8000",
		"health -host 10.0.0.1 -bind *":                         "http://127.0.0.1:8000",
		"health -bind 0.0.0.0":                                  "http://127.0.0.1:8000",
		"health -bind ::":                                       "http://[::1]:8000",
		"health -name a -initialCluster a=http://10.0.0.1:2380": "http://10.0.0.1:8000",

		"load ESTORAJED_HOST=caddy":                       "http://caddy:8000",
		"load -url https://store.example/kv/":             "https://store.example/kv",
		"status ESTORAJED_URL=HTTP://h3:9":                "http://h3:9",
		"status ESTORAJED_URL=http://h3 -url http://h4":   "http://h4",
		"status ESTORAJED_URL=http://h3 ESTORAJED_PORT=9": "http://h3",
		"status ESTORAJED_URL=http://h3 -port 9":          "http://127.0.0.1:9",
		"pause ESTORAJED_URL=http://h3 -name a":           "http://127.0.0.1:8000",
		"pause ESTORAJED_URL=http://h3 -config named":     "http://127.0.0.1:8001",
	} {
		if got := targetOf(t, line).node.URL(); got != want {
			t.Errorf("%s: asks %s, want %s", line, got, want)
		}
	}
}

// issue makes a CA and certificates, and returns their folder. The certificate of "elsewhere" is not valid for 127.0.0.1.
func issue(t *testing.T) string {
	folder := t.TempDir()
	holders := []security.Holder{{Name: "here", Hosts: []string{"here", "127.0.0.1"}}, {Name: "elsewhere", Hosts: []string{"elsewhere"}}, {Name: "laptop"}}
	if _, err := security.Issue(folder, holders); err != nil {
		t.Fatal(err)
	}
	return folder
}

func startTLSServer(t *testing.T, folder string, mutual bool, h http.Handler) string {
	certificates, err := security.OpenCertificates(folder)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(h)
	s.Listener, s.Config.ErrorLog = tls.NewListener(s.Listener, certificates.ServerConfig(mutual)), log.New(io.Discard, "", 0)
	s.Start()
	t.Cleanup(s.Close)
	return "https://" + s.Listener.Addr().String()
}

func TestCommandsCheckTheNodesCertificate(t *testing.T) {
	ours, theirs := issue(t), issue(t)
	for _, tc := range []struct {
		server string
		mutual bool
		flags  string
		want   string
	}{
		{"here", false, "-cacert OURS/ca.crt", "ready"},
		{"here", false, "", "give the cluster's ca.crt with -cacert"},
		{"here", false, "-cacert THEIRS/ca.crt", "is not trusted"},
		{"here", false, "-certs THEIRS/here", "is not trusted"},
		{"here", true, "-certs OURS/laptop", "ready"},
		{"here", true, "-certs OURS/laptop -cacert OURS/ca.crt", "ready"},
		{"here", true, "-certs OURS/elsewhere", "ready"},
		{"elsewhere", true, "-certs OURS/elsewhere", "is not trusted"},
		{"elsewhere", true, "-certs OURS/elsewhere -port PORT", "ready"}, // a node's own certificate need not list the local address
		{"elsewhere", true, "-certs THEIRS/elsewhere -port PORT", "is not trusted"},
		{"elsewhere", true, "-certs OURS/here -port PORT", "is not trusted"},
		{"elsewhere", true, "-certs OURS/laptop -port PORT", "is not trusted"},
		{"elsewhere", false, "-cacert OURS/ca.crt", "is not trusted"},
	} {
		address := startTLSServer(t, filepath.Join(ours, tc.server), tc.mutual, respond(http.StatusOK, `{"status":"ready"}`))
		args := strings.Fields("health " + strings.NewReplacer("OURS", ours, "THEIRS", theirs, "PORT", address[strings.LastIndex(address, ":")+1:]).Replace(tc.flags))
		var out strings.Builder
		code := Run(t.Context(), Build{}, args, []string{"ESTORAJED_URL=" + address}, nil, &out, &out)
		if (code == exitSuccess) != (tc.want == "ready") || !strings.Contains(out.String(), tc.want) {
			t.Errorf("server %s, %q: exit code %d, %q; want %q", tc.server, tc.flags, code, out.String(), tc.want)
		}
	}
}

func TestTokenForAnHTTPSURLNeverTravelsInPlainText(t *testing.T) {
	seen := make(chan string, 1)
	plain := startServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Get("Authorization") }))
	for address, want := range map[string]string{"https://h": "", "http://h": "Bearer secret"} {
		member := targetOf(t, "status ESTORAJED_TOKEN=secret -url "+address).member(apitypes.Node{Address: fmt.Sprint("127.0.0.1:", plain)})
		_, _ = member.Status(t.Context())
		if got := <-seen; got != want {
			t.Errorf("-url %s: a member without TLS got %q, want %q", address, got, want)
		}
	}
}

func TestHostThatSpeaksTLSGetsNoTokenInPlainText(t *testing.T) {
	port := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the token arrived in plain text")
		}
		respond(http.StatusBadRequest, `{"error":"it speaks TLS","code":"tls_required"}`)(w, r)
	}))
	for installed, want := range map[string]string{"": "speaks TLS", "certs: " + filepath.Join(issue(t), "here"): "https://localhost:"} {
		in, err := parsed(fmt.Sprint("status ESTORAJED_TOKEN=secret -host localhost -port ", port), map[string]string{config.InstalledFile: installed})
		if err != nil {
			t.Fatal(err)
		}
		found, err := findTarget(in)
		got := fmt.Sprint(err)
		if err == nil {
			got = found.node.URL()
		}
		if !strings.Contains(got, want) {
			t.Errorf("with the installed file %q: %s, want %s", installed, got, want)
		}
	}
}

func TestUntrustedCertificateEndsCommandsThatRetry(t *testing.T) {
	address := startTLSServer(t, filepath.Join(issue(t), "here"), false, http.NotFoundHandler())
	for _, line := range []string{"load", "plan stop n -wait"} {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		var out strings.Builder
		if code := Run(ctx, Build{}, strings.Fields(line+" -url "+address), nil, nil, &out, &out); code != exitFailure || ctx.Err() != nil || !strings.Contains(out.String(), "-cacert") {
			t.Errorf("%s: exit code %d, %v, %q; want a prompt failure with advice", line, code, ctx.Err(), out.String())
		}
		cancel()
	}
}
