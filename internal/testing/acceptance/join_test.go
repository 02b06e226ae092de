package acceptance

import (
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// testOneNodeBecomesFour adds three nodes, one by one, to a single-node cluster while clients read and write. No
// request may fail, and no key may be lost. Finally the first node is removed, and the others must work without it.
func testOneNodeBecomesFour(t *testing.T) {
	t.Parallel()
	adminFlag := rig.AdminFlag(t, 4)
	c := newTestCluster(t, 4, adminFlag)
	for i, d := range c.Nodes {
		if i == 0 {
			d.Flags = append(d.Flags, "-partitions=32", "-initialCluster="+c.initialClusterEntry(0))
		} else {
			d.Flags = append(d.Flags, "-add", "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(i))
		}
	}
	if err := c.Nodes[0].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.putColdKeys(t)
	load := c.traffic(t, func(i int) bool { return i == 0 })
	for i := 1; i < len(c.Nodes); i++ {
		if err := c.Nodes[i].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		share := 32 * min(3, i+1) / (i + 1)
		c.awaitRebalanced(t, i, func(m apitypes.Member) bool { return m.Partitions == share })
		load.add(c.client(i, outageClients), outageClients)
	}
	requests := load.stop()
	restart := func(first int) { // each node must rejoin its cluster with unchanged flags
		t.Helper()
		for i := first; i < len(c.Nodes); i++ {
			if err := c.Nodes[i].Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := c.Nodes[i].Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	restart(0)
	c.remove(t, 0, adminFlag)
	restart(1) // must work although -initialCluster still names the removed first node
	t.Logf("clients sent %d requests", len(requests))
	for i := 1; i < len(c.Nodes); i++ {
		c.requireColdKeys(t, i)
	}
	for _, r := range requests {
		if r.err != nil {
			t.Errorf("%v", r.err)
		}
	}
}
