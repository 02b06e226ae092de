//go:build system

package acceptance

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// TestUpgradeAndDowngradeWithTLSAndTokens follows the manual, node by node, while clients write.
func TestUpgradeAndDowngradeWithTLSAndTokens(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasPolicy(t, released) {
			return // it has no init
		}
		t.Run("from the released init", func(t *testing.T) {
			t.Parallel()
			c := newMachines(t, 3)
			for _, d := range c.Nodes {
				d.Binary = released
			}
			for i, line := range printedJoin.FindAllString(c.node(0).setUp("estorajed init -partitions=16"), -1) {
				c.node(i + 1).setUp(line)
			}
			c.changeReleases(binary, released, binary)
		})
		t.Run("from a secret file", func(t *testing.T) {
			t.Parallel()
			c, file := newMachines(t, 3), filepath.Join(t.TempDir(), "secret")
			all := " -initialCluster=" + strings.ReplaceAll(harness.InitialCluster(harness.Hosts(3), c.Nodes[0].Ports), "http:", "https:")
			onLaptop(t, ":", `"$0" secret `+file+all)
			for i := range c.Nodes {
				c.node(i).launchCommand("estorajed init -partitions=16 -site-host=docs.example -secret=" + file + all + " -name=" + harness.NodeName(i))
			}
			for _, d := range c.Nodes {
				rig.Within(t, formTimeout, d.AwaitReady)
			}
			c.changeReleases(released)
		})
	})
}

// changeReleases gives all nodes one binary after the other. Before each change, the running release makes a token, a
// revocation, a rule and a version. All must hold under the next release.
func (c testCluster) changeReleases(binaries ...string) {
	var written sync.Map // the acknowledged keys; each is its own value
	first := c.node(0)
	for stage, next := range binaries {
		name := fmt.Sprint("stage", stage)
		export := c.tokenLine(0, name+"-admin", "-admin", "-read=", "-write=")
		team, leaked := first.sudo("token", name, "-read=", "-write=", "-ttl=1d"), first.sudo("token", name+"-leaked", "-read=", "-ttl=1d")
		export += "; k=" + name + "/kept; " + fmt.Sprintf("run() { %q \"$@\"; }", first.Binary)
		onLaptop(c.t, export, `run revoke `+name+`-leaked; run rule -keep $k=1d; echo old | run put $k; echo new | run put $k`)
		if hasSecret(c.t, first.Binary) {
			onLaptop(c.t, export, fmt.Sprintf(`run export %[1]s; run record backup %[1]s`, filepath.Join(c.t.TempDir(), "backup.tar")))
		}
		for i := range c.Nodes {
			stop := c.writeBeside(i, team, fmt.Sprint(name, "/", i), &written)
			c.replaceBinary(i, next)
			for _, token := range []string{"", leaked} {
				if status, body := ask(c.t.Context(), c.node(i).api(token), http.MethodGet, name+"/kept", ""); status != http.StatusUnauthorized {
					c.t.Errorf("%s: the token %q gets %d %s", name, token, status, body)
				}
			}
			stop()
		}
		for i := range c.Nodes {
			api := c.node(i).api(team)
			for key := range written.Range {
				if status, body := ask(c.t.Context(), api, http.MethodGet, key.(string), ""); body != key {
					c.t.Fatalf("%s: %s reads %s as %d %s", name, harness.NodeName(i), key, status, body)
				}
			}
		}
		first.sudoSays(true, name+"/kept", "rules")
		first.sudo("restore", name+"/kept")
		first.sudoSays(true, "old", "get", name+"/kept")
	}
	c.tokenLine(0, "last", "-read=")
}

// replaceBinary restarts a node with its stored settings. For a downgrade to 0.5, it edits them as the manual says.
func (c testCluster) replaceBinary(i int, next string) {
	n := c.node(i)
	n.sudo(append([]string{"plan", "stop", harness.NodeName(i), "-wait"}, n.Flags...)...)
	if !hasSecret(c.t, next) {
		page, err := os.ReadFile("../../../packaging/docs/operate/upgrade.md")
		edits := regexp.MustCompile(`(?m)^ {7}.*/etc/estorajed/.*`).FindAllString(string(page), -1)
		if len(edits) == 0 {
			c.t.Fatal("the manual has no command that edits the settings:", err)
		}
		edits = append(edits, "sed -i /^secret:/d /etc/estorajed/estorajed.yaml") // init has written out what it implies
		paths := strings.NewReplacer("sudo ", "", "/etc/estorajed/estorajed.yaml", n.settingsOf(), "/etc/estorajed", c.t.TempDir())
		onLaptop(c.t, ":", paths.Replace(strings.Join(edits, "\n")))
	}
	n.stop()
	n.Binary = next
	n.launchCommand("estorajed -config " + n.settingsOf())
	rig.Within(c.t, startTimeout, n.AwaitReady)
}

// writeBeside writes new keys at all nodes but one, until stop is called. No write may fail.
func (c testCluster) writeBeside(absent int, token, prefix string, written *sync.Map) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var writers sync.WaitGroup
	stop = func() { cancel(); writers.Wait() }
	c.t.Cleanup(stop)
	for i := range c.Nodes {
		if i == absent {
			continue
		}
		api, keyOf := c.node(i).api(token), func(n int) string { return fmt.Sprint(prefix, "/", i, "/", n) }
		writers.Go(func() {
			for n := 0; sleep.For(ctx, eraMaxPause) == nil; n++ {
				if status, body := ask(context.WithoutCancel(ctx), api, http.MethodPut, keyOf(n), keyOf(n)); status != http.StatusCreated {
					c.t.Errorf("PUT %s: %d %s", keyOf(n), status, body)
					return
				}
				written.Store(keyOf(n), true)
			}
		})
		poll.UntilTrue(c.t, startTimeout, "the first write", func() bool { _, ok := written.Load(keyOf(0)); return ok })
	}
	return stop
}
