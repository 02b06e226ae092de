//go:build system

package observability

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/api"
	prometheus "github.com/prometheus/client_golang/api/prometheus/v1"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	startTimeout = time.Minute
	// traceSampleRate is the share of the balancer's requests that are traced.
	traceSampleRate = "0.2"
)

// An observedRig holds all processes of a test: the cluster with its balancer, and the programs that observe it.
type observedRig struct {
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

// newRig starts all processes of the rig. They are killed when the test ends.
func newRig(t *testing.T) *observedRig {
	t.Helper()
	r := &observedRig{t: t, dir: t.TempDir()}
	otlp, caddyAdmin := rig.FreeAddress(t), rig.FreeAddress(t)
	r.startJaeger(otlp, rig.FreeAddress(t))
	r.startCluster(3, "-scrub-period=1m", "-otlp-endpoint=http://"+otlp)
	r.balancer = rig.StartBalancer(
		t, r.cluster.Addresses(), "BALANCER_TRACING=on", "BALANCER_ADMIN="+caddyAdmin,
		"OTEL_SERVICE_NAME=caddy", "OTEL_EXPORTER_OTLP_ENDPOINT=http://"+otlp,
		"OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG="+traceSampleRate,
	)
	r.startPrometheus(rig.FreeAddress(t), map[string]string{"caddy": caddyAdmin})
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

func (r *observedRig) startJaeger(otlp, query string) {
	r.t.Helper()
	r.jaeger = &harness.Program{
		Process: harness.Process{Env: []string{"OTLP=" + otlp, "QUERY=" + query}},
		Args:    []string{rig.Built(r.t, "jaeger"), "--config", "testdata/jaeger.yaml"},
		Healthy: "http://" + query + "/api/services",
	}
	rig.StartProgram(r.t, r.jaeger)
	r.jaegerURL = "http://" + query + "/api"
}

func (r *observedRig) startCluster(nodes int, flags ...string) {
	r.t.Helper()
	c := rig.NewCluster(r.t, rig.Built(r.t, "estorajed"), r.dir, nodes, append(flags, "-drain-delay=0s", "-log-format=json",
		"-quota=load/=1GiB", "-expire=large/=1d,renew", "-quota=large/=8MiB,evict")...)
	certs := filepath.Join(r.dir, "certs")
	for i, d := range c.Nodes {
		name := harness.NodeName(i)
		if _, err := security.Issue(certs, []security.Holder{{Name: name, Hosts: []string{d.Host}}}); err != nil {
			r.t.Fatal(err)
		}
		// The test does not use TLS. The nodes get certificates only so that the certificate metric has data.
		d.Flags = append(d.Flags, "-certs="+filepath.Join(certs, name), "-tls=optional")
	}
	rig.StartCluster(r.t, c)
	r.cluster = c
}

// startPrometheus starts Prometheus at an address. It scrapes all nodes and the given balancers.
func (r *observedRig) startPrometheus(address string, balancers map[string]string) {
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
		Args: []string{
			rig.Built(r.t, "prometheus"), "--config.file=" + config, "--storage.tsdb.path=" + filepath.Join(r.dir, "prometheus"),
			"--web.listen-address=" + address, "--enable-feature=exemplar-storage",
		},
		Healthy: "http://" + address + "/-/ready",
	}
	rig.StartProgram(r.t, r.prometheus)
	client, err := api.NewClient(api.Config{Address: "http://" + address})
	if err != nil {
		r.t.Fatal(err)
	}
	r.promAPI = prometheus.NewAPI(client)
}
