package acceptance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// useSecret gives all nodes the same list of the first few of them, and the same secret.
func (c testCluster) useSecret(file string, listed int, flags ...string) {
	list := "-initialCluster=" + harness.InitialCluster(harness.Hosts(listed), c.Nodes[0].Ports) // with http://, as the ancestor has it
	admin := rig.AdminFlag(c.t, len(c.Nodes))
	for i, d := range c.Nodes {
		d.Scheme, d.Wrap = "https", nil
		d.Flags = append([]string{"-name=" + harness.NodeName(i), list, "-secret=" + file, "-partitions=16", "-drain-delay=0s", admin}, flags...)
	}
}

// newSecretCluster returns the cluster, and the line with export that the secret comes with.
func newSecretCluster(t *testing.T, n, listed int) (c testCluster, export string) {
	c, file := newTestCluster(t, n), filepath.Join(t.TempDir(), "secret")
	c.useSecret(file, listed)
	out, err := runEstorajed("secret", file, c.Nodes[0].Flags[1], fmt.Sprint("-port=", c.Nodes[0].Ports.API))
	if export = printedExport.FindString(out); err != nil || export == "" {
		t.Fatalf("secret: %v: %s", err, out)
	}
	return c, export
}

func tokenOf(export string) string { return export[strings.LastIndexByte(export, '=')+1:] }

// wantRead reads a key at the node, with a token or none.
func (n testNode) wantRead(token, key string, want int) {
	n.t.Helper()
	r, _ := http.NewRequest("GET", n.URL(key), nil)
	if token != "" {
		r.SetBasicAuth("", token)
	}
	got, err := newTLSClient(n.t, filepath.Join(n.DataPath, "certs"), false).Do(r)
	if err != nil {
		n.t.Fatal(err)
	}
	defer got.Body.Close()
	if body, _ := io.ReadAll(got.Body); got.StatusCode != want {
		n.t.Errorf("GET %s at %s with the token %.12q: %s, want %d: %s", key, n.Host, token, got.Status, want, body)
	}
}

// awaitOutput repeats a command on the node's machine until it prints this text, whether it succeeds or not.
func (n testNode) awaitOutput(text string, args ...string) {
	n.t.Helper()
	poll.Until(n.t, formTimeout, func() error {
		if out, notes, _ := n.Sudo(n.t.Context(), args...); !strings.Contains(out+notes, text) {
			return fmt.Errorf("%s at %s lacks %q: %s%s", args, n.Host, text, out, notes)
		}
		return nil
	})
}

// swapDisk exchanges the data directory of a stopped node with a spare one, which is empty at first.
func (n testNode) swapDisk() {
	n.t.Helper()
	spare := n.DataPath + ".spare"
	if err := errors.Join(os.MkdirAll(spare, 0o700), os.Rename(n.DataPath, spare+"2"), os.Rename(spare, n.DataPath), os.Rename(spare+"2", spare)); err != nil {
		n.t.Fatal(err)
	}
}

// wantExit starts the node, which must refuse with this code and text.
func (n testNode) wantExit(code int, text string) {
	n.t.Helper()
	output := n.launchCommand("")
	if got := n.awaitExit(); got != code || !strings.Contains(output(), text) {
		n.t.Fatalf("exit code %d, want %d and %q:\n%s", got, code, text, output())
	}
}

const healthy = "survives the failure of 1 more node"

