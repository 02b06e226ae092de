package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/printer"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A change lists the new and changed tests of one package. A test has also changed if something has that it uses from
// the package's test files, such as a helper or a deadline.
type change struct {
	dir     string
	tests   []string
	leftOut []string // those that 'make test' does not run: they need root, or other programs
}

// findChanges compares the test files of the working tree with those of a commit.
func findChanges(base string) (changes []change, err error) {
	tracked, err := git("diff", "--name-only", "--no-renames", "-z", base, "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	untracked, err := git("ls-files", "--others", "--exclude-standard", "-z", "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	byDir := map[string][]string{}
	for file := range strings.SplitSeq(tracked+untracked, "\x00") {
		if file != "" && !strings.Contains(file, "testdata/") {
			byDir[path.Dir(file)] = append(byDir[path.Dir(file)], file)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		c, err := comparePackage(base, dir, byDir[dir])
		if err != nil {
			return nil, err
		}
		changes = append(changes, c)
	}
	return changes, nil
}

func comparePackage(base, dir string, changedFiles []string) (change, error) {
	existed := map[string]bool{}
	for _, file := range changedFiles {
		source, _ := git("show", base+":"+file) // all declarations of a new file are new
		old, _ := parse(file, []byte(source))
		for _, d := range old {
			existed[d.text] = true
		}
	}
	all, err := parseTestFiles(dir)
	if err != nil {
		return change{}, err
	}
	c := change{dir: dir}
	for _, d := range withUsers(all, func(d declaration) bool { return slices.Contains(changedFiles, d.file) && !existed[d.text] }) {
		if !d.isTest {
			continue
		}
		isBuilt, err := build.Default.MatchFile(path.Split(d.file))
		if err != nil {
			return change{}, err
		}
		if isBuilt && !strings.HasPrefix(d.name, "TestSystem") {
			c.tests = append(c.tests, d.name)
		} else {
			c.leftOut = append(c.leftOut, d.name)
		}
	}
	return c, nil
}

// withUsers returns the changed declarations, and those that use them directly or not. It goes by names alone, so it
// may return too many.
func withUsers(all []declaration, isChanged func(declaration) bool) (found []declaration) {
	for before := -1; before != len(found); {
		before = len(found)
		all = slices.DeleteFunc(all, func(d declaration) bool {
			isFound := isChanged(d) || slices.ContainsFunc(found, func(f declaration) bool { return d.uses[f.name] })
			if isFound {
				found = append(found, d)
			}
			return isFound
		})
	}
	return found
}

// A declaration is a function, method, type, constant or variable at the top level of a file.
type declaration struct {
	file, name string
	text       string // without comments and layout
	uses       map[string]bool
	isTest     bool
}

func parseTestFiles(dir string) (all []declaration, err error) {
	files, err := filepath.Glob(path.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		declared, err := parse(file, source)
		if err != nil {
			return nil, err
		}
		all = append(all, declared...)
	}
	return all, nil
}

func parse(file string, source []byte) (all []declaration, err error) {
	tree, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	ast.Inspect(tree, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncDecl:
			d := declare(file, n.Name, n)
			d.isTest = n.Recv == nil && d.name != "TestMain" && (strings.HasPrefix(d.name, "Test") || strings.HasPrefix(d.name, "Fuzz"))
			all = append(all, d)
		case *ast.TypeSpec:
			all = append(all, declare(file, n.Name, n))
		case *ast.ValueSpec:
			for _, name := range n.Names {
				all = append(all, declare(file, name, n))
			}
		default:
			return true
		}
		return false
	})
	return all, nil
}

func declare(file string, name *ast.Ident, node ast.Node) declaration {
	var text strings.Builder
	_ = printer.Fprint(&text, token.NewFileSet(), node) // a Builder does not fail
	d := declaration{file: file, name: name.Name, text: text.String(), uses: map[string]bool{}}
	for n := range ast.Preorder(node) {
		if ident, ok := n.(*ast.Ident); ok && ident != name && ident.Name != "_" {
			d.uses[ident.Name] = true
		}
	}
	return d
}

func git(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("git", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
