package acceptance

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

// TestSystemClustersFormInAnyOrder starts clusters of several sizes, launching the nodes in random order. It writes
// through each node and reads everything from each node. Then it stops all nodes, starts them in another order, and
// reads everything again.
func TestSystemClustersFormInAnyOrder(t *testing.T) {
	t.Parallel()
	seed := seeds.First(t)
	for _, n := range []int{1, 2, 3, 5, 7} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, uint64(n)))
			c := newTestCluster(t, n)
			order := rng.Perm(n)
			t.Logf("started in the order %v", order)
			c.start(order)
			values := map[string]string{}
			for i := range n {
				for j := range 10 {
					key := fmt.Sprintf("written/%d/%d", i, j)
					values[key] = "the value of " + key
					requireStatus(t, http.StatusCreated)(c.client(i, 1).Put(t.Context(), key, values[key]))
				}
			}
			requireStatus(t, http.StatusNoContent)(c.client(0, 1).Delete(t.Context(), "written/0/0"))
			delete(values, "written/0/0")
			c.checkValuesOnAllNodes(values, "written/0/0")
			c.awaitVoters(min(n, 5))

			c.stop()
			order = rng.Perm(n)
			t.Logf("started again in the order %v", order)
			c.start(order)
			c.checkValuesOnAllNodes(values, "written/0/0")
			status, err := c.status(t.Context(), n-1)
			if err != nil {
				t.Fatal(err)
			}
			if len(status.Members) != n || status.Replicas != min(n, 3) {
				t.Errorf("status shows %d members and %d replicas, want %d and %d", len(status.Members), status.Replicas, n, min(n, 3))
			}
		})
	}
}

// checkValuesOnAllNodes checks that each node returns all values, and 404 for deleted keys.
func (c testCluster) checkValuesOnAllNodes(values map[string]string, deleted ...string) {
	t := c.t.(*testing.T)
	t.Helper()
	for i := range c.Nodes {
		reader := c.client(i, 1)
		for key, value := range values {
			if got := requireStatus(t, http.StatusOK)(reader.Get(t.Context(), key)); string(got.Body) != value {
				t.Errorf("%s reads %s as %q, want %q", harness.NodeName(i), key, got.Body, value)
			}
		}
		for _, key := range deleted {
			requireStatus(t, http.StatusNotFound)(reader.Get(t.Context(), key))
		}
	}
}

// awaitVoters waits until etcd has the given number of voters, all healthy, and exactly one leader.
func (c testCluster) awaitVoters(want int) {
	c.t.Helper()
	poll.Until(c.t, formTimeout, func() error {
		s, err := c.status(c.t.Context(), 0)
		if err != nil {
			return err
		}
		healthy, leaders := 0, 0
		for _, v := range s.Etcd.Voters {
			if v.Healthy {
				healthy++
			}
			if v.Leader {
				leaders++
			}
		}
		if len(s.Etcd.Voters) != want || healthy != want || leaders != 1 || !s.Etcd.HasLeader {
			return fmt.Errorf("etcd of %d nodes: %+v, want %d voters", len(c.Nodes), s.Etcd, want)
		}
		return nil
	})
}

func TestMisconfiguredNodeIsRefused(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), "key", "value"))
	third := c.Nodes[2]
	third.Kill()
	flags, dataPath := third.Flags, third.DataPath
	initial := harness.InitialCluster(harness.Hosts(3), third.Ports)
	wiped := filepath.Join(t.TempDir(), "wiped")

	for _, tc := range []struct {
		name     string
		flags    []string
		dataPath string
		want     []string
	}{
		{"a list that does not name this node", []string{"-name=node_4", "-initialCluster=" + initial}, wiped, []string{"-initialCluster", "node_4"}},
		{"https", []string{"-name=node_3", "-initialCluster=" + strings.ReplaceAll(initial, "http:", "https:")}, wiped, []string{"https://", "estorajed certs"}},
		{"a different number of replicas", append(slices.Clone(flags), "-replicas=2"), dataPath, []string{"-replicas", "2", "3"}},
		{"a different number of partitions", append(slices.Clone(flags), "-partitions=64"), dataPath, []string{"-partitions", "64", "1024"}},
		{"a different number of voters", append(slices.Clone(flags), "-max-voters=1"), dataPath, []string{"-max-voters", "1", "5"}},
		{"a different name", append(slices.Clone(flags), "-name=node_2"), dataPath, []string{"node_2", "node_3"}},
		{"a wiped node with its old flags", flags, wiped, []string{"node_3 is registered with a different data directory", "restore its original directory", "start the node with -add"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			third.Flags, third.DataPath = tc.flags, tc.dataPath
			if err := checkRefusesToStart(testNode{third, t}, tc.want); err != nil {
				t.Error(err)
			}
			if err := os.RemoveAll(wiped); err != nil {
				t.Error(err)
			}
		})
	}
	third.Flags, third.DataPath = flags, dataPath
	c.node(2).start()
	c.checkValuesOnAllNodes(map[string]string{"key": "value"})
}
