//go:build system

package acceptance

import (
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// TestSystemClusterFormsDespiteAFault has faults after etcd's first quorum, and before all voters have started their etcd.
func TestSystemClusterFormsDespiteAFault(t *testing.T) {
	t.Parallel()
	needRoot(t)
	if !inOwnNetwork(t, 5) {
		return
	}
	t.Run("the first voter is down", func(t *testing.T) {
		c, export := newSecretCluster(t, 5, 5)
		release := c.formWithout(t, 0, 4)
		c.Nodes[0].Kill()
		release()
		poll.UntilTrue(t, formTimeout, "the last voter reaches the founders", func() bool {
			out, notes, _ := c.Nodes[4].Sudo(t.Context(), "health")
			return strings.Contains(out+notes, "waiting for") && !strings.Contains(out+notes, "node_2")
		})
		c.launch(0)
		c.awaitFormed(t, export)
	})
	t.Run("a founder loses its disk", func(t *testing.T) {
		c, export := newSecretCluster(t, 3, 3)
		release := c.formWithout(t, 0)
		c.Nodes[1].Kill()
		c.node(1).swapDisk()
		c.launch(1)
		release()
		c.awaitFormed(t, export)
	})
}

// formWithout launches all nodes, and waits until those that are not late have registered. Late nodes answer, but
// cannot ask the others until they are released.
func (c testCluster) formWithout(t *testing.T, late ...int) (release func()) {
	mustRun(t, "nft", `add table ip t; add chain ip t out { type filter hook output priority 0; };
		add rule ip t out meta skgid 6001 tcp flags == syn reject with tcp reset`)
	for _, i := range late {
		c.Nodes[i].Wrap = []string{"setpriv", "--clear-groups", "--regid=6001"}
	}
	var names []string
	for i, d := range c.Nodes {
		if c.launch(i); d.Wrap != nil {
			names = append(names, harness.NodeName(i))
		}
	}
	c.node(2).awaitOutput("waiting for "+strings.Join(names, ", ")+" to register", "health")
	return func() { mustRun(t, "nft", "delete table ip t") }
}

func (c testCluster) awaitFormed(t *testing.T, export string) {
	for _, d := range c.Nodes {
		rig.Within(t, formTimeout, d.AwaitReady)
	}
	c.node(0).awaitOutput(healthy, "status")
	onLaptop(t, export, `echo v | "$0" put k; test $("$0" get k) = v`)
}
