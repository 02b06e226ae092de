package node

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/store/datadir"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// threeNodeConfigs configures a cluster of three nodes in this process, each with an address of its own.
func threeNodeConfigs(t *testing.T) (configs []func() Config) {
	var initial []cluster.Initial
	for i := range 3 {
		host := fmt.Sprintf("127.0.0.%d", i+1)
		initial = append(initial, cluster.Initial{Name: fmt.Sprintf("n%d", i+1), Host: host, Port: freePort(t, host)})
	}
	for _, self := range initial {
		dir := filepath.Join(t.TempDir(), self.Name)
		port, peerPort, clientPort := freePort(t, self.Host), freePort(t, self.Host), freePort(t, self.Host)
		configs = append(configs, func() Config {
			c := config(t, dir)
			c.Settings.Name, c.Host, c.Bind, c.InitialCluster = self.Name, self.Host, self.Host, initial
			c.Port, c.PeerPort, c.EtcdClientPort, c.EtcdPeerPort = port, peerPort, clientPort, self.Port
			return c
		})
	}
	return configs
}

// startThreeNodes starts three nodes and waits until all are ready.
func startThreeNodes(t *testing.T) (configs []func() Config, nodes []*testNode) {
	t.Helper()
	configs = threeNodeConfigs(t)
	for _, c := range configs {
		nodes = append(nodes, startNode(t, c()))
	}
	for _, n := range nodes {
		n.waitReady()
	}
	return configs, nodes
}

// answerTimeout outlasts a request that times out (5 s), and a repeated round of repair (9 s).
const answerTimeout = 30 * time.Second

// awaitAnswer waits until the node answers a GET of path with this status, and a body that contains the text.
func (s *testNode) awaitAnswer(path string, status int, want string) {
	s.t.Helper()
	poll.Until(s.t, answerTimeout, func() error {
		if got, text := s.call("GET", path, ""); got != status || !strings.Contains(text, want) {
			return fmt.Errorf("%s: %d %q, want %d %q", path, got, text, status, want)
		}
		return nil
	})
}

// waitForDiscovery waits until the node lists exactly the given nodes as serving the API. The list can lag, because
// nodes announce their state in heartbeats.
func (s *testNode) waitForDiscovery(nodes ...*testNode) {
	s.t.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, n.Address())
	}
	slices.Sort(want)
	poll.Until(s.t, answerTimeout, func() error {
		_, plain := s.call("GET", "/_nodes_discovery_plain", "")
		if got := slices.Sorted(strings.FieldsSeq(plain)); !slices.Equal(got, want) {
			return fmt.Errorf("discovery lists %q, want %q", got, want)
		}
		return nil
	})
}

func TestThreeNodesFormOneStore(t *testing.T) {
	configs := threeNodeConfigs(t)
	first := startNode(t, configs[2]())
	first.awaitAnswer("/_ready", 503, "waiting")
	first.expect("GET", "/k", "", 503, "nothing was begun")
	first.expect("GET", "/_health", "", 200, "")
	first.expect("GET", "/metrics", "", 200, `estorajed_ring_impaired_partitions{state="unavailable"} 0`)
	nodes := []*testNode{startNode(t, configs[0]()), startNode(t, configs[1]()), first}
	for _, n := range nodes {
		n.waitReady()
	}
	nodes[2].waitForDiscovery(nodes...)
	nodes[2].awaitAnswer("/metrics", 200, `estorajed_ring_impaired_partitions{state="degraded"} 0`)
	nodes[2].expect("GET", "/metrics", "", 200, `estorajed_ring_expected_partitions{role="primary"} 5.3333`)
	for i, n := range nodes {
		n.expect("PUT", fmt.Sprintf("/k%d", i), fmt.Sprintf("v%d", i), 201, "")
	}
	for _, n := range nodes {
		for i := range nodes {
			n.expect("GET", fmt.Sprintf("/k%d", i), "", 200, fmt.Sprintf("v%d", i))
		}
		n.waitForDiscovery(nodes...)
	}
	if err := nodes[2].stop(); err != nil {
		t.Errorf("the third node ended with %v", err)
	}
	nodes[0].waitForDiscovery(nodes[:2]...)
	nodes[0].expect("PUT", "/k2", "w", 200, "")
	nodes[1].expect("DELETE", "/k1", "", 204, "")
	nodes[0].expect("GET", "/_cluster_status", "", 200, `"state":"down"`)
	nodes[0].expect("GET", "/metrics", "", 200, `estorajed_ring_impaired_partitions{state="degraded"} 16`)
	nodes[2] = startNode(t, configs[2]()).waitReady()
	nodes[2].expect("GET", "/k2", "", 200, "w")
	nodes[2].expect("GET", "/k1", "", 404, "")
	nodes[0].expect("GET", "/k1", "", 404, "")
	for _, n := range nodes { // the digests match once the restarted node has caught up
		n.awaitAnswer("/_cluster_status", 200, `"digest":"`+nodes[0].digest())
	}
}

