//go:build system

package clients

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// patience bounds each wait and each script. It only ends a test that hangs.
const patience = 4 * time.Minute

// A cluster is one from init and join, with its CA.
type cluster struct {
	*rig.Joined
	ca    string // the file
	admin getter
}

// startCluster starts three of that many nodes.
func startCluster(t *testing.T, nodes int) cluster {
	t.Helper()
	c := cluster{Joined: rig.Init(t, daemon, nodes, 3), ca: filepath.Join(t.TempDir(), "ca.crt")}
	writeFile(t, c.ca, c.Run(t, "print", "ca"))
	c.admin = getter{trusting(t, c.ca), c.Token}
	return c
}

func trusting(t *testing.T, ca string) *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(t, ca)))
	return &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
}

// startCaddy starts the printed balancer on a free port. It returns the URL, and the file of the balancer's own CA.
func (c cluster) startCaddy(t *testing.T) (url, ca string) {
	t.Helper()
	dir := t.TempDir()
	file, site := filepath.Join(dir, "Caddyfile"), filepath.Join(dir, "site")
	writeFile(t, file, c.Run(t, "print", "caddy", "-cacert", c.ca))
	c.Run(t, "certs", "-certs="+site, "balancer="+harness.Host)
	b, err := harness.NewBalancer(rig.Built(t, "caddy"), file, dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	b.Env = slices.DeleteFunc(b.Env, func(pair string) bool { return strings.HasPrefix(pair, "BALANCER_NODES=") })
	b.Env = append(b.Env, "BALANCER_SITE="+filepath.Join(site, "balancer"), "BALANCER_ADMIN=off")
	url = "https://" + b.Address()
	b.Healthy = url + "/_health"
	rig.StartProgram(t, &b.Program)
	return url, filepath.Join(site, "ca.crt")
}

// awaitServing waits until each running node counts just the running nodes as serving.
func (c cluster) awaitServing(t *testing.T) {
	t.Helper()
	poll.UntilContext(t, patience, func(ctx context.Context) error {
		for _, d := range c.Nodes {
			if !d.Running() {
				continue
			}
			list, err := c.admin.get(ctx, d.URL("_nodes_discovery_plain"))
			if err != nil {
				return err
			}
			for _, other := range c.Nodes {
				if strings.Contains(string(list), other.Address()) != other.Running() {
					return fmt.Errorf("%s runs: %t, but %s lists %q", other.Address(), other.Running(), d.Address(), list)
				}
			}
		}
		return nil
	})
}

// A getter sends GET requests with a token.
type getter struct {
	client *http.Client
	token  string
}

// get returns the body of the answer, which must be a 200.
func (g getter) get(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+g.token)
	resp, err := g.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %s", url, resp.Status, body)
	}
	return body, err
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
