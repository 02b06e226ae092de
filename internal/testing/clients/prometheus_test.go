//go:build system

package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"reflect"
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
	c, recipe, token := startCluster(t, 4), readRecipes(t)["Prometheus"], filepath.Join(t.TempDir(), "token")
	writeFile(t, token, c.Run(t, recipe.token...)+"\n")
	config := c.Run(t, "print", "prometheus")
	checkFirstJob(t, config, strings.NewReplacer(
		"10.0.0.1:8000", c.Nodes[0].Address(), "10.0.0.2:8000", c.Nodes[1].Address(), "10.0.0.3:8000", c.Nodes[2].Address(),
	).Replace(recipe.blocks[0]))
	config = strings.NewReplacer(
		`["localhost:2019"]`, "[]", // there is no Caddy
		"/etc/estorajed/ca.crt", c.ca, "/etc/prometheus/estorajed.token", token,
		"[/usr/share/estorajed/prometheus/rules.yml]", "[]", "15s", "2s",
	).Replace(config)

	p := startPrometheus(t, config)
	p.awaitTargets(t, "node_1 up", "node_2 up", "node_3 up")

	c.Join(t, 3)
	p.awaitTargets(t, "node_1 up", "node_2 up", "node_3 up", "node_4 up")

	// Prometheus remembers the last answer of a dead node. So only a new Prometheus shows what the others answer.
	p.Kill()
	c.Nodes[0].Kill()
	c.awaitServing(t)
	startPrometheus(t, config).awaitTargets(t, "node_1 down", "node_2 up", "node_3 up", "node_4 up")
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
		t.Fatalf("the page prints\n%s\nbut 'estorajed print' makes\n%s", printed, config)
	}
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
