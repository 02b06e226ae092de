//go:build system

package acceptance

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// These tests run Debian's nginx and HAProxy with the files in packaging/. Only the addresses are replaced.

// nginxMain stands for Debian's nginx.conf, which also turns gzip on. One process leaves no worker behind.
const nginxMain = `daemon off; master_process off; user root; pid pid; error_log stderr; events { worker_connections 768; }
http {
	access_log off; gzip on; include /etc/nginx/mime.types;
	client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
	%s
}`

type otherBalancer struct {
	harness.Program
	address string
}

func (b *otherBalancer) Address() string { return b.address }

// withOtherBalancers runs a test for each balancer. start takes the addresses of three nodes.
func withOtherBalancers(t *testing.T, test func(t *testing.T, start func(nodes ...string) *otherBalancer)) {
	t.Parallel()
	for _, file := range []string{"nginx.conf", "haproxy.cfg"} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			test(t, func(nodes ...string) *otherBalancer { return startOtherBalancer(t, file, nodes) })
		})
	}
}

// startOtherBalancer takes edits of the settings as pairs of old and new text.
func startOtherBalancer(t *testing.T, file string, nodes []string, edits ...string) *otherBalancer {
	t.Helper()
	shipped, err := os.ReadFile("../../../packaging/" + file)
	if err != nil {
		t.Fatal(err)
	}
	address := rig.FreeAddress(t)
	text := strings.NewReplacer("10.0.0.1:8000", nodes[0], "10.0.0.2:8000", nodes[1], "10.0.0.3:8000", nodes[2],
		"listen 8080", "listen "+address, "bind :8080", "bind "+address, "log /dev/log", "log stderr").Replace(string(shipped))
	if strings.Contains(text, "10.0.0.") || !strings.Contains(text, address) {
		t.Fatalf("%s has addresses that this test does not replace", file)
	}
	return runOtherBalancer(t, file, text, "http", address, edits...)
}

// runOtherBalancer starts the balancer of that file with settings that make it listen at address.
func runOtherBalancer(t *testing.T, file, text, scheme, address string, edits ...string) *otherBalancer {
	t.Helper()
	b, dir := &otherBalancer{address: address}, t.TempDir()
	path := filepath.Join(dir, file)
	b.Args = []string{"/usr/sbin/haproxy", "-db", "-f", path}
	if file == "nginx.conf" {
		text, b.Args = fmt.Sprintf(nginxMain, text), []string{"/usr/sbin/nginx", "-p", dir, "-e", "stderr", "-c", path}
		b.Args = append([]string{"prlimit", "--nofile=8192"}, b.Args...) // a single process ignores worker_rlimit_nofile
	}
	if err := os.WriteFile(path, []byte(strings.NewReplacer(edits...).Replace(text)), 0o600); err != nil {
		t.Fatal(err)
	}
	b.Healthy = scheme + "://" + b.address + "/_health"
	rig.StartProgram(t, &b.Program)
	return b
}

// A startBalancer starts one of the three balancers in front of three nodes.
type startBalancer func(nodes ...string) harness.Server

func TestSystemBalancersBehaveAlike(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T, startBalancer){
		"an abandoned write does not replace a newer one": abandonedWriteIsDropped,
		"another node answers the list of a hung node":    listsPassAHungNode,
		"slow lists and a draining node are not cut":      slowAnswersAreNotCut,
		"2000 waiters leave room for a writer":            waitersLeaveRoom,
		"a raw prefix need not be ASCII":                  rawPrefixPasses,
		"a late warning reaches the client":               lateWarningPasses,
		"a node that is cut off gets no request":          cutOffNodeIsLeftOut,
		"overload takes no node out":                      overloadedNodesStayInUse,
		"headers pass both ways":                          headersPass,
	} {
		t.Run(name, func(t *testing.T) {
			var balancers sync.WaitGroup // t.Parallel would queue each case behind the other tests
			for _, file := range []string{"Caddyfile", "nginx.conf", "haproxy.cfg"} {
				balancers.Go(func() {
					t.Run(file, func(t *testing.T) {
						test(t, func(nodes ...string) harness.Server {
							if file == "Caddyfile" {
								return rig.StartBalancer(t, nodes)
							}
							return startOtherBalancer(t, file, nodes, manyWaiters...)
						})
					})
				})
			}
			balancers.Wait()
		})
	}
}

// manyWaiters are the edits that the head of nginx.conf asks for.
var manyWaiters = []string{"worker_connections 768;", "worker_connections 24000;", "estorajed_waiters 250;", "estorajed_waiters 11000;"}

