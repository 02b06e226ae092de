package cli

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/node/config"
)

const packagedPath = "../../packaging/deb/"

var rewrite = flag.Bool("rewrite", false, "update the generated files instead of comparing against them")

func TestPackagedFilesMatchTheCode(t *testing.T) {
	for name, want := range map[string]string{
		"estorajed.yaml":  exampleConfig(config.FlagGroups()),
		"estorajed.8":     manPage(config.FlagGroups()),
		"completion.bash": bashCompletion(config.FlagGroups()),
		"completion.zsh":  zshCompletion(config.FlagGroups()),
	} {
		if *rewrite {
			if err := os.WriteFile(packagedPath+name, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if got, err := os.ReadFile(packagedPath + name); err != nil || string(got) != want {
			t.Errorf("packaging/deb/%s is out of date (read error: %v); run 'make rewrite'", name, err)
		}
	}
}

// exampleConfig returns the file that the Debian package installs as /etc/estorajed/estorajed.yaml. Explanations start
// with "# ". Commented-out settings start with "#" and no space.
func exampleConfig(groups []config.FlagGroup) string {
	var b strings.Builder
	b.WriteString(`# Configuration of estorajed, see estorajed(8). Commented-out settings show their defaults; remove the '#' to set one.
#
# 'sudo estorajed init' and 'join' fill this file in. To do that by hand, set 'name', 'host' and 'initialCluster', keep
# the rest the same on all machines, and run on each:
#     systemctl enable --now --no-block estorajed
# 'systemctl reload estorajed' applies the settings that can change at run time, such as the log level.
# All other settings need 'systemctl restart estorajed'.
`)
	for _, g := range groups {
		fmt.Fprintf(&b, "\n## %s\n", g.Title)
		for _, f := range g.Flags {
			switch f.Name {
			case config.FileFlag: // a configuration file cannot include another file
			case "dataPath":
				fmt.Fprintf(&b, `
# %s
# The service may write only to this folder. To use another folder, make the user estorajed its owner,
# and add these lines with 'systemctl edit estorajed':
#     [Service]
#     ReadWritePaths=/srv/estorajed
dataPath: /var/lib/estorajed
`, helpLine(f))
			default:
				fmt.Fprintf(&b, "\n# %s\n#%s: %s\n", helpLine(f), f.Name, config.YAMLScalar(f.Default))
			}
		}
	}
	return b.String()
}

// uncommentAll returns the example configuration with every setting uncommented.
func uncommentAll(example string) string {
	return regexp.MustCompile(`(?m)^#([A-Za-z])`).ReplaceAllString(example, "$1")
}

func TestTheExampleConfigurationShowsTheDefaults(t *testing.T) {
	want, err := parsed("-dataPath /var/lib/estorajed", nil)
	if err != nil {
		t.Fatal(err)
	}
	example := exampleConfig(config.FlagGroups())
	for name, text := range map[string]string{"unchanged": example, "all settings uncommented": uncommentAll(example)} {
		got, err := parsed("-config c.yml", map[string]string{"c.yml": text})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if diff := cmp.Diff(want.config, got.config, cmpopts.IgnoreFields(config.Config{}, "Settings", "File"), cmpopts.IgnoreUnexported(config.Config{})); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		if notes := got.config.Notes(config.EnvLookup(nil)); len(notes) > 0 {
			t.Errorf("%s: got warnings %v, want none", name, notes)
		}
	}
	for _, f := range config.AllFlags() {
		if f.Name != config.FileFlag && !strings.Contains("\n"+uncommentAll(example), "\n"+f.Name+": ") {
			t.Errorf("setting %s is missing from the example", f.Name)
		}
	}
}

// specialCharFlags returns a flag table whose defaults and help texts are full of characters that are special in roff,
// YAML and shells.
func specialCharFlags() []config.FlagGroup {
	rng := rand.New(rand.NewPCG(1, 2))
	text := func() string {
		special := []rune(`'"\.-#:%$!*~^` + "`" + `()[]{}<>|;,=&@?/+ né–`)
		word := make([]rune, 1+rng.IntN(12))
		for i := range word {
			word[i] = special[rng.IntN(len(special))]
		}
		return string(word)
	}
	g := config.FlagGroup{Title: "Awkward"}
	acceptAny := func(*config.Config, string) error { return nil }
	for i := range 300 {
		g.Flags = append(g.Flags, config.Flag{Name: fmt.Sprintf("f%d", i), Placeholder: "X", Default: text(), Description: text(), Set: acceptAny})
	}
	return []config.FlagGroup{g}
}

func TestExampleConfigEscapesYAML(t *testing.T) {
	example := exampleConfig(specialCharFlags())
	var got map[string]string
	if err := yaml.Unmarshal([]byte(uncommentAll(example)), &got); err != nil {
		t.Fatal(err)
	}
	for _, f := range specialCharFlags()[0].Flags {
		if got[f.Name] != f.Default {
			t.Errorf("default %q became %q", f.Default, got[f.Name])
		}
		if !strings.Contains(example, "\n# "+helpLine(f)+"\n") {
			t.Errorf("help text %q is missing from the example", f.Description)
		}
	}
}
