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
	admin := fmt.Sprint("-admin-port=", ports[0])
	c := newTestCluster(t, 4, "-drain-delay="+rollingDrain.String())
	founders := strings.Join([]string{c.entry(0), c.entry(1), c.entry(2)}, ",")
	for i, d := range c.Nodes {
		d.Flags = append(d.Flags, admin)
		if i < 3 {
			d.Flags = append(d.Flags, "-partitions=32", "-initialCluster="+founders)
		} else {
			d.Flags = append(d.Flags, "-add", "-initialCluster="+c.entry(0)+","+c.entry(i))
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
	at := c.client(0, 1)
	for i := range drainKeys {
		if _, err := at.Put(t.Context(), fmt.Sprint("cold/", i), fmt.Sprint("value ", i)); err != nil {
			t.Fatal(err)
		}
	}
	l := c.traffic(t, func(i int) bool { return i == 0 })

	lost := c.Nodes[2]
	lost.Kill()
	if err := os.RemoveAll(lost.DataPath); err != nil {
		t.Fatal(err)
	}
	lost.Flags = append(lost.Flags, "-add")
	if err := lost.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.awaitShare(t, 2, func(m node.Member) bool { return m.Partitions == 32 })
	c.hasVoters(3)

	if err := c.Nodes[3].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.awaitShare(t, 3, func(m node.Member) bool { return m.Partitions == 24 })
	l.add(harness.NewClient(c.balanced(), 2*outageClients), 2*outageClients)
	c.remove(t, 1, admin)
	eventually(t, drainPatience, func() error { return c.votes(t, 0, 2, 3) })
	c.remove(t, 3, admin)
	c.remove(t, 2, admin)
	eventually(t, drainPatience, func() error { return c.votes(t, 0) })

	requests := l.end()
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
		if got, err := at.Do(t.Context(), http.MethodGet, fmt.Sprint("cold/", k), nil); err != nil || string(got.Body) != fmt.Sprint("value ", k) {
			t.Fatalf("cold/%d: %q, %v", k, got.Body, err)
		}
	}
}

// remove removes the i-th node and waits until its process has exited.
func (c testCluster) remove(t *testing.T, i int, admin string) {
	t.Helper()
	name := harness.NodeName(i)
	if said, err := exec.CommandContext(t.Context(), binary, "remove", name, admin, "-host="+c.Nodes[i].Host, c.port()).CombinedOutput(); err != nil {
		t.Fatalf("remove %s: %v: %s", name, err, said)
	}
	ctx, cancel := context.WithTimeout(t.Context(), drainPatience)
	defer cancel()
	if code, err := c.Nodes[i].Wait(ctx); err != nil || code != 3 {
		t.Fatalf("%s exited with code %d, %v; want 3", name, code, err)
	}
	if tail := c.Nodes[i].LogTail(); !strings.Contains(tail, name+" was removed from the cluster") {
		t.Errorf("the log of %s does not report its removal: %s", name, tail)
	}
}

// votes returns an error unless the first node reports exactly the given nodes as etcd voters, all healthy.
func (c testCluster) votes(t *testing.T, want ...int) error {
	var s node.Status
	if err := c.ask(t.Context(), 0, "_cluster_status", &s); err != nil {
		return err
	}
	var now, names []string
	for _, v := range s.Etcd.Voters {
		if v.Healthy {
			now = append(now, v.Name)
		}
	}
	for _, i := range want {
		names = append(names, harness.NodeName(i))
	}
	if fmt.Sprint(now) != fmt.Sprint(names) || len(now) != len(s.Etcd.Voters) {
		return fmt.Errorf("the voters are %+v, want %v", s.Etcd.Voters, names)
	}
	return nil
}