func TestSystemBalancersRepeatOnlyReads(t *testing.T) {
	withOtherBalancers(t, func(t *testing.T, start func(...string) *otherBalancer) {
		for _, method := range []string{"GET", "PUT", "POST", "PATCH", "DELETE", "LOCK", "UNLOCK"} {
			good, bad := newFakeNode(t, respondOK), newFakeNode(t, dropConnection)
			c := harness.NewClient(start(good.address, bad.address, good.address), 1)
			const tries = 9
			failed := 0
			for range tries {
				var body io.Reader
				if method == "PUT" || method == "POST" {
					body = strings.NewReader("value")
				}
				// A client would take a connection that closes without an answer for an idle one, and repeat the write.
				got, err := c.Do(t.Context(), method, "key", body)
				if err != nil || got.Status != http.StatusOK && (got.Status != http.StatusBadGateway || !strings.Contains(string(got.Body), "unknown")) {
					t.Errorf("%s: %v %v, want 200, or 502 with an unknown outcome", method, got, err)
				}
				if got.Status != http.StatusOK {
					failed++
				}
			}
			if sum := good.requests() + bad.requests(); bad.requests() == 0 || method == "GET" && failed > 0 || method != "GET" && sum != tries {
				t.Errorf("%s: %d of %d failed; the nodes got %d, the broken one %d", method, failed, tries, sum, bad.requests())
			}
		}
	})
}

func TestSystemBalancersPassOverDeadNodes(t *testing.T) {
	withOtherBalancers(t, func(t *testing.T, start func(...string) *otherBalancer) {
		echo := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%s %s %s", r.Method, r.RequestURI, body)
		})
		for _, value := range []string{"short", strings.Repeat("long", 1<<18)} {
			c := harness.NewClient(start(rig.FreeAddress(t), rig.FreeAddress(t), echo.address), 1)
			for range 3 {
				if got := requireStatus(t, http.StatusOK)(c.Put(t.Context(), "a//b", value)); string(got.Body) != "PUT /a//b "+value {
					t.Errorf("the node got %.40q of %d bytes, want the whole write", got.Body, len(got.Body))
				}
			}
		}
		bad := newFakeNode(t, dropConnection)
		c, before := harness.NewClient(start(rig.FreeAddress(t), bad.address, echo.address), 1), echo.requests()
		for range 3 {
			_, _ = c.Delete(t.Context(), "key") // only the count matters
		}
		if sum := bad.requests() + echo.requests() - before; sum != 3 || bad.requests() == 0 {
			t.Errorf("3 writes past a dead node arrived %d times, %d at the broken node", sum, bad.requests())
		}
		c = harness.NewClient(start(rig.FreeAddress(t), rig.FreeAddress(t), rig.FreeAddress(t)), 1)
		for _, method := range []string{"DELETE", "GET"} {
			if got, err := c.Do(t.Context(), method, "key", nil); err != nil || got.Status != http.StatusServiceUnavailable || got.Header.Get("Retry-After") == "" {
				t.Errorf("%s without nodes: %v %v, want 503 with Retry-After", method, got, err)
			}
		}
	})
}

func TestSystemBalancersReadPastAHungNode(t *testing.T) {
	withOtherBalancers(t, func(t *testing.T, start func(...string) *otherBalancer) {
		good, hung := newFakeNode(t, respondOK), newFakeNode(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		c := harness.NewClient(start(hung.address, good.address, good.address), 1)
		for range 3 {
			requireStatus(t, http.StatusOK)(c.Get(t.Context(), "key"))
		}
		if hung.requests() == 0 {
			t.Error("the hung node got no request: the test proves nothing")
		}
	})
}

func TestSystemBalancersHideEndpointsAndKeepKeys(t *testing.T) {
	withOtherBalancers(t, func(t *testing.T, start func(...string) *otherBalancer) {
		n := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, "<%s %s %s %s>", r.RequestURI, r.Host, r.Header["X-Forwarded-For"], r.Header.Get("X-Forwarded-Host"))
		})
		b := start(n.address, n.address, n.address)
		requireHiddenEndpoints(t, b.address, n)
		const rest = " HTTP/1.1\r\nHost: store:81\r\nX-Forwarded-For: 192.0.2.1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
		for _, request := range []string{"DELETE /_keys", "LOCK /_watch", "GET /_keys/x", "GET /_ui/", "GET http://store:81/_ready"} {
			if raw := rawRequest(t, b.address, request+rest); !strings.HasPrefix(raw, "HTTP/1.1 404") {
				t.Errorf("%s: got %q, want 404", request, raw)
			}
		}
		for _, request := range []string{"GET /_versions?prefix=a", "GET /_versions/a/../b?etag=1-1", "POST /_versions/a?etag=1-1", "DELETE /_versions/a?etag=1-1"} {
			if raw := rawRequest(t, b.address, request+rest); !strings.Contains(raw, "<"+strings.Fields(request)[1]+" store:81 [127.0.0.1]") {
				t.Errorf("%s: got %q, want the node's answer", request, raw)
			}
		}
		for _, target := range []string{
			"/a%2Fb//c/../d", "//a", "/a/", "/.", "/a/./b/", "/%01%ff", "/a+b%20c", "/x/../_ready", "//_ready", "/METRICS", "/metrics/",
			"/metrics%0A", "/%41", "/k?a=1;b=2", "/" + strings.Repeat("%2f", 1024),
		} {
			for _, method := range []string{"GET ", "PUT "} {
				if raw := rawRequest(t, b.address, method+target+rest); !strings.Contains(raw, "<"+target+" store:81 [127.0.0.1] store:81>") {
					t.Errorf("%s%.80s: got %.400q, want the same target and host, and the client's address", method, target, raw)
				}
			}
		}
	})
}

