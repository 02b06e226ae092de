package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

const packagedPath = "../../packaging/deb/"

func TestPackagedFilesMatchTheCode(t *testing.T) {
	for name, want := range map[string]string{
		"estorajed.yaml":  exampleConfig(flagGroups()),
		"estorajed.8":     manPage(flagGroups()),
		"completion.bash": bashCompletion(flagGroups()),
		"completion.zsh":  zshCompletion(flagGroups()),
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

// A command is a subcommand of estorajed, such as status.
type command struct {
	name        string
	usage       string // synopsis of the command's arguments
	description string
}

// commands extracts the subcommands from the help text, the only place that lists them all.
func commands() (list []command) {
	var help strings.Builder
	writeHelp(&help)
	for _, m := range regexp.MustCompile(`(?m)^ +estorajed ([a-z][a-z-]*) (.*\])\s+(.*)$`).FindAllStringSubmatch(help.String(), -1) {
		list = append(list, command{m[1], m[2], m[3]})
	}
	return list
}

// exampleConfig returns the file that the Debian package installs as /etc/estorajed/estorajed.yaml. Explanations start
// with "# ". Commented-out settings start with "#" and no space.
func exampleConfig(groups []flagGroup) string {
	var b strings.Builder
	b.WriteString(`# Configuration of estorajed, see estorajed(8). Commented-out settings show their defaults; remove the '#' to set one.
#
# For a cluster, set 'name', 'host' and 'initialCluster', and keep the rest of this file the same on all machines.
# Then run on each machine:
#     systemctl enable --now --no-block estorajed
# 'systemctl reload estorajed' applies the settings that can change at run time, such as the log level.
# All other settings need 'systemctl restart estorajed'.
`)
	for _, g := range groups {
		fmt.Fprintf(&b, "\n## %s\n", g.title)
		for _, f := range g.flags {
			switch f.name {
			case configFlag: // a configuration file cannot include another file
			case "dataPath":
				fmt.Fprintf(&b, `
# %s
# The service may write only to this folder. To use another folder, make the user estorajed its owner,
# and add these lines with 'systemctl edit estorajed':
#     [Service]
#     ReadWritePaths=/srv/estorajed
dataPath: /var/lib/estorajed
`, f.helpLine())
			default:
				fmt.Fprintf(&b, "\n# %s\n#%s: %s\n", f.helpLine(), f.name, yamlScalar(f.defaultValue))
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
	want, err := Parse(splitArgs("-dataPath /var/lib/estorajed"), nil, fakeFiles{}.read)
	if err != nil {
		t.Fatal(err)
	}
	example := exampleConfig(flagGroups())
	for name, text := range map[string]string{"unchanged": example, "all settings uncommented": uncommentAll(example)} {
		got, err := Parse(splitArgs("-config c.yml"), nil, fakeFiles{"c.yml": text}.read)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if diff := cmp.Diff(want, got, ignoreSettings()...); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		if notes := got.notes(envLookup(nil)); len(notes) > 0 {
			t.Errorf("%s: got warnings %v, want none", name, notes)
		}
	}
	for _, f := range allFlags() {
		if f.name != configFlag && !strings.Contains("\n"+uncommentAll(example), "\n"+f.name+": ") {
			t.Errorf("setting %s is missing from the example", f.name)
		}
	}
}

// specialCharFlags returns a flag table whose defaults and help texts are full of characters that are special in roff,
// YAML and shells.
func specialCharFlags() []flagGroup {
	rng := rand.New(rand.NewPCG(1, 2))
	text := func() string {
		special := []rune(`'"\.-#:%$!*~^` + "`" + `()[]{}<>|;,=&@?/+ né–`)
		word := make([]rune, 1+rng.IntN(12))
		for i := range word {
			word[i] = special[rng.IntN(len(special))]
		}
		return string(word)
	}
	g := flagGroup{title: "Awkward"}
	acceptAny := func(*Config, string) error { return nil }
	for i := range 300 {
		g.flags = append(g.flags, flag{name: fmt.Sprintf("f%d", i), placeholder: "X", defaultValue: text(), description: text(), set: acceptAny})
	}
	return []flagGroup{g}
}

func TestExampleConfigEscapesYAML(t *testing.T) {
	example := exampleConfig(specialCharFlags())
	var got map[string]string
	if err := yaml.Unmarshal([]byte(uncommentAll(example)), &got); err != nil {
		t.Fatal(err)
	}
	for _, f := range specialCharFlags()[0].flags {
		if got[f.name] != f.defaultValue {
			t.Errorf("default %q became %q", f.defaultValue, got[f.name])
		}
		if !strings.Contains(example, "\n# "+f.helpLine()+"\n") {
			t.Errorf("help text %q is missing from the example", f.description)
		}
	}
}
