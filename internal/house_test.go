package internal_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/estorajed/estorajed"

// layers lists the folders of internal/ from the top. A package may import from its own folder, and from those below.
var layers = []string{"tools", "testing", "cli", "node", "api", "feature", "replication", "cluster", "access", "store", "model", "base"}

// layerOf returns the place of a package's folder in layers, or -1. A helper for tests, such as store/disktest, counts
// as a part of testing.
func layerOf(name string) int {
	folder, _, _ := strings.Cut(name, "/")
	if strings.HasSuffix(name, "test") {
		folder = "testing"
	}
	return slices.Index(layers, folder)
}

// allowedImporters restricts third-party dependencies. It maps an import path prefix to the only packages that may
// import it. Tests and tools are exempt.
func allowedImporters() map[string][]string {
	telemetry := []string{"base/telemetry", "node/observe", "node"}
	return map[string][]string{
		"github.com/prometheus/":          append([]string{"node/bugreport"}, telemetry...),
		"go.opentelemetry.io/":            telemetry,
		"github.com/hashicorp/go-hclog":   append([]string{"node/daemon", "node/bugreport"}, telemetry...),
		"go.etcd.io/":                     {"cluster"},
		"go.uber.org/zap":                 {"cluster"},
		"google.golang.org/grpc":          {"cluster/peer", "cluster/peer/wire", "cluster", "base/telemetry"},
		"github.com/julienschmidt/":       {"api"},
		"github.com/maypok86/otter":       {"store"},
		"github.com/rogpeppe/go-internal": {},
		"github.com/anishathalye/":        {},
	}
}

// A pkg is a package under internal/ and its imports. Imports of its test files are not included.
type pkg struct {
	name    string
	imports []string
}

func TestImportsPointDownwards(t *testing.T) {
	out, err := exec.Command("go", "list", "-e", "-f", `{{.ImportPath}} {{join .Imports " "}}`, module+"/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		name, isInternal := strings.CutPrefix(fields[0], module+"/internal/")
		if !isInternal {
			continue
		}
		for _, violation := range (pkg{name, fields[1:]}).violations() {
			t.Error(violation)
		}
	}
}

// violations returns one message for each import that violates the rules of layers or allowedImporters.
func (p pkg) violations() (list []string) {
	if layerOf(p.name) < 0 {
		return []string{p.name + " is in none of the folders " + strings.Join(layers, ", ")}
	}
	isTestPackage := layerOf(p.name) <= layerOf("testing")
	for _, imported := range p.imports {
		if other, isInternal := strings.CutPrefix(imported, module+"/internal/"); isInternal && layerOf(other) < layerOf(p.name) {
			list = append(list, p.name+" imports "+other+", which is in a higher layer")
		}
		for prefix, importers := range allowedImporters() {
			if strings.HasPrefix(imported, prefix) && !isTestPackage && !slices.Contains(importers, p.name) {
				list = append(list, p.name+" imports "+imported+", which may only be imported by "+strings.Join(importers, ", "))
			}
		}
	}
	return list
}

func TestImportMapCatchesWrongImport(t *testing.T) {
	for _, tc := range []struct {
		name, imported string
		violations     int
	}{
		{"model/ring", module + "/internal/model/key", 0},
		{"base/sleep", module + "/internal/model/ring", 1},
		{"store", module + "/internal/replication/replica", 1},
		{"node", module + "/internal/store/disktest", 1},
		{"misc", "os", 1},
		{"node", module + "/internal/store/disk", 0},
		{"node", module + "/internal/tools/bench", 1},
		{"store", "github.com/hashicorp/go-hclog", 1},
		{"tools/bench", "github.com/julienschmidt/httprouter", 0},
		{"store", "os", 0},
	} {
		if got := (pkg{tc.name, []string{tc.imported}}).violations(); len(got) != tc.violations {
			t.Errorf("%s importing %s: %q, want %d violations", tc.name, tc.imported, got, tc.violations)
		}
	}
}

// topLevel lists the files and folders allowed at the top of the repository. The last three are created by the Makefile
// and are not checked in.
func topLevel() []string {
	return []string{
		"cmd", "internal", "dashboards", "packaging", "estorajed.service", "go.mod", "go.sum", "Makefile", "docker-compose.yml", "README.md",
		"bin", "data", "data-cluster",
	}
}

func TestTopLevelHasOnlyListedFiles(t *testing.T) {
	entries, err := os.ReadDir("..")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if name := e.Name(); !strings.HasPrefix(name, ".") && !slices.Contains(topLevel(), name) {
			t.Errorf("%s does not belong at the top level", name)
		}
	}
}
