package internal_test

import (
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The pages that the tests compare with the code.
const (
	root           = "../"
	internalReadme = root + "internal/README.md"
)

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestMapBeginsWithTheLayers(t *testing.T) {
	if rows := firstColumn(readPage(t, internalReadme), "| folder"); !slices.Equal(rows, layers) {
		t.Errorf("%s lists the folders %q, want %q", internalReadme, rows, layers)
	}
}

func TestPackageMapIsComplete(t *testing.T) {
	rows := firstColumn(readPage(t, internalReadme), "| package under")
	var packages []string
	err := filepath.WalkDir(root+"internal", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() || entry.Name() == "internal" {
			return err
		}
		if entry.Name() == "testdata" {
			return filepath.SkipDir
		}
		name, _ := filepath.Rel(root+"internal", path)
		if files, _ := filepath.Glob(path + "/*.go"); len(files) > 0 { // a folder without Go files is not a package
			packages = append(packages, filepath.ToSlash(name))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range packages {
		if !slices.Contains(rows, name) {
			t.Errorf("%s does not say what internal/%s is for", internalReadme, name)
		}
	}
	for _, row := range rows {
		if !slices.Contains(packages, row) {
			t.Errorf("%s lists internal/%s, which does not exist", internalReadme, row)
		}
	}
}

func TestEachDependencyHasAReason(t *testing.T) {
	rows := firstColumn(readPage(t, internalReadme), "| dependency")
	var modules []string
	for _, require := range regexp.MustCompile(`(?m)^(?:require )?\t?(\S+\.\S+/\S+) v\S+( // indirect)?$`).FindAllStringSubmatch(readPage(t, root+"go.mod"), -1) {
		modules = append(modules, require[1])
		if direct := require[2] == ""; direct && !slices.Contains(rows, require[1]) {
			t.Errorf("%s gives no reason for the dependency %s", internalReadme, require[1])
		}
	}
	for _, row := range rows {
		if !slices.Contains(modules, row) {
			t.Errorf("%s lists the dependency %s, but go.mod does not require it", internalReadme, row)
		}
	}
}

// firstColumn returns the first cell of each row, without backquotes, from all tables that start with the given header.
func firstColumn(text, header string) (cells []string) {
	inTable := false
	for line := range strings.Lines(text) {
		inTable = strings.HasPrefix(line, header) || inTable && strings.HasPrefix(line, "|")
		if cell, found := strings.CutPrefix(line, "| `"); inTable && found {
			cell, _, _ = strings.Cut(cell, "`")
			cells = append(cells, cell)
		}
	}
	return cells
}

func TestDocumentationLinksResolve(t *testing.T) {
	links := 0
	for _, path := range markdownFiles(t) {
		for _, link := range linksOf(readPage(t, path)) {
			links++
			if problem := linkProblem(t, path, link); problem != "" {
				t.Errorf("%s links to %s: %s", strings.TrimPrefix(path, root), link, problem)
			}
		}
	}
	if links == 0 {
		t.Error("no link was found")
	}
}

func TestLinksAndAnchorsAreParsed(t *testing.T) {
	text := "# A `b_c` page, [x](y)\n## Twice\n## Twice\nSee [a](b.md#c) and [d](#e), `[no](code)`,\n[f](https://example.org/).\n\n    [no](code)\n\n```\n# no\n[no](code)\n```\n"
	if got, want := linksOf(text), []string{"y", "b.md#c", "#e"}; !slices.Equal(got, want) {
		t.Errorf("links %q, want %q", got, want)
	}
	if got, want := anchorsOf(text), []string{"a-b_c-page-x", "twice", "twice-1"}; !slices.Equal(got, want) {
		t.Errorf("anchors %q, want %q", got, want)
	}
}

// markdownFiles returns all Markdown files of the repository. It skips hidden folders and those created by the
// Makefile.
func markdownFiles(t *testing.T) (list []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		name := entry.Name()
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root && (strings.HasPrefix(name, ".") || slices.Contains([]string{"bin", "data", "data-cluster"}, name)):
			return filepath.SkipDir
		case strings.HasSuffix(name, ".md"):
			list = append(list, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// linkProblem returns the reason why a relative link is broken, or "" if its target exists.
func linkProblem(t *testing.T, from, link string) string {
	t.Helper()
	path, anchor, _ := strings.Cut(link, "#")
	target := from
	if path != "" {
		name, err := url.PathUnescape(path)
		if err != nil {
			return err.Error()
		}
		target = filepath.Join(filepath.Dir(from), name)
		if _, err := os.Stat(target); err != nil {
			return "there is no such file"
		}
	}
	if anchor != "" && !slices.Contains(anchorsOf(readPage(t, target)), anchor) {
		return "the page has no such heading"
	}
	return ""
}

// linksOf returns the relative links of a page.
func linksOf(text string) (links []string) {
	prose := regexp.MustCompile("`[^`\n]*`").ReplaceAllString(withoutCode(text), "")
	for _, match := range regexp.MustCompile(`\]\(([^)\s]+)\)`).FindAllStringSubmatch(prose, -1) {
		if !regexp.MustCompile(`^[a-z]+:`).MatchString(match[1]) {
			links = append(links, match[1])
		}
	}
	return links
}

// anchorsOf returns the names that GitHub gives to the headings of a page.
func anchorsOf(text string) (anchors []string) {
	seen := map[string]int{}
	for _, heading := range regexp.MustCompile(`(?m)^#{1,6} +(.*)$`).FindAllStringSubmatch(withoutCode(text), -1) {
		name := regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`).ReplaceAllString(heading[1], "$1")
		name = regexp.MustCompile(`[^\p{L}\p{N}_ -]`).ReplaceAllString(strings.ToLower(strings.TrimSpace(name)), "")
		name = strings.ReplaceAll(name, " ", "-")
		if seen[name]++; seen[name] > 1 {
			name += "-" + strconv.Itoa(seen[name]-1)
		}
		anchors = append(anchors, name)
	}
	return anchors
}

// withoutCode removes fenced and indented code blocks from Markdown text.
func withoutCode(text string) string {
	var b strings.Builder
	fenced := false
	for line := range strings.Lines(text) {
		fence := strings.HasPrefix(strings.TrimSpace(line), "```")
		if !fence && !fenced && !strings.HasPrefix(line, "    ") {
			b.WriteString(line)
		}
		fenced = fenced != fence
	}
	return b.String()
}
