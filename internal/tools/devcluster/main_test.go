package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const timeout = time.Minute

// An output holds what the command has printed so far.
type output struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (s *output) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *output) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// waitFor waits until the output matches a pattern, and returns the text of the pattern's last group.
func (s *output) waitFor(t *testing.T, pattern string) string {
	t.Helper()
	var found []string
	eventually(t, func() error {
		if found = regexp.MustCompile(pattern).FindStringSubmatch(s.String()); found == nil {
			return fmt.Errorf("the output does not match %s:\n%s", pattern, s)
		}
		return nil
	})
	return found[len(found)-1]
}

func eventually(t *testing.T, try func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := harness.Await(ctx, try); err != nil {
		t.Fatal(err)
	}
}

func TestClusterRunsUntilInterrupted(t *testing.T) {
	daemon, err := harness.Build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ports, err := harness.FreePorts(harness.Hosts(nodes)...)
	if err != nil {
		t.Fatal(err)
	}
	front, err := harness.FreePorts()
	if err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(t.TempDir(), "cluster")
	args := []string{
		"-daemon", daemon, "-caddy", "../../../bin/caddy", "-caddyfile", "../../../packaging/Caddyfile", "-data", data,
		"-port", strconv.Itoa(ports.API), "-peer-port", strconv.Itoa(ports.Peer), "-etcd-client-port", strconv.Itoa(ports.EtcdClient),
		"-etcd-peer-port", strconv.Itoa(ports.EtcdPeer), "-balancer-port", strconv.Itoa(front.API),
	}
	url := fmt.Sprintf("http://%s:%d/greeting", harness.Host, front.API)

	begin := func() (*output, func() error) {
		ctx, cancel := context.WithCancel(t.Context())
		out, ended := &output{}, make(chan error, 1)
		go func() { ended <- run(ctx, args, out) }()
		end := sync.OnceValue(func() error { cancel(); return <-ended })
		t.Cleanup(func() { _ = end() })
		return out, end
	}
	out, end := begin()
	victim := out.waitFor(t, `kill -9 (\d+) +# node_2`)
	out.waitFor(t, "Ctrl-C")
	if err := request(http.MethodPut, url, "hello"); err != nil {
		t.Fatal(err)
	}
	if err := run(t.Context(), args, io.Discard); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("127.0.0.3:%d is in use", ports.Peer)) {
		t.Errorf("a second cluster: %v, want an error that names the ports in use", err)
	}
	pid, _ := strconv.Atoi(victim)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	again := out.waitFor(t, `node_2 has exited by a signal(?s:.*)\n  (.*)\n`)
	if !strings.Contains(again, "-name=node_2") {
		t.Errorf("the command that restarts node_2 is %q, want it to contain -name=node_2", again)
	}
	eventually(t, func() error { return request(http.MethodGet, url, "") })
	if err := end(); err != nil {
		t.Errorf("stop: %v\n%s", err, out)
	}
	for _, pid := range regexp.MustCompile(`kill -9 (\d+)`).FindAllStringSubmatch(out.String(), -1) {
		if _, err := os.Stat("/proc/" + pid[1]); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("process %s is still running after the command has exited", pid[1])
		}
	}

	out, end = begin()
	out.waitFor(t, "Ctrl-C")
	if err := request(http.MethodGet, url, "hello"); err != nil {
		t.Errorf("after the restart: %v", err)
	}
	if err := end(); err != nil {
		t.Errorf("second stop: %v\n%s", err, out)
	}
}

// request sends a PUT or GET request. A PUT writes the given value. A GET must return the given value, but an empty
// value matches any response body.
func request(method, url, value string) error {
	body := ""
	if method == http.MethodPut {
		body, value = value, ""
	}
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode >= http.StatusMultipleChoices || value != "" && string(got) != value {
		return fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, got)
	}
	return nil
}
