package acceptance

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// settingsOf returns the file that init or join has written.
func (n testNode) settingsOf() string { return filepath.Join(n.DataPath, "estorajed.yaml") }

// api returns a client that sends the token, and trusts any certificate.
func (n testNode) api(token string) client.Client {
	c := client.New(client.Config{URL: url.URL{Scheme: cmp.Or(n.Scheme, "http"), Host: n.Address()}, Token: token, TLS: &tls.Config{InsecureSkipVerify: true}})
	c.Timeout = harness.RequestTimeout
	n.t.Cleanup(c.CloseIdleConnections)
	return c
}

// ask returns the status and the body of an answer, or 0 if there is none.
func ask(ctx context.Context, c client.Client, method, key, value string) (status int, body string) {
	resp, err := c.Do(ctx, client.Request{Method: method, Path: client.KeyPath(key), Body: strings.NewReader(value)})
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

func TestSystemEarlyImageOfTheFirstNodeAcknowledgesNoWrite(t *testing.T) {
	t.Parallel()
	testEarlyImage(t, binary, "was already seen|previously reported epoch")
}

// testEarlyImage sets the first node back to the time before the second joined. Both begin with the given release.
func testEarlyImage(t *testing.T, release, reason string) {
	c := newMachines(t, 2)
	first, second := c.node(0), c.node(1)
	first.Binary, second.Binary = release, release
	line := printedJoin.FindString(first.setUp("estorajed init -partitions=16"))
	api, image := first.api(first.sudo("token", "leaked", "-write=")), c.snapshotDataDir(0)
	second.setUp(line)
	first.sudo("revoke", "leaked")
	first.Kill()
	if err := errors.Join(os.RemoveAll(first.DataPath), os.Rename(image, first.DataPath)); err != nil {
		t.Fatal(err)
	}
	first.Binary = binary
	output := first.launchCommand("estorajed -config " + first.settingsOf())
	poll.UntilTrue(t, outageTimeout, "the node exits", func() bool {
		if status, _ := ask(t.Context(), api, http.MethodPut, "key", "x"); status/100 == 2 {
			t.Fatalf("the old image acknowledges a write:\n%s", output())
		}
		return !first.Running()
	})
	want := regexp.MustCompile(`(?m)^estorajed: .* is an older copy .*according to node_2, .*(` + reason + `).*sudo estorajed invite node_1`)
	if first.awaitExit() != 2 || !want.MatchString(output()) {
		t.Errorf("exit code %d:\n%s", first.State.ExitCode(), output())
	}
}

func TestSystemNodeFromInitNeverServesWithoutTokens(t *testing.T) {
	t.Parallel()
	testNeverOpen(t, binary)
}

// testNeverOpen empties the data directory of a node that the given release has set up. The settings are left.
func testNeverOpen(t *testing.T, release string) {
	n, saved := newMachines(t, 1).node(0), t.TempDir()
	n.Binary = release
	n.setUp("estorajed init -partitions=16")
	n.stop()
	n.Binary = binary
	certs, settings := filepath.Join(n.DataPath, "certs"), filepath.Join(saved, "estorajed.yaml")
	if err := errors.Join(os.Rename(certs, filepath.Join(saved, "certs")), os.Rename(n.settingsOf(), settings), os.RemoveAll(n.DataPath)); err != nil {
		t.Fatal(err)
	}
	n.wantRefusal("estorajed -config "+settings, "run 'sudo estorajed invite node_1' on another node")
	if out, err := exec.Command(binary, "certs", "-certs", filepath.Join(saved, "other"), "node_1="+n.Host).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := errors.Join(os.Mkdir(n.DataPath, 0o700), os.Rename(filepath.Join(saved, "other", "node_1"), certs)); err != nil {
		t.Fatal(err)
	}
	n.launchCommand("estorajed -config " + settings) // with certificates of another CA, it refuses to start or is closed
	if err := n.AwaitReady(t.Context()); err == nil {
		if status, _ := ask(t.Context(), n.api(""), http.MethodGet, "key", ""); status != http.StatusUnauthorized {
			t.Fatalf("with new certificates, a client without a token gets %d", status)
		}
		n.stop()
	}
	if err := errors.Join(os.RemoveAll(n.DataPath), os.MkdirAll(n.DataPath, 0o700), os.Rename(filepath.Join(saved, "certs"), certs)); err != nil {
		t.Fatal(err)
	}
	start := func(flags string, want int) {
		t.Helper()
		n.launchCommand("estorajed -config " + settings + flags)
		rig.Within(t, startTimeout, n.AwaitReady)
		if status, body := ask(t.Context(), n.api(""), http.MethodGet, "key", ""); status != want {
			t.Fatalf("with %q, a client without a token gets %d %s, want %d", flags, status, body, want)
		}
	}
	start(" -require-tokens=false", http.StatusNotFound)
	n.stop()
	start("", http.StatusUnauthorized)
	n.sudo("policy", "adopt") // as the log says
	if status, body := ask(t.Context(), n.api(n.sudo("token", "new", "-write=")), http.MethodPut, "key", "x"); status != http.StatusCreated {
		t.Errorf("a new token gets %d %s", status, body)
	}
}

func TestStreamEndsWithItsTokenAndSudoOutlastsARestart(t *testing.T) {
	t.Parallel()
	c, _ := startWithPolicy(t, 1)
	n := c.node(0)
	const ttl = 6 * time.Second // enough to open the stream; twice that is still before its first keep-alive
	api := n.api(n.sudo("token", "job", "-read=", "-ttl="+ttl.String()))
	stream, err := api.Call(t.Context(), client.Request{Path: "/_watch"})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	began := time.Now()
	if text, _ := io.ReadAll(stream.Body); time.Since(began) > 2*ttl || !strings.Contains(string(text), "synced") {
		t.Errorf("a stream whose token had %v has ended after %v: %s", ttl, time.Since(began), text)
	}

	folder := t.TempDir()
	awaitOutput := func(text string) {
		t.Helper()
		poll.Until(t, startTimeout, func() error {
			if out, _ := os.ReadFile(filepath.Join(folder, "out")); !strings.Contains(string(out), text) {
				return fmt.Errorf("%q is missing in %q", text, out)
			}
			return nil
		})
	}
	script := `exec >>out 2>&1; "$0" watch "$@" &
		"$0" lock "$@" job sh -c 'echo began; until grep -q after out; do sleep 0.1; done' && echo ended`
	job := exec.CommandContext(t.Context(), "sh", "-c", script, binary, "-dataPath", n.DataPath, "-host", n.Host, c.portFlag())
	job.Dir, job.SysProcAttr = folder, &syscall.SysProcAttr{Setpgid: true}
	if err := job.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = syscall.Kill(-job.Process.Pid, syscall.SIGKILL), job.Wait() }()
	awaitOutput("began")
	awaitOutput("synced")
	n.stop()
	n.start()
	n.sudo("put", "after", os.DevNull)
	awaitOutput("ended")
	n.wantStatus("", "", http.StatusUnauthorized)
	if out := n.sudo("ls"); strings.Contains(out, "job") {
		t.Errorf("the lock was not released: %s", out)
	}
}
