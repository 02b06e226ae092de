//go:build system

package acceptance

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const elasticPartitions = 32

// TestUpgradeThreeNodesBecomeSixAndThree puts a cluster through years' worth of changes, under steady load through the
// balancer. Three nodes of a released version are upgraded one by one, and three more join. Each of the six is replaced
// by a node with an empty disk, and later restarted. Finally, three nodes leave. No request may fail, and all histories
// must be linearizable. No key may be lost, and no deleted key may reappear.
func TestUpgradeThreeNodesBecomeSixAndThree(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		const initialNodes, maxNodes = 3, 6
		adminFlag := rig.AdminFlag(t, maxNodes)
		seed := seeds.First(t)
		c := newTestCluster(t, maxNodes, "-drain-delay="+rollingDrainDelay.String())
		u := upgradeCluster{testCluster: c, balancer: c.startBalancer(), rng: rand.New(rand.NewPCG(seed, seed))}
		all := c.Nodes
		for i, d := range all {
			if i < initialNodes {
				d.Binary = released
				d.Flags = append(d.Flags, fmt.Sprint("-partitions=", elasticPartitions), "-initialCluster="+strings.Join([]string{c.initialClusterEntry(0), c.initialClusterEntry(1), c.initialClusterEntry(2)}, ","))
			} else {
				d.Flags = append(d.Flags, "-add", adminFlag, "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(i))
			}
		}
		setSize := func(n int) { u.Cluster = &harness.Cluster{Nodes: all[:n]} }
		setSize(initialNodes)
		u.start(nil)
		for range eraBalancerClients {
			rng := rand.New(rand.NewPCG(u.rng.Uint64(), 0))
			u.ledgerClients = append(u.ledgerClients, harness.NewLedgerClient([]harness.Server{u.balancer}, fmt.Sprintf("owned/%d/", len(u.ledgerClients)), mixedKeys, harness.RequestTimeout, rng, u.recordResult))
		}
		awaitFullShare := func(i int) { // waits until the i-th node has its share of partitions and none are moving
			u.awaitRebalanced(t, i, func(m apitypes.Member) bool { return m.Ready && m.Partitions >= elasticPartitions*3/len(u.Nodes) })
		}
		for i := range initialNodes {
			all[i].Flags = append(all[i].Flags, adminFlag)
			u.runStage("upgrade of "+harness.NodeName(i), func() { u.restartWith(i, binary) })
		}
		u.lists = true
		for i := initialNodes; i < maxNodes; i++ {
			setSize(i + 1)
			u.runStage(harness.NodeName(i)+" joins", func() {
				u.node(i).start()
				awaitFullShare(i)
			})
		}
		for i, d := range all {
			u.runStage("successor of "+harness.NodeName(i), func() {
				u.node(i).stop()
				if err := os.RemoveAll(d.DataPath); err != nil {
					t.Fatal(err)
				}
				if i < initialNodes {
					d.Flags = append(d.Flags, "-add")
				}
				u.node(i).start()
				awaitFullShare(i)
			})
		}
		u.runStage("rolling restart", func() {
			for i := range all {
				u.node(i).stop()
				u.node(i).start()
			}
		})
		for i := maxNodes - 1; i >= initialNodes; i-- {
			setSize(i)
			u.runStage(harness.NodeName(i)+" leaves", func() { testCluster{&harness.Cluster{Nodes: all}, t}.remove(t, i, adminFlag) })
		}
		t.Logf("%d requests, %d failed", u.requests.Load(), u.failed.Load())
	})
}
