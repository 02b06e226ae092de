//go:build system

package acceptance

import (
	"path/filepath"
	"slices"
	"testing"
)

// TestUpgradeFindsTheGuardsOfReleasedNodes joins a released node, which does not register that it demands tokens.
func TestUpgradeFindsTheGuardsOfReleasedNodes(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasFlag(t, released, "-token-file") {
			return // the first release has no guards, and takes no new nodes
		}
		file := filepath.Join(t.TempDir(), "tokens.yaml")
		makeToken(t, file, "shop", "-read=")
		c := newTestCluster(t, 2)
		old, joining := c.Nodes[0], c.Nodes[1]
		open := append(old.Flags, "-partitions=16", "-initialCluster="+c.initialClusterEntry(0))
		old.Binary, old.Flags = released, append(slices.Clone(open), "-token-file="+file)
		joining.Flags = append(joining.Flags, "-add")
		c.node(0).start()
		if err := checkRefusesToStart(c.node(1), []string{"may not join", "a token at node_1", "-token-file"}); err != nil {
			t.Fatal(err)
		}
		joining.Flags = append(joining.Flags, "-token-file="+file)
		c.node(1).start()
		old.Kill()
		old.Flags = open
		c.node(0).start()
		c.awaitReadyText(1, "reach all keys without at node_1", true)
	})
}
