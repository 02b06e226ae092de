package acceptance

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// selfSigned gives each node a CA in its data directory, and returns the CA's hash.
func (c testCluster) selfSigned() (pin string) {
	c.t.Helper()
	return rig.SelfSigned(c.t, c.Cluster).String()
}

func (c testCluster) certsOf(i int) string { return filepath.Join(c.Nodes[i].DataPath, "certs") }

// mustWriteAtEach writes a key at each node, over a new connection.
func (c testCluster) mustWriteAtEach(client *http.Client) {
	c.t.Helper()
	client.CloseIdleConnections()
	for _, d := range c.Nodes {
		if got, text, err := doRequest(client, "PUT", d.URL("k"), "v"); err != nil || got.StatusCode/100 != 2 {
			c.t.Fatalf("PUT at %s: %s, %v", d.Host, text, err)
		}
	}
}

func TestSystemCertificatesRenewThemselves(t *testing.T) {
	t.Parallel()
	const lifetime = 24 * time.Second // half of it must outlast the node's polls on a busy machine
	c := newTestCluster(t, 3, "-partitions=16", "-allow-host=store.example")
	c.selfSigned()
	for i, d := range c.Nodes {
		d.Wrap = []string{"env", "TEST_CERTIFICATE_LIFETIME=" + lifetime.String()}
		// The nodes were off for three years, or their clocks were that far ahead.
		signer := security.Signer{Folder: c.certsOf(i), Holder: security.Holder{Name: "old", Hosts: []string{d.Host}}}
		if _, err := signer.Renew(time.Now().AddDate(3*(i-1), 0, 0)); err != nil {
			t.Fatal(err)
		}
		if out, err := runEstorajed(append([]string{"check-config"}, d.Args()[3:]...)...); err != nil {
			t.Errorf("check-config: %v: %s", err, out)
		}
	}
	c.start(nil)
	client := newTLSClient(t, c.certsOf(0), false)
	c.awaitAllVoters(client)
	poll.Until(t, 10*lifetime, func() error {
		c.mustWriteAtEach(client)
		for _, d := range c.Nodes {
			if n := strings.Count(d.Log(), "new certificates are in use"); n < 3 {
				return fmt.Errorf("%s has renewed %d times", d.Host, n)
			}
		}
		return nil
	})
	c.node(2).stop() // the first certificates have expired, and all ports must now take new connections
	c.node(2).start()
	c.awaitAllVoters(client)
	c.mustWriteAtEach(client)
	got, _, err := doRequest(client, "GET", c.Nodes[0].URL("k"), "")
	if err != nil || got.TLS.PeerCertificates[0].VerifyHostname("store.example") != nil {
		t.Errorf("the certificate lacks the name of -allow-host: %v", err)
	}
}

