//go:build system

package acceptance

import (
	"net/http"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// TestOldUpgradeListsOrNamesTheOldNodes upgrades a cluster that already has keys, and lists them at each stage.
func TestOldUpgradeListsOrNamesTheOldNodes(t *testing.T) {
	t.Parallel()
	forEachReleaseWithoutLists(t, func(t *testing.T, released string) {
		c := newTestCluster(t, 3)
		for _, d := range c.Nodes {
			d.Binary = released
		}
		c.start(nil)
		u, old := upgradeCluster{testCluster: c}, c.client(2, 1)
		for _, key := range []string{"deleted", "kept"} {
			requireStatus(t, http.StatusCreated)(old.Put(t.Context(), key, "value"))
		}
		u.restartWith(0, binary)
		poll.Until(t, mixedTimeout, func() error { return checkListRefused(t, c.Nodes[0], "upgrade node_2, node_3") })
		requireStatus(t, http.StatusNotFound)(getList(t, c.Nodes[2], ""))

		u.restartWith(1, binary)
		poll.Until(t, mixedTimeout, func() error { return checkList(t, c.Nodes[0], "", "deleted kept") })
		c.node(1).stop()
		requireStatus(t, http.StatusNoContent)(old.Delete(t.Context(), "deleted"))
		requireStatus(t, http.StatusCreated)(old.Put(t.Context(), "new", "value"))
		if err := checkListRefused(t, c.Nodes[0], "upgrade node_3"); err != nil {
			t.Error(err)
		}
		c.node(1).start()
		poll.Until(t, mixedTimeout, func() error {
			got, err := getList(t, c.Nodes[1], "")
			if err == nil && got.Status == http.StatusOK && string(got.Body) != "kept\nnew\n" {
				t.Fatalf("a node that missed two writes lists %q", got.Body)
			}
			return checkList(t, c.Nodes[1], "", "kept new")
		})
	})
}
