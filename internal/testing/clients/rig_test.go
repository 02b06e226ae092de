//go:build system

package clients

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// patience bounds each wait and each script. It only ends a test that hangs.
const patience = 4 * time.Minute

// estorajed runs a command of the daemon in dir, and returns its output.
func estorajed(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), daemon, args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("estorajed %q: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// newCluster configures nodes that use dir/tokens.yaml, but does not start them.
func newCluster(t *testing.T, dir string, nodes int, flags ...string) *harness.Cluster {
	t.Helper()
	return rig.NewCluster(t, daemon, dir, nodes, append(flags, "-token-file="+filepath.Join(dir, "tokens.yaml"))...)
}

// awaitServing waits until each running node counts just the running nodes as serving.
func awaitServing(t *testing.T, c *harness.Cluster, g getter) {
	t.Helper()
	poll.UntilContext(t, patience, func(ctx context.Context) error {
		for _, d := range c.Nodes {
			if !d.Running() {
				continue
			}
			list, err := g.get(ctx, d.URL("_nodes_discovery_plain"))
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