func TestRemovedNodeErasesItsKeys(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, "-partitions=16", rig.AdminFlag(t, 3))
	c.selfSigned()
	c.start(nil)
	c.awaitAllVoters(newTLSClient(t, c.certsOf(0), false))
	if out := c.removeOverTLS(2); strings.Contains(out, "warning") {
		t.Errorf("remove of a living node: %s", out)
	}
	if code := c.node(2).awaitExit(); code != 3 {
		t.Errorf("exit code %d, want 3", code)
	}
	err := filepath.WalkDir(c.Nodes[2].DataPath, func(path string, _ fs.DirEntry, err error) error {
		if text, _ := os.ReadFile(path); bytes.Contains(text, []byte("PRIVATE KEY")) {
			t.Errorf("%s still holds a key", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	c.launch(2)
	if code := c.node(2).awaitExit(); code != 3 || !strings.Contains(c.Nodes[2].Log(), "has erased its keys") {
		t.Errorf("the next start: exit code %d, want 3 and the reason", code)
	}
}

// removeOverTLS runs 'estorajed remove' on the first node's machine, and returns its output.
func (c testCluster) removeOverTLS(i int) (out string) {
	c.t.Helper()
	poll.Until(c.t, outageTimeout, func() (err error) {
		if out, err = runEstorajed(append([]string{"remove", harness.NodeName(i)}, c.Nodes[0].Args()[1:]...)...); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return out
}

func TestSystemCAIsChangedAfterALostDiskAsPrinted(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../packaging/docs/setup/tls.md")
	_, section, _ := strings.Cut(string(page), "\n## Change the CA after a lost disk\n")
	section, _, _ = strings.Cut(section, "\n## ")
	steps := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(section, -1)
	steps = slices.DeleteFunc(steps, regexp.MustCompile(`follow| secret |revoke`).MatchString) // make test-package runs these
	if err != nil || len(steps) != 4 {
		t.Fatalf("the page has %d blocks of commands, want 4: %v", len(steps), err)
	}
	c := newTestCluster(t, 4, "-partitions=16", rig.AdminFlag(t, 4))
	oldPin := c.selfSigned()
	c.start(nil)
	lost := c.certsOf(3)
	client := newTLSClient(t, lost, false)
	c.mustWriteAtEach(client)
	c.Nodes[3].Kill()
	poll.UntilTrue(t, outageTimeout, "remove warns of the disk", func() bool { return strings.Contains(c.removeOverTLS(3), "disk of node_4 still open this cluster") })
	c.Cluster = &harness.Cluster{Nodes: c.Nodes[:3]}
	c.awaitAllVoters(client)

	dir := t.TempDir()
	run := func(step string, i int) string {
		t.Helper()
		step = strings.ReplaceAll(step, `"$(hostname)"`, harness.NodeName(i)+" "+strings.Join(c.Nodes[i].Args()[1:], " "))
		script := strings.NewReplacer("/var/lib/estorajed/certs", c.certsOf(i), "-o estorajed", "", "sudo systemctl", "echo", "sudo estorajed", binary, "sudo ", "", "    estorajed", binary).Replace(step)
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		if bytes.Contains(out, []byte("restart estorajed")) {
			c.node(i).stop()
			c.node(i).start()
			c.awaitAllVoters(client)
		}
		return string(out)
	}
	_, newPin, _ := strings.Cut(strings.TrimSpace(run(steps[0], 0)), "ESTORAJED_CACERT=")
	for _, step := range steps[1:] {
		for i, d := range c.Nodes {
			run(step, i)
			if step == steps[2] {
				poll.Until(t, outageTimeout, func() error {
					_, err := runEstorajed("health", "-url", d.URL(""), "-cacert", newPin)
					return err
				})
			}
			c.mustWriteAtEach(client)
		}
		if step == steps[1] {
			client = newTLSClient(t, c.certsOf(0), false) // it trusts both CAs
		}
	}
	if out, err := runEstorajed("health", "-url", c.Nodes[0].URL(""), "-cacert", oldPin); err == nil {
		t.Errorf("the old hash is still accepted: %s", out)
	}
	stale := newTLSClient(t, lost, true).Transport.(*http.Transport).TLSClientConfig
	stale.RootCAs = client.Transport.(*http.Transport).TLSClientConfig.RootCAs
	for _, d := range c.Nodes {
		for _, port := range []int{d.Ports.Peer, d.Ports.EtcdPeer, d.Ports.EtcdClient} {
			if acceptsConnection(fmt.Sprint(d.Host, ":", port), stale.Clone(), false) {
				t.Errorf("%s:%d accepts the certificate of the lost disk", d.Host, port)
			}
		}
	}
}

func TestCommandsWorkWhileANamedNodeHangsOrIsDown(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, "-partitions=16")
	pin := c.selfSigned()
	c.start(nil)
	client := newTLSClient(t, c.certsOf(0), false)
	c.awaitAllVoters(client)
	c.mustWriteAtEach(client)
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		c.signal(0, signal)
		for _, line := range []string{"health", "ls", "explain k", "du", "export", "lock l true", "status"} {
			cmd := exec.Command(binary, strings.Fields(line)...)
			cmd.Env = append(os.Environ(), "ESTORAJED_CACERT="+pin, "ESTORAJED_URL=https://"+strings.Join(c.Addresses(), ",https://"))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s, with the first node %v: %v: %s", line, signal, err, out)
			}
		}
	}
}
