package cli

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestCommandGoesOnceToANodeThatIsReady(t *testing.T) {
	var commands atomic.Int32
	node := func(ready, command http.HandlerFunc) string {
		return fmt.Sprint("http://127.0.0.1:", startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/_ready" {
				ready(w, r)
				return
			}
			if r.URL.Path == "/_cluster_status" { // a command looks for other members if its node does not serve
				return
			}
			commands.Add(1)
			command(w, r)
		})))
	}
	ready, starting := respond(http.StatusOK, `{"status":"ready"}`), respond(http.StatusServiceUnavailable, `{"error":"it starts"}`)
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	urls := strings.NewReplacer("GOOD", node(ready, respond(http.StatusOK, `{"status":"paused"}`)), "HUNG", node(hang, hang),
		"STARTS", node(starting, starting), "DIES", node(ready, hangUp), "DOWN", node(hangUp, hangUp),
		"CUT", node(respond(http.StatusOK, `{"status":"ready","cut_off":"etcd"}`), starting))
	for list, want := range map[string]string{
		"DOWN,GOOD":             "paused",
		"HUNG, GOOD":            "paused",
		"STARTS,HUNG,DOWN,GOOD": "paused",
		"CUT,GOOD":              "paused",
		"DOWN,STARTS":           "it starts",
		"DIES,DIES":             "may have taken effect",
	} {
		commands.Store(0)
		var out strings.Builder
		code := Run(t.Context(), Build{}, []string{"pause", "-url", urls.Replace(list)}, nil, nil, &out, &out)
		if (code == exitSuccess) != (want == "paused") || !strings.Contains(out.String(), want) || commands.Load() != 1 {
			t.Errorf("%s: exit code %d, %q, sent %d times; want %q, sent once", list, code, out.String(), commands.Load(), want)
		}
	}
}

func TestRevocationTurnsToAnotherNode(t *testing.T) {
	const held = "tokens: {ci: {metrics: true, sha256: abababababababababababababababababababababababababababababababab}}"
	var good string
	node := func(ready string, change http.HandlerFunc) string {
		mux := http.NewServeMux()
		mux.Handle("/_ready", respond(http.StatusOK, ready))
		mux.HandleFunc("GET /_policy", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", apitypes.PolicyType)
			w.Header().Set("ETag", `"1"`)
			fmt.Fprint(w, held)
		})
		mux.Handle("PUT /_policy", change)
		mux.HandleFunc("/_cluster_status", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"cluster":"c","node":"n1","etcd":{"has_leader":true},"members":[{"name":"n1","address":%q},{"name":"n2","address":%q}]}`, r.Host, good[len("http://"):])
		})
		return fmt.Sprint("http://127.0.0.1:", startServer(t, mux))
	}
	const ready = `{"status":"ready"}`
	noEtcd := respond(http.StatusServiceUnavailable, `{"error":"etcd does not answer"}`)
	good = node(ready, respond(http.StatusOK, `{"in_force":["n2"]}`))
	for name, urls := range map[string]string{
		"the first node does not know that it is cut off": node(ready, noEtcd) + "," + good,
		"the first node hangs up":                         node(ready, hangUp) + "," + good,
		"the only node that is named is cut off":          node(`{"status":"ready","cut_off":"etcd"}`, noEtcd),
	} {
		var out strings.Builder
		if code := Run(t.Context(), Build{}, []string{"revoke", "ci", "-url", urls}, nil, nil, &out, &out); code != exitSuccess || !strings.Contains(out.String(), "In force at n2") {
			t.Errorf("%s: exit code %d, %q", name, code, out.String())
		}
	}
}

func TestBadListOfURLsIsRefused(t *testing.T) {
	for list, want := range map[string]string{
		"http://h1,":             `"" is not the URL`,
		"http://h1:8000,h2:8000": "h2:8000 is not the URL",
		"http://u:secret,x@h1":   "must not have a user or password",
	} {
		if _, err := parseURLs(list); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v; want %s", list, err, want)
		}
	}
}

func TestWrongHashSendsNothing(t *testing.T) {
	folder := t.TempDir()
	var out strings.Builder
	Run(t.Context(), Build{}, []string{"certs", "-ca", "-certs", folder}, nil, nil, &out, &out)
	ca, _ := os.ReadFile(filepath.Join(folder, "ca.crt"))
	pin, err := security.PinOf(ca)
	if err != nil || !strings.Contains(out.String(), "export ESTORAJED_CACERT="+pin.String()) {
		t.Fatalf("certs -ca: %q, %v", out.String(), err)
	}
	if _, err := (security.Signer{Folder: folder, Holder: security.Holder{Name: "n", Hosts: []string{"127.0.0.1"}}}).Renew(time.Now()); err != nil {
		t.Fatal(err)
	}
	var requests atomic.Int32
	address := startTLSServer(t, folder, false, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		respond(http.StatusOK, `{"status":"paused"}`)(w, r)
	}))
	for hash, want := range map[string]string{
		pin.String():            "paused",
		security.Pin{}.String(): "is not trusted: it shows no CA with the hash sha256:000000000000...",
		pin.String()[:30]:       "64 hexadecimal digits",
	} {
		out.Reset()
		requests.Store(0)
		Run(t.Context(), Build{}, []string{"pause", "-url", address}, []string{"ESTORAJED_CACERT=" + hash}, nil, &out, &out)
		if !strings.Contains(out.String(), want) || (requests.Load() > 0) != (want == "paused") {
			t.Errorf("%s: %q after %d requests; want %q", hash, out.String(), requests.Load(), want)
		}
	}
}
