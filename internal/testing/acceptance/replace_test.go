package acceptance

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// testNodesAreReplacedAndRemoved deletes a node's data directory and replaces the node with an empty one of the same
// name. Then a fourth node joins, and nodes are removed until only the first is left. Clients read and write
// throughout. No request may fail, no key may be lost, and etcd must always have enough voters.
func testNodesAreReplacedAndRemoved(t *testing.T) {
	t.Parallel()
	ports, err := freeport.Free(1, harness.Hosts(4)...)
	if err != nil {
		t.Fatal(err)
	}
	adminFlag := fmt.Sprint("-admin-port=", ports[0])
	c := newTestCluster(t, 4, "-drain-delay="+rollingDrainDelay.String())
	initialCluster := strings.Join([]string{c.initialClusterEntry(0), c.initialClusterEntry(1), c.initialClusterEntry(2)}, ",")
	for i, d := range c.Nodes {
		d.Flags = append(d.Flags, adminFlag)
		if i < 3 {
			d.Flags = append(d.Flags, "-partitions=32", "-initialCluster="+initialCluster)
		} else {
			d.Flags = append(d.Flags, "-add", "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(i))
		}
	}
	for i := range 3 {
		c.launch(i)
	}
	for i := range 3 {
		if err := c.Nodes[i].AwaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	client := c.client(0, 1)
	for i := range drainKeys {
		if _, err := client.Put(t.Context(), fmt.Sprint("cold/", i), fmt.Sprint("value ", i)); err != nil {
			t.Fatal(err)
		}
	}
	load := c.traffic(t, func(i int) bool { return i == 0 })

	lost := c.Nodes[2]
	lost.Kill()
	if err := os.RemoveAll(lost.DataPath); err != nil {
		t.Fatal(err)
	}
	lost.Flags = append(lost.Flags, "-add")
	if err := lost.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.awaitRebalanced(t, 2, func(m node.Member) bool { return m.Partitions == 32 })
	c.awaitVoters(3)

	if err := c.Nodes[3].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.awaitRebalanced(t, 3, func(m node.Member) bool { return m.Partitions == 24 })
	load.add(harness.NewClient(c.startBalancer(), 2*outageClients), 2*outageClients)
	c.remove(t, 1, adminFlag)
	eventually(t, drainTimeout, func() error { return c.checkVoters(t, 0, 2, 3) })
	c.remove(t, 3, adminFlag)
	c.remove(t, 2, adminFlag)
	eventually(t, drainTimeout, func() error { return c.checkVoters(t, 0) })

	requests := load.stop()
	if err := c.Nodes[0].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.Nodes[0].Start(t.Context()); err != nil { // its -initialCluster still names removed nodes
		t.Fatal(err)
	}
	t.Logf("clients sent %d requests", len(requests))
	for _, r := range requests {
		if r.err != nil {
			t.Errorf("%v", r.err)
		}
	}
	for k := range drainKeys {
		if got, err := client.Do(t.Context(), http.MethodGet, fmt.Sprint("cold/", k), nil); err != nil || string(got.Body) != fmt.Sprint("value ", k) {
			t.Fatalf("cold/%d: %q, %v", k, got.Body, err)
		}
	}
}

// remove removes the i-th node and waits until its process has exited.
func (c testCluster) remove(t *testing.T, i int, adminFlag string) {
	t.Helper()
	name := harness.NodeName(i)
	if out, err := exec.CommandContext(t.Context(), binary, "remove", name, adminFlag, "-host="+c.Nodes[i].Host, c.portFlag()).CombinedOutput(); err != nil {
		t.Fatalf("remove %s: %v: %s", name, err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), drainTimeout)
	defer cancel()
	if code, err := c.Nodes[i].Wait(ctx); err != nil || code != 3 {
		t.Fatalf("%s exited with code %d, %v; want 3", name, code, err)
	}
	if tail := c.Nodes[i].LogTail(); !strings.Contains(tail, name+" was removed from the cluster") {
		t.Errorf("the log of %s does not report its removal: %s", name, tail)
	}
}

// checkVoters returns an error unless the first node reports exactly the given nodes as etcd voters, all healthy.
func (c testCluster) checkVoters(t *testing.T, want ...int) error {
	var s node.Status
	if err := c.getJSON(t.Context(), 0, "_cluster_status", &s); err != nil {
		return err
	}
	var healthy, wantNames []string
	for _, v := range s.Etcd.Voters {
		if v.Healthy {
			healthy = append(healthy, v.Name)
		}
	}
	for _, i := range want {
		wantNames = append(wantNames, harness.NodeName(i))
	}
	if fmt.Sprint(healthy) != fmt.Sprint(wantNames) || len(healthy) != len(s.Etcd.Voters) {
		return fmt.Errorf("the voters are %+v, want %v", s.Etcd.Voters, wantNames)
	}
	return nil
}
