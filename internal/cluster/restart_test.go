package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// runCluster forms a cluster of n nodes and runs them all.
func runCluster(t *testing.T, n int) []*node {
	t.Helper()
	nodes := newNodes(t, n)
	formCluster(t, nodes)
	for _, n := range nodes {
		n.run()
	}
	waitConnected(t, nodes...)
	return nodes
}

// restart starts a node again with the state that it saved in earlier runs.
func (n *node) restart() {
	n.t.Helper()
	n.mustStart()
	n.run()
}

// etcdClient returns an ordinary etcd client that connects to the given nodes.
func etcdClient(t *testing.T, nodes []*node) *clientv3.Client {
	t.Helper()
	var urls []string
	for _, n := range nodes {
		urls = append(urls, "http://"+net.JoinHostPort(n.host, strconv.Itoa(n.config.ClientPort)))
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: urls, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestStateSurvivesRestarts(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 2, 3} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, n)
			before := *nodes[0].storedView
			for _, n := range nodes {
				n.stop()
			}
			for i := range nodes { // in the opposite order
				n := nodes[len(nodes)-1-i]
				n.config.OnViewChange, n.views = n.onViewChange, nil
				n.restart()
			}
			waitConnected(t, nodes...)
			for _, n := range nodes {
				poll.UntilTrue(t, waitTimeout, n.name+" sees that all nodes have restarted", func() bool {
					v, _ := n.lastView()
					for _, m := range v.Members {
						if m.Start != 2 {
							return false
						}
					}
					return len(v.Members) == len(nodes)
				})
				v, _ := n.lastView()
				if v.Settings != before.Settings || v.TableRevision != before.TableRevision || v.Table.Epoch != 1 {
					t.Errorf("%s sees %+v, revision %d, after the restart; want the same as before", n.name, v.Settings, v.TableRevision)
				}
				for i, m := range v.Members {
					if m.Node != before.Members[i].Node || m.Name != before.Members[i].Name {
						t.Errorf("%s sees %s as %v; want the same name and number as before, when this member was %s", n.name, m.Name, m.Node, before.Members[i].Name)
					}
				}
			}
		})
	}
}

func TestTimedStartDoesNotWaitForOtherNodes(t *testing.T) {
	nodes := runCluster(t, 3)
	for _, n := range nodes {
		n.stop()
	}
	began := time.Now()
	nodes[1].restart()
	if took := time.Since(began); took > 2*time.Second {
		t.Errorf("the start took %v, want at most 2s", took)
	}
	nodes[0].restart() // a stop without a quorum is slow
	waitConnected(t, nodes[:2]...)
}

func TestNodeWithoutAQuorumRemembersTheClusterAndStops(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	for _, n := range nodes {
		n.stop()
	}
	alone := nodes[1]
	alone.restart()
	poll.UntilTrue(t, waitTimeout, "the node reports that it is not connected", func() bool { return alone.instance.Status().LastError != nil })
	s := alone.instance.Status()
	if s.Connected || s.HasLeader || !s.IsVoter || s.Epoch != 1 || s.Members != 3 || s.Primary+s.Replicas != 16 {
		t.Errorf("the lone node's status is %+v; want a disconnected voter that remembers the members and the ring", s)
	}
	began := time.Now()
	alone.stop()
	if took := time.Since(began); took > 20*time.Second { // etcd has 10 s to stop
		t.Errorf("the stop without a quorum took %v, want at most 20s", took)
	}
	alone.restart()
	nodes[2].restart()
	waitConnected(t, alone, nodes[2])
	nodes[0].restart()
	waitConnected(t, nodes...)
}

func TestAllNodesSeeChanges(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 4)
	client := etcdClient(t, nodes[:3])
	next := &ring.Table{Epoch: 2, Sets: nodes[0].storedView.Table.Sets}
	value, err := next.Encode()
	if err != nil {
		t.Fatal(err)
	}
	r, err := client.Put(t.Context(), "/estorajed/agreed/ring", string(value))
	if err != nil {
		t.Fatal(err)
	}
	waitForEpoch := func(n *node, epoch uint64) {
		poll.UntilTrue(t, waitTimeout, fmt.Sprintf("%s sees epoch %d", n.name, epoch), func() bool {
			v, _ := n.lastView()
			return v.Table != nil && v.Table.Epoch == epoch
		})
	}
	for _, n := range nodes {
		waitForEpoch(n, 2)
		if v, _ := n.lastView(); v.TableRevision != r.Header.Revision {
			t.Errorf("%s has the table of revision %d, want %d", n.name, v.TableRevision, r.Header.Revision)
		}
	}

	// A restarted node sees the changes that it missed, even if etcd has since compacted its history.
	offline := nodes[3]
	offline.stop()
	next.Epoch = 3
	if value, err = next.Encode(); err != nil {
		t.Fatal(err)
	}
	if r, err = client.Put(t.Context(), "/estorajed/agreed/ring", string(value)); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Compact(t.Context(), r.Header.Revision); err != nil {
		t.Fatal(err)
	}
	offline.restart()
	waitForEpoch(offline, 3)

	// The ring table never goes back to an earlier epoch.
	next.Epoch = 1
	if value, err = next.Encode(); err != nil {
		t.Fatal(err)
	}
	if _, err = client.Put(t.Context(), "/estorajed/agreed/ring", string(value)); err != nil {
		t.Fatal(err)
	}
	poll.UntilTrue(t, waitTimeout, "node_4 reports an error", func() bool { return offline.instance.Status().LastError != nil })
	if v, _ := offline.lastView(); v.Table.Epoch != 3 {
		t.Errorf("%s went back to epoch %d, want 3", offline.name, v.Table.Epoch)
	}
}

