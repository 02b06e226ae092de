package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const timeout = time.Minute

// An output holds what the command has printed so far.
type output struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// awaitMatch waits until the output matches a pattern, and returns the text of the pattern's last group.
func (o *output) awaitMatch(t *testing.T, pattern string) string {
	t.Helper()
	var match []string
	poll.Until(t, timeout, func() error {
		if match = regexp.MustCompile(pattern).FindStringSubmatch(o.String()); match == nil {
			return fmt.Errorf("the output does not match %s:\n%s", pattern, o)
		}
		return nil
	})
	return match[len(match)-1]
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
	balancerPorts, err := harness.FreePorts()
	if err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(t.TempDir(), "cluster")
	args := []string{
		"-daemon", daemon, "-caddy", "../../../bin/caddy", "-caddyfile", "../../../packaging/Caddyfile", "-data", data,
		"-port", strconv.Itoa(ports.API), "-peer-port", strconv.Itoa(ports.Peer), "-etcd-client-port", strconv.Itoa(ports.EtcdClient),
		"-etcd-peer-port", strconv.Itoa(ports.EtcdPeer), "-balancer-port", strconv.Itoa(balancerPorts.API),
	}
	url := fmt.Sprintf("http://%s:%d/greeting", harness.Host, balancerPorts.API)

	start := func() (*output, func() error) {
		ctx, cancel := context.WithCancel(t.Context())
		out, done := &output{}, make(chan error, 1)
		go func() { done <- run(ctx, args, out) }()
		stop := sync.OnceValue(func() error { cancel(); return <-done })
		t.Cleanup(func() { _ = stop() })
		return out, stop
	}
	out, stop := start()
	victim := out.awaitMatch(t, `kill -9 (\d+) +# node_2`)
	out.awaitMatch(t, "Ctrl-C")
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
	restartCommand := out.awaitMatch(t, `node_2 has exited by a signal(?s:.*)\n  (.*)\n`)
	if !strings.Contains(restartCommand, "-name=node_2") {
		t.Errorf("the command that restarts node_2 is %q, want it to contain -name=node_2", restartCommand)
	}
	poll.Until(t, timeout, func() error { return request(http.MethodGet, url, "") })
	if err := stop(); err != nil {
		t.Errorf("stop: %v\n%s", err, out)
	}
	for _, pid := range regexp.MustCompile(`kill -9 (\d+)`).FindAllStringSubmatch(out.String(), -1) {
		if n, _ := strconv.Atoi(pid[1]); !errors.Is(syscall.Kill(n, 0), syscall.ESRCH) {
			t.Errorf("process %s is still running after the command has exited", pid[1])
		}
	}

	out, stop = start()
	out.awaitMatch(t, "Ctrl-C")
	if err := request(http.MethodGet, url, "hello"); err != nil {
		t.Errorf("after the restart: %v", err)
	}
	if err := stop(); err != nil {
		t.Errorf("second stop: %v\n%s", err, out)
	}
}

func TestClusterRunsOnOneAddress(t *testing.T) {
	daemon, err := harness.Build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	// The shifted ports cannot come from package freeport, so they lie below its range.
	c := newCluster([]string{harness.Host, harness.Host, harness.Host}, harness.Ports{API: 10100, Peer: 10101, EtcdClient: 10102, EtcdPeer: 10103}, daemon, t.TempDir())
	defer c.Kill()
	rig.StartCluster(t, c)
	if err := request(http.MethodPut, c.Nodes[0].URL("greeting"), "hello"); err != nil {
		t.Fatal(err)
	}
	c.Nodes[0].Kill()
	poll.Until(t, timeout, func() error { return request(http.MethodGet, c.Nodes[2].URL("greeting"), "hello") })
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
