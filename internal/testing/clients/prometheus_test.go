//go:build system

package clients

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

func TestPrometheusFindsNodesThatJoinAndKeepsDeadOnes(t *testing.T) {
	if !slices.ContainsFunc(selected, func(tool tool) bool { return tool.name == "prometheus" }) {
		t.Skip("-tools does not name prometheus")
	}
	t.Parallel()
	dir, recipe := t.TempDir(), readRecipes(t, "tools.md")["Prometheus"]
	config := firstDayConfig(t)
	checkFirstJob(t, config, recipe.blocks[0])

	token := estorajed(t, dir, append(recipe.token, "-token-file=tokens.yaml")...)
	writeFile(t, filepath.Join(dir, "token"), token+"\n")
	c := newTLSCluster(t, dir)
	ca := filepath.Join(dir, "certs/ca.crt")
	config = strings.NewReplacer(
		"10.0.0.1:8000", c.Nodes[0].Address(), "10.0.0.2:8000", c.Nodes[1].Address(), "10.0.0.3:8000", c.Nodes[2].Address(),
		`["localhost:2019"]`, "[]", // there is no Caddy
		"/etc/prometheus/estorajed-ca.crt", ca, "/etc/prometheus/estorajed.token", filepath.Join(dir, "token"),
		"[/usr/share/estorajed/prometheus/rules.yml]", "[]", "15s", "2s",
	).Replace(config)

	rig.StartCluster(t, &harness.Cluster{Nodes: c.Nodes[:3]})
	p := startPrometheus(t, config)
	p.awaitTargets(t, "node_1 up", "node_2 up", "node_3 up")

	rig.Start(t, c.Nodes[3])
	p.awaitTargets(t, "node_1 up", "node_2 up", "node_3 up", "node_4 up")

	// Prometheus remembers the last answer of a dead node. So only a new Prometheus shows what the others answer.
	p.Kill()
	c.Nodes[0].Kill()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(t, ca)))
	awaitServing(t, c, getter{&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}, token})
	startPrometheus(t, config).awaitTargets(t, "node_1 down", "node_2 up", "node_3 up", "node_4 up")
}

// firstDayConfig returns the package's configuration, edited by the sed command of the manual's first day.
func firstDayConfig(t *testing.T) string {
	t.Helper()
	script := regexp.MustCompile(`sed -E '(.*)'`).FindStringSubmatch(readRecipes(t, "first-day.md")["6. Start Prometheus"].text)
	if script == nil {
		t.Fatal("first-day.md has no sed command for Prometheus")
	}
	config, err := exec.CommandContext(t.Context(), "sed", "-E", script[1], filepath.Join(repoRoot, "packaging/deb/prometheus.yml")).Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(config)
}

func checkFirstJob(t *testing.T, config, printed string) {
	t.Helper()
	var shipped struct {
		Jobs []any `yaml:"scrape_configs"`
	}
	var job any
	if err := errors.Join(yaml.Unmarshal([]byte(config), &shipped), yaml.Unmarshal([]byte(printed), &job)); err != nil {
		t.Fatal(err)
	}
	if len(shipped.Jobs) == 0 || !reflect.DeepEqual(shipped.Jobs[0], job) {
		t.Fatalf("the page prints\n%s\nbut the first day makes\n%s", printed, config)
	}
}

// newTLSCluster configures three nodes that found a cluster, and a fourth that joins it.
func newTLSCluster(t *testing.T, dir string) *harness.Cluster {
	t.Helper()
	c := newCluster(t, dir, 4)
	for i, d := range c.Nodes {
		name := harness.NodeName(i)
		estorajed(t, dir, "certs", name+"="+d.Host)
		members := harness.InitialCluster(harness.Hosts(max(3, i+1)), d.Ports)
		d.Scheme = "https"
		d.Flags = append(d.Flags, "-certs="+filepath.Join(dir, "certs", name), "-initialCluster="+strings.ReplaceAll(members, "http:", "https:"))
		if i < 3 {
			d.Flags = append(d.Flags, "-partitions=16")
		} else {
			d.Flags = append(d.Flags, "-add")
		}
	}
	return c
}

type prometheus struct {
	harness.Program
	url string
}

func startPrometheus(t *testing.T, config string) *prometheus {
	t.Helper()
	dir, address := t.TempDir(), rig.FreeAddress(t)
	file := filepath.Join(dir, "prometheus.yml")
	writeFile(t, file, config)
	p := &prometheus{url: "http://" + address}
	p.Args = []string{"prometheus", "--config.file=" + file, "--storage.tsdb.path=" + filepath.Join(dir, "data"), "--web.listen-address=" + address}
	p.Healthy = p.url + "/-/ready"
	rig.StartProgram(t, &p.Program)
	return p
}

// awaitTargets waits until the targets are exactly these, each given as its instance and its health.
func (p *prometheus) awaitTargets(t *testing.T, want ...string) {
	t.Helper()
	poll.UntilContext(t, patience, func(ctx context.Context) error {
		body, err := getter{client: http.DefaultClient}.get(ctx, p.url+"/api/v1/targets")
		if err != nil {
			return err
		}
		var answer struct {
			Data struct {
				ActiveTargets []struct {
					Labels struct{ Instance string }
					Health string
				}
			}
		}
		if err := json.Unmarshal(body, &answer); err != nil {
			return err
		}
		var got []string
		for _, target := range answer.Data.ActiveTargets {
			got = append(got, target.Labels.Instance+" "+target.Health)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("the targets are %q, want %q\n%s\n%s", got, want, body, p.LogTail())
		}
		return nil
	})
}