func TestSecretFormsAClusterThatGrowsAndHealsByItself(t *testing.T) {
	t.Parallel()
	c, export := newSecretCluster(t, 4, 3)
	first, admin := c.node(0), tokenOf(export)
	for _, i := range []int{3, 2, 0} {
		c.launch(i)
	}
	first.awaitOutput("waiting for node_2", "health")
	c.Nodes[2].Kill() // as often as one likes
	c.launch(2)
	c.launch(1)
	for _, d := range c.Nodes {
		rig.Within(t, formTimeout, d.AwaitReady)
	}
	if view, err := os.ReadFile(filepath.Join(first.DataPath, "cluster")); err != nil || bytes.Count(view, []byte(`"joined"`)) > 1 {
		t.Errorf("want three founders: %v\n%s", err, view)
	}
	onLaptop(t, export, `echo hello | "$0" put greeting`)
	c.node(3).wantRead(admin, "greeting", http.StatusOK)
	c.node(3).wantRead("", "greeting", http.StatusUnauthorized)
	team := tokenOf(c.tokenLine(1, "team", "-read="))
	c.node(1).sudo("revoke", "admin")
	first.awaitOutput(`"moves": []`, "status", "-json")
	first.awaitOutput(healthy, "status")

	// The volume is not mounted. The node replaces itself, but gets no copies yet.
	c.node(1).sudo("pause", first.Flags[5])
	first.stop()
	c.node(1).awaitOutput("start it with an empty data directory and -secret", "status")
	first.swapDisk()
	first.start()
	first.wantRead(admin, "greeting", http.StatusUnauthorized)
	first.wantRead(team, "greeting", http.StatusOK)
	first.awaitOutput("have yet to move to this node; rebalancing is paused", "health", "-settled")
	first.wantRead("", "_ready?settled", http.StatusServiceUnavailable)
	first.stop()
	first.swapDisk()
	caKey := filepath.Join(first.DataPath, "certs", "ca.key")
	first.wantExit(3, "nothing was erased")
	if _, err := os.Stat(caKey); err != nil {
		t.Errorf("the old disk was erased before its copies were made anew: %v", err)
	}
	first.swapDisk()
	first.start()
	first.wantRead(admin, "greeting", http.StatusUnauthorized)
	c.node(1).awaitOutput("partitions move again", "resume", first.Flags[5])
	first.awaitOutput(healthy, "status")
	c.awaitSettled(0, 1, 2, 3)
	for _, d := range c.Nodes {
		if log := d.Log(); strings.Contains(log, admin[len(admin)-64:]) || strings.Contains(log, "PRIVATE KEY") {
			t.Errorf("the log of %s has a secret", d.Host)
		}
	}

	file := strings.TrimPrefix(first.Flags[2], "-secret=")
	onLaptop(t, export, "rm "+file)
	first.awaitOutput("node_4 cannot be read", "status")
	onLaptop(t, export, `"$0" secret -new `+file)
	first.awaitOutput("node_4 has another CA", "status")
}

func TestSystemEmptyNodeWaitsForACompleteMajority(t *testing.T) {
	t.Parallel()
	c, export := newSecretCluster(t, 4, 4) // node_4 is a founder, but no voter
	c.start(nil)
	onLaptop(t, export, `for k in $(seq 20); do echo $k | "$0" put $k; done`)
	c.node(0).awaitOutput(healthy, "status")
	third := c.node(2)
	c.node(3).stop()
	third.stop()
	third.swapDisk()
	c.launch(2)
	third.awaitOutput("until each partition has a complete majority without it (node_", "health")

	// Nothing was given up, so the old disk may return.
	third.stop()
	third.swapDisk()
	third.start()
	third.stop()
	third.swapDisk()
	c.launch(2)
	third.awaitOutput("complete majority", "health")
	c.node(3).start()
	rig.Within(t, formTimeout, third.AwaitReady)
	third.awaitOutput(healthy, "status")
	onLaptop(t, export, `for k in $(seq 20); do test $("$0" get $k) = $k; done`)
	third.stop()
	third.swapDisk()
	third.wantExit(3, "not needed any more")
	third.wantExit(3, "has erased its keys")
}

// etcdID returns the id under which the node's etcd takes messages.
func (n testNode) etcdID() string {
	n.t.Helper()
	got, _, err := doRequest(newTLSClient(n.t, filepath.Join(n.DataPath, "certs"), true), "GET", fmt.Sprintf("https://%s:%d/members", n.Host, n.Ports.EtcdPeer), "")
	if err != nil {
		n.t.Fatal(err)
	}
	return got.Header.Get("X-Etcd-Cluster-Id")
}

func TestSystemTwoClustersOfOneSecretDoNotMix(t *testing.T) {
	t.Parallel()
	c, export := newSecretCluster(t, 3, 3)
	c.start(nil)
	settings, oldID := filepath.Join(t.TempDir(), "haproxy.cfg"), c.node(0).etcdID()
	onLaptop(t, export, `echo old | "$0" put k; "$0" print haproxy -to `+settings)

	// While one node has the cluster, the empty ones form none.
	for i := range 2 {
		c.node(i).stop()
		c.node(i).swapDisk()
		c.launch(i)
	}
	c.node(0).awaitOutput("waiting for", "health")
	poll.UntilTrue(t, formTimeout, "both wait for the old cluster", func() bool {
		return strings.Contains(c.Nodes[0].LogTail(), "majority of") && strings.Contains(c.Nodes[1].LogTail(), "majority of")
	})
	c.node(2).stop()
	c.node(2).swapDisk()
	c.launch(2)
	restarts := 0
	poll.UntilTrue(t, formTimeout, "both exit, as they may have learned the old policy", func() bool {
		for i, d := range c.Nodes[:2] {
			if !d.Running() { // as systemd would
				if code := c.node(i).awaitExit(); code != 2 || !strings.Contains(d.LogTail(), "is gone") {
					t.Fatalf("exit code %d, want 2", code)
				}
				c.launch(i)
				restarts++
			}
		}
		return restarts == 2
	})
	for _, d := range c.Nodes {
		rig.Within(t, formTimeout, d.AwaitReady)
	}
	if id := c.node(0).etcdID(); id == oldID || id == "" {
		t.Errorf("both clusters have the etcd id %q", id)
	}
	if out := onLaptop(t, export, `! "$0" print haproxy -update `+settings); !strings.Contains(out, "is in another cluster") {
		t.Errorf("print -update: %s", out)
	}
	c.node(2).stop()
	c.node(2).swapDisk()
	c.launch(2)
	c.node(2).awaitOutput("is in a different cluster", "health")
	c.node(0).awaitOutput(`node_1 refuses the calls of "node_3", a node of another cluster`, "status")
	c.node(0).wantRead(tokenOf(export), "k", http.StatusNotFound)
}

