package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// checkRefused checks that err is a RefusalError whose text is a single line containing want.
func checkRefused(t *testing.T, err error, want string) {
	t.Helper()
	var refusal *cluster.RefusalError
	if !errors.As(err, &refusal) || !strings.Contains(refusal.Reason, want) || strings.Contains(refusal.Reason, "\n") {
		t.Errorf("refusal is %v, want one line with %q", err, want)
	}
}

// wipe stops the node and empties its data directory.
func (n *node) wipe() {
	n.t.Helper()
	n.stop()
	if err := os.RemoveAll(n.config.Dir); err != nil {
		n.t.Fatal(err)
	}
	n.storedView, n.self, n.starts, n.directory = nil, cluster.Member{}, 0, strings.Repeat("f", 32)
}

func TestWipedNodeIsRefused(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name  string
		index int
	}{{"voter", 0}, {"non-voter", 3}} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, 4)
			w := nodes[tc.index]
			w.wipe()
			w.mustStart()
			checkRefused(t, w.form(t.Context()), w.name+" is registered with a different data directory")
			if w.starts = 1; tc.index == 0 && w.instance.Status().IsVoter {
				t.Error("the wiped node started its etcd; want it refused first")
			}
		})
	}
}

func TestWipedVoterIsRefusedBeforeItVotes(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	for _, n := range nodes {
		n.stop()
	}
	w := nodes[0]
	w.wipe()
	w.mustStart()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- w.form(ctx) }()
	poll.UntilTrue(t, waitTimeout, "the wiped node waits for the others", func() bool {
		return strings.Contains(w.instance.Waiting(), "node_2 (") && strings.Contains(w.instance.Waiting(), "node_3 (")
	})
	if _, err := os.Stat(w.config.Dir); err == nil {
		t.Error("the wiped node started its etcd before any other voter had answered")
	}
	nodes[1].restart() // node_2 has no quorum, but knows the cluster's members
	checkRefused(t, <-done, "node_1 is registered with a different data directory")
	cancel()
}

func TestNodeWithForeignDirectoryIsRefusedByEtcd(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	w := nodes[0]
	w.stop()
	w.directory = strings.Repeat("f", 32) // keep etcd's files, but give the data directory a different ID
	w.storedView, w.self = nil, cluster.Member{}
	w.mustStart()
	checkRefused(t, w.form(t.Context()), "node_1 is registered with a different data directory")
}

func TestOlderCopyOfDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 1)
	nodes[0].stop()
	nodes[0].restart()
	waitConnected(t, nodes...)
	nodes[0].stop()
	nodes[0].starts = 0
	nodes[0].restart()
	poll.UntilTrue(t, waitTimeout, "Run ends", func() bool { return len(nodes[0].done) == 1 })
	checkRefused(t, <-nodes[0].done, "is an older copy")
	nodes[0].cancel()
	nodes[0].cancel = nil
}

func TestOtherFlagsAreRefused(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, 4)
	nodes[3].config.Wanted.Partitions = 32
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 3)
	for _, n := range nodes {
		n.mustStart()
	}
	for _, n := range nodes[:3] {
		go func() { done <- n.form(ctx) }()
	}
	waitsForNode4 := func() bool { return nodes[0].instance.Waiting() == "waiting for node_4 to register" }
	poll.UntilTrue(t, waitTimeout, "the others have agreed", waitsForNode4) // or else node_4's proposal may come first
	checkRefused(t, nodes[3].form(ctx), "-partitions is 32 here, but 16 in the cluster")
	poll.UntilTrue(t, waitTimeout, "node_1 still waits for node_4 only", waitsForNode4)
	nodes[3].config.Wanted.Partitions = 16 // the operator corrects the flag and starts the node again
	nodes[3].stop()
	nodes[3].mustStart()
	if err := nodes[3].form(ctx); err != nil {
		t.Error(err)
	}
	for range 3 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	nodes[3].stop()
	nodes[3].config.Wanted.Replicas = 2
	checkRefused(t, nodes[3].start(), "-replicas is 2 here, but 3 in the cluster")
	cancel()
}

