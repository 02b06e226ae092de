package acceptance

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// The views type asks a node for each view of its findings.
type views struct {
	testNode
	client *http.Client
	flags  []string // by which commands find the node
}

func (v views) get(path string) string {
	_, body, err := doRequest(v.client, "GET", v.URL(path), "")
	if err != nil {
		return err.Error()
	}
	return body
}

func (v views) command(words ...string) string {
	out, _ := runEstorajed(append(words, v.flags...)...) // the output has the error
	return out
}

// await waits until all views have a finding.
func (v views) await(code, node, text string) {
	v.t.Helper()
	poll.Until(v.t, formTimeout, func() (err error) {
		for name, body := range map[string]string{"status -json": v.command("status", "-json"), "the page": v.get("_overview"), "/_cluster_status": v.get("_cluster_status")} {
			var s struct {
				Findings []apitypes.Finding
				Time     time.Time
			}
			matches := func(f apitypes.Finding) bool {
				return f.Code == code && f.Node == node && strings.Contains(f.Text, text) && f.Step != "" && time.Since(f.Since) < time.Hour
			}
			if json.Unmarshal([]byte(body), &s) != nil || !slices.ContainsFunc(s.Findings, matches) {
				err = errors.Join(err, fmt.Errorf("%s has %+v", name, s.Findings))
			} else if time.Since(s.Time).Abs() > time.Hour {
				err = errors.Join(err, fmt.Errorf("%s has the time %v", name, s.Time))
			}
		}
		for _, view := range []struct{ name, body, want string }{
			{"status", v.command("status"), "[" + code + ", for "},
			{"health", v.command("health"), text},
			{"the log", v.Log(), text},
			{"the metrics", v.get("metrics"), fmt.Sprintf(`estorajed_finding{code=%q,node=%q,`, code, node)},
		} {
			if !strings.Contains(view.body, view.want) {
				err = errors.Join(err, fmt.Errorf("%s lacks %q: %.1000s", view.name, view.want, view.body))
			}
		}
		return err
	})
}

// shortenCertificate lets a node's certificate end in five days.
func shortenCertificate(t *testing.T, certs, node string) {
	ca, caErr := tls.LoadX509KeyPair(filepath.Join(certs, "ca.crt"), filepath.Join(certs, "ca.key"))
	file := filepath.Join(certs, node, "tls.crt")
	own, err := tls.LoadX509KeyPair(file, filepath.Join(certs, node, "tls.key"))
	if err := errors.Join(caErr, err); err != nil {
		t.Fatal(err)
	}
	own.Leaf.NotAfter = time.Now().AddDate(0, 0, 5)
	der, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	if err := errors.Join(err, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestAllViewsHaveTheSameFindings(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, "-partitions=16")
	certs := c.enableTLS()
	shortenCertificate(t, certs, "node_3")
	c.start(nil)
	first := views{c.node(0), newTLSClient(t, certs, false), []string{"-url", c.Nodes[0].URL(""), "-cacert", filepath.Join(certs, "ca.crt")}}
	first.await("certificate_ends", "node_3", "the certificate of node_3, or its CA, is valid only until")

	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	poll.UntilTrue(t, formTimeout, "the failures are named", func() bool {
		first.get("some/key")
		return strings.Contains(first.get("_ready"), "requests at node_1 failed")
	})
	first.await("requests_failing", "node_1", "requests at node_1 failed in the last minute")
}

func TestNodeThatKeepsCrashingIsUnsteady(t *testing.T) {
	t.Parallel()
	c := newAdminCluster(t, 3, "-partitions=16", "-drain-delay=0s")
	c.start(nil)
	viewsOf := func(i int) views { return views{c.node(i), http.DefaultClient, []string{"-url", c.Nodes[i].URL("")}} }
	restart := func(stop func()) {
		stop()
		c.launch(2)
		rig.Within(t, formTimeout, c.Nodes[2].AwaitReady)
		c.expect("plan stop node_3 -wait", 0, "may be stopped")
	}
	crash := func() {
		c.Nodes[2].Kill()
		poll.UntilTrue(t, formTimeout, "the crash is too old to count as one with the next", func() bool {
			s, _ := c.client(0, 1).API.Status(t.Context())
			return slices.ContainsFunc(s.Members, func(m apitypes.Member) bool { return m.DownSeconds > 1.5 })
		})
	}
	for range 3 {
		restart(c.node(2).stop)
	}
	restart(crash)
	c.expect("plan stop node_2 -wait", 0, "may be stopped")

	restart(crash)
	restart(crash)
	for _, i := range []int{0, 2} {
		viewsOf(i).await("unsteady", "node_3", "node_3 dropped out 3 times in 10 minutes")
	}
	c.expect("status", 0, "may not survive one more failure")
	poll.Until(t, formTimeout, func() error { return c.try("plan stop node_2", 1, "node_3 dropped out 3 times") })
	awaitStrict := func(i int, text string) {
		t.Helper()
		poll.UntilTrue(t, formTimeout, "the strict probe says "+text, func() bool { return strings.Contains(viewsOf(i).get("_ready?strict"), text) })
	}
	awaitStrict(2, "not ready: node_3 dropped out")
	awaitStrict(0, `"status":"ready"`)

	for i := range 2 { // the witnesses
		c.node(i).stop()
		c.node(i).start()
		viewsOf(i).await("unsteady", "node_3", "node_3 dropped out 3 times in 10 minutes")
	}
	c.node(1).stop()
	awaitStrict(2, `"status":"ready"`)
	requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), "k", "the quorum needs node_3"))
}
