//go:build system

package clients

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// prelude comes before each tool's script. A step runs in the script's shell, so that it can set variables.
const prelude = `set -eux
umask 077
step() { : >"$steps/$1.ran"; . "$steps/$1"; }
fails() { if ("$@"); then echo "this should have failed: $*"; exit 1; fi; }
random() { head -c "$1" /dev/urandom; }
. "$steps/publish"
trust_store() { . "$steps/java"; }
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
	c, recipes := startCluster(t, 3), readRecipes(t)
	tokens, readTokens := map[string]string{}, map[string]string{}
	for heading, r := range recipes { // also those that are not run, whose tokens and rules must be valid
		if r.token != nil {
			tokens[heading] = c.Run(t, r.token...)
		}
		if r.prefix != "" {
			readTokens[heading] = c.Run(t, "token", r.token[1]+"-reader", "-read="+r.prefix)
		}
		if r.rules != nil {
			c.Run(t, append(r.rules, "-yes")...)
		}
	}
	c.Run(t, "rule", "-quota=restic/=16MiB", "-yes") // its script fills that
	c.awaitServing(t)
	url, ca := c.startCaddy(t)
	browser := trusting(t, ca)
	if _, err := (getter{browser, "wrong"}).get(t.Context(), url+"/_keys"); err == nil || !strings.Contains(err.Error(), "401") {
		t.Fatalf("a wrong token got %v, want 401", err)
	}
	for _, path := range []string{"/_ui/", "/_overview", "/_policy"} {
		if _, err := (getter{browser, c.Token}).get(t.Context(), url+path); err != nil {
			t.Errorf("the page is not served: %v", err)
		}
	}

	var trials []trial
	for _, tool := range selected {
		if tool.script == "" {
			continue
		}
		tr := trial{tool: tool, recipe: recipes[tool.section], steps: t.TempDir()}
		tr.reads = func(t *testing.T, prefix string) (int, int) { return c.countReads(t, prefix) }
		for i, block := range tr.blocks {
			writeFile(t, filepath.Join(tr.steps, fmt.Sprint(i+1)), block)
		}
		writeFile(t, filepath.Join(tr.steps, "publish"), recipes["Publish a folder"].blocks[0])
		writeFile(t, filepath.Join(tr.steps, "java"), recipes["A trust store for Java"].blocks[0])
		tr.env = []string{
			"PATH=" + filepath.Dir(daemon) + string(os.PathListSeparator) + os.Getenv("PATH"), "LC_ALL=C.UTF-8", "ca=" + ca,
			"host=" + harness.Host, "url=" + url, "token=" + tokens[tool.section], "admin_token=" + c.Token,
			"read_token=" + readTokens[tool.section], "tool=" + tool.name, "steps=" + tr.steps, "shared=" + t.TempDir(),
		}
		if t.Run(tool.name+" writes", func(t *testing.T) { tr.run(t, "writer"); tr.checkExpiry(t, c) }) {
			trials = append(trials, tr)
		}
	}

	c.Nodes[0].Kill()
	c.awaitServing(t)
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
	if err = cmd.Start(); err == nil {
		err = cmd.Wait()
		_ = cmd.Cancel() // a recipe may leave a process behind
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, readFile(t, log.Name()))
	}
	if tr.counted != "" {
		nowHits, nowMisses := tr.reads(t, tr.counted)
		if got, want := fmt.Sprintln(nowHits-hits, nowMisses-misses), readFile(t, filepath.Join(work, "counts")); got != want {
			t.Errorf("the nodes count the hits and misses %q, but the tool %q", got, want)
		}
	}
}

func (c cluster) countReads(t *testing.T, prefix string) (hits, misses int) {
	for _, d := range c.Nodes {
		if !d.Running() {
			continue
		}
		var status apitypes.Status
		body, err := c.admin.get(t.Context(), d.URL("_cluster_status"))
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
func (tr trial) checkExpiry(t *testing.T, c cluster) {
	t.Helper()
	node := harness.Client{API: client.New(client.Config{URL: url.URL{Scheme: "https", Host: c.Nodes[0].Address()}, Token: c.Token, Transport: c.admin.client.Transport})}
	entries, last, err := node.List(t.Context(), url.Values{"prefix": {tr.prefix}}, 1000)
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
