//go:build system

package clients

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rotation"
)

var (
	daemon   string // the path of estorajed
	selected []tool
)

func TestMain(m *testing.M) {
	var part rotation.Part
	flag.Var(&part, "part", "run the cheap tools and this part of the heavy ones, such as 2/5")
	also := flag.String("also", "", "run these tools, too; separated by spaces")
	only := flag.String("tools", "", "run only these tools; separated by spaces")
	list := flag.Bool("packages", false, "print the Debian packages of the selected tools, and test nothing")
	flag.Parse()

	var err error
	if *only != "" {
		selected, err = toolsNamed(*only)
	} else {
		selected, err = toolsNamed(*also)
		selected = slices.Concat(cheapTools(), rotation.Select(part, heavyTools()), selected)
	}
	switch {
	case err != nil:
	case *list:
		for _, tool := range selected {
			fmt.Println("packages:", tool.packages)
		}
	default:
		err = runTests(m)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func toolsNamed(names string) (tools []tool, _ error) {
	all := allTools()
	for name := range strings.FieldsSeq(names) {
		i := slices.IndexFunc(all, func(tool tool) bool { return tool.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no tool %q; tools_test.go lists them", name)
		}
		tools = append(tools, all[i])
	}
	return tools, nil
}

// runTests returns an error if the tests cannot start. Their own result becomes the exit code when TestMain returns.
func runTests(m *testing.M) error {
	bin, err := filepath.Abs(filepath.Join(repoRoot, "bin"))
	if err != nil {
		return err
	}
	if err := os.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH")); err != nil {
		return err
	}
	if err := checkInstalled(selected); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "clients")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if daemon, err = harness.Build(dir); err != nil {
		return err
	}
	m.Run()
	return nil
}

func checkInstalled(tools []tool) error {
	var errs []error
	for _, tool := range tools {
		for _, need := range tool.needs {
			_, err := exec.LookPath(need)
			if filepath.IsAbs(need) {
				_, err = os.Stat(need)
			}
			if err != nil {
				remedy := cmp.Or(tool.source, "apt-get install --no-install-recommends "+tool.packages)
				errs = append(errs, fmt.Errorf("the recipe for %s needs %s: %s", tool.name, need, remedy))
			}
		}
	}
	return errors.Join(errs...)
}
