package internal_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/estorajed/estorajed"

// anyPackage is a wildcard for the import lists in layers(). It allows any import from internal/.
const anyPackage = "*"

// layers maps each package under internal/ to the internal packages that it may import. Imports point downwards. The
// bottom layer has the pure packages, which import only each other. Above them are the mechanisms (such as store and
// peer) and the services (such as coordinator and repair). These two groups import pure packages, but neither group
// imports the other. The top layer, called the edge, wires the two groups together.
func layers() map[string][]string {
	return map[string][]string{
		// pure: no network or disk access
		"model/key":       {},
		"model/ring":      {"model/key"},
		"model/register":  {"model/ring"},
		"model/rules":     {"model/key", "model/register"},
		"model/retention": {"model/ring", "model/rules"},
		"base/stack":      {},
		"base/sleep":      {},
		"base/release":    {},
		"model/timing":    {"model/ring"},
		"model/usage":     {"model/apitypes"},
		"base/valueio":    {},
		"model/inventory": {"model/key", "model/register"},
		"model/errcode":   {},
		"model/health":    {"model/register", "model/ring"},
		"model/apitypes":  {"model/errcode", "model/health"},
		"model/overview":  {"model/apitypes", "model/health", "model/retention", "model/ring", "model/rules"},
		"model/tarfile":   {},
		// mechanisms: each wraps one external resource, such as the disk, the network or etcd
		"store":             {"model/key", "model/register", "model/inventory", "base/valueio", "store/hang", "store/index", "store/journal", "store/keyfile", "store/vfs", "base/sleep"},
		"store/index":       {"model/key", "model/register", "model/inventory", "store/vfs"},
		"store/journal":     {"model/key", "model/register"},
		"store/keyfile":     {"model/key", "model/register"},
		"store/vfs":         {},
		"store/hang":        {"model/register", "base/stack", "store/journal", "store/vfs", "base/sleep"},
		"store/disk":        {"store/vfs"},
		"cluster/peer":      {"model/health", "model/key", "model/ring", "model/register", "model/inventory", "base/socket", "base/stack", "base/valueio", "cluster/peer/wire", "base/sleep", "model/timing"},
		"cluster/peer/wire": {},
		"cluster":           {"model/apitypes", "base/exclusive", "base/release", "model/ring", "access/security", "base/sleep"},
		"store/datadir":     {"base/exclusive", "model/ring"},
		"base/exclusive":    {},
		"base/atomicfile":   {},
		"access/security":   {"base/atomicfile", "base/socket", "base/textfile", "base/sleep"},
		"access/token":      {"base/atomicfile", "model/rules", "base/textfile", "base/sleep"},
		"access/policy":     {"model/key", "model/rules", "access/token", "base/textfile"},
		"access/secret":     {"access/policy", "access/token", "access/security", "base/textfile"},
		"base/socket":       {},
		"base/textfile":     {},
		"cli/tether":        {},
		// services: the logic; each service reaches the mechanisms only through interfaces of its own
		"replication/replica":     {"model/key", "model/ring", "model/register", "model/inventory", "store/hang", "base/sleep", "model/timing"},
		"replication/listing":     {"model/key", "model/ring", "model/register", "model/inventory", "base/sleep", "model/timing"},
		"feature/cas":             {"model/key", "model/register", "base/sleep"},
		"feature/tfstate":         {"model/key", "model/register", "feature/cas", "model/apitypes"},
		"feature/chain":           {"model/key", "model/register", "base/release", "model/rules", "feature/cas", "feature/tfstate", "feature/quota", "feature/expiry", "feature/versions"},
		"feature/expiry":          {"feature/cas", "model/key", "model/ring", "model/register", "model/inventory", "base/sleep"},
		"feature/watch":           {"model/key", "model/ring", "model/register", "model/inventory", "replication/listing", "base/sleep"},
		"feature/quota":           {"feature/cas", "model/key", "model/register", "model/inventory", "replication/listing", "model/rules", "base/sleep"},
		"feature/versions":        {"model/key", "model/register", "model/inventory", "replication/listing", "feature/cas", "model/apitypes"},
		"access":                  {"access/policy", "access/token", "model/apitypes", "model/errcode", "base/release", "model/ring", "model/rules", "base/sleep"},
		"access/invite":           {"model/apitypes", "model/errcode"},
		"replication/rollback":    {"model/ring", "base/sleep"},
		"replication/coordinator": {"model/key", "model/ring", "model/register", "model/health", "base/sleep", "base/stack", "base/valueio", "model/timing"},
		"replication/repair":      {"model/key", "model/ring", "model/register", "model/health", "model/inventory", "base/sleep"},
		"replication/rebalance":   {"model/ring", "model/inventory", "base/sleep"},
		// edge: the HTTP interfaces, telemetry and wiring
		"api/admin":      {"model/errcode", "model/health"},
		"api":            {"model/errcode", "model/apitypes", "model/tarfile", "model/inventory", "model/key", "model/ring", "model/register", "base/release", "feature/cas", "feature/expiry", "replication/listing", "access/policy", "access/token", "feature/quota", "model/rules", "feature/tfstate", "feature/versions", "feature/watch", "access/security", "api/httpconn", "api/ui", "model/timing", "model/usage"},
		"api/ui":         {},
		"api/httpconn":   {"access/security", "base/socket", "base/stack"},
		"base/telemetry": {},
		"node/bugreport": {},
		"node/observe":   {"feature/cas", "model/health", "model/key", "model/ring", "model/register", "model/inventory", "store", "store/vfs", "store/disk", "cluster/peer", "cluster", "replication/replica", "replication/coordinator", "feature/expiry", "replication/listing", "feature/quota", "model/rules", "feature/watch", "replication/repair", "replication/rebalance", "api", "model/apitypes", "access/token", "base/telemetry", "model/timing", "model/usage"},
		"node":           {anyPackage},
		// entry: the command line
		"cli/client":        {"model/errcode", "model/apitypes", "base/sleep"},
		"cli/archive":       {"base/atomicfile", "model/errcode", "cli/client", "model/tarfile", "model/apitypes", "store/datadir", "model/key", "base/sleep"},
		"node/config":       {"store/datadir", "model/register", "model/rules", "model/ring", "access/security", "base/textfile"},
		"node/daemon":       {"access/policy", "access/secret", "access/token", "node/bugreport", "cluster", "node/config", "store/datadir", "node", "node/observe", "model/rules", "access/security", "base/sleep", "base/telemetry", "base/textfile"},
		"node/daemon/setup": {"access/policy", "base/atomicfile", "cluster", "node/config", "node/daemon", "store/datadir", "base/exclusive", "access/security", "base/textfile"},
		"cli":               {"base/atomicfile", "access/secret", "node/daemon", "node/daemon/setup", "model/tarfile", "model/errcode", "model/health", "model/key", "access/invite", "access/policy", "access/token", "feature/quota", "model/rules", "cli/archive", "cli/client", "node/config", "api/admin", "model/apitypes", "model/overview", "cluster", "store/datadir", "access/security", "base/telemetry", "cli/tether", "base/textfile", "base/sleep"},
		// for tests and tools: the daemon's packages must not import these
		"store/disktest":                  {anyPackage},
		"replication/replica/replicatest": {anyPackage},
		"testing/simulation":              {anyPackage},
		"testing/virtual":                 {anyPackage},
		"testing/poll":                    {"base/sleep"},
		"testing/wan":                     {"base/sleep"},
		"testing/history":                 {},
		"testing/rotation":                {},
		"testing/seeds":                   {},
		"testing/mutation":                {anyPackage},
		"testing/harness":                 {anyPackage},
		"testing/rig":                     {"access/security", "testing/harness", "testing/freeport", "testing/poll"},
		"testing/acceptance":              {anyPackage},
		"tools/bench":                     {anyPackage},
		"tools/devcluster":                {anyPackage},
		"testing/freeport":                {},
		"tools/chaos":                     {anyPackage},
		// tools
		"tools/promql":     {"base/telemetry", "node/observe"},
		"tools/dashboards": {"model/health", "base/telemetry", "node/observe"},
		// end-to-end test suites
		"testing/observability": {anyPackage},
		"testing/clients":       {anyPackage},
		"testing/browser":       {},
		"testing/compose":       {anyPackage},
		"testing/install":       {anyPackage},
		"testing/packaging":     {anyPackage},
	}
}

