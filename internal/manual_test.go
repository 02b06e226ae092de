package internal_test

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/node/config"
)

// Paths in this file are relative to the root of the repository.
const (
	manualContents = "packaging/README.md"
	manualPages    = "packaging/docs/*/*"
	installedDocs  = "/usr/share/doc/estorajed"
)

func TestContentsListEveryPage(t *testing.T) {
	listed := linkedFiles(manualContents, repoText(t, manualContents))
	for _, page := range repoFiles(t, manualPages) {
		if !slices.Contains(listed, page) {
			t.Errorf("%s does not list %s", manualContents, page)
		}
	}
}

func TestPackageShipsEveryPage(t *testing.T) {
	installed := packageContents(t)
	for _, page := range append(repoFiles(t, manualPages), manualContents) {
		if target := path.Join(installedDocs, page); installed[target] != page {
			t.Errorf("the package does not install %s as %s", page, target)
		}
	}
}

func TestLinksResolveInThePackage(t *testing.T) {
	installed := packageContents(t)
	for target, source := range installed {
		if path.Ext(target) != ".md" {
			continue
		}
		for _, linked := range linkedFiles(target, repoText(t, source)) {
			if installed[linked] == "" {
				t.Errorf("%s links to %s, which the package lacks: ship that file, or name it without a link", source, linked)
			}
		}
	}
}

// Released programs and alert rules stay in use, and go on printing these addresses.
func TestReleasedAddressesStillLeadToAPage(t *testing.T) {
	installed := packageContents(t)
	for address := range strings.FieldsSeq(repoText(t, "internal/testing/released-addresses.txt")) {
		if problem := linkProblem(t, root, address); problem != "" {
			t.Errorf("%s: %s", address, problem)
		}
		if file, _, _ := strings.Cut(address, "#"); installed[path.Join(installedDocs, file)] == "" {
			t.Errorf("the package lacks %s", file)
		}
	}
}

func TestConfigurationForAnOwnCAIsValid(t *testing.T) {
	_, rest, _ := strings.Cut(repoText(t, "packaging/docs/setup/without-init.md"), "```yaml\n")
	file, _, _ := strings.Cut(rest, "```")
	c, err := config.Parse(config.Sources{
		Environ:  []string{"ESTORAJED_CONFIG=own-ca.yaml"},
		ReadFile: func(string) ([]byte, error) { return []byte(file), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(c.InitialCluster) != 3 || c.Certificates == "" || c.TokenFile == "" {
		t.Errorf("want three nodes, certificates and a token file in:\n%s", file)
	}
}

// make test-package runs these commands.
func TestFirstDayIsShort(t *testing.T) {
	if n := len(regexp.MustCompile(`(?m)^    \w+\$ `).FindAllString(repoText(t, "packaging/docs/setup/first-day.md"), -1)); n == 0 || n > 15 {
		t.Errorf("the first day has %d commands, want 1 to 15", n)
	}
}

// Without -f, curl exits with 0 on any status, so a script takes a refused write for a stored one.
func TestCurlRecipesFailOnErrors(t *testing.T) {
	recipe := regexp.MustCompile(`(?m)^    (?:.*[ (])?curl .*`)
	fails := regexp.MustCompile(`curl (-f|--fail)|%\{http_code\}`)
	for _, page := range append(repoFiles(t, manualPages), "README.md") {
		for _, line := range recipe.FindAllString(repoText(t, page), -1) {
			if !fails.MatchString(line) {
				t.Errorf("%s: begin with 'curl -f' or 'curl --fail-with-body', or check %%{http_code}:\n%s", page, line)
			}
		}
	}
}

// packageContents maps each path that the Debian package installs to its source in the repository. A symbolic link has
// the source of the file that it points to.
func packageContents(t *testing.T) map[string]string {
	t.Helper()
	var nfpm struct {
		Contents []struct{ Src, Dst, Type string }
	}
	if err := yaml.Unmarshal([]byte(repoText(t, "packaging/deb/nfpm.yaml")), &nfpm); err != nil {
		t.Fatal(err)
	}
	installed, symlinks := map[string]string{}, map[string]string{}
	for _, entry := range nfpm.Contents {
		switch {
		case entry.Type == "symlink":
			symlinks[entry.Dst] = path.Join(path.Dir(entry.Dst), entry.Src)
		case strings.HasSuffix(entry.Dst, "/"):
			for _, file := range repoFiles(t, entry.Src) {
				installed[entry.Dst+path.Base(file)] = file
			}
		default:
			installed[entry.Dst] = entry.Src
		}
	}
	for link, target := range symlinks {
		installed[link] = installed[target]
	}
	return installed
}

// linkedFiles returns the files that the relative links in text point to, if text is stored at page.
func linkedFiles(page, text string) (files []string) {
	for _, link := range linksOf(text) {
		if file, _, _ := strings.Cut(link, "#"); file != "" {
			files = append(files, path.Join(path.Dir(page), file))
		}
	}
	return files
}

// repoFiles returns the files that match a pattern. There must be at least one.
func repoFiles(t *testing.T, pattern string) []string {
	t.Helper()
	files, err := filepath.Glob("../" + pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	for i, file := range files {
		files[i] = strings.TrimPrefix(filepath.ToSlash(file), "../")
	}
	return files
}

func repoText(t *testing.T, file string) string {
	t.Helper()
	return readPage(t, "../"+file)
}

func TestErrorsOfBalancersHaveCodesOfTheTable(t *testing.T) {
	for _, file := range []string{"packaging/Caddyfile", "packaging/haproxy.cfg", "packaging/nginx.conf"} {
		for _, m := range regexp.MustCompile(`"error":"[^"]*"(?:,"code":"([^"]*)")?`).FindAllStringSubmatch(repoText(t, file), -1) {
			if errcode.Code(m[1]).Status() == 0 && m[1] != "{error_code}" { // the acceptance tests see what Caddy fills in
				t.Errorf("%s: %s has no code of the table", file, m[0])
			}
		}
	}
}

// A shell empties the file of > before the command runs, and a pipe hides that it has failed.
func TestNoCommandOfTheManualCanEmptyAFile(t *testing.T) {
	risky := regexp.MustCompile(`(?m)\bestorajed [a-z][^\n\x60|;&#]*( >[^>&/]| >/[^d]|\| *(sudo )?(tee|install|gzip)).*`)
	for _, page := range slices.Concat(repoFiles(t, manualPages), repoFiles(t, "dashboards/*.md"), []string{"README.md", "packaging/README.md"}) {
		for _, line := range risky.FindAllString(repoText(t, page), -1) {
			if strings.Contains(line, " >part && mv part ") { // a command in a container cannot write the host's files
				continue
			}
			t.Errorf("%s: use the command's own way to write a file: %s", page, line)
		}
	}
}
