package compose

import (
	"maps"
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// A manifest has the fields of packaging/statefulset.yml that the tests act on.
type manifest struct {
	set            object[setSpec]
	peers, clients object[serviceSpec]
	budget         object[budgetSpec]
}

type object[T any] struct {
	Metadata struct {
		Name   string
		Labels map[string]string
	}
	Spec T
}

type selector struct {
	Labels map[string]string `yaml:"matchLabels"`
}

type setSpec struct {
	Replicas int
	Service  string `yaml:"serviceName"`
	Policy   string `yaml:"podManagementPolicy"`
	Selector selector
	Template object[podSpec]
}

type serviceSpec struct {
	ClusterIP      string `yaml:"clusterIP"`
	PublishesEarly bool   `yaml:"publishNotReadyAddresses"`
	Selector       map[string]string
}

type budgetSpec struct {
	MaxUnavailable int `yaml:"maxUnavailable"`
	Selector       selector
}

type podSpec struct {
	GraceSeconds string `yaml:"terminationGracePeriodSeconds"`
	Security     struct {
		Group string `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Containers [1]containerSpec
}

type containerSpec struct {
	Args []string
	Env  []struct {
		Name, Value string
		From        map[string]map[string]string `yaml:"valueFrom"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

type probe struct {
	Get            struct{ Scheme, Port, Path string } `yaml:"httpGet"`
	TimeoutSeconds int                                 `yaml:"timeoutSeconds"`
}

func readManifest(t *testing.T) (m manifest) {
	t.Helper()
	file, err := os.Open(repoRoot + "/packaging/statefulset.yml")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	decoder := yaml.NewDecoder(file)
	for _, document := range []any{&m.set, &m.peers, &m.clients, &m.budget} {
		if err := decoder.Decode(document); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func (m manifest) container() containerSpec { return m.set.Spec.Template.Spec.Containers[0] }

// TestStatefulSet plays Kubernetes as these fields ask.
func TestManifestPacesItsPods(t *testing.T) {
	m := readManifest(t)
	set, peers := m.set.Spec, m.peers.Spec
	for claim, holds := range map[string]bool{
		"the pods start together":            set.Policy == "Parallel",
		"each pod has a name":                set.Service == m.peers.Metadata.Name && peers.ClusterIP == "None",
		"only peers see pods that are early": peers.PublishesEarly && !m.clients.Spec.PublishesEarly,
		"a pod is ready when it has settled": strings.HasSuffix(m.container().Readiness.Get.Path, "?settled"),
		"one pod is evicted at a time":       m.budget.Spec.MaxUnavailable == 1,
	} {
		if !holds {
			t.Errorf("want that %s", claim)
		}
	}
	for _, labels := range []map[string]string{set.Selector.Labels, peers.Selector, m.clients.Spec.Selector, m.budget.Spec.Selector.Labels} {
		if !maps.Equal(labels, set.Template.Metadata.Labels) {
			t.Errorf("the selector %v misses the pods", labels)
		}
	}
}
