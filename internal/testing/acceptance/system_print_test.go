//go:build system

package acceptance

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// Only the balancer's own address and files are replaced. Package clients does the same for Caddy and Prometheus.
func TestSystemPrintedBalancersServeKeysAndThePage(t *testing.T) {
	t.Parallel()
	c, dir := rig.Init(t, binary, 2, 2), t.TempDir()
	ca, site := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "site", "balancer")
	issueCerts(t, filepath.Dir(site), "balancer="+harness.Host)
	key, _ := os.ReadFile(site + "/tls.key") // without them, HAProxy fails below
	certificate, _ := os.ReadFile(site + "/tls.crt")
	for path, text := range map[string]string{ca: c.Run(t, "print", "ca"), site + ".pem": string(certificate) + string(key)} {
		if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	client := newTLSClient(t, site, false)
	for name, file := range map[string]string{"nginx": "nginx.conf", "haproxy": "haproxy.cfg"} {
		t.Run(name, func(t *testing.T) {
			printed := c.Run(t, "print", name, "-cacert", ca) + "\n"
			start := func(trusted string) string {
				address := rig.FreeAddress(t)
				runOtherBalancer(t, file, printed, "https", address, "listen 8443", "listen "+address, "bind :8443", "bind "+address,
					"log /dev/log", "log stderr", "/etc/nginx/site", site, "/etc/haproxy/site", site, ca, trusted)
				return address
			}
			address := start(ca)
			ask := func(method, path string, want int) []byte {
				t.Helper()
				r, _ := http.NewRequest(method, "https://"+address+path, nil)
				r.Header.Set("Authorization", "Bearer "+c.Token)
				got, err := client.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				defer got.Body.Close()
				body, err := io.ReadAll(got.Body)
				if err != nil || got.StatusCode != want {
					t.Errorf("%s %s: %s, %v, want %d: %.200s", method, path, got.Status, err, want, body)
				}
				return body
			}
			ask("PUT", "/"+name, 201)
			for _, path := range []string{"/" + name, "/_keys", "/_ui/", "/_ui/main.js", "/_token", "/_tokens", "/_top", "/_requests", "/_nodes/k", "/_policy?format=json"} {
				ask("GET", path, 200)
			}
			for _, request := range []string{"GET /_cluster_status", "GET /metrics", "GET /_uix", "DELETE /_policy", "DELETE /_nodes/delete/node_2"} {
				ask(strings.Fields(request)[0], strings.Fields(request)[1], 404)
			}
			ask("PUT", "/_policy", 400)
			nodes := map[string]bool{}
			for range 4 {
				var s apitypes.Status
				_ = json.Unmarshal(ask("GET", "/_overview", 200), &s)
				nodes[s.Node] = true
			}
			if len(nodes) != 1 || nodes[""] {
				t.Errorf("the page was at %v, want one node", nodes)
			}
			address = start(site + "/ca.crt") // the nodes have another CA
			ask("GET", "/"+name, 503)
		})
	}
}
