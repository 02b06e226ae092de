// Package rig starts the nodes, clusters and balancers of package harness for a test.
//
// An error ends the test. Each process is killed when the test ends, and its log is printed if the test has failed.
package rig

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	root = "../../../" // of the repository, as seen from a suite's folder
	// Caddyfile is the balancer's configuration that the product ships.
	Caddyfile = root + "packaging/Caddyfile"

	startTimeout = 2 * time.Minute // only ends a test that hangs
)

// NewNode configures a node in dir, but does not start it.
func NewNode(t testing.TB, binary, dir string, flags ...string) *harness.Daemon {
	t.Helper()
	d, err := harness.New(binary, dir, flags...)
	check(t, err)
	killAtEnd(t, "the node", &d.Process)
	return d
}

// NewCluster configures n nodes in dir, but does not start them.
func NewCluster(t testing.TB, binary, dir string, n int, flags ...string) *harness.Cluster {
	t.Helper()
	c, err := harness.NewCluster(binary, dir, n, flags...)
	check(t, err)
	for i, d := range slices.Backward(c.Nodes) { // cleanups run in reverse
		killAtEnd(t, harness.NodeName(i), &d.Process)
	}
	return c
}

// SelfSigned gives the nodes of a new cluster one CA, with which each signs its own certificate. It returns the CA's pin.
func SelfSigned(t testing.TB, c *harness.Cluster) security.Pin {
	t.Helper()
	ca, key, err := security.NewClusterCA()
	check(t, err)
	for _, d := range c.Nodes {
		folder := filepath.Join(d.DataPath, "certs")
		check(t, security.InstallCA(folder, ca, key))
		d.Scheme, d.Flags[1] = "https", strings.ReplaceAll(d.Flags[1], "http://", "https://")
		d.Flags = append(d.Flags, "-certs", folder)
	}
	pin, err := security.PinOf(ca)
	check(t, err)
	return pin
}

// StartCluster launches all nodes, in the order of these indexes if there are any, and waits until they are ready.
func StartCluster(t testing.TB, c *harness.Cluster, order ...int) {
	t.Helper()
	Within(t, startTimeout, func(ctx context.Context) error { return c.Start(ctx, order) })
}

// StartBalancer starts Caddy in front of the upstreams. env holds further settings, such as BALANCER_UI=on.
func StartBalancer(t testing.TB, upstreams []string, env ...string) *harness.Balancer {
	t.Helper()
	b, err := harness.NewBalancer(Built(t, "caddy"), Caddyfile, t.TempDir(), 0, upstreams...)
	check(t, err)
	b.Env = append(b.Env, env...)
	if slices.Contains(env, "BALANCER_SCHEME=https") {
		b.Healthy = "https://" + b.Address() + "/_health"
	}
	StartProgram(t, &b.Program)
	return b
}

// StartProgram starts another server, such as Prometheus, for the first time.
func StartProgram(t testing.TB, p *harness.Program) {
	t.Helper()
	p.LogPath = filepath.Join(t.TempDir(), "log")
	killAtEnd(t, filepath.Base(p.Args[0]), &p.Process)
	Start(t, p)
}

// Start starts a node, or restarts any process of this package, and waits until it is ready.
func Start(t testing.TB, process interface{ Start(context.Context) error }) {
	t.Helper()
	Within(t, startTimeout, process.Start)
}

// Within ends the test unless a step, such as a node's Stop or AwaitReady, succeeds within the timeout.
func Within(t testing.TB, timeout time.Duration, step func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout) // t.Context has already ended in a cleanup
	defer cancel()
	check(t, step(ctx))
}

// Built returns the path of a program that the Makefile builds.
func Built(t testing.TB, name string) string {
	t.Helper()
	path, err := filepath.Abs(root + "bin/" + name)
	check(t, err)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: run this test through make, which builds the program", err)
	}
	return path
}

// FreeAddress returns a host:port on which nothing listens.
func FreeAddress(t testing.TB) string {
	t.Helper()
	ports, err := freeport.Free(1, harness.Host)
	check(t, err)
	return net.JoinHostPort(harness.Host, strconv.Itoa(ports[0]))
}

// AdminFlag returns -admin-port with a port that is free on the hosts of n nodes.
func AdminFlag(t testing.TB, n int) string {
	t.Helper()
	ports, err := freeport.Free(1, harness.Hosts(n)...)
	check(t, err)
	return fmt.Sprint("-admin-port=", ports[0])
}

func killAtEnd(t testing.TB, name string, p *harness.Process) {
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("the log of %s ends with:\n%s", name, p.LogTail())
		}
	})
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