func TestImpossibleSettingsCanBeCorrectedBeforeBootstrap(t *testing.T) {
	t.Parallel()
	for _, wanted := range []cluster.Settings{{Partitions: 1 << 17, Replicas: 3}, {Partitions: 16, Replicas: 8}} {
		n := newNodes(t, 1)[0]
		n.config.Wanted.Partitions, n.config.Wanted.Replicas = wanted.Partitions, wanted.Replicas
		checkRefused(t, n.start(), "use ")
	}
	nodes := newNodes(t, 4)
	done := make(chan error, 4)
	for _, n := range nodes[:3] {
		n.mustStart()
		go func() { done <- n.form(t.Context()) }()
	}
	poll.UntilTrue(t, waitTimeout, "node_1 waits for node_4 only", func() bool { return nodes[0].instance.Waiting() == "waiting for node_4 to register" })
	// An earlier release could propose these invalid settings, because it did not validate them.
	proposed := `{"cluster":"c","hash_seed":1,"partitions":131072,"replicas":3,"max_voters":5}`
	if _, err := etcdClient(t, nodes[:3]).Put(t.Context(), "/estorajed/agreed/settings", proposed); err != nil {
		t.Fatal(err)
	}
	nodes[3].mustStart()
	go func() { done <- nodes[3].form(t.Context()) }()
	for range nodes {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestDifferingInitialClusterListsAreReported(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, 3)
	without := func(list []cluster.Initial, name string) (rest []cluster.Initial) {
		for _, i := range list {
			if i.Name != name {
				rest = append(rest, i)
			}
		}
		return rest
	}
	full := nodes[1].config.Initial
	nodes[1].config.Initial = without(full, "node_3")
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 3)
	begin := func(n *node) {
		n.mustStart()
		go func() { done <- n.form(ctx) }()
	}
	for _, n := range nodes {
		begin(n)
	}
	poll.UntilTrue(t, waitTimeout, "node_1 says what is wrong with node_2", func() bool {
		return strings.Contains(nodes[0].instance.Waiting(), "node_2 (") && strings.Contains(nodes[0].instance.Waiting(), "started with a different -initialCluster (it lacks node_3=")
	})
	poll.UntilTrue(t, waitTimeout, "node_2 says what is wrong with node_1", func() bool {
		return strings.Contains(nodes[1].instance.Waiting(), "node_1 (") && strings.Contains(nodes[1].instance.Waiting(), "started with a different -initialCluster (it has node_3=")
	})
	cancel()
	for range 3 {
		<-done
	}
	for _, n := range nodes {
		n.stop()
	}
}

func TestNodeMissingFromAllListsIsRefused(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	extra := newNodes(t, 1)[0]
	extra.name, extra.config.Name = "node_9", "node_9"
	extra.config.Initial = append(nodes[0].config.Initial, cluster.Initial{Name: "node_9", Host: extra.host, Port: extra.config.PeerPort})
	extra.mustStart()
	checkRefused(t, extra.form(t.Context()), "-initialCluster is not the list that this cluster was created with (it has node_9)")
}

func TestStartRefusesContradictoryFlags(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name   string
		change func(*cluster.Config)
		want   string
	}{
		{"the node is missing from its own list", func(c *cluster.Config) { c.Initial = []cluster.Initial{{Name: "b", Host: "h", Port: 1}} }, `-initialCluster does not name this node, "node_1"`},
		{"conflicting etcd peer ports", func(c *cluster.Config) {
			c.Initial = []cluster.Initial{{Name: "node_1", Host: "h", Port: 1}}
		}, "-initialCluster gives node_1 the port 1, but -etcd-peer-port is"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := newNodes(t, 1)[0]
			tc.change(&n.config)
			checkRefused(t, n.start(), tc.want)
		})
	}
}

func TestErrorNamesBusyPort(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		flag string
		port func(*cluster.Config) int
	}{
		{"-etcd-peer-port", func(c *cluster.Config) int { return c.PeerPort }},
		{"-etcd-client-port", func(c *cluster.Config) int { return c.ClientPort }},
	} {
		t.Run(tc.flag, func(t *testing.T) {
			n := newNodes(t, 1)[0]
			port := tc.port(&n.config)
			l, err := net.Listen("tcp", net.JoinHostPort(n.host, strconv.Itoa(port)))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			err = n.start()
			if want := fmt.Sprintf("%s %d is in use on 127.0.0.1 by ", tc.flag, port); err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("error is %v, want %s", err, want)
			}
		})
	}
}

func TestSingleNodeKeepsItsNumberAndCluster(t *testing.T) {
	t.Parallel()
	n := newNodes(t, 1)[0]
	n.self.Node = 1
	n.mustStart()
	if err := n.form(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n.self.Node != 1 || n.storedView.Settings != n.config.Wanted {
		t.Errorf("the node became %v of cluster %s; want it to keep its number and settings", n.self.Node, n.storedView.Settings.Cluster)
	}
}

func TestSingleNodeCannotJoinOtherCluster(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, 4)
	nodes[3].self.Node = 1
	for _, n := range nodes {
		n.mustStart()
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 3)
	for _, n := range nodes[:3] {
		go func() { done <- n.form(ctx) }()
	}
	poll.UntilTrue(t, waitTimeout, "node_1 waits for node_4 only", func() bool { return nodes[0].instance.Waiting() == "waiting for node_4 to register" })
	checkRefused(t, nodes[3].form(ctx), "the data directory of node_4 belongs to the cluster")
	cancel()
	for range 3 {
		<-done
	}
}
