package clients

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repoRoot = "../../.."

var (
	blockRE  = regexp.MustCompile(`(?m)(?:^    .*\n)+`)
	tokenRE  = regexp.MustCompile("(?:Token: `|\\$ )estorajed (token [^`\n]+)")
	prefixRE = regexp.MustCompile(`-write=(\S+)`)
	ruleRE   = regexp.MustCompile("(?:Rules: `|\\$ )estorajed (rule [^`\n]+)")
)

// A recipe is one section of a page of the manual.
type recipe struct {
	text   string
	blocks []string // without their indentation, and without those that show a command's output
	token  []string // the arguments of estorajed that make the token
	prefix string   // what the token may write
	rules  []string // the arguments of estorajed that set the rules
}

// readRecipes returns the recipes by their headings: each section of the page of tools, and Terraform's whole page.
func readRecipes(t *testing.T) map[string]recipe {
	t.Helper()
	recipes := map[string]recipe{}
	sections := strings.Split(readFile(t, repoRoot+"/packaging/docs/use/tools.md"), "\n## ")[1:]
	for _, section := range append(sections, strings.TrimPrefix(readFile(t, repoRoot+"/packaging/docs/use/terraform.md"), "# ")) {
		heading, text, _ := strings.Cut(section, "\n")
		r := recipe{text: text}
		for _, block := range blockRE.FindAllString(text, -1) {
			if !strings.HasPrefix(block, "    $ ") {
				r.blocks = append(r.blocks, strings.ReplaceAll("\n"+block, "\n    ", "\n")[1:])
			}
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
	recipes := readRecipes(t)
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
