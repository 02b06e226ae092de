package compose

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const repoRoot = "../../.."

// readYAML decodes a YAML file of the repository.
func readYAML(t *testing.T, name string, dst any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, name))
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, dst); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

type service struct {
	Image       string
	Restart     string
	ReadOnly    bool     `yaml:"read_only"`
	CapDrop     []string `yaml:"cap_drop"`
	Ports       []string
	Volumes     []string
	Tmpfs       []string
	Environment map[string]string
}

func services(t *testing.T) map[string]service {
	t.Helper()
	var file struct{ Services map[string]service }
	readYAML(t, "docker-compose.yml", &file)
	return file.Services
}

// mounts maps paths in the container to folders of the repository or names of volumes.
func (s service) mounts() map[string]string {
	sources := map[string]string{}
	for _, volume := range s.Volumes {
		parts := strings.Split(volume, ":")
		sources[parts[1]] = parts[0]
	}
	return sources
}

func TestServicesAreConfined(t *testing.T) {
	for name, s := range services(t) {
		if !s.ReadOnly || !slices.Equal(s.CapDrop, []string{"ALL"}) || s.Restart != "unless-stopped" {
			t.Errorf("%s: read-only %v, cap_drop %v, restart %s; want true, [ALL], unless-stopped", name, s.ReadOnly, s.CapDrop, s.Restart)
		}
		for _, port := range s.Ports {
			if !strings.HasPrefix(port, "127.0.0.1:") {
				t.Errorf("%s publishes %s to the network, want 127.0.0.1 only", name, port)
			}
		}
		for _, source := range s.mounts() {
			if _, err := os.Stat(filepath.Join(repoRoot, source)); strings.HasPrefix(source, ".") && err != nil {
				t.Errorf("%s mounts a missing folder: %v", name, err)
			}
		}
	}
}

func TestNodesHaveATemporaryFolder(t *testing.T) {
	for _, path := range []string{"docker-compose.yml", "packaging/compose.yml"} {
		var file struct{ Services map[string]service }
		readYAML(t, path, &file)
		for name, s := range file.Services {
			if s.mounts()["/data"] != "" && !slices.Contains(s.Tmpfs, "/tmp") {
				t.Errorf("%s: commands in %s cannot write to /tmp", path, name)
			}
		}
	}
}

func TestGrafanaProvisioningIsComplete(t *testing.T) {
	all := services(t)
	grafana := all["grafana"]
	if got := grafana.mounts()["/etc/grafana/provisioning"]; got != "./dashboards/grafana/provisioning" {
		t.Errorf("Grafana reads its provisioning from %q, want ./dashboards/grafana/provisioning", got)
	}
	var provisioned struct {
		Datasources []struct {
			UID, Type, URL string
			JSONData       struct {
				TimeInterval                string `yaml:"timeInterval"`
				ExemplarTraceIDDestinations []struct {
					Name          string
					DatasourceUID string `yaml:"datasourceUid"`
				} `yaml:"exemplarTraceIdDestinations"`
				TracesToMetrics struct {
					DatasourceUID string `yaml:"datasourceUid"`
				} `yaml:"tracesToMetrics"`
			} `yaml:"jsonData"`
		}
	}
	readYAML(t, "dashboards/grafana/provisioning/datasources/datasources.yml", &provisioned)
	var prometheus struct {
		Global struct {
			ScrapeInterval string `yaml:"scrape_interval"`
		}
	}
	readYAML(t, "dashboards/prometheus/prometheus.yml", &prometheus)
	var uids []string
	for _, source := range provisioned.Datasources {
		uids = append(uids, source.UID)
		host, _, _ := strings.Cut(strings.TrimPrefix(source.URL, "http://"), ":")
		if _, found := all[host]; !found || source.Type != source.UID {
			t.Errorf("data source %s of type %s is at %s, which is not a service", source.UID, source.Type, source.URL)
		}
		switch source.UID {
		case "prometheus":
			to := source.JSONData.ExemplarTraceIDDestinations
			if len(to) != 1 || to[0].Name != "trace_id" || to[0].DatasourceUID != "jaeger" {
				t.Errorf("exemplars lead to %v, want the trace_id to lead to jaeger", to)
			}
			if source.JSONData.TimeInterval != prometheus.Global.ScrapeInterval {
				t.Errorf("Grafana expects samples every %s, Prometheus takes them every %s", source.JSONData.TimeInterval, prometheus.Global.ScrapeInterval)
			}
		case "jaeger":
			if to := source.JSONData.TracesToMetrics.DatasourceUID; to != "prometheus" {
				t.Errorf("traces link to the metrics of %q, want prometheus", to)
			}
		}
	}
	if !slices.Equal(uids, []string{"prometheus", "jaeger"}) {
		t.Errorf("data sources are %v, but the dashboards use prometheus and jaeger", uids)
	}

	var folders struct {
		Providers []struct{ Options struct{ Path string } }
	}
	readYAML(t, "dashboards/grafana/provisioning/dashboards/dashboards.yml", &folders)
	for _, provider := range folders.Providers {
		if got := grafana.mounts()[provider.Options.Path]; got != "./dashboards/grafana" {
			t.Errorf("Grafana loads dashboards from %s, where %q is mounted; want ./dashboards/grafana", provider.Options.Path, got)
		}
	}
}

func TestPrometheusAndCaddyListTheSameNodes(t *testing.T) {
	var config struct {
		Jobs []struct {
			Name string                     `yaml:"job_name"`
			DNS  []struct{ Names []string } `yaml:"dns_sd_configs"`
		} `yaml:"scrape_configs"`
	}
	readYAML(t, "dashboards/prometheus/prometheus.yml", &config)
	scraped := map[string]bool{}
	for _, job := range config.Jobs {
		for _, dns := range job.DNS {
			for _, name := range dns.Names {
				scraped[name] = job.Name == "estorajed"
			}
		}
	}
	all := services(t)
	balanced := map[string]bool{"alone": true, "caddy": false} // true marks a node; "alone" is the single node outside the cluster
	for address := range strings.FieldsSeq(all["caddy"].Environment["BALANCER_NODES"]) {
		balanced[strings.TrimSuffix(address, ":8000")] = true
	}
	if !maps.Equal(scraped, balanced) {
		t.Errorf("Prometheus scrapes %v, Caddy uses %v; want the same nodes", scraped, balanced)
	}
}

// The tests run the programs that the Makefile builds, so only those versions are known to work together.
func TestImagesHaveTheVersionsThatTheTestsRun(t *testing.T) {
	makefile, err := os.ReadFile(filepath.Join(repoRoot, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	for name, pattern := range map[string]string{
		"caddy": `CADDY +:= v([\d.]+)`, "prometheus": `version\.Version=([\d.]+)`, "jaeger": `latestVersion=v([\d.]+)`,
	} {
		built := regexp.MustCompile(pattern).FindSubmatch(makefile)
		_, tag, _ := strings.Cut(services(t)[name].Image, ":")
		if built == nil || strings.TrimPrefix(tag, "v") != string(built[1]) {
			t.Errorf("docker-compose.yml pins %s %s, but the Makefile has %q", name, tag, built)
		}
	}
}
