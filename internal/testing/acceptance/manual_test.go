package acceptance

// This test keeps the output that the manual shows true. To check a page, add it to manualPages.
//
// A session is an indented block that begins with "$ ". Each such line is a command, and the lines below it are what it
// prints, on both streams. The commands of a page run in one shell, in an empty folder, without a terminal. They reach
// one node from 'estorajed init' as its admin, and so does curl with $url. A page begins without keys and rules.
//
// In the shown output, "..." stands for any text within a line. Alone on a line, it stands for any lines. Blank lines,
// the width of columns, and what the pattern varying matches are ignored. To check an exit code, show "; echo $?".

import (
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// A backstage has what a page does not show. The first command that begins with a key runs after that key's script.
// Scripts can use 'put KEY VALUE', and the page's file as $page.
type backstage map[string]string

const notRun = "not run" // the script for a command that is left out: it needs more than this node, or never ends

// windowsZip is a zip file in base64. It has one empty file, whose name is 表.txt in cp932.
const windowsZip = "UEsDBBQAAAAAAAAAIQAAAAAAAAAAAAAAAAAGAAAAlVwudHh0UEsBAhQAFAAAAAAAAAAhAAAAAAAA" +
	"AAAAAAAAAAYAAAAAAAAAAAAAAIABAAAAAJVcLnR4dFBLBQYAAAAAAQABADQAAAAkAAAAAAA="

var manualPages = []struct {
	name   string
	before backstage
}{
	// These two come first. They show what the node remembers of earlier pages: revoked tokens, and sizes.
	{"setup/policy.md", backstage{
		"estorajed policy apply": "sed s/200GiB/300GiB/ policy.yaml >edited; mv edited policy.yaml",
		"estorajed revoke":       notRun,
	}},
	{"use/rules.md", backstage{"estorajed rules": "until estorajed rules | grep 'files/.*0 % of'; do :; done"}},
	{"setup/tokens.md", nil},
	{"setup/tls.md", nil},
	{"setup/load-balancer.md", nil},
	{"use/tools.md", backstage{"estorajed rules": `put gradle/a 1
		until estorajed rules | grep 'gradle/.*evicts.* % '; do estorajed get gradle/a; done`}},
	{"operate/backup.md", backstage{
		"estorajed export backup":   "put greeting hello; put photos/cat.jpg meow; put photos/dog.jpg woof",
		"estorajed import Pictures": "mkdir Pictures; echo a >Pictures/a.jpg",
		"estorajed import plans":    "echo " + windowsZip + " | base64 -d >plans.zip",
	}},
	{"use/page.md", nil},
	{"use/browsers.md", nil},
	{"use/http.md", backstage{"curl -f -T": "echo meow >cat.png"}},
	{"use/keys.md", backstage{"estorajed put photos": "echo meow >cat.png"}},
	{"reference/commands.md", backstage{"estorajed ls": "put greeting hello; put photos/cat.png meow"}},
	{"use/expiry.md", backstage{"estorajed rule": "put cache/a old"}},
	{"use/quotas.md", backstage{"estorajed du": "put config/app 1234567890; put config/web 1; put logs/a 123"}},
	{"use/versions.md", nil},
	{"use/listing.md", backstage{"curl": "for k in 2026/beach 2026/snow cat; do put photos/$k.jpg meow; done"}},
	{"use/waiting.md", backstage{"estorajed watch": notRun, "curl -f -N": notRun}},
	{"use/webdav.md", backstage{"curl": "put photos/cat.jpg meow"}},
	{"reference/errors.md", nil},
	{"use/recipes.md", backstage{"./increment": `sed -n '/^    # increment/,/^$/p' "$page" >increment; chmod +x increment`}},
	{"use/lock.md", backstage{
		"estorajed lock locks": `printf '#!/bin/sh\necho deploying\n' | tee deploy.sh >backup.sh; chmod +x *.sh`,
		"estorajed lock -wait": "put 'locks/backup?ttl=1h' 'web1 4711 X'",
	}},
	{"use/terraform.md", backstage{
		"terraform init": notRun, "terraform plan": notRun, "estorajed ls": "put terraform/shop {}",
		"curl": `curl -f -X LOCK -d '{"ID":"7f3a","Who":"alice@laptop","Path":""}' $url/terraform/shop.lock`,
	}},
	{"operate/undo.md", backstage{
		"estorajed versions terraform": `estorajed rule -keep terraform/=90d -keep config/=30d
			put terraform/shop "$(printf %7861s)"; put config/app 1234567890; put config/web 1234
			etag=$(curl -fI -o /dev/null -w '%header{etag}' $url/terraform/shop)
			backup=night.tar; estorajed export >$backup; put terraform/shop "$(printf %180s)"`,
		"estorajed versions config": `time=$(curl -f -o /dev/null -w '%header{estorajed-time}' $url/_versions)
			estorajed delete -prefix config/ -yes`,
		"estorajed import": "put terraform/shop bad",
	}},
}

var (
	sessionRE = regexp.MustCompile(`(?m)^    \$ (.*)\n((?:\n*    (?:[^$\n].*)\n)*)`)
	varying   = regexp.MustCompile(strings.Join([]string{
		`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?`, // times
		`\bin [\d.]+m?s\b`,                          // how long a command took
		`\b[0-9a-f]{12,16}-[0-9a-f]+\b`,             // ETags
		`\b[0-9a-f]{24}\b`,                          // fencing tokens
		`In force at [\w, ]+`,                       // pages show three nodes
		`undelete \S+`,                              // keys are restored in any order
	}, "|"))
	shortened = regexp.MustCompile(`[0-9a-f]{4,}\.\.\.`) // a secret, a hash or an ID, as in "0b1f5e..."
)

func TestManualShowsTrueOutput(t *testing.T) {
	t.Parallel()
	node, home := newMachines(t, 1).node(0), t.TempDir()
	export := printedExport.FindString(node.setUp("estorajed init -partitions=16"))
	if err := os.Symlink(binary, filepath.Join(home, "estorajed")); err != nil {
		t.Fatal(err)
	}
	prelude := export + "; export CURL_HOME='" + home + `' url=$ESTORAJED_URL; PATH=$CURL_HOME:$PATH
		put() { curl -f -d "$2" "$url/$1"; }` + "\n"
	onLaptop(t, export, prelude+`cd "$CURL_HOME"; estorajed policy >policy.yaml
		printf 'silent\nshow-error\nnoproxy=*\noauth2-bearer=%s\ncacert="%s"\n' $ESTORAJED_TOKEN '`+node.DataPath+`/certs/ca.crt' >.curlrc`)
	for _, page := range manualPages {
		t.Run(page.name, func(t *testing.T) { checkSessions(t, prelude, page.name, maps.Clone(page.before)) })
		onLaptop(t, export, prelude+`estorajed policy apply "$CURL_HOME/policy.yaml" -yes; estorajed delete -all -yes; estorajed destroy -all -yes`)
	}
}

func checkSessions(t *testing.T, script, name string, before backstage) {
	path, _ := filepath.Abs("../../../packaging/docs/" + name)
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var commands, shown []string
	for _, match := range sessionRE.FindAllStringSubmatch(string(page), -1) {
		hidden := ""
		for start, lines := range before {
			if strings.HasPrefix(match[1], start) {
				hidden = lines
				delete(before, start)
			}
		}
		if hidden != notRun { // a NUL byte stands before and after each command's output
			script += hidden + "\nprintf '\\000'\n" + match[1] + "\nprintf '\\000'\n"
			commands, shown = append(commands, match[1]), append(shown, match[2])
		}
	}
	if len(commands) == 0 || len(before) > 0 {
		t.Fatalf("the page has %d commands, and none for %q", len(commands), before)
	}
	ctx, cancel := context.WithTimeout(t.Context(), recipeTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = t.TempDir(), append(os.Environ(), "page="+path), time.Second
	out, err := cmd.CombinedOutput()
	parts := strings.Split(string(out), "\x00")
	if err != nil || len(parts) != 2*len(commands)+1 {
		t.Fatalf("the shell has failed: %v\n%s", err, out)
	}
	for i, command := range commands {
		pattern := regexp.QuoteMeta(plainOutput(shortened.ReplaceAllString(shown[i], "...")))
		pattern = regexp.MustCompile(`(?m)^\\\.\\\.\\\.\n`).ReplaceAllString(pattern, `(?s:.*)`)
		pattern = "^" + strings.ReplaceAll(pattern, `\.\.\.`, `.*`) + "$"
		if got := parts[2*i+1]; !regexp.MustCompile(pattern).MatchString(plainOutput(got)) {
			t.Errorf("$ %s\nprints:\n%s\nbut the page shows:\n%s\nbackstage:\n%s", command, got, shown[i], parts[2*i])
		}
	}
}

// plainOutput removes what may differ between the page and a run.
func plainOutput(text string) (plain string) {
	for line := range strings.Lines(varying.ReplaceAllString(text, "~")) {
		if words := strings.Fields(line); len(words) > 0 {
			plain += strings.Join(words, " ") + "\n"
		}
	}
	return plain
}
