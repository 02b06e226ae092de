package cluster_test

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// TestMain runs more tests in parallel than there are processors. This is fine, because the tests mostly wait for an
// election, or check that nothing happens.
func TestMain(m *testing.M) {
	flag.Parse()
	if err := flag.Set("test.parallel", "12"); err != nil {
		panic(err)
	}
	wal.SegmentSizeBytes = 4 << 20 // each voter preallocates two; those of 64 MB would add up to gigabytes
	m.Run()
}

// waitTimeout is the timeout of each wait, long enough for a busy machine. Normally, a wait takes a second or two.
const waitTimeout = 90 * time.Second

// A node is one node of a test's cluster: its configuration, the state that its data directory would hold, and its
// running Cluster.
type node struct {
	t          *testing.T
	name       string
	host       string
	config     cluster.Config
	directory  string
	starts     uint64
	storedView *cluster.View
	self       cluster.Member

	instance *cluster.Cluster
	cancel   context.CancelFunc
	done     chan error

	mu     sync.Mutex
	views  []cluster.View
	logged []string
	fatal  error
}

// newNodes makes n nodes, which know of each other.
func newNodes(t *testing.T, n int) []*node {
	t.Helper()
	nodes := make([]*node, n)
	var initial []cluster.Initial
	for i := range nodes {
		host := fmt.Sprintf("127.0.0.%d", i+1)
		name := fmt.Sprintf("node_%d", i+1)
		ports := freePorts(t, host, 2)
		nodes[i] = &node{t: t, name: name, host: host, directory: strings.Repeat(strconv.Itoa(i+1), 32), config: cluster.Config{
			Name: name, Bind: host, Host: host, ClientPort: ports[0], PeerPort: ports[1], Dir: filepath.Join(t.TempDir(), "etcd"),
		}}
		initial = append(initial, cluster.Initial{Name: name, Host: host, Port: ports[1]})
	}
	for i, n := range nodes {
		if len(nodes) > 1 {
			n.config.Initial = append(slices.Clone(initial[i:]), initial[:i]...) // the order must not matter
		}
		n.config.Wanted = cluster.Settings{Cluster: strings.Repeat(strconv.Itoa(i), 32), HashSeed: uint64(i), Partitions: 16, Replicas: 3, MaxVoters: 5}
		n.config.OnViewChange = n.onViewChange
		n.config.Events = cluster.Events{
			Log: func(level, message string, fields []any) {
				n.mu.Lock()
				defer n.mu.Unlock()
				n.logged = append(n.logged, fmt.Sprintln(level, message, fields))
			},
			FailedPermanently: func(err error) {
				n.mu.Lock()
				defer n.mu.Unlock()
				n.fatal = err
			},
		}
	}
	t.Cleanup(func() {
		for _, n := range nodes {
			if t.Failed() && n.instance != nil {
				t.Logf("%s: %q, %+v", n.name, n.instance.Waiting(), n.instance.Status())
			}
		}
		var wg sync.WaitGroup
		for _, n := range nodes {
			wg.Go(n.stop)
		}
		wg.Wait()
		if t.Failed() {
			for _, n := range nodes {
				t.Logf("%s:\n%s", n.name, strings.Join(n.logged, ""))
			}
		}
	})
	return nodes
}

func freePorts(t *testing.T, host string, n int) []int {
	t.Helper()
	ports, err := freeport.Free(n, host)
	if err != nil {
		t.Fatal(err)
	}
	return ports
}

func (n *node) onViewChange(v cluster.View) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.views = append(n.views, v)
}

// lastView returns the newest view that Run reported, and the number of views so far.
func (n *node) lastView() (v cluster.View, count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.views) == 0 {
		return cluster.View{}, 0
	}
	return n.views[len(n.views)-1], len(n.views)
}