func TestSystemBalancersShowThatAListWasCutOff(t *testing.T) {
	withOtherBalancers(t, func(t *testing.T, start func(...string) *otherBalancer) {
		n := newFakeNode(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintln(w, "first")
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		})
		if got, err := harness.NewClient(start(n.address, n.address, n.address), 1).Get(t.Context(), "_keys"); err == nil && got.Status == http.StatusOK {
			t.Errorf("the list looks complete: %v", got)
		}
	})
}

func TestSystemBalancersServeARealNode(t *testing.T) {
	const longestPoll = time.Minute
	withOtherBalancers(t, func(t *testing.T, start func(...string) *otherBalancer) {
		node := newTestNode(t, t.TempDir())
		node.start()
		b := start(node.Address(), node.Address(), node.Address())
		c := harness.NewClient(b, 2)
		stream, err := (&http.Client{Timeout: 4 * longestPoll}).Get("http://" + b.address + "/_watch?prefix=late")
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Body.Close()

		large := strings.Repeat("0123456789abcdef", 4<<20) // the default limit
		put := requireStatus(t, http.StatusCreated)(c.Put(t.Context(), "large.html", large))
		got := requireStatus(t, http.StatusOK)(c.Do(t.Context(), "GET", "large.html", nil, "Accept-Encoding", "gzip"))
		if string(got.Body) != large || got.ETag() != put.ETag() {
			t.Errorf("read %d bytes with the ETag %s, want %d with %s", len(got.Body), got.ETag(), len(large), put.ETag())
		}
		requireStatus(t, http.StatusMultiStatus)(c.Do(t.Context(), "PROPFIND", "", nil, "Depth", "1"))
		for _, command := range []string{"ls", "export"} {
			if out, err := exec.Command(binary, command, "-url", "http://"+b.address).Output(); err != nil || !bytes.Contains(out, []byte("large.html")) {
				t.Errorf("%s: %v, and %d bytes of output", command, err, len(out))
			}
		}
		if raw := rawRequest(t, b.address, "PUT /endless HTTP/1.0\r\n\r\n"); !strings.Contains(raw, " 411 ") {
			t.Errorf("an HTTP/1.0 write without a length: got %q, want 411", raw)
		}

		// An upload that pauses, the longest poll and the stream all outlast the limits of plain reads and writes.
		body, upload := io.Pipe()
		concurrently(t, 2, func(i int) error {
			r, _ := http.NewRequest(http.MethodPut, "http://"+b.address+"/late", body)
			want := http.StatusCreated
			if i == 0 {
				fmt.Fprint(upload, "begun")
				defer upload.Close()
				r, _ = http.NewRequest(http.MethodGet, "http://"+b.address+"/never?wait="+longestPoll.String(), nil)
				want = http.StatusNotFound
			}
			resp, err := (&http.Client{Timeout: 2 * longestPoll}).Do(r)
			if err != nil {
				return err
			}
			if resp.Body.Close(); resp.StatusCode != want {
				return fmt.Errorf("%s: %s, want %d", r.Method, resp.Status, want)
			}
			return nil
		})
		for lines := bufio.NewScanner(stream.Body); lines.Text() != "event: put"; {
			if !lines.Scan() {
				t.Fatalf("the stream ended without the write: %v", lines.Err())
			}
		}
	})
}
