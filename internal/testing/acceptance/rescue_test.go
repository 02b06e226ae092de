package acceptance

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// TestSystemOneDiskIsLeft wipes the disks of two of three nodes. After 'estorajed rescue', the survivor runs alone with
// all keys, and the other two rejoin it.
func TestSystemOneDiskIsLeft(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-partitions=16")
	c.putColdKeys(t)
	poll.Until(t, repairTimeout, c.checkDigestsEqual) // a write needs only two nodes, so the survivor may still lack some
	for _, d := range c.Nodes[1:] {
		d.Kill()
		if err := os.RemoveAll(d.DataPath); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitVerdicts(t, harness.OutageAgreed, 0)
	c.Nodes[0].Kill()
	finishWatch := c.watchVerdicts(t)
	rescue := func(args ...string) (string, int) {
		t.Helper()
		command := exec.CommandContext(t.Context(), binary, append(append([]string{"rescue"}, args...), c.Nodes[0].Args()[1:]...)...)
		out, err := command.CombinedOutput()
		if command.ProcessState == nil {
			t.Fatal(err)
		}
		return string(out), command.ProcessState.ExitCode()
	}
	if out, code := rescue(harness.NodeName(1), "nobody"); code != 2 || !strings.Contains(out, `"nobody" is not another node of this cluster`) {
		t.Errorf("rescue with an unknown node name: exit code %d, output %q; want 2 and a rejection of the name", code, out)
	}
	if out, code := rescue(harness.NodeName(1), harness.NodeName(2)); code != 1 || !strings.Contains(out, "16 partitions keep at most half of their copies") {
		t.Errorf("rescue without -yes: exit code %d, output %q; want 1 and a description of the loss", code, out)
	}
	if out, code := rescue(harness.NodeName(1)); code != 1 || !strings.Contains(out, "no key is lost") {
		t.Errorf("rescue of only one lost node: exit code %d, output %q; want 1 and that no key is lost", code, out)
	}
	if out, code := rescue("-yes", harness.NodeName(1), harness.NodeName(2)); code != 0 {
		t.Fatalf("rescue: exit code %d, want 0: %s", code, out)
	}
	if err := c.Nodes[0].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, d := range c.Nodes[1:] {
		d.Flags = append(d.Flags, "-add")
		if err := d.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.awaitRebalanced(t, i+1, func(m apitypes.Member) bool { return m.Partitions == 16 })
	}
	c.awaitVoters(3)
	finishWatch()
	for i := range c.Nodes {
		for k := range drainKeys {
			if got, err := c.client(i, 1).Do(t.Context(), http.MethodGet, fmt.Sprint("cold/", k), nil); err != nil || string(got.Body) != fmt.Sprint("value ", k) {
				t.Fatalf("cold/%d at %s: %q, %v", k, harness.NodeName(i), got.Body, err)
			}
		}
	}
}

// TestSystemLostNodeOfTwoIsReplaced wipes one node of a two-node cluster. Every key was on both nodes, so the survivor
// has all data. But it has no quorum until the lost node is replaced.
func TestSystemLostNodeOfTwoIsReplaced(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2)
	c.Nodes[0].Flags = append(c.Nodes[0].Flags, "-partitions=16", "-initialCluster="+c.initialClusterEntry(0))
	c.Nodes[1].Flags = append(c.Nodes[1].Flags, "-add", "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(1))
	for _, d := range c.Nodes {
		if err := d.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	holdsAll := func(m apitypes.Member) bool { return m.Partitions == 16 }
	c.awaitRebalanced(t, 1, holdsAll)
	for i := range drainKeys {
		if _, err := c.client(i%2, 1).Put(t.Context(), fmt.Sprint("cold/", i), fmt.Sprint("value ", i)); err != nil {
			t.Fatal(err)
		}
	}
	wipeSecond := func() {
		t.Helper()
		c.Nodes[1].Kill()
		if err := os.RemoveAll(c.Nodes[1].DataPath); err != nil {
			t.Fatal(err)
		}
	}
	join := func() {
		t.Helper()
		if err := c.Nodes[1].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.awaitRebalanced(t, 1, holdsAll)
	}
	finishWatch := c.watchVerdicts(t)
	wipeSecond()
	join()
	wipeSecond()
	c.Nodes[0].Kill() // without a rescue, this node would wait for the lost node at its next start
	command := exec.CommandContext(t.Context(), binary, append([]string{"rescue", "-yes", harness.NodeName(1)}, c.Nodes[0].Args()[1:]...)...)
	if out, err := command.CombinedOutput(); err != nil || !strings.Contains(string(out), "no key is lost") {
		t.Fatalf("%v: %s", err, out)
	}
	if err := c.Nodes[0].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	join()
	finishWatch()
	for i := range c.Nodes {
		for k := range drainKeys {
			if got, err := c.client(i, 1).Do(t.Context(), http.MethodGet, fmt.Sprint("cold/", k), nil); err != nil || string(got.Body) != fmt.Sprint("value ", k) {
				t.Fatalf("cold/%d at %s: %q, %v", k, harness.NodeName(i), got.Body, err)
			}
		}
	}
}

// TestFirstNodeDoesNotServeAnEmptyStore wipes the disk of a node that started alone and was later joined by a second
// node. With its usual flags, the wiped node would create a new, empty store at the same address, and clients would
// find their keys missing. So the node must refuse to start. After a rescue, the second node can continue alone.
func TestFirstNodeDoesNotServeAnEmptyStore(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2)
	first, second := c.Nodes[0], c.Nodes[1]
	first.Flags = append(first.Flags, "-partitions=16", "-initialCluster="+c.initialClusterEntry(0))
	second.Flags = append(second.Flags, "-add", "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(1))
	for _, d := range c.Nodes {
		if err := d.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitRebalanced(t, 1, func(m apitypes.Member) bool { return m.Partitions == 16 })
	if _, err := c.client(0, 1).Put(t.Context(), "key", "value"); err != nil {
		t.Fatal(err)
	}
	first.Kill()
	if err := os.RemoveAll(first.DataPath); err != nil {
		t.Fatal(err)
	}
	if err := checkRefusesToStart(testNode{first, t}, []string{"node_2", "considers it a member", "-add"}); err != nil {
		t.Error(err)
	}

	second.Kill()
	command := exec.CommandContext(t.Context(), binary, append([]string{"rescue", "-yes", harness.NodeName(0)}, second.Args()[1:]...)...)
	if out, err := command.CombinedOutput(); err != nil || !strings.Contains(string(out), "no key is lost") {
		t.Fatalf("%v: %s", err, out)
	}
	if err := second.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, err := c.client(1, 1).Do(t.Context(), http.MethodGet, "key", nil); err != nil || string(got.Body) != "value" {
		t.Errorf("read after the rescue = %q, %v; want \"value\"", got.Body, err)
	}
}

// TestRescueWithoutNamesClearsAnAlarm follows the manual for an alarm that the nodes cannot clear.
func TestRescueWithoutNamesClearsAnAlarm(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 2, "-partitions=16")
	first, second := c.Nodes[0], c.Nodes[1]
	requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), "key", "value"))
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{net.JoinHostPort(first.Host, strconv.Itoa(first.Ports.EtcdClient))}})
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	poll.Until(t, outageTimeout, func() error {
		_, err := pb.NewMaintenanceClient(etcd.ActiveConnection()).Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: 7})
		return err
	})
	c.awaitReadyText(0, "the unknown alarm 7", true)
	rescue := func(want string, succeeds bool, flags ...string) {
		t.Helper()
		if out, err := runEstorajed(slices.Concat([]string{"rescue"}, flags, first.Args()[1:])...); (err == nil) != succeeds || !strings.Contains(out, want) {
			t.Fatalf("rescue %v: %v: %s; want %q", flags, err, out, want)
		}
	}
	c.node(0).stop()
	rescue("stop all nodes first", false, "-yes")
	c.node(1).stop()
	rescue("nothing was changed yet", false)
	rescue("etcd was rebuilt", true, "-yes")
	rescue("etcd was rebuilt", true, "-yes") // it may be repeated
	if err := os.RemoveAll(filepath.Join(second.DataPath, "etcd")); err != nil {
		t.Fatal(err)
	}
	c.start(nil)
	for i := range c.Nodes {
		c.awaitProblem(t, i, "cluster_has_leader", 1)
		if got := requireStatus(t, http.StatusOK)(c.client(i, 1).Get(t.Context(), "key")); string(got.Body) != "value" {
			t.Errorf("%s returned %q", harness.NodeName(i), got.Body)
		}
	}
	c.node(1).awaitEvents("etcd was rebuilt by 'estorajed rescue'$")
}