// start starts the node with the state that it saved in earlier runs.
func (n *node) start() error {
	n.starts++
	c := n.config
	c.StoredView = n.storedView
	c.Self = n.self
	c.Self.Name, c.Self.Directory, c.Self.Start = n.name, n.directory, n.starts
	c.Self.Host, c.Self.EtcdClientPort, c.Self.Weight, c.Self.Version, c.Self.Level = n.host, c.ClientPort, 1, "test", release.Own
	instance, err := cluster.Start(n.t.Context(), c)
	if err != nil {
		return err
	}
	n.instance = instance
	return nil
}

func (n *node) mustStart() {
	n.t.Helper()
	if err := n.start(); err != nil {
		n.t.Fatalf("%s: %v", n.name, err)
	}
}

// form calls Form and remembers the result.
func (n *node) form(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	instance := n.instance
	view, self, err := instance.Form(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w (%s)", n.name, err, instance.Waiting())
	}
	n.storedView, n.self = &view, self
	return nil
}

func (n *node) run() {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.done = cancel, make(chan error, 1)
	go func() { n.done <- n.instance.Run(ctx) }()
}

// stop stops the node if it is running. An error from Run fails the test.
func (n *node) stop() {
	if n.instance == nil {
		return
	}
	if n.cancel != nil {
		n.cancel()
		if err := <-n.done; err != nil {
			n.t.Errorf("%s: Run: %v", n.name, err)
		}
		n.cancel = nil
	}
	n.instance.Stop()
	n.instance = nil
}

// formCluster starts all nodes and forms the cluster.
func formCluster(t *testing.T, nodes []*node) {
	t.Helper()
	errs := make(chan error, len(nodes))
	for _, n := range nodes {
		n.mustStart()
		go func() { errs <- n.form(t.Context()) }()
	}
	for range nodes {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}

// waitConnected waits until each node has read the cluster state from etcd and is watching it for changes.
func waitConnected(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		poll.UntilTrue(t, waitTimeout, n.name+" is connected", func() bool { return n.instance.Status().Connected })
	}
}

func TestClusterForms(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ nodes, voters int }{{1, 1}, {2, 2}, {3, 3}, {5, 5}, {7, 5}} {
		t.Run(strconv.Itoa(tc.nodes), func(t *testing.T) {
			t.Parallel()
			nodes := newNodes(t, tc.nodes)
			formCluster(t, nodes)
			voters := 0
			assigned := map[ring.NodeID]bool{}
			for _, n := range nodes {
				if n.storedView.Settings != nodes[0].storedView.Settings || len(n.storedView.Members) != tc.nodes {
					t.Errorf("%s has the settings %+v and %d members; want node_1's settings and all members", n.name, n.storedView.Settings, len(n.storedView.Members))
				}
				if n.storedView.Table.Epoch != 1 || n.storedView.TableRevision != nodes[0].storedView.TableRevision || len(n.storedView.Table.Sets) != 16 {
					t.Errorf("%s has the table of epoch %d, revision %d; want epoch 1, node_1's revision and 16 partitions", n.name, n.storedView.Table.Epoch, n.storedView.TableRevision)
				}
				if assigned[n.self.Node] || n.self.Node < 1 || int(n.self.Node) > tc.nodes {
					t.Errorf("%s got the number %v; want a unique number between 1 and the cluster size", n.name, n.self.Node)
				}
				assigned[n.self.Node] = true
				if n.instance.Status().IsVoter {
					voters++
				}
			}
			if voters != tc.voters {
				t.Errorf("%d voters, want %d", voters, tc.voters)
			}
		})
	}
}

func TestStopEndsAllGoroutines(t *testing.T) {
	before := goleak.IgnoreCurrent()
	nodes := newNodes(t, 3)
	formCluster(t, nodes)
	for _, n := range nodes {
		n.run()
	}
	waitConnected(t, nodes...)
	for _, n := range nodes {
		n.stop()
	}
	goleak.VerifyNone(t, before, // etcd leaves idle connections to the other etcd members open
		goleak.IgnoreAnyFunction("net/http.(*persistConn).readLoop"), goleak.IgnoreAnyFunction("net/http.(*persistConn).writeLoop"),
		goleak.IgnoreAnyFunction("net/http.(*conn).serve"), goleak.IgnoreAnyFunction("net/http.(*connReader).backgroundRead"))
}
