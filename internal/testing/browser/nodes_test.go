//go:build system

package browser

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const binary = "../../../bin/estorajed" // 'make test-page' builds it

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A node is a daemon, and a client that may read and write all of its keys.
type node struct {
	*harness.Daemon
	t      *testing.T
	client harness.Client
	login  []string // the client's header with its token
}

func nodeOf(t *testing.T, d *harness.Daemon) *node {
	return &node{Daemon: d, t: t, client: harness.NewClient(d, 4)}
}

func startNode(t *testing.T, flags ...string) *node {
	t.Helper()
	d := rig.NewNode(t, binary, t.TempDir(), flags...)
	rig.Start(t, d)
	return nodeOf(t, d)
}

// startGuardedNode starts a node with tokens. It returns their secrets by name; "all" may read and write every key.
func startGuardedNode(t *testing.T, tokens []token.Token, flags ...string) (n *node, secrets map[string]string, file string) {
	t.Helper()
	file, secrets = filepath.Join(t.TempDir(), "tokens.yaml"), map[string]string{}
	for _, entry := range append([]token.Token{{Name: "all", Read: []string{""}, Write: []string{""}}}, tokens...) {
		secret, err := token.Add(file, entry)
		check(t, err)
		secrets[entry.Name] = secret
	}
	n = startNode(t, append(flags, "-token-file="+file)...)
	n.login = []string{"Authorization", "Bearer " + secrets["all"]}
	return n, secrets, file
}

func (n *node) request(method, key, body string, header ...string) harness.Response {
	n.t.Helper()
	resp, err := n.client.Do(n.t.Context(), method, key, strings.NewReader(body), append(header, n.login...)...)
	check(n.t, err)
	return resp
}

func (n *node) put(key, value string, header ...string) {
	n.t.Helper()
	if resp := n.request(http.MethodPut, key, value, header...); resp.Status >= http.StatusMultipleChoices {
		n.t.Fatalf("PUT %q: %v", key, resp)
	}
}

func (n *node) wantValue(key, want string) {
	n.t.Helper()
	if resp := n.request(http.MethodGet, key, ""); resp.Status != http.StatusOK || string(resp.Body) != want {
		n.t.Errorf("%q: status %d with %.200q, want %.200q", key, resp.Status, resp.Body, want)
	}
}

func (n *node) wantAbsent(key string) {
	n.t.Helper()
	if resp := n.request(http.MethodGet, key, ""); resp.Status != http.StatusNotFound {
		n.t.Errorf("%q: %v, want 404", key, resp)
	}
}

// shell runs a command in dir, and returns what it prints.
func shell(t *testing.T, dir, command string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Dir, cmd.Env = dir, append(append(os.Environ(), "no_proxy=*"), env...)
	var complaints strings.Builder
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, &complaints)
	}
	return string(out)
}

func writeFile(t *testing.T, path, content string) string {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(content), 0o644))
	return path
}

// awaitOnlyFile waits until dir holds one file, with this content.
func awaitOnlyFile(t *testing.T, dir, want string) {
	t.Helper()
	poll.Until(t, patience, func() error {
		entries, err := os.ReadDir(dir)
		if err != nil || len(entries) != 1 {
			return fmt.Errorf("%s holds %v, want one file: %w", dir, entries, err)
		}
		if got, err := os.ReadFile(filepath.Join(dir, entries[0].Name())); string(got) != want {
			return fmt.Errorf("%s holds %.100q, want %.100q: %w", entries[0].Name(), got, want, err)
		}
		return nil
	})
}
