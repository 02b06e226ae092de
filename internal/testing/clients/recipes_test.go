//go:build system

package clients

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// prelude comes before each tool's script. A step runs in the script's shell, so that it can set variables.
const prelude = `set -eux
umask 077
step() { : >"$steps/$1.ran"; . "$steps/$1"; }
fails() { if ("$@"); then echo "this should have failed: $*"; exit 1; fi; }
random() { head -c "$1" /dev/urandom; }
. "$steps/publish"
`

// A trial is one tool with its recipe.
type trial struct {
	tool
	recipe
	steps string                                               // the folder with the recipe's blocks, in files named 1, 2...
	reads func(t *testing.T, prefix string) (hits, misses int) // as the running nodes count them
	env   []string                                             // what the writer and the reader have in common
}

func TestRecipesSurviveTheLossOfANode(t *testing.T) {
	t.Parallel()
	dir, recipes := t.TempDir(), readRecipes(t, "tools.md")
	tokens, readTokens, flags := map[string]string{}, map[string]string{}, []string{}
	for heading, r := range recipes { // also those that are not run, whose tokens and rules must be valid
		if r.token == nil {
			continue
		}
		tokens[heading] = estorajed(t, dir, append(r.token, "-token-file=tokens.yaml")...)
		if r.prefix != "" {
			readTokens[heading] = estorajed(t, dir, "token", r.token[1]+"-reader", "-read="+r.prefix, "-token-file=tokens.yaml")
		}
		flags = append(flags, r.rules...)
	}
	auditor := getter{&http.Client{}, estorajed(t, dir, "token", "auditor", "-read=", "-token-file=tokens.yaml")}
	estorajed(t, dir, "certs", "-certs=site", "balancer="+harness.Host)

	c := newCluster(t, dir, 3, flags...)
	rig.StartCluster(t, c)
	awaitServing(t, c, auditor)
	urls := map[bool]string{
		false: "http://" + rig.StartBalancer(t, c.Addresses()).Address(),
		true:  "https://" + rig.StartBalancer(t, c.Addresses(), "BALANCER_SCHEME=https", "BALANCER_SITE="+filepath.Join(dir, "site/balancer")).Address(),
	}
	if _, err := (getter{auditor.client, "wrong"}).get(t.Context(), urls[false]+"/_keys"); err == nil || !strings.Contains(err.Error(), "401") {
		t.Fatalf("a wrong token got %v, want 401", err)
	}

	var trials []trial
	for _, tool := range selected {
		if tool.script == "" {
			continue
		}
		tr := trial{tool: tool, recipe: recipes[tool.section], steps: t.TempDir()}
		tr.reads = func(t *testing.T, prefix string) (int, int) { return countReads(t, c, auditor, prefix) }
		for i, block := range tr.blocks {
			writeFile(t, filepath.Join(tr.steps, fmt.Sprint(i+1)), block)
		}
		writeFile(t, filepath.Join(tr.steps, "publish"), recipes["Publish a folder"].blocks[0])
		ca := filepath.Join(dir, "site/ca.crt")
		tr.env = []string{
			"PATH=" + os.Getenv("PATH"), "LC_ALL=C.UTF-8", "SSL_CERT_FILE=" + ca, "CURL_CA_BUNDLE=" + ca,
			"host=" + harness.Host, "url=" + urls[tool.https], "token=" + tokens[tool.section],
			"read_token=" + readTokens[tool.section], "tool=" + tool.name, "steps=" + tr.steps, "shared=" + t.TempDir(),
		}
		if t.Run(tool.name+" writes", func(t *testing.T) { tr.run(t, "writer"); tr.checkExpiry(t, c.Nodes[0], auditor.token) }) {
			trials = append(trials, tr)
		}
	}

	c.Nodes[0].Kill()
	awaitServing(t, c, auditor)
	for _, tr := range trials {
		t.Run(tr.name+" reads", func(t *testing.T) { tr.run(t, "reader"); tr.checkAllStepsRan(t) })
	}
}

// run calls a function of the tool's script in an empty home folder.
func (tr trial) run(t *testing.T, function string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	dir := t.TempDir()
	// Nix and Bazel leave folders that cannot be emptied.
	defer func() { _ = harness.RunTool("chmod", "-R", "u+w", dir) }()
	home, work, tmp := filepath.Join(dir, "home"), filepath.Join(dir, "work"), filepath.Join(dir, "tmp")
	for _, folder := range []string{home, work, tmp} {
		if err := os.Mkdir(folder, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// With a pipe instead of a file, Run would wait for each process that the script leaves behind.
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, "sh", "-c", prelude+readFile(t, filepath.Join("testdata", tr.script))+function)
	cmd.Dir, cmd.Stdout, cmd.Stderr = work, log, log
	cmd.Env = slices.Concat(tr.env, []string{"HOME=" + home, "TMPDIR=" + tmp})
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	hits, misses := tr.reads(t, tr.counted)
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v\n%s", err, readFile(t, log.Name()))
	}
	if tr.counted != "" {
		nowHits, nowMisses := tr.reads(t, tr.counted)
		if got, want := fmt.Sprintln(nowHits-hits, nowMisses-misses), readFile(t, filepath.Join(work, "counts")); got != want {
			t.Errorf("the nodes count the hits and misses %q, but the tool %q", got, want)
		}
	}
}

func countReads(t *testing.T, c *harness.Cluster, g getter, prefix string) (hits, misses int) {
	for _, d := range c.Nodes {
		if !d.Running() {
			continue
		}
		var status apitypes.Status
		body, err := g.get(t.Context(), d.URL("_cluster_status"))
		if err = cmp.Or(err, json.Unmarshal(body, &status)); err != nil {
			t.Fatal(err)
		}
		for _, p := range status.Prefixes {
			if p.Prefix == prefix {
				hits, misses = hits+int(p.Hits), misses+int(p.Misses)
			}
		}
	}
	return hits, misses
}

// checkExpiry checks that the writer has stored keys, and that they expire just if the tool is a cache.
func (tr trial) checkExpiry(t *testing.T, node *harness.Daemon, token string) {
	t.Helper()
	c := harness.Client{API: client.New(client.Config{URL: url.URL{Scheme: "http", Host: node.Address()}, Token: token})}
	entries, last, err := c.List(t.Context(), url.Values{"prefix": {tr.prefix}}, 1000)
	if err != nil || len(entries) == 0 {
		t.Fatalf("no keys below %s: %v, %v", tr.prefix, last, err)
	}
	for _, e := range entries {
		if expires := e.Expires != ""; expires != tr.cache {
			t.Errorf("%s expires: %t, want %t", e.Key, expires, tr.cache)
		}
	}
}

func (tr trial) checkAllStepsRan(t *testing.T) {
	t.Helper()
	for i, block := range tr.blocks {
		if _, err := os.Stat(filepath.Join(tr.steps, fmt.Sprint(i+1, ".ran"))); err != nil {
			t.Errorf("testdata/%s does not run step %d:\n%s", tr.script, i+1, block)
		}
	}
}