func TestClusterSurvivesLossOfAVoter(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 5)
	nodes[0].stop()
	nodes[3].stop()
	nodes[1].config.Self.Zone = "moved"
	nodes[1].stop()
	nodes[1].restart()
	rest := []*node{nodes[1], nodes[2], nodes[4]}
	waitConnected(t, rest...)
	for _, n := range rest {
		poll.UntilTrue(t, waitTimeout, n.name+" sees that "+nodes[1].name+" was started again", func() bool {
			v, _ := n.lastView()
			return len(v.Members) == 5 && v.Members[nodes[1].self.Node-1].Start == 2
		})
		poll.UntilTrue(t, waitTimeout, n.name+" sees a leader and three healthy voters of five", func() bool {
			s := n.instance.Status()
			healthy := 0
			for _, v := range s.Voters {
				if v.Healthy {
					healthy++
				}
			}
			return healthy == 3 && len(s.Voters) == 5 && slices.ContainsFunc(s.Voters, func(v cluster.Voter) bool { return v.Leader })
		})
	}
}

func TestVoterMayChangeItsPorts(t *testing.T) {
	t.Parallel()
	for _, n := range []int{2, 3} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, n)
			moving := nodes[n-1]
			moving.stop()
			ports := freePorts(t, moving.host, 2)
			moving.config.ClientPort, moving.config.PeerPort = ports[0], ports[1]
			for i := range moving.config.Initial {
				if moving.config.Initial[i].Name == moving.name {
					moving.config.Initial[i].Port = ports[1]
				}
			}
			moving.restart()
			waitConnected(t, nodes...)
			for _, other := range nodes {
				poll.UntilTrue(t, waitTimeout, other.name+" finds the voter at its new ports", func() bool {
					v, _ := other.lastView()
					healthy := 0
					for _, v := range other.instance.Status().Voters {
						if v.Healthy {
							healthy++
						}
					}
					return healthy == n && len(v.Members) == n && v.Members[moving.self.Node-1].EtcdClientPort == ports[0]
				})
			}
			client, want := etcdClient(t, nodes), "http://"+net.JoinHostPort(moving.host, strconv.Itoa(ports[1]))
			poll.UntilTrue(t, waitTimeout, "etcd's member list has the voter's new peer URL", func() bool {
				list, err := client.MemberList(t.Context())
				if err != nil {
					return false
				}
				for _, m := range list.Members {
					if m.Name == moving.name {
						return m.PeerURLs[0] == want
					}
				}
				return false
			})
		})
	}
}

func TestForeignEtcdAtVoterAddressIsIgnored(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	nodes[1].stop()
	foreign := newNodes(t, 1)[0] // a new cluster of one node, at the address of node_2
	foreign.host = nodes[1].host
	foreign.config.Wanted.Cluster = strings.Repeat("e", 32)
	foreign.config.Bind, foreign.config.Host = nodes[1].host, nodes[1].host
	foreign.config.ClientPort, foreign.config.PeerPort = nodes[1].config.ClientPort, nodes[1].config.PeerPort
	formCluster(t, []*node{foreign})
	foreign.run()
	waitConnected(t, foreign)

	nodes[0].stop()
	nodes[0].restart()
	for _, n := range []*node{nodes[0], nodes[2]} {
		poll.UntilTrue(t, waitTimeout, n.name+" sees its own cluster's changes", func() bool {
			v, _ := n.lastView()
			return len(v.Members) == 3 && v.Members[nodes[0].self.Node-1].Start == 2
		})
		poll.UntilTrue(t, waitTimeout, n.name+" sees two healthy voters", func() bool {
			var healthy strings.Builder
			for _, v := range n.instance.Status().Voters {
				if v.Healthy {
					healthy.WriteString(v.Name)
				}
			}
			return healthy.String() == "node_1node_3" && n.instance.Status().Connected
		})
	}
	if v, _ := foreign.lastView(); len(v.Members) != 1 {
		t.Errorf("the foreign cluster has %d members, want 1", len(v.Members))
	}
}

