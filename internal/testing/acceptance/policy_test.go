package acceptance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// sudo runs a command on the node's machine, without a token, and returns its standard output.
func (n testNode) sudo(args ...string) string {
	n.t.Helper()
	out, _, err := n.Sudo(n.t.Context(), args...)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

// sudoSays is sudo for a command that must print the text, and succeed or fail as said.
func (n testNode) sudoSays(succeeds bool, text string, args ...string) {
	n.t.Helper()
	if out, notes, err := n.Sudo(n.t.Context(), args...); (err == nil) != succeeds || !strings.Contains(out+notes, text) {
		n.t.Fatalf("estorajed %v: %v\n%s\n%s\nwant success %v, and %q", args, err, out, notes, succeeds, text)
	}
}

// absentKeyStatus reads a key that does not exist, as even a node that is alone can. 404 means that it was served.
func absentKeyStatus(ctx context.Context, d *harness.Daemon, token, prefix string) int {
	c := harness.NewClient(d, 0).API
	defer c.CloseIdleConnections()
	r := client.Request{Path: "/" + prefix + "absent", Query: map[string][]string{"consistency": {"eventual"}}}
	if token != "" {
		r.Header = http.Header{"Authorization": {"Bearer " + token}}
	}
	resp, err := c.Do(ctx, r)
	if err != nil {
		return 0
	}
	resp.Body.Close()
	return resp.StatusCode
}

func (n testNode) wantStatus(token, prefix string, want int) {
	n.t.Helper()
	if got := absentKeyStatus(n.t.Context(), n.Daemon, token, prefix); got != want {
		n.t.Fatalf("a read of %q at %s with the token %.12q gets %d, want %d", prefix, n.Host, token, got, want)
	}
}

// neverAnswers reads at each node until stop is called, and fails the test if a read gets a status that is bad.
func (c testCluster) neverAnswers(token string, isBad func(status int) bool) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var readers sync.WaitGroup
	for _, d := range c.Nodes {
		readers.Go(func() {
			_ = poll.Await(ctx, func() error {
				if status := absentKeyStatus(ctx, d, token, ""); isBad(status) && ctx.Err() == nil {
					c.t.Errorf("a read at %s with the token %.12q has got %d", d.Host, token, status)
					return nil
				}
				return errors.New("not yet")
			})
		})
	}
	stop = func() { cancel(); readers.Wait() }
	c.t.Cleanup(stop)
	return stop
}

func isServed(status int) bool { return status == http.StatusNotFound }

// adopt waits until the nodes have heard of each other's settings, and moves those into the cluster.
func (c testCluster) adopt() {
	c.t.Helper()
	poll.Until(c.t, outageTimeout, func() error {
		_, _, err := c.Nodes[0].Sudo(c.t.Context(), "policy", "adopt")
		return err
	})
}

// startWithPolicy starts a cluster that holds its tokens. The nodes have no token file at later starts.
func startWithPolicy(t *testing.T, n int, flags ...string) (c testCluster, shop string) {
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	shop = makeToken(t, file, "shop", "-read=", "-write=")
	c = startTestCluster(t, n, slices.Concat(flags, []string{"-partitions=16", "-token-file=" + file})...)
	c.adopt()
	for _, d := range c.Nodes {
		d.Flags = d.Flags[:len(d.Flags)-1]
	}
	return c, shop
}

