package cluster_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// Each partition has three copies, and two of the five nodes are lost at once. Some partitions are left with a single
// copy, so the operator must accept a possible loss of data.
func TestLostNodesAreForgottenOnlyIfPeopleAcceptTheLoss(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 5)
	if _, err := nodes[0].instance.Forget(t.Context(), []string{"node_5"}, true); err == nil {
		t.Error("a node that is alive was forgotten; want an error")
	}
	nodes[3].stop()
	nodes[4].stop()
	forget := func(name string, confirmed bool) (loss ring.Loss) {
		t.Helper()
		poll.UntilTrue(t, waitTimeout, name+" can be forgotten", func() (done bool) { // the node's lease may not have expired yet
			var err error
			loss, err = nodes[0].instance.Forget(t.Context(), []string{name}, confirmed)
			return err == nil
		})
		return loss
	}
	if loss := forget("node_4", false); !loss.None() {
		t.Errorf("forgetting one node reports the loss %v; want none", loss)
	}
	forget("node_4", true)
	onBoth := func(s ring.Set) bool { return s.Holds(nodes[3].self.Node) && s.Holds(nodes[4].self.Node) }
	both := 0
	for _, s := range nodes[0].storedView.Table.Sets {
		if onBoth(s) {
			both++
		}
	}
	if loss := forget("node_5", false); both == 0 || len(loss.Behind) != both || len(loss.Gone) != 0 {
		t.Errorf("%d partitions were on both nodes, and the loss is %v; want exactly those reported as Behind", both, loss)
	}
	if loss := forget("node_5", true); !strings.Contains(loss.String(), "which may lack the newest writes") {
		t.Errorf("the loss is described as: %v; want a warning about the newest writes", loss)
	}
	poll.UntilTrue(t, waitTimeout, "node_3 knows that two nodes are gone", func() bool {
		v, _ := nodes[2].lastView()
		return len(v.Members) == 3 && slices.Equal(v.Former, []string{"node_4", "node_5"}) && !slices.ContainsFunc(v.Table.Sets, onBoth)
	})
	nodes[4].mustStart()
	nodes[4].run()
	var refusal *cluster.RefusalError
	if err := <-nodes[4].done; !errors.As(err, &refusal) || !refusal.Removed {
		t.Errorf("Run of a forgotten node returned %v; want a refusal with Removed set", err)
	}
	nodes[4].cancel = nil
}

// A new node may join under the name of an existing node. It replaces the old node only if the old node is dead and the
// remaining nodes still have all keys.
func TestOnlyADeadNodeIsReplaced(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 5)
	// start starts a successor with an empty directory and ports of its own.
	start := func(predecessor *node) *node {
		t.Helper()
		ports := freePorts(t, predecessor.host, 2)
		n := &node{t: t, name: predecessor.name, host: predecessor.host, config: predecessor.config, directory: strings.Repeat("f", 32)}
		n.config.Join, n.config.ClientPort, n.config.PeerPort, n.config.Dir = true, ports[0], ports[1], t.TempDir()
		n.config.OnViewChange, n.config.Events, n.config.Wanted = nil, cluster.Events{}, cluster.Settings{}
		n.config.Initial = slices.Clone(predecessor.config.Initial)
		for i := range n.config.Initial {
			if n.config.Initial[i].Name == n.name {
				n.config.Initial[i].Port = ports[1]
			}
		}
		n.mustStart()
		t.Cleanup(n.stop)
		return n
	}

	replaced := nodes[3].self.Node
	successor, formed := start(nodes[3]), make(chan error, 1)
	go func() { formed <- successor.form(t.Context()) }()
	poll.UntilTrue(t, waitTimeout, "the successor waits", func() bool {
		select {
		case err := <-formed:
			t.Fatalf("a node that is alive was replaced: %v", err)
		default:
		}
		return strings.Contains(successor.instance.Waiting(), "waiting for the previous node named node_4 to stop")
	})
	nodes[3].stop()
	if err := <-formed; err != nil {
		t.Fatal(err)
	}
	if got := successor.self.Node; got == replaced || !slices.Contains(successor.storedView.Expelled, replaced) {
		t.Errorf("the successor has the number %v; want a new number, and the old number %v among the expelled nodes %v", got, replaced, successor.storedView.Expelled)
	}
	if got, want := successor.storedView.NameOf(replaced), "the former "+successor.self.Name; got != want {
		t.Errorf("the predecessor is called %q, want %q", got, want)
	}

	nodes[4].stop() // some partitions were on both node_4 and node_5, and have not moved since
	if err := start(nodes[4]).form(t.Context()); err == nil || !strings.Contains(err.Error(), "node_5 cannot be replaced yet") {
		t.Errorf("replacing node_5 returned %v; want a refusal, because data could be lost", err)
	}
}
