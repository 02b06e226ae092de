package node

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/store/datadir"
	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = 4 << 20 // each voter preallocates two; those of 64 MB take much of the disk of a test run
	code := m.Run()
	// A connection between two etcd members may outlive both by up to 5 seconds, its read timeout. So retry the leak
	// check for a while.
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	if leaks := poll.Await(ctx, func() error { return goleak.Find() }); leaks != nil {
		fmt.Fprintln(os.Stderr, leaks)
		code = 1
	}
	os.Exit(code)
}

func settings(name string) datadir.Settings {
	return datadir.Settings{Name: name, Partitions: 16, Replicas: 3, MaxVoters: 5}
}

func config(t *testing.T, path string) Config {
	t.Helper()
	d, err := datadir.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	return Config{
		Directory: d, Settings: settings("n1"), Host: "127.0.0.1", Bind: "127.0.0.1", IsLoopback: true, Weight: 1, DrainDelay: time.Millisecond, ScrubPeriod: time.Hour,
		EtcdClientPort: freePort(t, "127.0.0.1"), EtcdPeerPort: freePort(t, "127.0.0.1"),
		Version: "test", MaxValueSize: 1 << 20, Getenv: func(string) string { return "" },
		Metrics: observe.NewMetrics(observe.Build{Version: "test"}), Logger: hclog.NewNullLogger(),
	}
}

func freePort(t *testing.T, host string) int {
	t.Helper()
	ports, err := freeport.Free(1, host)
	if err != nil {
		t.Fatal(err)
	}
	return ports[0]
}

// testNode is a running node with helper methods for tests.
type testNode struct {
	*Node
	t    *testing.T
	stop func() error
}

func startNode(t *testing.T, c Config) *testNode {
	t.Helper()
	n, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	s := &testNode{Node: n, t: t}
	s.stop = sync.OnceValue(func() error { cancel(); return <-done })
	t.Cleanup(func() { _ = s.stop() })
	return s
}

// waitReady waits until the node serves.
func (s *testNode) waitReady() *testNode {
	s.t.Helper()
	poll.Until(s.t, 30*time.Second, func() error {
		if status, body := s.call("GET", "/_ready", ""); status != 200 {
			return fmt.Errorf("/_ready says %d %s", status, body)
		}
		return nil
	})
	return s
}

// call sends one request on a connection of its own, and returns status and body.
func (s *testNode) call(method, path, body string) (int, string) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.Address()+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func (s *testNode) expect(method, path, body string, status int, want string) {
	s.t.Helper()
	got, text := s.call(method, path, body)
	if got != status || !strings.Contains(text, want) {
		s.t.Errorf("%s %s: %d %q, want %d %q", method, path, got, text, status, want)
	}
}

func TestKeysSurviveRestart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "deep", "data")
	s := startNode(t, config(t, dir)).waitReady()
	s.expect("POST", "/a/b", "v1", 201, "")
	s.expect("PUT", "/a/b", "v2", 200, "")
	s.expect("GET", "/_ready", "", 200, "")
	s.expect("GET", "/_nodes_discovery_plain", "", 200, s.Address())
	s.expect("GET", "/_nodes/a/b", "", 200, `"partition":`)
	s.expect("GET", "/_cluster_status", "", 200, `"state":"serving"`)
	s.expect("GET", "/metrics", "", 200, "estorajed_store_keys 1")
	if err := s.stop(); err != nil {
		t.Errorf("the node ended with %v", err)
	}
	s = startNode(t, config(t, dir)).waitReady()
	s.expect("GET", "/a/b", "", 200, "v2")
	s.expect("GET", "/_cluster_status", "", 200, `"start":2`)
}

func TestDrainingNodeIsUnreadyButAnswers(t *testing.T) {
	c := config(t, t.TempDir())
	c.DrainDelay = time.Minute // cut short below, by closing the listener
	s := startNode(t, c).waitReady()
	s.expect("PUT", "/k", "v", 201, "")
	done := make(chan error, 1)
	go func() { done <- s.stop() }()
	deadline := time.Now().Add(10 * time.Second)
	for status := 0; status != 503; {
		if status, _ = s.call("GET", "/_ready", ""); time.Now().After(deadline) {
			t.Fatalf("/_ready still says %d", status)
		}
	}
	s.expect("GET", "/k", "", 200, "v")
	s.expect("GET", "/_health", "", 200, "")
	if got := s.nodes(); len(got) != 0 {
		t.Errorf("a draining node still advertises itself to load balancers: %v", got)
	}
	s.listener.Close()
	<-done // Run returns the closed listener's error, which is expected here
}

func TestErrorNamesBusyPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := config(t, t.TempDir())
	c.Port = l.Addr().(*net.TCPAddr).Port
	if _, err := Open(t.Context(), c); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("-port %d is in use", c.Port)) {
		t.Errorf("got %v, want an error that names the busy port", err)
	}
	if c.Directory.Identity != nil {
		t.Error("the failed start was recorded in the data directory")
	}
}

func TestErrorNamesDirectoryOfDamagedStore(t *testing.T) {
	dir := t.TempDir()
	s := startNode(t, config(t, dir)).waitReady()
	s.expect("PUT", "/k", "v", 201, "")
	if err := s.stop(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"checkpoint", "checkpoint.copy"} {
		if err := os.Truncate(filepath.Join(dir, name), 100); err != nil {
			t.Fatal(err)
		}
	}
	_, err := Open(t.Context(), config(t, dir))
	if err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "backup") {
		t.Errorf("got %v, want an error that names the directory and mentions a backup", err)
	}
}