func TestClusterFromInitIsRecoveredWithItsSecret(t *testing.T) {
	t.Parallel()
	c, dir := newMachines(t, 3), t.TempDir()
	first := c.node(0)
	export := "cd " + dir + "; " + printedExport.FindString(first.setUp("estorajed init -partitions=16 -name=node_1"))
	team := tokenOf(c.tokenLine(0, "team", "-read=", "-write="))
	out := onLaptop(t, export, `"$0" status; "$0" export empty.tar; echo state | "$0" put state; "$0" rule -public=docs/ -yes; "$0" print prometheus -to prometheus.yml
		"$0" export b-20270104T030512Z.tar.gz; "$0" policy -to b-20270104T030512Z.policy.yaml; head -c 400 b-*.gz >cut.tar.gz; ! "$0" record backup cut.tar.gz`)
	backup := filepath.Join(dir, "b-20270104T030512Z.tar.gz")
	first.sudo("record", "backup", backup)
	if !strings.Contains(out, "Last verified backup: never.") {
		t.Errorf("before a backup, status says:\n%s", out)
	}
	first.awaitOutput("Last verified backup: node_1:"+backup, "status")
	secret := filepath.Join(dir, "secret")
	newExport, err := runEstorajed("secret", secret, "-dataPath", first.DataPath)
	if err != nil {
		t.Fatal(err, newExport)
	}
	first.Kill()
	first.swapDisk()

	c.useSecret(secret, 3, "-await-restore")
	c.start(nil)
	wantAll := func(statuses ...int) {
		t.Helper()
		for i := range c.Nodes {
			for j, token := range []string{team, tokenOf(export), tokenOf(strings.TrimSpace(newExport)), ""} {
				c.node(i).wantRead(token, "state", statuses[j])
			}
		}
	}
	policy := "-policy=" + strings.Replace(backup, ".tar.gz", ".policy.yaml", 1)
	for text, args := range map[string][]string{"standard input": {"-"}, "-policy none": {dir + "/empty.tar"}, "has none": {dir + "/empty.tar", policy}, "": {dir + "/cut.tar.gz", policy}} {
		if _, _, err := first.Sudo(t.Context(), append([]string{"recover"}, args...)...); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("recover %s: %v, want a refusal with %q", args, err, text)
		}
	}
	first.awaitOutput("clients get 503 until", "status")
	wantAll(503, 503, 503, 503)
	out = onLaptop(t, export+"; "+newExport[strings.Index(newExport, "export "):len(newExport)-1], `TZ=UTC "$0" recover `+backup)
	if !strings.Contains(out, "saved at 2027-01-04 03:05:12 UTC") || !strings.Contains(out, "later revocations are lost") {
		t.Errorf("recover has printed:\n%s", out)
	}
	wantAll(200, 200, 401, 401)
	c.node(2).wantRead("", "docs/a", http.StatusNotFound)
	if out := onLaptop(t, export, `! "$0" recover `+backup+`; "$0" print prometheus -update prometheus.yml; cat prometheus.yml`); !strings.Contains(out, "serves keys already") || strings.Count(out, "url: https") != 3 {
		t.Errorf("want a refusal to recover again, and settings for the new cluster:\n%s", out)
	}
	first.sudo("export", dir+"/new.tar")
	first.sudo("record", "backup", dir+"/new.tar")
	c.node(1).awaitOutput("warning: node_1 makes the backups", "plan", "remove", "node_1", first.Flags[5])
	first.stop()
	first.swapDisk()
	first.Flags = nil // it wakes up with the settings in its directory
	first.start()
	c.node(1).awaitOutput("unreachable: node_1", "status")
	first.awaitOutput("refuses the calls of", "status") // of a later cluster, so it serves on
	first.wantRead(team, "state", http.StatusOK)
	c.node(1).wantRead(team, "state", http.StatusOK)
}