// TestSystemForgetNamesWhatTwoLostDisksCost kills two of five nodes. Losing either disk alone loses no data, but losing
// both may. 'estorajed forget' must report the combined loss before the user gives up the first node.
func TestSystemForgetNamesWhatTwoLostDisksCost(t *testing.T) {
	t.Parallel()
	adminFlag := rig.AdminFlag(t, 5)
	c := startTestCluster(t, 5, "-partitions=16", adminFlag)
	for _, d := range c.Nodes[3:] {
		d.Kill()
	}
	c.awaitVerdicts(t, harness.OutageAgreed, 0, 1, 2)
	forget := func(name string, want string, flags ...string) {
		t.Helper()
		poll.Until(t, drainTimeout, func() error {
			out, _ := exec.CommandContext(t.Context(), binary, append([]string{"forget", name, adminFlag, c.portFlag()}, flags...)...).CombinedOutput()
			if !regexp.MustCompile(want).Match(out) {
				return fmt.Errorf("forget %s printed %q, want it to contain %q", name, out, want)
			}
			return nil
		})
	}
	forget("node_4", `without node_4: no key is lost; and if the disk of node_5 is gone, too: \d+ partitions keep at most half`)
	forget("node_4", "node_4 is no longer a member", "-yes")
	forget("node_5", "which may lack the newest writes")
	c.awaitVerdicts(t, harness.OutageAgreed, 0, 1, 2)
	forget("node_5", "node_5 is no longer a member", "-yes")
	c.awaitVerdicts(t, harness.ServedAgreed, 0, 1, 2)
}

// Two etcds would make different rings under one epoch.
func TestSystemReplacedEtcdDoesNotRunBesideTheNewOne(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-partitions=16")
	c.awaitVoters(3)
	c.stop()
	rescue := func(i int, flags ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), binary, slices.Concat([]string{"rescue", "-yes"}, flags, c.Nodes[i].Args()[1:])...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	rescue(1) // and then the operator chooses another node
	rescue(0)
	c.launch(0)
	for _, i := range []int{1, 2} {
		c.launch(i)
		if n := c.node(i); n.awaitExit() != 2 || !strings.Contains(n.Log(), "run 'estorajed rescue -rejoin -yes'") {
			t.Fatalf("%s has started with its old etcd:\n%s", harness.NodeName(i), n.LogTail())
		}
		rescue(i, "-rejoin")
		c.node(i).start()
	}
	c.awaitVoters(3)
}