func TestLeaseEndsWithTheNode(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 1)
	client := etcdClient(t, nodes)
	alive := func() string {
		r, err := client.Get(t.Context(), "/estorajed/alive/node_1")
		if err != nil || len(r.Kvs) == 0 {
			return ""
		}
		return string(r.Kvs[0].Value)
	}
	poll.UntilTrue(t, waitTimeout, "node_1 is alive", func() bool { return alive() == "1" })
	// etcd may know of the lease before the node does.
	poll.UntilTrue(t, waitTimeout, "node_1 knows of its lease", func() bool { return nodes[0].instance.Status().Lease > 0 })
	if left := nodes[0].instance.Status().Lease; left > 10*time.Second {
		t.Errorf("the lease has %v left, want at most 10s", left)
	}
	nodes[0].cancel()
	if err := <-nodes[0].done; err != nil {
		t.Error(err)
	}
	nodes[0].cancel = nil
	if got := alive(); got != "" {
		t.Errorf("after a clean stop, the node's alive key is still %q; want it deleted", got)
	}
}

func TestNodeSurvivesFailureOfEtcd(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	broken := nodes[0]
	redirectWAL(t, broken.config.Dir, os.DevNull)
	client := etcdClient(t, nodes[1:])
	poll.UntilTrue(t, waitTimeout, "the node notices that its etcd failed", func() bool {
		_, err := client.Put(t.Context(), "/elsewhere", "x") // makes etcd write to its log
		return err == nil && broken.instance.Status().Failed != nil
	})
	s := broken.instance.Status()
	if s.IsVoter || !s.FailedPermanently || !strings.Contains(s.Failed.Error(), "failed to save") {
		t.Errorf("status is %+v; want it to show that the node's etcd has failed for good", s)
	}
	poll.UntilTrue(t, waitTimeout, "Events.FailedPermanently is called", func() bool {
		broken.mu.Lock()
		defer broken.mu.Unlock()
		return broken.fatal != nil
	})

	// The node continues as a client of the other voters.
	nodes[1].stop()
	nodes[1].restart()
	poll.UntilTrue(t, waitTimeout, "node_1 sees that node_2 was started again", func() bool {
		v, _ := broken.lastView()
		return len(v.Members) == 3 && v.Members[nodes[1].self.Node-1].Start == 2
	})
}

// redirectWAL redirects the open log files of an etcd in this process to a device, where the next write or sync fails.
func redirectWAL(t *testing.T, dir, device string) {
	t.Helper()
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	flag := os.O_RDONLY
	if device != os.DevNull {
		flag = os.O_WRONLY
	}
	dev, err := os.OpenFile(device, flag, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	for _, entry := range fds {
		name, err := os.Readlink(filepath.Join("/proc/self/fd", entry.Name()))
		if err != nil || !strings.HasPrefix(name, dir) || !strings.HasSuffix(name, ".wal") {
			continue
		}
		fd, err := strconv.Atoi(entry.Name())
		if err != nil {
			t.Fatal(err)
		}
		if err := unix.Dup2(int(dev.Fd()), fd); err != nil {
			t.Fatal(err)
		}
		unix.CloseOnExec(fd)
	}
}

func TestNodeStartsWithDamagedEtcd(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	broken := nodes[2]
	broken.stop()
	logs, err := filepath.Glob(filepath.Join(broken.config.Dir, "member", "wal", "*.wal"))
	if err != nil || len(logs) == 0 {
		t.Fatal(logs, err)
	}
	for _, name := range logs {
		if err := os.WriteFile(name, []byte(strings.Repeat("rotten", 1000)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	broken.restart()
	waitConnected(t, broken)
	poll.UntilTrue(t, waitTimeout, "the node reports that its etcd failed", func() bool { return broken.instance.Status().Failed != nil })
	if s := broken.instance.Status(); !s.FailedPermanently {
		t.Errorf("status is %+v; want it to show that the node's etcd has failed for good", s)
	}
	poll.UntilTrue(t, waitTimeout, "etcd's peer port is closed, so that clients fail at once", func() bool {
		conn, err := net.Dial("tcp", net.JoinHostPort(broken.host, strconv.Itoa(broken.config.PeerPort)))
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
}

func TestVoterWithoutItsFilesServesWithoutVote(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	lost := nodes[0]
	lost.stop()
	if err := os.RemoveAll(lost.config.Dir); err != nil {
		t.Fatal(err)
	}
	lost.restart()
	waitConnected(t, lost)
	if s := lost.instance.Status(); s.IsVoter || s.Failed == nil {
		t.Errorf("status is %+v; want a failed etcd and no vote", s)
	}
}
