package acceptance

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// The tests in caddy*_test.go check the Caddyfile in packaging/. They run the balancer in front of fake nodes, which
// can be made to misbehave.

const probeTimeout = 10 * time.Second // time for the balancer to notice a node's new state; it probes every second

// A fakeNode stands behind the balancer and handles requests as the test wants. It is ready unless the test says
// otherwise.
type fakeNode struct {
	address  string
	draining atomic.Bool
	hung     atomic.Bool  // if set, readiness probes get no answer
	cutOff   atomic.Bool  // the strict probe and all requests fail, except eventual reads
	busy     atomic.Bool  // probes take longer than the strict one may
	probes   atomic.Int64 // requests for /_ready

	mu      sync.Mutex // guards the fields below
	seen    []string   // method and raw target of each request, except for probes
	handler http.HandlerFunc
}

func newFakeNode(t testing.TB, handler http.HandlerFunc) *fakeNode {
	n := &fakeNode{handler: handler}
	s := httptest.NewServer(n)
	t.Cleanup(s.Close)
	n.address = s.Listener.Addr().String()
	return n
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/_ready" {
		n.probes.Add(1)
		if n.hung.Load() {
			<-r.Context().Done()
			return
		}
		if n.busy.Load() {
			_ = sleep.For(r.Context(), 3*time.Second)
		}
		if n.draining.Load() || n.cutOff.Load() && r.URL.Query().Has("strict") {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return
	}
	n.mu.Lock()
	n.seen = append(n.seen, r.Method+" "+r.RequestURI)
	n.mu.Unlock()
	if n.cutOff.Load() && !r.URL.Query().Has("consistency") {
		_, _ = io.Copy(io.Discard, r.Body)
		http.Error(w, "no quorum", http.StatusServiceUnavailable)
		return
	}
	n.handler(w, r)
}

func (n *fakeNode) requests() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.seen)
}

func respondOK(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	fmt.Fprint(w, "fine")
}

// dropConnection reads the request and then drops the connection without responding.
func dropConnection(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	panic(http.ErrAbortHandler)
}

func TestCaddyfileIsValidAndFormatted(t *testing.T) {
	t.Parallel()
	// Validation makes Caddy probe the nodes, and unrelated servers may listen on the Caddyfile's default addresses. So
	// the default configuration is only parsed. The other configurations point at fake nodes, and are also validated.
	nodes := "BALANCER_NODES=" + newFakeNode(t, respondOK).address + " " + newFakeNode(t, respondOK).address
	for _, env := range [][]string{nil, {nodes}, {nodes, "BALANCER_TRACING=on", "BALANCER_ADMIN=localhost:2019", "BALANCER_BIND=127.0.0.1"}} {
		adapt := []string{"adapt", "--config", rig.Caddyfile}
		if env != nil {
			adapt = append(adapt, "--validate")
		}
		for _, args := range [][]string{adapt, {"fmt", "--diff", rig.Caddyfile}} {
			cmd := exec.Command(rig.Built(t, "caddy"), append(args[:1:1], args[1:]...)...)
			cmd.Env = append(append(os.Environ(), "XDG_DATA_HOME="+t.TempDir(), "OTEL_TRACES_EXPORTER=none"), env...)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Errorf("caddy %v with %v: %v\n%s", args, env, err, out)
			}
			if args[0] == "fmt" && strings.Contains("\n"+string(out), "\n+") {
				t.Errorf("caddy fmt would change the Caddyfile:\n%s", out)
			}
		}
	}
}
