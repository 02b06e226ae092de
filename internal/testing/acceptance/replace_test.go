package acceptance

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// testNodesAreReplacedAndRemoved deletes a node's data directory and replaces the node with an empty one of the same
// name. Then a fourth node joins, and nodes are removed until only the first is left. Clients read and write
// throughout. No request may fail, no key may be lost, and etcd must always have enough voters. No node's
// status may contradict what its clients get.
func testNodesAreReplacedAndRemoved(t *testing.T) {
	t.Parallel()
	adminFlag := rig.AdminFlag(t, 4)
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
	c.putColdKeys(t)
	load := c.traffic(t, func(i int) bool { return i == 0 })
	finishWatch := c.watchVerdicts(t)

	c.replaceDisk(t, 2)
	c.awaitRebalanced(t, 2, func(m apitypes.Member) bool { return m.Partitions == 32 })
	c.awaitVoters(3)

	if err := c.Nodes[3].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.awaitRebalanced(t, 3, func(m apitypes.Member) bool { return m.Partitions == 24 })
	load.add(harness.NewClient(c.startBalancer(), 2*outageClients), 2*outageClients)
	c.remove(t, 1, adminFlag)
	poll.Until(t, drainTimeout, func() error { return c.checkVoters(t, 0, 2, 3) })
	c.remove(t, 3, adminFlag)
	c.remove(t, 2, adminFlag)
	poll.Until(t, drainTimeout, func() error { return c.checkVoters(t, 0) })

	finishWatch()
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
	c.requireColdKeys(t, 0)
}

// TestSystemPausedReplacementCountsAsMissing replaces a disk while moves are paused, so the new node stays empty. Then
// one more node fails. With real amounts of data, these states last long even without a pause.
func TestSystemPausedReplacementCountsAsMissing(t *testing.T) {
	t.Parallel()
	adminFlag := rig.AdminFlag(t, 3)
	c := startTestCluster(t, 3, "-partitions=16", adminFlag)
	command := func(name string) {
		t.Helper()
		poll.Until(t, drainTimeout, func() error { // etcd may still be electing a leader
			if out, err := exec.CommandContext(t.Context(), binary, name, adminFlag, c.portFlag()).CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w: %s", name, err, out)
			}
			return nil
		})
	}
	c.putColdKeys(t)
	command("pause")
	c.replaceDisk(t, 2)
	wantCopiesMissing(t, c.awaitVerdicts(t, harness.ServedAgreed, 0, 1, 2))

	c.Nodes[1].Kill()
	c.awaitVerdicts(t, harness.OutageAgreed, 0, 2)

	c.launch(1)
	command("resume")
	c.awaitAllCopies(t)
	if keys := c.storedKeys(t, 2); keys < drainKeys {
		t.Errorf("no copy is reported missing, but the new node has %d of %d keys", keys, drainKeys)
	}
}

// TestSystemRestartInMidFillStillShowsMissingCopies restarts a replacement that has only some of its keys. The new
// process must not take those for all.
func TestSystemRestartInMidFillStillShowsMissingCopies(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-partitions=16")
	c.putColdKeys(t)
	const slowRepair = "-repair-rate=16KiB" // four keys a second
	c.replaceDisk(t, 2, slowRepair)
	poll.Until(t, drainTimeout, func() error {
		if keys := c.storedKeys(t, 2); keys < drainKeys/40 {
			return fmt.Errorf("the new node has only %d keys", keys)
		}
		return nil
	})
	restart := func() {
		t.Helper()
		c.Nodes[2].Kill()
		if err := c.Nodes[2].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	restart()
	verdicts := c.awaitVerdicts(t, harness.ServedAgreed, 0, 1, 2)
	if keys := c.storedKeys(t, 2); keys >= drainKeys {
		t.Fatalf("the new node has all %d keys already; this test needs a slower repair", keys)
	}
	wantCopiesMissing(t, verdicts)

	c.Nodes[2].Flags = slices.DeleteFunc(c.Nodes[2].Flags, func(flag string) bool { return flag == slowRepair })
	restart()
	c.awaitAllCopies(t)
	if keys := c.storedKeys(t, 2); keys < drainKeys {
		t.Errorf("no copy is reported missing, but the new node has %d of %d keys", keys, drainKeys)
	}
}

// requireColdKeys fails the test unless the i-th node serves all keys of putColdKeys.
func (c testCluster) requireColdKeys(t *testing.T, i int) {
	t.Helper()
	client := c.client(i, 1)
	for k := range drainKeys {
		if got, err := client.Get(t.Context(), fmt.Sprint("cold/", k)); err != nil || string(got.Body) != fmt.Sprint("value ", k) {
			t.Fatalf("cold/%d at %s: %q, %v", k, harness.NodeName(i), got.Body, err)
		}
	}
}

// putColdKeys writes drainKeys keys through the first node.
func (c testCluster) putColdKeys(t *testing.T) {
	t.Helper()
	client := c.client(0, 1)
	for i := range drainKeys {
		if _, err := client.Put(t.Context(), fmt.Sprint("cold/", i), fmt.Sprint("value ", i)); err != nil {
			t.Fatal(err)
		}
	}
}

// replaceDisk kills the i-th node, and starts it again with an empty directory, -add and the given flags.
func (c testCluster) replaceDisk(t *testing.T, i int, flags ...string) {
	t.Helper()
	lost := c.Nodes[i]
	lost.Kill()
	if err := os.RemoveAll(lost.DataPath); err != nil {
		t.Fatal(err)
	}
	lost.Flags = append(append(lost.Flags, "-add"), flags...)
	if err := lost.Start(t.Context()); err != nil {
		t.Fatal(err)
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
	var s apitypes.Status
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
