package internal_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A ban is something that some files must not contain.
type ban struct {
	appliesTo func(file string) bool // selects the files, by slash-separated path from the module root
	check     func(n ast.Node, imports map[string]string) string
}

// bans returns the rules that the layers in house_test.go cannot express. The pure packages (key, ring and
// register) must not use I/O, the clock, global randomness or goroutines.
func bans() []ban {
	pure := func(file string) bool {
		dir := path.Dir(file)
		return !strings.HasSuffix(file, "_test.go") && slices.Contains([]string{"internal/model/key", "internal/model/ring", "internal/model/register"}, dir)
	}
	isTest := func(file string) bool { return strings.HasSuffix(file, "_test.go") }
	return []ban{
		{pure, findImports("os", "net", "log", "github.com/", "go.opentelemetry.io/")},
		{pure, findCalls("time", "Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker")},
		{pure, findGlobalRand},
		{pure, func(n ast.Node, _ map[string]string) string {
			if _, ok := n.(*ast.GoStmt); ok {
				return "a goroutine"
			}
			return ""
		}},
		{func(file string) bool {
			return !isExecutable(file) && !strings.HasSuffix(file, "_test.go")
		}, findCalls("os", "Exit")},
		{func(file string) bool { return !isExecutable(file) }, findCalls("log", "Fatal", "Fatalf", "Fatalln", "Panic", "Panicf", "Panicln")},
		{isTest, findRealSleep},
		{isTest, findGlobalRand}, // tests take their seeds from testing/seeds
	}
}

// isExecutable reports whether the file belongs to an executable. Unlike a library, an executable may exit the process.
func isExecutable(file string) bool {
	folders := []string{"cmd/", "internal/tools/bench/", "internal/tools/devcluster/", "internal/tools/chaos/", "internal/tools/stress/"}
	return slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(file, folder) })
}

// findImports returns a check that finds imports of the given paths or of any package below them. The check ignores
// this module's packages, because TestImportsPointDownwards covers them. It also allows xxhash, which the pure packages
// need.
func findImports(paths ...string) func(ast.Node, map[string]string) string {
	return func(n ast.Node, _ map[string]string) string {
		spec, ok := n.(*ast.ImportSpec)
		if !ok {
			return ""
		}
		name, _ := strconv.Unquote(spec.Path.Value)
		if strings.HasPrefix(name, module+"/") || strings.HasPrefix(name, "github.com/cespare/xxhash/") {
			return ""
		}
		for _, p := range paths {
			if name == p || strings.HasPrefix(name, strings.TrimSuffix(p, "/")+"/") {
				return "import of " + name
			}
		}
		return ""
	}
}

// findCalls returns a check that finds uses of the given functions of a package.
func findCalls(pkg string, functions ...string) func(ast.Node, map[string]string) string {
	return func(n ast.Node, imports map[string]string) string {
		if importPath, name := resolveSelector(n, imports); importPath == pkg && slices.Contains(functions, name) {
			return pkg + "." + name
		}
		return ""
	}
}

// findGlobalRand finds uses of the global random source. A *rand.Rand with a seed of its own is allowed.
func findGlobalRand(n ast.Node, imports map[string]string) string {
	importPath, name := resolveSelector(n, imports)
	if importPath != "math/rand" && importPath != "math/rand/v2" {
		return ""
	}
	if strings.HasPrefix(name, "New") || slices.Contains([]string{"Rand", "Source", "PCG", "ChaCha8", "Zipf"}, name) {
		return ""
	}
	return importPath + "." + name
}

// findRealSleep finds time.Sleep, except in files that use the virtual time of synctest.
func findRealSleep(n ast.Node, imports map[string]string) string {
	for _, p := range imports {
		if p == "testing/synctest" {
			return ""
		}
	}
	return findCalls("time", "Sleep")(n, imports)
}

// resolveSelector returns the package and the name of an expression such as time.Now.
func resolveSelector(n ast.Node, imports map[string]string) (pkg, name string) {
	selector, ok := n.(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}
	ident, ok := selector.X.(*ast.Ident)
	if !ok {
		return "", ""
	}
	return imports[ident.Name], selector.Sel.Name
}

func TestCodeContainsNothingBanned(t *testing.T) {
	fset := token.NewFileSet()
	err := filepath.WalkDir("..", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && file != ".." && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "testdata") {
			return filepath.SkipDir
		}
		if filepath.Ext(file) != ".go" {
			return nil
		}
		tree, err := parser.ParseFile(fset, file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, violation := range banViolations(fset, tree, strings.TrimPrefix(filepath.ToSlash(file), "../")) {
			t.Error(violation)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// banViolations returns one message for each violation of a ban in the file.
func banViolations(fset *token.FileSet, tree *ast.File, file string) (list []string) {
	imports := map[string]string{}
	for _, spec := range tree.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value)
		name := path.Base(strings.TrimSuffix(importPath, "/v2"))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imports[name] = importPath
	}
	for _, b := range bans() {
		if !b.appliesTo(file) {
			continue
		}
		ast.Inspect(tree, func(n ast.Node) bool {
			if desc := b.check(n, imports); desc != "" {
				list = append(list, file+":"+strconv.Itoa(fset.Position(n.Pos()).Line)+": "+desc+" is not allowed in this file")
			}
			return true
		})
	}
	return list
}

func TestBansCatchViolations(t *testing.T) {
	for _, tc := range []struct {
		file, source string
		violations   int
	}{
		{"internal/model/ring/plan.go", `import "time"; var x = time.Now()`, 1},
		{"internal/model/ring/plan.go", `import "time"; var x = time.Second`, 0},
		{"internal/model/ring/plan_test.go", `import "time"; var x = time.Now()`, 0},
		{"internal/model/ring/plan.go", `import "math/rand/v2"; var x = rand.IntN(3)`, 1},
		{"internal/model/ring/plan.go", `import "math/rand/v2"; var x = rand.New(nil)`, 0},
		{"internal/model/key/key.go", `import "net/http"`, 1},
		{"internal/model/key/key.go", `import "github.com/cespare/xxhash/v2"`, 0},
		{"internal/model/key/key.go", `import "github.com/prometheus/client_golang/prometheus"`, 1},
		{"internal/model/register/op.go", `func f() { go f() }`, 1},
		{"internal/store/store.go", `func f() { go f() }`, 0},
		{"internal/store/store.go", `import "os"; func f() { os.Exit(1) }`, 1},
		{"internal/store/main_test.go", `import "os"; func f() { os.Exit(1) }`, 0},
		{"cmd/estorajed/main.go", `import "os"; func f() { os.Exit(1) }`, 0},
		{"internal/api/api_test.go", `import "math/rand/v2"; var x = rand.Uint64()`, 1},
		{"internal/api/api_test.go", `import "log"; func f() { log.Fatal() }`, 1},
		{"internal/api/api_test.go", `import "time"; func f() { time.Sleep(1) }`, 1},
		{"internal/api/api_test.go", `import clock "time"; func f() { clock.Sleep(1) }`, 1},
		{"internal/api/api_test.go", `import ("time"; "testing/synctest"); func f() { time.Sleep(1); synctest.Wait() }`, 0},
	} {
		fset := token.NewFileSet()
		tree, err := parser.ParseFile(fset, tc.file, "package p; "+tc.source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := banViolations(fset, tree, tc.file); len(got) != tc.violations {
			t.Errorf("%s in %s: %q, want %d violations", tc.source, tc.file, got, tc.violations)
		}
	}
}
