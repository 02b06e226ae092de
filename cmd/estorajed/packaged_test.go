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
		"estorajed.yaml":  exampleConfig(table()),
		"estorajed.8":     manPage(table()),
		"completion.bash": bashCompletion(table()),
		"completion.zsh":  zshCompletion(table()),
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
	name    string
	usage   string // synopsis of the command's arguments
	meaning string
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
func exampleConfig(groups []group) string {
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
`, f.described())
			default:
				fmt.Fprintf(&b, "\n# %s\n#%s: %s\n", f.described(), f.name, yamlText(f.fallback))
			}
		}
	}
	return b.String()
}

// allOn returns the example configuration with every setting uncommented.
func allOn(example string) string {
	return regexp.MustCompile(`(?m)^#([A-Za-z])`).ReplaceAllString(example, "$1")
}

func TestTheExampleConfigurationShowsTheDefaults(t *testing.T) {
	want, err := Parse(words("-dataPath /var/lib/estorajed"), nil, files{}.read)
	if err != nil {
		t.Fatal(err)
	}
	example := exampleConfig(table())
	for what, text := range map[string]string{"unchanged": example, "all settings uncommented": allOn(example)} {
		got, err := Parse(words("-config c.yml"), nil, files{"c.yml": text}.read)
		if err != nil {
			t.Errorf("%s: %v", what, err)
			continue
		}
		if diff := cmp.Diff(want, got, ignoreSettings()...); diff != "" {
			t.Errorf("%s (-want +got):\n%s", what, diff)
		}
		if notes := got.notes(lookup(nil)); len(notes) > 0 {
			t.Errorf("%s: got warnings %v, want none", what, notes)
		}
	}
	for _, f := range allFlags() {
		if f.name != configFlag && !strings.Contains("\n"+allOn(example), "\n"+f.name+": ") {
			t.Errorf("setting %s is missing from the example", f.name)
		}
	}
}

// awkward returns a flag table whose defaults and help texts are full of characters that are special in roff, YAML and
// shells.
func awkward() []group {
	random := rand.New(rand.NewPCG(1, 2))
	text := func() string {
		special := []rune(`'"\.-#:%$!*~^` + "`" + `()[]{}<>|;,=&@?/+ né–`)
		word := make([]rune, 1+random.IntN(12))
		for i := range word {
			word[i] = special[random.IntN(len(special))]
		}
		return string(word)
	}
	g := group{title: "Awkward"}
	anything := func(*Config, string) error { return nil }
	for i := range 300 {
		g.flags = append(g.flags, flag{name: fmt.Sprintf("f%d", i), hint: "X", fallback: text(), description: text(), set: anything})
	}
	return []group{g}
}

func TestExampleConfigEscapesYAML(t *testing.T) {
	example := exampleConfig(awkward())
	var got map[string]string
	if err := yaml.Unmarshal([]byte(allOn(example)), &got); err != nil {
		t.Fatal(err)
	}
	for _, f := range awkward()[0].flags {
		if got[f.name] != f.fallback {
			t.Errorf("default %q became %q", f.fallback, got[f.name])
		}
		if !strings.Contains(example, "\n# "+f.described()+"\n") {
			t.Errorf("help text %q is missing from the example", f.description)
		}
	}
}