// testPackages lists the packages for tests and tools, which the daemon must not import.
func testPackages() []string {
	return []string{"store/disktest", "replication/replica/replicatest", "testing/simulation", "testing/virtual", "testing/history", "testing/mutation", "testing/poll", "testing/harness", "testing/rig", "testing/acceptance", "tools/bench", "tools/devcluster", "testing/freeport", "tools/chaos", "testing/observability", "testing/clients", "testing/browser", "testing/compose", "testing/install", "testing/packaging", "testing/rotation", "testing/seeds", "testing/wan", "tools/promql", "tools/dashboards"}
}

// allowedImporters restricts third-party dependencies. It maps an import path prefix to the only packages that may
// import it. The packages listed by testPackages are exempt.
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
	allowed := layers()
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		name, isInternal := strings.CutPrefix(fields[0], module+"/internal/")
		if !isInternal {
			continue
		}
		if _, known := allowed[name]; !known {
			t.Errorf("package %s has no import rules: add it to layers()", name)
			continue
		}
		for _, violation := range (pkg{name, fields[1:]}).violations(allowed[name]) {
			t.Error(violation)
		}
	}
}

// violations returns one message for each import that violates the rules of layers, testPackages or allowedImporters.
func (p pkg) violations(allowed []string) (list []string) {
	isTestPackage := slices.Contains(testPackages(), p.name)
	for _, imported := range p.imports {
		other, isInternal := strings.CutPrefix(imported, module+"/internal/")
		switch {
		case isInternal && slices.Contains(testPackages(), other) && !isTestPackage:
			list = append(list, p.name+" imports "+other+", which is for tests only")
		case isInternal && !slices.Contains(allowed, other) && !slices.Contains(allowed, anyPackage):
			list = append(list, p.name+" imports "+other+"; it may import "+strings.Join(allowed, ", "))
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
		{"model/key", module + "/internal/model/ring", 1},
		{"replication/replica", module + "/internal/store", 1},
		{"node", module + "/internal/store/disk", 0},
		{"node", module + "/internal/tools/bench", 1},
		{"store", "github.com/hashicorp/go-hclog", 1},
		{"tools/bench", "github.com/julienschmidt/httprouter", 0},
		{"store", "os", 0},
	} {
		if got := (pkg{tc.name, []string{tc.imported}}).violations(layers()[tc.name]); len(got) != tc.violations {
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
