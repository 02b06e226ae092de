//go:build system

package acceptance

import (
	"context"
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

// TestOldUpgradeKeepsOlderReleasesFromThePolicy uses the last release without a policy, which accepts the most.
func TestOldUpgradeKeepsOlderReleasesFromThePolicy(t *testing.T) {
	t.Parallel()
	releases := slices.DeleteFunc(strings.Fields(os.Getenv("RELEASED")), func(released string) bool { return hasPolicy(t, released) })
	released, file := releases[len(releases)-1], filepath.Join(t.TempDir(), "tokens.yaml")
	shop, leaked := makeToken(t, file, "shop", "-read="), makeToken(t, file, "leaked", "-read=")
	adminPort := rig.AdminFlag(t, 4)
	all := newTestCluster(t, 4, "-partitions=16", adminPort, "-token-file="+file)
	c := testCluster{&harness.Cluster{Nodes: all.Nodes[:3]}, t}
	for _, d := range c.Nodes {
		d.Flags = append(d.Flags, "-initialCluster="+harness.InitialCluster(harness.Hosts(3), d.Ports))
	}
	first, old, joiner := c.node(0), c.node(2), all.node(3)
	old.Binary, joiner.Binary = released, released
	c.start(nil)
	all.neverAnswers("", isServed)
	first.sudoSays(false, "node_3 runs an older release", "policy", "adopt")
	old.stop()
	old.Binary = binary
	old.start()
	c.adopt()
	first.sudo("revoke", "leaked")
	all.neverAnswers(leaked, isServed)

	old.stop()
	old.Binary = released
	if err := checkRefusesToStart(old, []string{"format 2"}); err != nil {
		t.Fatal(err)
	}
	old.Binary = binary
	old.start()

	joiner.Flags = append(slices.Clone(joiner.Flags), "-add")
	all.launch(3)
	poll.UntilTrue(t, formTimeout, "the older node has joined etcd", func() bool { return strings.Contains(first.sudo("status", "-json"), `"node_4"`) })
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if joiner.Ready(ctx) == nil {
		t.Fatal("an older node has become ready")
	}
	joiner.Kill()
	poll.Until(t, outageTimeout, func() error {
		_, _, err := first.Sudo(t.Context(), "remove", "node_4", adminPort)
		return err
	})

	if err := os.WriteFile(file, []byte(first.sudo("policy", "token-file")), 0o600); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, outageTimeout, func() error {
		_, _, err := first.Sudo(t.Context(), "policy", "drop", "-yes")
		return err
	})
	old.stop()
	old.Binary = released
	old.start()
	old.wantStatus(shop, "", http.StatusNotFound)
	old.wantStatus(leaked, "", http.StatusUnauthorized)
}
