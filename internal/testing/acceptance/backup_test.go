package acceptance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// An operator runs commands with these environment variables.
type operator struct {
	t   *testing.T
	env []string
}

func operatorAt(t *testing.T, server harness.Server) operator {
	return operator{t, []string{"ESTORAJED_URL=http://" + server.Address()}}
}

func (o operator) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(o.t.Context(), binary, args...)
	cmd.Env = o.env
	return cmd
}

// run returns a command's output. The command must end with the code, and have the text in its standard error.
func (o operator) run(stdin []byte, code int, text string, args ...string) []byte {
	o.t.Helper()
	var stderr strings.Builder
	cmd := o.command(args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, _ := cmd.Output()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(stderr.String(), text) {
		o.t.Fatalf("%q: %v, want exit code %d and %q\n%s%.1000q", args, cmd.ProcessState, code, text, stderr.String(), out)
	}
	return out
}

var awkwardKeys = []string{"a", "a.txt", "a/b", "a//b", "a/", "/root", "../up", "nul\x00", "line\n\x1b[2J", "\xff", "é +%41?#;", strings.Repeat("n", 1024)}

func TestSystemBackupUnderLoadOutlivesANodeAndTheCluster(t *testing.T) {
	t.Parallel()
	tree := t.TempDir()
	for _, part := range []string{"net", "go", "time"} {
		if err := os.CopyFS(filepath.Join(tree, part), os.DirFS(filepath.Join(goSource(t), part))); err != nil {
			t.Fatal(err)
		}
	}
	old := startTestCluster(t, 4) // so that a node lacks some copies
	operatorAt(t, old.Nodes[1]).run(nil, 0, "imported", "import", tree, "-into", "src/")
	for _, key := range awkwardKeys {
		requireStatus(t, http.StatusCreated)(old.client(1, 1).Put(t.Context(), key, "of "+key, "Content-Type", "x/y; z=1", "Content-Encoding", "br"))
	}
	const writers = 4
	stopLoad := startCounting(t, old.client(2, writers), writers)
	archive := exportAndKill(t, operatorAt(t, old.Nodes[0]), old.Nodes[0])
	lastWritten := stopLoad()
	old.Kill()
	for _, d := range old.Nodes {
		if err := os.RemoveAll(d.DataPath); err != nil {
			t.Fatal(err)
		}
	}

	restored := startTestCluster(t, 2)
	o, client := operatorAt(t, restored.Nodes[0]), restored.client(1, treeConns)
	o.run(archive[:len(archive)/2/512*512], 1, "cut off", "import")
	o.run(archive, 0, "that existed", "import")
	o.run(archive, 0, "matched", "verify")
	unpacked := unpack(t, archive)
	err := fs.WalkDir(os.DirFS(tree), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		want, err := os.ReadFile(filepath.Join(tree, name))
		byTar, tarErr := os.ReadFile(filepath.Join(unpacked, "src", name))
		if got := requireStatus(t, http.StatusOK)(client.Get(t.Context(), "src/"+name)); !bytes.Equal(got.Body, want) || !bytes.Equal(byTar, want) {
			t.Errorf("%s has %d bytes; the cluster has %d, and tar has unpacked %d", name, len(want), len(got.Body), len(byTar))
		}
		return errors.Join(err, tarErr)
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range awkwardKeys {
		got := requireStatus(t, http.StatusOK)(client.Get(t.Context(), key))
		if string(got.Body) != "of "+key || got.Header.Get("Content-Type") != "x/y; z=1" || got.Header.Get("Content-Encoding") != "br" {
			t.Errorf("%q came back as %q with %v", key, got.Body, got.Header)
		}
	}
	for i, last := range lastWritten {
		var n int
		got := requireStatus(t, http.StatusOK)(client.Get(t.Context(), counterKey(i)))
		if _, err := fmt.Sscan(string(got.Body), &n); err != nil || n > last {
			t.Errorf("%s came back as %q, but was counted up to %d", counterKey(i), got.Body, last)
		}
	}
}

func counterKey(i int) string { return fmt.Sprint("written/", i) }

// startCounting creates n keys, and keeps writing rising numbers to them. stop returns the last number sent to each.
func startCounting(t *testing.T, client harness.Client, n int) (stop func() []int) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	last := make([]int, n)
	for i := range last {
		requireStatus(t, http.StatusCreated)(client.Put(ctx, counterKey(i), "0"))
		wg.Go(func() {
			for ctx.Err() == nil {
				last[i]++
				_, _ = client.Put(ctx, counterKey(i), fmt.Sprint(last[i])) // a write may fail when the node dies
			}
		})
	}
	return func() []int {
		cancel()
		wg.Wait()
		return last
	}
}

// exportAndKill kills the node while the export waits for its output to be read. The rest of the archive is more than
// sockets hold, so the export must go on at another node.
func exportAndKill(t *testing.T, o operator, victim *harness.Daemon) []byte {
	t.Helper()
	requireStatus(t, http.StatusCreated)(harness.NewClient(victim, 1).Put(t.Context(), "src/~long", strings.Repeat("0123456789abcdef", 2<<20)))
	var archive, stderr bytes.Buffer
	cmd := o.command("export")
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	_, beforeErr := io.CopyN(&archive, out, 1<<20)
	victim.Kill()
	_, afterErr := io.Copy(&archive, out)
	if err := errors.Join(beforeErr, afterErr, cmd.Wait()); err != nil || !strings.Contains(stderr.String(), "repeated") || strings.Count(stderr.String(), "\n") != 1 {
		t.Fatalf("export: %v, %q; want one line that mentions the repeated request", err, &stderr)
	}
	return archive.Bytes()
}

// unpack has the system's tar unpack an archive, which it must do without a warning.
func unpack(t *testing.T, archive []byte) string {
	t.Helper()
	folder := t.TempDir()
	cmd := exec.Command("tar", "-xmf", "-", "-C", folder)
	cmd.Stdin = bytes.NewReader(archive)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	return folder
}

func TestBackupCommandsWorkWithTLSTokensAndCaddy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	certs, tokens := filepath.Join(dir, "certs"), filepath.Join(dir, "tokens.yaml")
	if _, err := security.Issue(certs, []security.Holder{{Name: "node", Hosts: []string{harness.Host}}}); err != nil {
		t.Fatal(err)
	}
	all, narrow := makeToken(t, tokens, "all", "-read=", "-write="), makeToken(t, tokens, "narrow", "-read=utf8/")
	n := newTestNode(t, t.TempDir(), "-certs", filepath.Join(certs, "node"), "-token-file", tokens)
	n.Scheme = "https"
	n.start()
	balancer := rig.StartBalancer(t, []string{n.Address()}, "BALANCER_TLS=on", "BALANCER_CERTS="+filepath.Join(certs, "node"))
	tree := filepath.Join(goSource(t), "unicode") // one file is long enough for 100 Continue
	for _, url := range []string{n.URL(""), "http://" + balancer.Address()} {
		as := func(token string) operator {
			return operator{t, []string{"ESTORAJED_URL=" + url, "ESTORAJED_CACERT=" + filepath.Join(certs, "ca.crt"), "ESTORAJED_TOKEN=" + token}}
		}
		o, folder := as(all), t.TempDir()
		as("").run(nil, 1, "set ESTORAJED_TOKEN", "export")
		as(narrow).run(nil, 1, "another token", "import", tree)
		o.run(nil, 0, "imported", "import", tree)
		o.run(nil, 0, "imported 0 keys", "import", tree)
		if got := as(narrow).run(nil, 0, "", "ls"); string(got) != "utf8/\n" {
			t.Errorf("a narrow token sees %q", got)
		}
		as(narrow).run(nil, 0, `could read only keys that begin with ["utf8/"]`, "export")
		o.run(nil, 0, "exported", "export", "-to", folder)
		o.run(nil, 0, "deleted", "delete", "-prefix", "utf", "-yes")
		o.run(nil, 1, "differences", "verify", tree)
		o.run(nil, 0, "that existed", "import", folder)
		o.run(nil, 0, "matched", "verify", tree)
		o.run(nil, 0, "deleted", "delete", "-all", "-yes")
		if got := o.run(nil, 0, "", "ls", "-r"); len(got) > 0 {
			t.Errorf("after delete -all, ls shows %q", got)
		}
	}
}

func TestExportNamesDamagedKeysAndSavesTheRest(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir())
	n.start()
	for key, size := range map[string]int{"long": 1 << 20, "short": 10, "whole": 10} {
		requireStatus(t, http.StatusCreated)(harness.NewClient(n, 1).Put(t.Context(), key, strings.Repeat("v", size)))
	}
	o := operatorAt(t, n)
	intact := o.run(nil, 0, "exported 3 keys", "export")
	n.stop()
	damageValue(t, n.DataPath, "k-short")
	flipBit(t, n.DataPath, "k-long", func(length int) int { return length / 2 }) // found only after the first half was sent
	n.start()
	archive := o.run(nil, 1, "long: not exported: the cluster has no intact copy\nshort: not exported", "export")
	o.run(archive, 1, "checked 1 key", "verify", "-offline")
	o.run(intact, 1, "-overwrite replaces it", "import")
	o.run(intact, 0, "imported 2 keys", "import", "-overwrite")
	o.run(intact, 0, "matched 3 keys", "verify")
}
