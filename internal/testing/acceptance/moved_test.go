package acceptance

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// listPresentAddresses gives all nodes an -initialCluster with the addresses that they have now.
func (c testCluster) listPresentAddresses() {
	var list []string
	for i, d := range c.Nodes {
		list = append(list, fmt.Sprintf("%s=http://%s:%d", harness.NodeName(i), d.Host, d.Ports.EtcdPeer))
	}
	for _, d := range c.Nodes {
		d.Flags = append(d.Flags, "-initialCluster="+strings.Join(list, ","))
	}
}

// awaitReadyText waits until the i-th node's /_ready contains the text, or until it does not.
func (c testCluster) awaitReadyText(i int, text string, present bool) {
	c.t.Helper()
	poll.Until(c.t, formTimeout, func() error {
		got, err := c.client(i, 1).Do(c.t.Context(), http.MethodGet, "_ready", nil)
		if err == nil && strings.Contains(string(got.Body), text) != present {
			err = fmt.Errorf("/_ready of %s is %s; want it to contain %q: %v", harness.NodeName(i), got.Body, text, present)
		}
		return err
	})
}

// awaitValue waits until every node reads the value that the tests of this file have written.
func (c testCluster) awaitValue() {
	c.t.Helper()
	for i := range c.Nodes {
		poll.Until(c.t, formTimeout, func() error {
			got, err := c.client(i, 1).Get(c.t.Context(), "key")
			if err == nil && string(got.Body) != "value" {
				err = fmt.Errorf("%s answers %v", harness.NodeName(i), got)
			}
			return err
		})
	}
}

func TestSystemNodesComeBackWithAnyAddresses(t *testing.T) {
	t.Parallel()
	hosts := harness.Hosts(6)
	c := newTestCluster(t, len(hosts), "-partitions=16")
	c.Nodes = c.Nodes[:3]
	c.listPresentAddresses()
	c.start(nil)
	requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), "key", "value"))
	moveTo := func(indexes ...int) {
		c.Kill()
		for i, d := range c.Nodes {
			d.Host = hosts[indexes[i]]
		}
	}
	restart := func(what string) {
		t.Log(what)
		c.start(nil)
		c.awaitValue()
		c.awaitVoters(3)
		for i := range c.Nodes {
			c.awaitReadyText(i, "etcd", false)
		}
	}
	moveTo(0, 3, 4)
	restart("a majority has moved, and the list is outdated")
	moveTo(3, 4, 0)
	restart("the nodes have each other's addresses, and the list is outdated")

	moveTo(5, 1, 2)
	for i, d := range c.Nodes {
		ports, err := harness.FreePorts(d.Host)
		if err != nil {
			t.Fatal(err)
		}
		if d.Ports = ports; i == 0 {
			d.Flags = append(d.Flags, "-initialCluster="+fmt.Sprintf("node_1=http://%s:%d", d.Host, ports.EtcdPeer))
		}
	}
	c.launch(0)
	c.awaitReadyText(0, "list the present addresses of all nodes in -initialCluster", true)
	c.Nodes[0].Kill()
	c.listPresentAddresses()
	restart("all hosts and ports are new, and listed")
}

func TestSingleNodeGrowsAfterItsHostChanged(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	first, spareHost := c.Nodes[0], c.Nodes[2].Host
	c.Nodes = c.Nodes[:2]
	first.Flags = []string{"-name=node_1", "-partitions=16", "-drain-delay=0s"}
	c.node(0).start()
	requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), "key", "value"))
	first.Kill()
	first.Host = spareHost
	c.node(0).start()
	c.listPresentAddresses()
	c.Nodes[1].Flags = append(c.Nodes[1].Flags, "-add")
	c.node(1).start()
	c.awaitValue()
}

func TestSystemCloneDoesNotTakeOver(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 4, "-partitions=16")
	clone := c.node(3)
	c.Nodes = c.Nodes[:3]
	c.listPresentAddresses()
	c.start(nil)
	requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), "key", "value"))
	original := c.Nodes[2]
	clone.DataPath, clone.Flags = c.snapshotDataDir(2), slices.Clone(original.Flags)
	if err := checkRefusesToStart(clone, []string{"node_3 is already running", "it answers at", "clone"}); err != nil {
		t.Error(err)
	}
	c.awaitValue()

	// The original moves. The clone now finds nobody at the old address, but the other nodes know better.
	original.Kill()
	clone.Host, original.Host = original.Host, clone.Host
	c.node(2).start()
	c.awaitValue()
	for i := range 2 { // they know better only once they have connected to it, and a read does not need that
		poll.Until(t, formTimeout, func() error { return c.checkSeesAllNodes(t, i) })
	}
	if err := checkRefusesToStart(clone, nil); err != nil {
		t.Error(err)
	}
	// The clone is also a start behind by now. A peer that still calls the old address tells it that first.
	if log := clone.Log(); !strings.Contains(log, "is connected to it), so this data directory is a clone") && !strings.Contains(log, "start number 2 was already seen") {
		t.Error("the clone does not say why it was refused")
	}
	c.awaitValue()
}

func TestNodeWithoutTokensMayNotJoin(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	makeToken(t, file, "shop", "-read=")
	c := newTestCluster(t, 2)
	first, second := c.Nodes[0], c.Nodes[1]
	first.Flags = append(first.Flags, "-partitions=16", "-initialCluster="+c.initialClusterEntry(0), "-token-file="+file)
	second.Flags = append(second.Flags, "-add")
	c.node(0).start()
	if err := checkRefusesToStart(c.node(1), []string{"may not join", "a token at node_1", "-token-file"}); err != nil {
		t.Fatal(err)
	}
	const gap = "reach all keys without at node_2"
	without := second.Flags
	with := append(slices.Clone(without), "-token-file="+file)
	for i, flags := range [][]string{with, without, with} { // a member may switch tokens off and on
		second.Flags = flags
		c.node(1).start()
		c.awaitReadyText(0, gap, i == 1)
		second.Kill()
	}
}
