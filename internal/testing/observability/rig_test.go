//go:build system

package observability

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/api"
	prometheus "github.com/prometheus/client_golang/api/prometheus/v1"

	"github.com/estorajed/estorajed/internal/security"
	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	startTimeout = time.Minute
	// traceSampleRate is the share of the balancer's requests that are traced.
	traceSampleRate = "0.2"
)

// A rig holds all processes of a test: the cluster with its balancer, and the programs that observe it.
type rig struct {
	t          *testing.T
	dir        string
	cluster    *harness.Cluster
	balancer   *harness.Balancer
	prometheus *harness.Program
	jaeger     *harness.Program
	promAPI    prometheus.API
	jaegerURL  string // URL of Jaeger's API
	began      time.Time
}

// programPath returns the path of a program that the Makefile has built.
func programPath(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs("../../../bin/" + name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: 'make test-observability' builds it", err)
	}
	return path
}

// newRig starts all processes of the rig. They are killed when the test ends.
func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, dir: t.TempDir()}
	ports, err := freeport.Free(4, harness.Host)
	if err != nil {
		t.Fatal(err)
	}
	address := func(i int) string { return net.JoinHostPort(harness.Host, strconv.Itoa(ports[i])) }
	collector := "http://" + address(0)
	r.jaeger = r.startJaeger(address(0), address(1))
	r.startCluster(3, "-scrub-period=1m", "-otlp-endpoint="+collector)
	r.startBalancer(collector, address(2))
	r.startPrometheus(address(3), map[string]string{"caddy": address(2)})
	poll.UntilContext(t, startTimeout, func(ctx context.Context) error {
		up, err := r.queryInstant(ctx, "count(up == 1)")
		if err == nil && (len(up) == 0 || up[0].Value != 4) {
			err = fmt.Errorf("not all targets are up: %v", up)
		}
		if err != nil {
			return err
		}
		alerts, err := r.firingAlerts(ctx) // some alerts fire until the first scrape
		if err == nil && len(alerts) > 0 {
			err = fmt.Errorf("the alerts %v are firing before the test has started", alerts)
		}
		return err
	})
	r.began = time.Now()
	return r
}

// killOnCleanup kills a process when the test ends. If the test has failed, it shows the end of the log.
func (r *rig) killOnCleanup(name string, p *harness.Process) {
	r.t.Cleanup(func() {
		p.Kill()
		if r.t.Failed() {
			r.t.Logf("the log of %s ends with:\n%s", name, p.LogTail())
		}
	})
}

// start starts a part of the rig and waits until it serves.
func (r *rig) start(part interface{ Start(context.Context) error }) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), startTimeout)
	defer cancel()
	if err := part.Start(ctx); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) startJaeger(otlp, query string) *harness.Program {
	r.t.Helper()
	p := &harness.Program{
		Process: harness.Process{LogPath: filepath.Join(r.dir, "jaeger.log"), Env: []string{"OTLP=" + otlp, "QUERY=" + query}},
		Args:    []string{programPath(r.t, "jaeger"), "--config", "testdata/jaeger.yaml"},
		Healthy: "http://" + query + "/api/services",
	}
	r.killOnCleanup("jaeger", &p.Process)
	r.start(p)
	r.jaegerURL = "http://" + query + "/api"
	return p
}

func (r *rig) startCluster(nodes int, flags ...string) {
	r.t.Helper()
	c, err := harness.NewCluster(programPath(r.t, "estorajed"), r.dir, nodes, append(flags, "-drain-delay=0s", "-log-format=json",
		"-quota=load/=1GiB", "-expire=large/=1d,renew", "-quota=large/=8MiB,evict")...)
	if err != nil {
		r.t.Fatal(err)
	}
	certs := filepath.Join(r.dir, "certs")
	for i, d := range c.Nodes {
		name := harness.NodeName(i)
		if _, err := security.Issue(certs, []security.Holder{{Name: name, Hosts: []string{d.Host}}}); err != nil {
			r.t.Fatal(err)
		}
		// The test does not use TLS. The nodes get certificates only so that the certificate metric has data.
		d.Flags = append(d.Flags, "-certs="+filepath.Join(certs, name), "-tls=optional")
	}
	for i, d := range c.Nodes {
		r.killOnCleanup(harness.NodeName(i), &d.Process)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), startTimeout)
	defer cancel()
	if err := c.Start(ctx, nil); err != nil {
		r.t.Fatal(err)
	}
	r.cluster = c
}

func (r *rig) startBalancer(collector, admin string) {
	r.t.Helper()
	b, err := harness.NewBalancer(programPath(r.t, "caddy"), "../../../packaging/Caddyfile", filepath.Join(r.dir, "caddy"), 0, r.cluster.Addresses()...)
	if err != nil {
		r.t.Fatal(err)
	}
	b.Env = append(
		b.Env, "BALANCER_TRACING=on", "OTEL_SERVICE_NAME=caddy", "BALANCER_ADMIN="+admin, "OTEL_EXPORTER_OTLP_ENDPOINT="+collector,
		"OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG="+traceSampleRate,
	)
	r.killOnCleanup("caddy", &b.Process)
	r.start(b)
	r.balancer = b
}

// startPrometheus starts Prometheus at an address. It scrapes all nodes and the given balancers.
func (r *rig) startPrometheus(address string, balancers map[string]string) {
	r.t.Helper()
	nodes := map[string]string{}
	for i, d := range r.cluster.Nodes {
		nodes[harness.NodeName(i)] = d.Address()
	}
	config, err := writeTestConfig("../../../dashboards/prometheus", r.dir, map[string]map[string]string{"estorajed": nodes, "caddy": balancers})
	if err != nil {
		r.t.Fatal(err)
	}
	r.prometheus = &harness.Program{
		Process: harness.Process{LogPath: filepath.Join(r.dir, "prometheus.log")},
		Args: []string{
			programPath(r.t, "prometheus"), "--config.file=" + config, "--storage.tsdb.path=" + filepath.Join(r.dir, "prometheus"),
			"--web.listen-address=" + address, "--enable-feature=exemplar-storage",
		},
		Healthy: "http://" + address + "/-/ready",
	}
	r.killOnCleanup("prometheus", &r.prometheus.Process)
	r.start(r.prometheus)
	client, err := api.NewClient(api.Config{Address: "http://" + address})
	if err != nil {
		r.t.Fatal(err)
	}
	r.promAPI = prometheus.NewAPI(client)
}
