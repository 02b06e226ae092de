package acceptance

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// tokenReloadTimeout is how long nodes may take to notice a change of the token file, on a busy machine.
const tokenReloadTimeout = 20 * time.Second

// makeToken runs 'estorajed token', and returns the token that it prints.
func makeToken(t testing.TB, file string, args ...string) string {
	t.Helper()
	out, err := exec.Command(binary, append([]string{"token", "-token-file", file}, args...)...).Output()
	if err != nil {
		t.Fatalf("estorajed token %v: %v", args, err)
	}
	return strings.TrimSuffix(string(out), "\n")
}

// checkTokenStatus returns nil if a request with the given token gets the expected status.
func checkTokenStatus(t testing.TB, c harness.Client, token, method, path string, want int) error {
	t.Helper()
	got, err := c.Do(t.Context(), method, path, strings.NewReader(""), "Authorization", "Bearer "+token)
	if err == nil && got.Status != want {
		err = fmt.Errorf("%s %s = %v, want %d", method, path, got, want)
	}
	return err
}

func TestTokensGuardACluster(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	shop := makeToken(t, file, "shop", "-read=", "-write=orders/")
	c := startTestCluster(t, 3, "-token-file="+file)
	lb := harness.NewClient(c.startBalancer(), 1)
	expect := func(client harness.Client, token, method, path string, want int) {
		t.Helper()
		if err := checkTokenStatus(t, client, token, method, path, want); err != nil {
			t.Error(err)
		}
	}
	for i := range 20 { // most requests involve a node other than the one that received them
		expect(lb, shop, http.MethodPut, fmt.Sprintf("orders/%d", i), http.StatusCreated)
		expect(lb, shop, http.MethodGet, fmt.Sprintf("orders/%d", i), http.StatusOK)
	}
	expect(lb, shop, http.MethodPut, "carts/1", http.StatusForbidden)
	expect(lb, shop, http.MethodGet, "carts/1", http.StatusNotFound)
	expect(lb, shop+"0", http.MethodGet, "orders/1", http.StatusUnauthorized)
	if got, err := lb.Get(t.Context(), "orders/1"); err != nil || got.Status != http.StatusUnauthorized || len(got.Header.Values("WWW-Authenticate")) != 2 {
		t.Errorf("GET without a token: %v, %v; want 401 with two challenges", got, err)
	}

	// Running nodes accept a newly created token, and reject it once it is removed from the file.
	before, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	ops := makeToken(t, file, "ops", "-admin")
	for i, node := range c.clients(1) {
		poll.Until(t, tokenReloadTimeout, func() error {
			return checkTokenStatus(t, node, ops, http.MethodDelete, "_nodes/delete/nobody", http.StatusConflict)
		})
		expect(node, shop, http.MethodDelete, "_nodes/delete/nobody", http.StatusForbidden)
		status := exec.Command(binary, "status", "-json", "-host", c.Nodes[i].Host, "-port", fmt.Sprint(c.Nodes[i].Ports.API))
		status.Env = []string{"ESTORAJED_TOKEN=" + ops}
		if out, err := status.CombinedOutput(); err != nil || strings.Count(string(out), `"state": "serving"`) != 3 {
			t.Errorf("estorajed status: %v\n%s", err, out)
		}
	}
	if err := os.WriteFile(file, before, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.clients(1) {
		poll.Until(t, tokenReloadTimeout, func() error {
			return checkTokenStatus(t, node, ops, http.MethodGet, "metrics", http.StatusUnauthorized)
		})
	}

	// If the token file is invalid, the nodes keep the previous tokens and report the problem.
	if err := os.WriteFile(file, []byte("shop:\n  reed: x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for i, node := range c.clients(1) {
		poll.Until(t, tokenReloadTimeout, func() error {
			got, err := node.Get(t.Context(), "_ready")
			if err == nil && (got.Status != http.StatusOK || !strings.Contains(string(got.Body), "the previous tokens stay in use")) {
				err = fmt.Errorf("/_ready = %d %s", got.Status, got.Body)
			}
			return err
		})
		c.node(i).awaitLog("line 2: reed is unknown")
		if n := strings.Count(c.Nodes[i].Log(), "line 2: reed is unknown"); n != 1 {
			t.Errorf("%s logged the error in the token file %d times, want once", harness.NodeName(i), n)
		}
		expect(node, shop, http.MethodGet, "orders/1", http.StatusOK)
	}
}

func TestStartSaysWhatOthersMayDo(t *testing.T) {
	t.Parallel()
	const line = "other machines may reach this node"
	for _, tc := range []struct {
		flag string
		want bool
	}{{"-bind=127.0.0.1", false}, {"-bind=*", true}} {
		s := newTestNode(t, t.TempDir(), tc.flag)
		s.start()
		s.stop()
		if got := strings.Contains(s.Log(), line); got != tc.want {
			t.Errorf("%s: the log contains %q: %v, want %v", tc.flag, line, got, tc.want)
		}
	}
}