func TestPolicyIsAdoptedAndDroppedWhileTheClusterServes(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, "-partitions=16", "-expire=tmp/=1h")
	var files []string
	write := func(text string, files ...string) {
		for _, file := range files {
			if err := errors.Join(os.WriteFile(file+".new", []byte(text), 0o600), os.Rename(file+".new", file)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, d := range c.Nodes {
		files = append(files, filepath.Join(t.TempDir(), "tokens.yaml"))
		d.Flags = append(d.Flags, "-token-file="+files[len(files)-1])
	}
	shop, leaked := makeToken(t, files[0], "shop", "-read="), makeToken(t, files[0], "leaked", "-read=")
	original, _ := os.ReadFile(files[0])
	write(string(original), files[1])
	write(string(original), files[2])
	makeToken(t, files[2], "local", "-read=")
	c.start(nil)
	c.neverAnswers("", isServed)
	c.neverAnswers(shop, func(status int) bool { return !isServed(status) })
	first, awaitRefusal := c.node(0), func(action, text string) {
		t.Helper()
		poll.Until(t, tokenReloadTimeout, func() error {
			_, notes, err := c.Nodes[0].Sudo(t.Context(), "policy", action, "-yes")
			if err == nil {
				t.Fatalf("policy %s has succeeded", action)
			} else if strings.Contains(notes, text) {
				return nil
			}
			return err
		})
	}
	awaitRefusal("adopt", "the tokens in the -token-file of node_3 differ")
	write(string(original), files[2])
	c.adopt()
	first.sudoSays(true, "1h", "rules")
	first.sudoSays(true, "node_1, node_2, node_3", "status") // they still have settings of their own

	// Twenty commands at once all last.
	tokens := make([]string, 20)
	var commands sync.WaitGroup
	for i := range tokens {
		commands.Go(func() {
			var err error
			if tokens[i], _, err = c.Nodes[i%3].Sudo(t.Context(), "token", fmt.Sprint("team-", i), "-read=", "-ttl=90d"); err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()
	for i, token := range tokens {
		c.node((i+1)%3).wantStatus(token, "", http.StatusNotFound)
	}

	// A revocation ends streams, and beats the files.
	stream, err := c.client(1, 0).API.Call(t.Context(), client.Request{Path: "/_watch", Header: http.Header{"Authorization": {"Bearer " + leaked}}})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	first.sudoSays(true, "In force at node_1, node_2, node_3.", "revoke", "leaked")
	c.neverAnswers(leaked, isServed)
	if _, err := io.Copy(io.Discard, stream.Body); errors.Is(err, context.DeadlineExceeded) {
		t.Error("the stream of a revoked token has not ended")
	}
	c.node(2).awaitLog("token=@node_1")

	awaitRefusal("drop", "the tokens in the -token-file of node_1 differ from the policy")
	write(first.sudo("policy", "token-file"), files...)
	poll.UntilTrue(t, tokenReloadTimeout, "the node says that it ignores the edit", func() bool {
		got, _ := c.client(1, 0).Get(t.Context(), "_ready")
		return strings.Contains(string(got.Body), "has no effect")
	})
	poll.Until(t, tokenReloadTimeout, func() error {
		_, notes, err := first.Sudo(t.Context(), "policy", "drop", "-yes")
		if err == nil && !strings.Contains(notes, "team-7 then no longer expires") {
			t.Errorf("drop says: %s", notes)
		}
		return err
	})
	c.node(2).wantStatus(tokens[0], "", http.StatusNotFound)
	first.sudoSays(true, "policy adopt", "tokens")
	if c.adopt(); !strings.Contains(first.sudo("policy"), "- leaked ") {
		t.Error("the next policy has forgotten a revocation")
	}
}

func TestFrozenNodeLearnsThePolicyBeforeItServes(t *testing.T) {
	t.Parallel()
	c, shop := startWithPolicy(t, 3)
	c.signal(2, syscall.SIGSTOP)
	frozenAt := time.Now()
	poll.Until(t, outageTimeout, func() error {
		_, _, err := c.Nodes[0].Sudo(t.Context(), "revoke", "shop")
		return err
	})
	poll.UntilTrue(t, outageTimeout, "the pause is long enough", func() bool { return time.Since(frozenAt) > 1200*time.Millisecond })
	conn, err := net.Dial("tcp", c.Nodes[2].Address())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "PUT /k HTTP/1.0\r\nAuthorization: Bearer %s\r\nContent-Length: 0\r\n\r\n", shop)
	c.signal(2, syscall.SIGCONT)
	if answer, _ := io.ReadAll(conn); !strings.HasPrefix(string(answer), "HTTP/1.0 401") {
		t.Errorf("a write with a revoked token has got %s", answer)
	}
}

func TestDropIsRefusedIfARestartWouldOpenANode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, settings := filepath.Join(dir, "tokens.yaml"), filepath.Join(dir, "estorajed.yaml")
	makeToken(t, file, "shop", "-read=")
	if err := os.WriteFile(settings, []byte("token-file: "+file), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startTestCluster(t, 1, "-partitions=16", "-config="+settings)
	c.adopt()
	if err := os.WriteFile(settings, []byte("zone: a"), 0o600); err != nil {
		t.Fatal(err)
	}
	poll.UntilTrue(t, outageTimeout, "the node notices", func() bool { return strings.Contains(c.node(0).sudo("status", "-json"), "until restart") })
	c.node(0).sudoSays(false, "has changed since its start", "policy", "drop", "-yes")
}

func TestNodeThatWasDownLearnsThePolicyWithoutEtcd(t *testing.T) {
	t.Parallel()
	c, shop := startWithPolicy(t, 3, "-max-voters=1")
	voter := -1
	poll.Until(t, formTimeout, func() error {
		status := c.node(0).sudo("status", "-json")
		voter = slices.IndexFunc(c.Nodes, func(d *harness.Daemon) bool {
			_, err := os.Stat(filepath.Join(d.DataPath, "etcd", "member"))
			return err == nil
		})
		if strings.Count(status, `"healthy": true`) != 1 || voter < 0 {
			return errors.New(status)
		}
		return nil
	})
	informed, down := c.node((voter+1)%3), c.node((voter+2)%3)
	down.Kill()
	next := informed.sudo("token", "shop-2", "-like=shop")
	informed.sudoSays(true, "Not yet at "+harness.NodeName((voter+2)%3), "revoke", "shop")
	c.Nodes[voter].Kill()
	c.neverAnswers("", isServed)
	c.neverAnswers(shop, isServed)
	c.neverAnswers(next, func(status int) bool { return status == http.StatusUnauthorized })
	down.start()
	down.wantStatus(next, "", http.StatusNotFound)
	down.wantStatus(shop, "", http.StatusUnauthorized)
	down.sudoSays(false, "nothing was changed", "revoke", "shop-2")
}

func TestSystemNoAccidentOpensACluster(t *testing.T) {
	t.Parallel()
	c, shop := startWithPolicy(t, 5)
	c.neverAnswers("", isServed)
	for i, spoil := range []func(string) error{os.Remove, func(path string) error { return os.WriteFile(path, []byte("garbage"), 0o600) }} {
		n := c.node(i + 1)
		n.Kill()
		if err := errors.Join(spoil(filepath.Join(n.DataPath, "policy")), spoil(filepath.Join(n.DataPath, "policy.copy"))); err != nil {
			t.Fatal(err)
		}
		n.start()
		n.wantStatus(shop, "", http.StatusNotFound)
	}

	// The node that is rescued has missed a revocation. Without its token, the cluster has none.
	c.Nodes[0].Kill()
	poll.Until(t, outageTimeout, func() error {
		_, _, err := c.Nodes[1].Sudo(t.Context(), "revoke", "shop")
		return err
	})
	c.neverAnswers(shop, isServed)
	c.Kill()
	if out, err := runEstorajed(append([]string{"rescue", "-yes", "node_3", "node_4", "node_5"}, c.Nodes[0].Args()[1:]...)...); err != nil {
		t.Fatalf("rescue: %v: %s", err, out)
	}
	if err := os.RemoveAll(filepath.Join(c.Nodes[1].DataPath, "etcd")); err != nil {
		t.Fatal(err)
	}
	rig.StartCluster(t, &harness.Cluster{Nodes: c.Nodes[:2]})
	var again string
	poll.Until(t, outageTimeout, func() (err error) {
		again, _, err = c.Nodes[0].Sudo(t.Context(), "token", "again", "-read=")
		return err
	})
	c.node(0).wantStatus(again, "", http.StatusNotFound)
	c.node(0).wantStatus(shop, "", http.StatusUnauthorized)
}

func TestPolicyCommandsAskBeforeTheyHarm(t *testing.T) {
	t.Parallel()
	adminPort := rig.AdminFlag(t, 1)
	c := startTestCluster(t, 1, "-partitions=16", adminPort)
	n, dir := c.node(0), t.TempDir()
	save := func(text string) string {
		t.Helper()
		path := filepath.Join(dir, "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, url := range []string{n.URL("_policy"), "http://" + n.Host + ":" + strings.TrimPrefix(adminPort, "-admin-port=") + "/_policy"} {
		if got, text, err := doRequest(http.DefaultClient, "POST", url, ""); err != nil || got.StatusCode < 400 {
			t.Fatalf("POST %s without a token: %s, %v", url, text, err)
		}
	}
	c.adopt()
	ci, ops := n.sudo("token", "ci", "-read=ci/"), n.sudo("token", "ops", "-admin")
	n.wantStatus("", "", http.StatusNotFound)
	n.sudoSays(true, "- open: true", "policy", "apply", "-yes", save(strings.Replace(n.sudo("policy"), "open: true\n", "", 1)))
	n.wantStatus("", "", http.StatusUnauthorized)
	n.sudoSays(true, "no new moves", "pause", adminPort)

	n.sudoSays(false, "unit", "rule", "-expire=ci/=30", "-yes")
	n.sudoSays(false, `Everybody may then read keys that begin with "docs/"`, "rule", "-public=docs/")
	n.wantStatus("", "docs/", http.StatusUnauthorized)
	n.sudo("rule", "-public=docs/", "-expire=ci/=30d,renew", "-yes")
	n.wantStatus("", "docs/", http.StatusNotFound)
	n.sudoSays(false, "evicted beyond 1 GiB", "rule", "-quota=ci/=1GiB,evict")
	n.sudoSays(true, "+ rule -quota ci/=1GiB,evict", "rule", "-quota=ci/=1GiB,evict", "-yes")
	n.sudoSays(true, "- rule -public docs/", "rule", "-drop=docs/")
	n.wantStatus("", "docs/", http.StatusUnauthorized)

	old := n.sudo("policy") + "\n"
	n.sudo("revoke", "ci")
	now := n.sudo("policy")
	n.sudoSays(false, "it is empty", "policy", "apply", "-yes", save(""))
	n.sudoSays(false, "cut short", "policy", "apply", "-yes", save(old[:len(old)/2]))
	n.sudoSays(true, "- token ops", "policy", "apply", "-dry-run", save("tokens: {}"))
	n.sudoSays(true, "ci was revoked since", "policy", "apply", "-yes", save(old))
	if n.wantStatus(ci, "ci/", http.StatusUnauthorized); n.sudo("policy") != now {
		t.Errorf("the policy has changed to:\n%s", n.sudo("policy"))
	}

	// From another machine: the token comes from a file, as Windows saves it.
	if out, err := runEstorajed("tokens", "-url", n.URL(""), "-token-from", save("\uFEFF"+ops+"\r\n")); err != nil || !strings.Contains(out, "-admin") || strings.Contains(out, ops[len(ops)-16:]) {
		t.Errorf("tokens: %v: %s", err, out)
	}
	line := n.sudo("token", "short", "-read=", "-ttl=1h", "-export")
	if out, err := exec.Command("sh", "-c", line+` && "$0" ls && ! "$0" revoke ops`, binary).CombinedOutput(); err != nil || !strings.Contains(string(out), "lacks the scope admin") {
		t.Errorf("%s: %v: %s", line, err, out)
	}
	brief := n.sudo("token", "brief", "-read=", "-ttl=1s")
	poll.UntilTrue(t, outageTimeout, "the token expires", func() bool { return absentKeyStatus(t.Context(), n.Daemon, brief, "") == http.StatusUnauthorized })
	n.sudoSays(true, "(expired)", "tokens")
}
