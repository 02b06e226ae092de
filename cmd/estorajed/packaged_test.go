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
			t.Errorf("packaging/deb/%s is not what the code says (%v); make rewrite", name, err)
		}
	}
}

// A command is a word that may come before the flags.
type command struct {
	name    string
	usage   string // what may follow the command
	meaning string
}

// commands reads the commands from the help, which has the only list of them.
func commands() (list []command) {
	var help strings.Builder
	writeHelp(&help)
	for _, m := range regexp.MustCompile(`(?m)^ +estorajed ([a-z][a-z-]*) (.*\])\s+(.*)$`).FindAllStringSubmatch(help.String(), -1) {
		list = append(list, command{m[1], m[2], m[3]})
	}
	return list
}

// exampleConfig is what the package installs as /etc/estorajed/estorajed.yaml. A '#' without a space after it turns a
// setting off.
func exampleConfig(groups []group) string {
	var b strings.Builder
	b.WriteString(`# Configuration of estorajed, see estorajed(8). A setting without '#' holds; the others show their defaults.
#
# For a cluster, set 'name', 'host' and 'initialCluster', keep the rest of this file the same on each machine, and run on each
#     systemctl enable --now --no-block estorajed
# 'systemctl reload estorajed' takes over what can change at run time, such as the log level. All else needs 'systemctl restart estorajed'.
`)
	for _, g := range groups {
		fmt.Fprintf(&b, "\n## %s\n", g.title)
		for _, f := range g.flags {
			switch f.name {
			case configFlag: // a configuration file cannot include another file
			case "dataPath":
				fmt.Fprintf(&b, `
# %s
# The service may write to no other folder. To use one, give it to the user estorajed, and add these lines with 'systemctl edit estorajed':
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

// allOn is the example with every setting turned on.
func allOn(example string) string {
	return regexp.MustCompile(`(?m)^#([A-Za-z])`).ReplaceAllString(example, "$1")
}

func TestTheExampleConfigurationShowsTheDefaults(t *testing.T) {
	want, err := Parse(words("-dataPath /var/lib/estorajed"), nil, files{}.read)
	if err != nil {
		t.Fatal(err)
	}
	example := exampleConfig(table())
	for what, text := range map[string]string{"as it is": example, "all turned on": allOn(example)} {
		got, err := Parse(words("-config c.yml"), nil, files{"c.yml": text}.read)
		if err != nil {
			t.Errorf("%s: %v", what, err)
			continue
		}
		if diff := cmp.Diff(want, got, ignoreSettings()...); diff != "" {
			t.Errorf("%s (-want +got):\n%s", what, diff)
		}
		if notes := got.notes(lookup(nil)); len(notes) > 0 {
			t.Errorf("%s: %v", what, notes)
		}
	}
	for _, f := range allFlags() {
		if f.name != configFlag && !strings.Contains("\n"+allOn(example), "\n"+f.name+": ") {
			t.Errorf("%s is missing", f.name)
		}
	}
}

// awkward is a table whose texts are full of characters that have a meaning in roff, YAML and shells.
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
		g.flags = append(g.flags, flag{name: fmt.Sprintf("f%d", i), hint: "X", fallback: text(), meaning: text(), set: anything})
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
			t.Errorf("meaning %q is missing", f.meaning)
		}
	}
}
