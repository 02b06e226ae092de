package clients

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repoRoot = "../../.."

var (
	blockRE  = regexp.MustCompile(`(?m)(?:^    .*\n)+`)
	tokenRE  = regexp.MustCompile("Token: `estorajed (token [^`]+)`")
	prefixRE = regexp.MustCompile(`-write=(\S+)`)
	ruleRE   = regexp.MustCompile("Rules: `estorajed (rule [^`]+)`")
)

// A recipe is one section of a page of the manual.
type recipe struct {
	text   string
	blocks []string // without their indentation
	token  []string // the arguments of estorajed that make the token
	prefix string   // what the token may write
	rules  []string // the arguments of estorajed that set the rules
}

// readRecipes returns the sections of a page by their headings.
func readRecipes(t *testing.T, page string) map[string]recipe {
	t.Helper()
	recipes := map[string]recipe{}
	for _, section := range strings.Split(readFile(t, filepath.Join(repoRoot, "packaging/docs", page)), "\n## ")[1:] {
		heading, text, _ := strings.Cut(section, "\n")
		r := recipe{text: text}
		for _, block := range blockRE.FindAllString(text, -1) {
			r.blocks = append(r.blocks, strings.ReplaceAll("\n"+block, "\n    ", "\n")[1:])
		}
		if match := tokenRE.FindStringSubmatch(text); match != nil {
			r.token = strings.Fields(match[1])
			if prefix := prefixRE.FindStringSubmatch(match[1]); prefix != nil {
				r.prefix = prefix[1]
			}
		}
		if match := ruleRE.FindStringSubmatch(text); match != nil {
			r.rules = strings.Fields(match[1])
		}
		recipes[heading] = r
	}
	return recipes
}

func TestEachRecipeIsRunOrMarked(t *testing.T) {
	recipes := readRecipes(t, "tools.md")
	for _, tool := range allTools() {
		if recipes[tool.section].token == nil {
			t.Errorf("the page has no section %q with a token", tool.section)
		}
	}
	for heading, r := range recipes {
		run := slices.ContainsFunc(allTools(), func(tool tool) bool { return tool.section == heading })
		if marked := strings.Contains(r.text, "**Not run"); r.token != nil && run == marked {
			t.Errorf("%s: has a test: %t; is marked as not run: %t", heading, run, marked)
		}
		if rules := strings.Join(r.rules, " "); strings.Contains(rules, ",renew") != strings.Contains(rules, ",evict") {
			t.Errorf("%s: a cache needs a quota that evicts, and nothing else may have one", heading)
		}
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
