package acceptance

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// runEstorajed runs estorajed and returns its combined output.
func runEstorajed(args ...string) (string, error) {
	out, err := exec.Command(binary, args...).CombinedOutput()
	return string(out), err
}

// issueCerts runs estorajed certs.
func issueCerts(t testing.TB, folder string, args ...string) string {
	t.Helper()
	out, err := runEstorajed(append([]string{"certs", "-certs", folder}, args...)...)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return out
}

// newTLSClient returns a client that trusts the CA in a folder. If withCert is set, the client also presents the
// certificate in that folder.
func newTLSClient(t testing.TB, folder string, withCert bool) *http.Client {
	t.Helper()
	pem, err := os.ReadFile(filepath.Join(folder, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(pem)
	if withCert {
		pair, err := tls.LoadX509KeyPair(filepath.Join(folder, "tls.crt"), filepath.Join(folder, "tls.key"))
		if err != nil {
			t.Fatal(err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: harness.RequestTimeout}
}

func doRequest(c *http.Client, method, url, body string) (*http.Response, string, error) {
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	got, err := c.Do(r)
	if err != nil {
		return nil, "", err
	}
	defer got.Body.Close()
	text, err := io.ReadAll(got.Body)
	return got, string(text), err
}

func TestTLSWithCertificatesOfOneCommand(t *testing.T) {
	t.Parallel()
	certs := filepath.Join(t.TempDir(), "certs")
	issueCerts(t, certs, "n1=127.0.0.1")
	nodeCerts := filepath.Join(certs, "n1")
	s := newTestNode(t, t.TempDir(), "-certs", nodeCerts)
	s.Scheme = "https"
	s.start()
	c := newTLSClient(t, certs, false)
	if got, text, err := doRequest(c, "PUT", s.URL("k"), "v"); err != nil || got.StatusCode != 201 || got.ProtoMajor != 2 {
		t.Fatalf("PUT = %v %s, %v", got, text, err)
	}
	if got, _, err := doRequest(http.DefaultClient, "GET", "http://"+s.Address()+"/k", ""); err != nil || got.StatusCode != 400 {
		t.Errorf("GET without TLS = %v, %v; want 400", got, err)
	}
	for _, args := range [][]string{{"health"}, {"status"}, {"explain", "k"}, {"pause"}} {
		args = append(args, "-certs", nodeCerts, "-host", s.Host, "-port", fmt.Sprint(s.Ports.API), "-admin-port", "8999")
		if args[0] == "pause" { // pause queries the API over TLS, then fails because admin port 1 is closed
			args[len(args)-1] = "1"
		}
		if out, err := runEstorajed(args...); (err != nil) != (args[0] == "pause") || strings.Contains(out, "certificate") {
			t.Errorf("%v: %v: %s", args, err, out)
		}
	}

	expiry := func() (line string) {
		_, text, err := doRequest(c, "GET", s.URL("metrics"), "")
		if err != nil {
			t.Fatal(err)
		}
		for line = range strings.Lines(text) {
			if strings.HasPrefix(line, "estorajed_tls_expiry_timestamp_seconds ") {
				return line
			}
		}
		return ""
	}
	first := expiry()
	issueCerts(t, certs, "n1=127.0.0.1")
	poll.Until(t, 20*time.Second, func() error {
		if !strings.Contains(s.Log(), "new certificates are in use") {
			return errors.New("the node does not use the new certificate")
		}
		return nil
	})
	if second := expiry(); first == "" || second == first {
		t.Errorf("the expiry metric is %q after renewal and was %q before, want a change", second, first)
	}
	if _, text, err := doRequest(newTLSClient(t, certs, false), "GET", s.URL("k"), ""); err != nil || text != "v" {
		t.Errorf("GET with the new certificate = %s, %v", text, err)
	}
	s.stop()
}

// testClusterChangesToTLS restarts each node twice under load, as the manual describes. After the first restart a node
// accepts both plain text and TLS, and after the second only TLS.
func testClusterChangesToTLS(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-drain-delay="+rollingDrainDelay.String())
	certs := filepath.Join(t.TempDir(), "certs")
	issueCerts(t, certs, c.Nodes[0].Flags[1])
	issueCerts(t, certs, "-client", "caddy")
	rollingRestart := func(name string, change func(i int), env ...string) {
		load := newTraffic(t)
		load.add(harness.NewClient(rig.StartBalancer(t, c.Addresses(), env...), 2*outageClients), 2*outageClients)
		for i := range c.Nodes {
			c.node(i).stop()
			change(i)
			c.node(i).start()
		}
		requests, failed := 0, 0
		for _, r := range load.stop() {
			requests++
			if r.err != nil {
				failed++
				t.Errorf("%s: %v", name, r.err)
			}
		}
		t.Logf("%s: %d requests, %d failed", name, requests, failed)
	}
	rollingRestart("accept both", func(i int) { c.enableNodeTLS(i, certs, "-tls=optional") })
	rollingRestart("accept TLS only", func(i int) {
		c.Nodes[i].Flags = slices.DeleteFunc(c.Nodes[i].Flags, func(f string) bool { return f == "-tls=optional" })
	}, "BALANCER_TLS=on", "BALANCER_CERTS="+filepath.Join(certs, "caddy"))
	c.awaitAllVoters(newTLSClient(t, certs, false))
	c.checkOnlyNodeCertsAccepted(certs)
}

// TestSystemNodesJoinOverTLS adds two nodes to a single-node cluster. It then wipes both new nodes and rescues the
// cluster.
func TestSystemNodesJoinOverTLS(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, "-partitions=16")
	certs := filepath.Join(t.TempDir(), "certs")
	issueCerts(t, certs, c.Nodes[0].Flags[1])
	list := strings.Split(strings.TrimPrefix(c.Nodes[0].Flags[1], "-initialCluster="), ",")
	for i := range c.Nodes {
		c.enableNodeTLS(i, certs)
		c.Nodes[i].Flags[1] = strings.ReplaceAll("-initialCluster="+list[0]+","+list[i], "http://", "https://")
		if i == 0 {
			c.Nodes[i].Flags[1], _, _ = strings.Cut(c.Nodes[i].Flags[1], ",")
		} else {
			c.Nodes[i].Flags = append(c.Nodes[i].Flags, "-add")
		}
		c.node(i).start()
	}
	client := newTLSClient(t, certs, false)
	c.awaitAllVoters(client)
	if got, text, err := doRequest(client, "PUT", c.Nodes[1].URL("k"), "v"); err != nil || got.StatusCode != 201 {
		t.Fatalf("PUT = %v %s, %v", got, text, err)
	}
	poll.Until(t, outageTimeout, func() error {
		_, text, err := doRequest(client, "GET", c.Nodes[0].URL("_nodes/k?copies=true"), "")
		if err == nil && strings.Count(text, `"state":"value"`) < 3 {
			err = errors.New(text)
		}
		return err
	})

	c.Kill()
	for _, d := range c.Nodes[1:] {
		if err := os.RemoveAll(d.DataPath); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := runEstorajed(append([]string{"rescue", "-yes", harness.NodeName(1), harness.NodeName(2)}, c.Nodes[0].Args()[1:]...)...); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for i := range c.Nodes {
		c.node(i).start()
	}
	c.awaitAllVoters(client)
	if _, text, err := doRequest(client, "GET", c.Nodes[2].URL("k"), ""); err != nil || text != "v" {
		t.Errorf("GET after the rescue = %q, %v", text, err)
	}
}

// TestSystemClusterChangesItsCA forms a cluster over TLS, and rotates the CA as the manual describes. The nodes first
// trust both CAs, then get certificates from the new CA, and finally trust only the new CA.
func TestSystemClusterChangesItsCA(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	certs, renewed := c.enableTLS(), filepath.Join(t.TempDir(), "new")
	issueCerts(t, renewed, c.Nodes[0].Flags[1])
	c.start(nil)
	c.awaitAllVoters(newTLSClient(t, certs, false))
	c.checkOnlyNodeCertsAccepted(certs)
	oldCA, err1 := os.ReadFile(filepath.Join(certs, "ca.crt"))
	newCA, err2 := os.ReadFile(filepath.Join(renewed, "ca.crt"))
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	bothCAs := t.TempDir()
	write := func(path string, contents []byte) {
		t.Helper()
		if err := os.WriteFile(path, contents, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(filepath.Join(bothCAs, "ca.crt"), append(oldCA, newCA...))
	client := newTLSClient(t, bothCAs, false)
	trust := func(caPEM []byte) {
		t.Helper()
		for i := range c.Nodes {
			write(filepath.Join(certs, harness.NodeName(i), "ca.crt"), caPEM)
			c.node(i).stop()
			c.node(i).start()
			c.awaitAllVoters(client)
		}
	}
	trust(append(oldCA, newCA...))
	for i, d := range c.Nodes {
		for _, name := range []string{"tls.crt", "tls.key"} {
			b, err := os.ReadFile(filepath.Join(renewed, harness.NodeName(i), name))
			if err != nil {
				t.Fatal(err)
			}
			write(filepath.Join(certs, harness.NodeName(i), name), b)
		}
		poll.Until(t, 20*time.Second, func() error {
			if !strings.Contains(d.Log(), "new certificates are in use") {
				return errors.New("the node does not use the new certificate")
			}
			return nil
		})
	}
	trust(newCA)
	for i, d := range c.Nodes {
		if got, text, err := doRequest(newTLSClient(t, renewed, false), "PUT", d.URL(fmt.Sprint("k", i)), "v"); err != nil || got.StatusCode != 201 {
			t.Errorf("PUT = %v %s, %v", got, text, err)
		}
	}
}

func TestMutualTLSBehindCaddy(t *testing.T) {
	t.Parallel()
	certs := filepath.Join(t.TempDir(), "certs")
	issueCerts(t, certs, "n1=127.0.0.1")
	issueCerts(t, certs, "-client", "caddy")
	s := newTestNode(t, t.TempDir(), "-certs", filepath.Join(certs, "n1"), "-tls", "optional")
	s.start()
	clientCerts := filepath.Join(certs, "caddy")
	putViaBalancer := func(env ...string) {
		t.Helper()
		b := rig.StartBalancer(t, []string{s.Address()}, env...)
		poll.Until(t, probeTimeout, func() error {
			// Over TLS, Caddy replaces Host. A page from the balancer's own origin may write all the same.
			got, err := harness.NewClient(b, 0).Put(t.Context(), "k", "v", "Origin", "http://"+b.Address())
			if err == nil && got.Status >= 300 {
				err = errors.New(got.String())
			}
			return err
		})
		b.Kill()
	}
	putViaBalancer()
	putViaBalancer("BALANCER_TLS=on", "BALANCER_CERTS="+clientCerts)

	s.stop()
	s.Flags = append(s.Flags, "-tls", "mutual")
	if err := s.Launch(); err != nil {
		t.Fatal(err)
	}
	putViaBalancer("BALANCER_TLS=on", "BALANCER_CERTS="+clientCerts)
	url := "https://" + s.Address() + "/k"
	if got, text, err := doRequest(newTLSClient(t, clientCerts, true), "GET", url, ""); err != nil || text != "v" || got.Header.Get("Content-Security-Policy") != "sandbox" {
		t.Errorf("with a certificate: %q, %v; want the value in a sandbox", text, err)
	}
	if _, _, err := doRequest(newTLSClient(t, clientCerts, false), "GET", url, ""); err == nil {
		t.Error("a client without a certificate was served; want it rejected")
	}
	poll.Until(t, 10*time.Second, func() error {
		if !strings.Contains(s.Log(), "a client's TLS handshake failed") {
			return errors.New("the log does not say that a client was refused")
		}
		return nil
	})
	s.stop()
}

func TestNodesWithDifferentSchemesNameTheCause(t *testing.T) {
	t.Parallel()
	certs := filepath.Join(t.TempDir(), "certs")
	issueCerts(t, certs, "n1=127.0.0.1")
	secured, plain := newTestNode(t, t.TempDir(), "-certs", filepath.Join(certs, "n1")), newTestNode(t, t.TempDir())
	list := fmt.Sprintf("n1=http://127.0.0.1:%d,n2=http://127.0.0.1:%d", secured.Ports.EtcdPeer, plain.Ports.EtcdPeer)
	secured.Flags = append(secured.Flags, "-initialCluster", strings.ReplaceAll(list, "http:", "https:"))
	plain.Flags = append(plain.Flags, "-name", "n2", "-initialCluster", list)
	if err := errors.Join(secured.Launch(), plain.Launch()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, startTimeout, func() error {
		if !strings.Contains(plain.Log(), "it speaks TLS") || !strings.Contains(secured.Log(), "it speaks plain text") {
			return fmt.Errorf("the logs do not name the cause:\n%s\n%s", plain.Log(), secured.Log())
		}
		return nil
	})
}
