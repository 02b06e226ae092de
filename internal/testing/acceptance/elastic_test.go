//go:build system

package acceptance

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

const elasticPartitions = 32

// TestUpgradeThreeNodesBecomeSixAndThree puts a cluster through years' worth of changes, under steady load through the
// balancer. Three nodes of a released version are upgraded one by one, and three more join. Each of the six is replaced
// by a node with an empty disk, and later restarted. Finally, three nodes leave. No request may fail, and all histories
// must be linearizable. No key may be lost, and no deleted key may reappear.
func TestUpgradeThreeNodesBecomeSixAndThree(t *testing.T) {
	eachRelease(t, func(t *testing.T, released string) {
		const founders, most = 3, 6
		ports, err := freeport.Free(1, harness.Hosts(most)...)
		if err != nil {
			t.Fatal(err)
		}
		admin := fmt.Sprint("-admin-port=", ports[0])
		seed := newSeed(t)
		c := newTestCluster(t, most, "-drain-delay="+rollingDrain.String())
		u := upgrade{testCluster: c, balanced: c.balanced(), rng: rand.New(rand.NewPCG(seed, seed))}
		all := c.Nodes
		for i, d := range all {
			if i < founders {
				d.Binary = released
				d.Flags = append(d.Flags, fmt.Sprint("-partitions=", elasticPartitions), "-initialCluster="+strings.Join([]string{c.entry(0), c.entry(1), c.entry(2)}, ","))
			} else {
				d.Flags = append(d.Flags, "-add", admin, "-initialCluster="+c.entry(0)+","+c.entry(i))
			}
		}
		use := func(n int) { u.Cluster = &harness.Cluster{Nodes: all[:n]} }
		use(founders)
		u.start(nil)
		for range eraBalanced {
			rng := rand.New(rand.NewPCG(u.rng.Uint64(), 0))
			u.owners = append(u.owners, harness.NewLedgerClient([]harness.Server{u.balanced}, fmt.Sprintf("owned/%d/", len(u.owners)), mixedKeys, harness.RequestPatience, rng, u.told))
		}
		complete := func(i int) { // waits until the i-th node has its share of partitions and none are moving
			u.awaitShare(t, i, func(m node.Member) bool { return m.Ready && m.Partitions >= elasticPartitions*3/len(u.Nodes) })
		}
		for i := range founders {
			all[i].Flags = append(all[i].Flags, admin)
			u.stage("upgrade of "+harness.NodeName(i), func() { u.replace(i, binary) })
		}
		for i := founders; i < most; i++ {
			use(i + 1)
			u.stage(harness.NodeName(i)+" joins", func() {
				u.node(i).start()
				complete(i)
			})
		}
		for i, d := range all {
			u.stage("successor of "+harness.NodeName(i), func() {
				u.node(i).stop()
				if err := os.RemoveAll(d.DataPath); err != nil {
					t.Fatal(err)
				}
				if i < founders {
					d.Flags = append(d.Flags, "-add")
				}
				u.node(i).start()
				complete(i)
			})
		}
		u.stage("rolling restart", func() {
			for i := range all {
				u.node(i).stop()
				u.node(i).start()
			}
		})
		for i := most - 1; i >= founders; i-- {
			use(i)
			u.stage(harness.NodeName(i)+" leaves", func() { testCluster{&harness.Cluster{Nodes: all}, t}.remove(t, i, admin) })
		}
		t.Logf("%d requests, %d failed", u.requests.Load(), u.failed.Load())
	})
}