// digest returns the digest of all data that the node stores, as shown by /_cluster_status.
func (s *testNode) digest() string {
	s.t.Helper()
	_, status := s.call("GET", "/_cluster_status", "")
	_, after, found := strings.Cut(status, `"digest":"`)
	digest, _, closed := strings.Cut(after, `"`)
	if !found || !closed {
		s.t.Fatalf("no digest in %s", status)
	}
	return digest
}

// A rescue from epoch 1 must not replace the table of a node that knows epoch 3. That node may hold the only copies of
// recent writes, and its table is the only proof that the rescue was run on the wrong node.
func TestRescuedTableIsNotTakenFromAPeer(t *testing.T) {
	_, nodes := startThreeNodes(t)
	rescued, survivor := nodes[0], nodes[1]
	survivor.waitForDiscovery(nodes...)
	setEpoch := func(n *testNode, epoch uint64) {
		t.Helper()
		err := n.updateView(func(prev *cluster.View) *cluster.View {
			v := *prev
			v.Table = &ring.Table{Epoch: epoch, Sets: prev.Table.Sets}
			return &v
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	setEpoch(survivor, 3)
	setEpoch(rescued, 1+cluster.RescueGap)
	if err := survivor.fetchTable(1 + cluster.RescueGap); err == nil || survivor.table().Epoch != 3 {
		t.Errorf("the survivor uses epoch %d (error %v); want it to keep epoch 3", survivor.table().Epoch, err)
	}
}

func TestNodeWithoutItsDirectoryIsRefused(t *testing.T) {
	configs, nodes := startThreeNodes(t)
	if err := nodes[1].stop(); err != nil {
		t.Errorf("the second node ended with %v", err)
	}
	empty := configs[1]()
	empty.Directory.Close()
	var err error
	if empty.Directory, err = datadir.Open(filepath.Join(t.TempDir(), "empty")); err != nil {
		t.Fatal(err)
	}
	n, err := Open(t.Context(), empty)
	if err == nil {
		err = n.Run(t.Context())
	}
	if err == nil || !strings.Contains(err.Error(), "n2") || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v, want one line about n2", err)
	}
}

func TestFormedClusterChecksInitialClusterList(t *testing.T) {
	view := func(names ...string) *cluster.View {
		v := &cluster.View{}
		for i, name := range names {
			v.Members = append(v.Members, cluster.Member{Node: ring.NodeID(i + 1), Name: name})
		}
		return v
	}
	for _, tc := range []struct {
		name             string
		view             *cluster.View
		list             string
		wantLen          int    // entries of the list that remain
		wantLog, wantErr string // expected substrings of the log and of the error, respectively
	}{
		{"same list", view("n1", "n2", "n3"), "n1 n2 n3", 3, "", ""},
		{"no list", view("n1", "n2", "n3"), "", 0, "", ""},
		{"longer list", view("n1", "n2", "n3"), "n1 n2 n3 n4", 3, "strangers=n4", ""},
		{"shorter list", view("n1", "n2", "n3"), "n1 n2", 2, "fewer", ""},
		{"one node differs", view("n1", "n2", "n3"), "n1 n2 n4", 2, "strangers=n4", ""},
		{"all other nodes unknown", view("n1", "n2", "n3"), "n1 m2 m3", 3, "", "names m2, m3 instead of this node's peers"},
		{"single node, list names only that node", view("n1"), "n1", 1, "", ""},
		{"single node, list names other nodes", view("n1"), "n1 n2 n3", 3, "", "belongs to a single-node cluster, but -initialCluster names n2, n3"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var log strings.Builder
			n := &Node{config: Config{Directory: &datadir.Dir{Path: "data"}}, identity: &datadir.Identity{Name: "n1"}, logger: hclog.New(&hclog.LoggerOptions{Output: &log})}
			for name := range strings.FieldsSeq(tc.list) {
				n.config.InitialCluster = append(n.config.InitialCluster, cluster.Initial{Name: name})
			}
			err := n.checkInitialCluster(tc.view)
			if (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
				t.Errorf("error is %v, want %q", err, tc.wantErr)
			}
			if (log.Len() == 0) != (tc.wantLog == "") || !strings.Contains(log.String(), tc.wantLog) {
				t.Errorf("the log says %q, want %q", log.String(), tc.wantLog)
			}
			if len(n.config.InitialCluster) != tc.wantLen {
				t.Errorf("the remaining list is %v, want %d entries", n.config.InitialCluster, tc.wantLen)
			}
		})
	}
}
