package acceptance

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// formTimeout is how long nodes may take to form a cluster, on a busy machine.
const formTimeout = time.Minute

// A testCluster is a cluster that fails the test on errors.
type testCluster struct {
	*harness.Cluster
	t testing.TB
}

// portFlag returns the -port flag that points a subcommand at this cluster's API. Without the flag, an unrelated node
// on this machine might answer.
func (c testCluster) portFlag() string { return fmt.Sprint("-port=", c.Nodes[0].Ports.API) }

// initialClusterEntry returns the i-th node's entry for -initialCluster.
func (c testCluster) initialClusterEntry(i int) string {
	return fmt.Sprintf("%s=http://%s:%d", harness.NodeName(i), c.Nodes[i].Host, c.Nodes[i].Ports.EtcdPeer)
}

// newTestCluster configures a cluster of n nodes without starting it.
func newTestCluster(t testing.TB, n int, flags ...string) testCluster {
	t.Helper()
	if err := dependOnSource(); err != nil {
		t.Fatal(err)
	}
	reserveNodes(t, n)
	return testCluster{rig.NewCluster(t, binary, t.TempDir(), n, append([]string{"-drain-delay=0s"}, flags...)...), t}
}

// startTestCluster starts a cluster of n nodes and waits until it is ready.
func startTestCluster(t testing.TB, n int, flags ...string) testCluster {
	t.Helper()
	c := newTestCluster(t, n, flags...)
	c.start(nil)
	return c
}

// start launches all nodes in the given order and waits until they are ready.
func (c testCluster) start(order []int) {
	c.t.Helper()
	rig.StartCluster(c.t, c.Cluster, order...)
}

// launch starts the i-th node and does not wait for it.
func (c testCluster) launch(i int) {
	c.t.Helper()
	if err := c.Nodes[i].Launch(); err != nil {
		c.t.Fatal(err)
	}
}

// stop stops all nodes gracefully.
func (c testCluster) stop() {
	c.t.Helper()
	rig.Within(c.t, stopTimeout, c.Stop)
}

// node returns the i-th node as a testNode.
func (c testCluster) node(i int) testNode { return testNode{c.Nodes[i], c.t} }

// client returns a client of the i-th node.
func (c testCluster) client(i, conns int) harness.Client { return harness.NewClient(c.Nodes[i], conns) }

// clients returns a client of each node.
func (c testCluster) clients(conns int) (list []harness.Client) {
	for _, d := range c.Nodes {
		list = append(list, harness.NewClient(d, conns))
	}
	return list
}

// startBalancer starts Caddy in front of the cluster.
func (c testCluster) startBalancer() *harness.Balancer {
	c.t.Helper()
	return rig.StartBalancer(c.t, c.Addresses())
}

// signal sends a signal to the i-th node. After SIGSTOP it waits until all of the node's threads have stopped.
func (c testCluster) signal(i int, s syscall.Signal) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), outageTimeout)
	defer cancel()
	send := func() error { return c.Nodes[i].Signal(s) }
	if s == syscall.SIGSTOP {
		send = func() error { return c.Nodes[i].Freeze(ctx) }
	}
	if err := send(); err != nil {
		c.t.Fatalf("signal %v to %s: %v", s, harness.NodeName(i), err)
	}
}

// A clusterStatus is the part of /_cluster_status that most tests need. Like placement and repairStatus, it is
// deliberately blind to apitypes: a field that is renamed there breaks clients, so it must break a test.
type clusterStatus struct {
	Cluster  string
	Node     string
	Epoch    uint64
	Replicas int
	Members  []struct {
		Name, Address, State, Reason string
		Ready                        bool
		Start                        uint64
		Partitions, Primary          int
	}
	Etcd struct {
		Voters []struct {
			Name    string
			Healthy bool
			Leader  bool
		}
		HasLeader bool `json:"has_leader"`
	}
}

// status returns the cluster's status as the i-th node reports it.
func (c testCluster) status(ctx context.Context, i int) (s clusterStatus, err error) {
	err = c.getJSON(ctx, i, "_cluster_status", &s)
	return s, err
}

// getJSON sends a GET request to the i-th node and decodes the JSON response.
func (c testCluster) getJSON(ctx context.Context, i int, path string, out any) error {
	got, err := c.client(i, 0).Get(ctx, path)
	if err != nil {
		return err
	}
	if got.Status != http.StatusOK {
		return fmt.Errorf("/%s of %s: %s", path, harness.NodeName(i), got)
	}
	return json.Unmarshal(got.Body, out)
}

// discoveredAddresses returns the addresses that the i-th node lists as serving.
func (c testCluster) discoveredAddresses(ctx context.Context, i int) ([]string, error) {
	got, err := c.client(i, 0).Get(ctx, "_nodes_discovery_plain")
	if err != nil {
		return nil, err
	}
	return strings.Fields(string(got.Body)), nil
}

// A placement is the response of /_nodes/{key}.
type placement struct {
	Partition int
	Epoch     uint64
	Replicas  []struct{ Name, Address string }
}

// holders returns the names of a key's replicas in the order of preference.
func (c testCluster) holders(i int, key string) (names []string) {
	c.t.Helper()
	var p placement
	if err := c.getJSON(context.Background(), i, "_nodes/"+key, &p); err != nil {
		c.t.Fatal(err)
	}
	for _, r := range p.Replicas {
		names = append(names, r.Name)
	}
	return names
}

// nodeWithoutCopy returns the index of the first node that does not hold the key.
func (c testCluster) nodeWithoutCopy(key string) int {
	c.t.Helper()
	holders := c.holders(0, key)
	for i := range c.Nodes {
		if !slices.Contains(holders, harness.NodeName(i)) {
			return i
		}
	}
	c.t.Fatalf("all nodes hold %q", key)
	return 0
}
