package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// In a fakeCluster, every change to the set of voters succeeds.
type fakeCluster struct {
	electorate
	lastID       uint64 // the etcd member ID that was assigned last
	down         map[ring.NodeID]bool
	drainedNodes []ring.NodeID
	leavingNodes map[ring.NodeID]bool // nodes that are leaving the cluster
}

func newFakeCluster(founders, maxVoters int) *fakeCluster {
	c := &fakeCluster{down: map[ring.NodeID]bool{}, leavingNodes: map[ring.NodeID]bool{}}
	alive := func(m Member) bool { return !c.down[m.Node] }
	c.electorate = electorate{
		maxVoters: maxVoters, twoNodeCluster: founders == 2, leaving: func(m Member) bool { return c.leavingNodes[m.Node] },
		drained: func(m Member) bool { return slices.Contains(c.drainedNodes, m.Node) },
		ready:   alive, recentlyReady: alive, up: func(v *pb.Member) bool { return alive(*c.owner(v)) }, gone: func(v *pb.Member) bool { return !alive(*c.owner(v)) },
	}
	for range founders {
		c.join()
	}
	voters := founders
	if founders != 2 {
		voters = oddAtMost(min(founders, maxVoters))
	}
	for i := range voters {
		c.addLearner(&c.nodes[i])
		c.etcd[i].IsLearner = false
	}
	return c
}

func (c *fakeCluster) join() {
	id := ring.NodeID(len(c.nodes) + 1)
	c.nodes = append(c.nodes, Member{Node: id, Name: fmt.Sprint("node_", uint32(id)), VoterID: noVote, EtcdPeerPort: 1})
}

func (c *fakeCluster) drainAndStop(nodes ...ring.NodeID) {
	for _, node := range nodes {
		c.drainedNodes, c.down[node] = append(c.drainedNodes, node), true
	}
}

func (c *fakeCluster) addLearner(m *Member) {
	c.lastID++
	m.VoterID = memberID(c.lastID)
	c.etcd = append(c.etcd, &pb.Member{ID: c.lastID, Name: m.Name, IsLearner: true})
}

// hasQuorum reports whether a majority of the voters is up.
func (c *fakeCluster) hasQuorum() bool {
	up, total := 0, 0
	for _, v := range c.etcd {
		if v.IsLearner {
			continue
		}
		total++
		if m := c.owner(v); m != nil && !c.down[m.Node] {
			up++
		}
	}
	return up > total/2
}

// converge applies the voter changes that the autopilot proposes, until it proposes no more.
func (c *fakeCluster) converge(t *testing.T) {
	t.Helper()
	for range 100 {
		next := c.next()
		switch {
		case next.promote != nil:
			next.promote.IsLearner = false
		case next.remove != nil:
			if m := c.owner(next.remove); m != nil {
				m.VoterID = noVote
			}
			c.etcd = slices.DeleteFunc(c.etcd, func(v *pb.Member) bool { return v == next.remove })
		case next.add != nil && slices.ContainsFunc(c.etcd, func(v *pb.Member) bool { return !c.up(v) }):
			t.Fatalf("the autopilot adds %s while a voter is down, which etcd would refuse", next.add.Name)
		case next.add != nil:
			c.addLearner(&c.nodes[slices.IndexFunc(c.nodes, func(m Member) bool { return m.Node == next.add.Node })])
		default:
			return
		}
		if !c.hasQuorum() {
			t.Fatalf("after %+v, no majority of %v is up", next, c.etcd)
		}
	}
	t.Fatalf("the voters keep changing: %v", c.etcd)
}

func (c *fakeCluster) voterIDs() (list []ring.NodeID) {
	for _, v := range c.etcd {
		if m := c.owner(v); m != nil && !v.IsLearner {
			list = append(list, m.Node)
		}
	}
	slices.Sort(list)
	return list
}

func TestVotersFollowTheNodes(t *testing.T) {
	for _, tc := range []struct {
		name     string
		founders int
		change   func(c *fakeCluster)
		want     []ring.NodeID
	}{
		{"nothing changes", 3, func(*fakeCluster) {}, []ring.NodeID{1, 2, 3}},
		{"a second node joins", 1, func(c *fakeCluster) { c.join() }, []ring.NodeID{1}},
		{"a second and a third node join", 1, func(c *fakeCluster) { c.join(); c.join() }, []ring.NodeID{1, 2, 3}},
		{"a third node joins while the second is down", 1, func(c *fakeCluster) { c.join(); c.join(); c.down[2] = true }, []ring.NodeID{1}},
		{"two nodes formed the cluster", 2, func(*fakeCluster) {}, []ring.NodeID{1, 2}},
		{"a third node joins two founders", 2, func(c *fakeCluster) { c.join() }, []ring.NodeID{1, 2, 3}},
		{"one of three is down", 3, func(c *fakeCluster) { c.down[3] = true }, []ring.NodeID{1, 2, 3}},
		{"a fourth node replaces a voter that is down", 3, func(c *fakeCluster) { c.join(); c.down[2] = true }, []ring.NodeID{1, 3, 4}},
		{"two of five are drained and stay away", 5, func(c *fakeCluster) { c.drainAndStop(4, 5) }, []ring.NodeID{1, 2, 3}},
		{"one of five is drained and stays away", 5, func(c *fakeCluster) { c.drainAndStop(1) }, []ring.NodeID{2, 3, 4}},
		{"one of three is drained and stays away", 3, func(c *fakeCluster) { c.drainAndStop(3) }, []ring.NodeID{1, 2, 3}},
		{"a drained node runs", 5, func(c *fakeCluster) { c.drainedNodes = []ring.NodeID{5} }, []ring.NodeID{1, 2, 3, 4, 5}},
		{"one of three leaves", 3, func(c *fakeCluster) { c.leavingNodes[1] = true }, []ring.NodeID{2}},
		{"one of four leaves", 3, func(c *fakeCluster) { c.join(); c.leavingNodes[1] = true }, []ring.NodeID{2, 3, 4}},
		{"one of four is down and leaves", 3, func(c *fakeCluster) { c.join(); c.down[3], c.leavingNodes[3] = true, true }, []ring.NodeID{1, 2, 4}},
		{"one of four leaves while another is down", 3, func(c *fakeCluster) { c.join(); c.down[3], c.leavingNodes[2] = true, true }, []ring.NodeID{1}},
		{"the only voter of two leaves", 1, func(c *fakeCluster) { c.join(); c.leavingNodes[1] = true }, []ring.NodeID{2}},
		{"a voter was replaced", 3, func(c *fakeCluster) { c.nodes[1] = Member{Node: 4, Name: "node_2", VoterID: noVote} }, []ring.NodeID{1, 3, 4}},
		{"a voter of the first release", 3, func(c *fakeCluster) { c.nodes[1].VoterID = "" }, []ring.NodeID{1, 2, 3}},
		{"a zone without a voter comes first", 3, func(c *fakeCluster) {
			c.join()
			c.join()
			c.nodes[0].Zone, c.nodes[1].Zone, c.nodes[3].Zone, c.nodes[4].Zone = "a", "b", "a", "c"
			c.down[3] = true
		}, []ring.NodeID{1, 2, 5}},
	} {
		c := newFakeCluster(tc.founders, 5)
		tc.change(c)
		c.converge(t)
		if got := c.voterIDs(); !slices.Equal(got, tc.want) {
			t.Errorf("%s: the voters are %v, want %v", tc.name, got, tc.want)
		}
	}
}

// Nodes join, leave, fail and come back at random. No change to the voters may cause etcd to lose its quorum. In the
// end, the cluster must have the wanted number of voters.
func TestVotersNeverLoseTheirMajority(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		c := newFakeCluster(1+rng.IntN(6), 1+rng.IntN(7))
		for range 20 {
			m := &c.nodes[rng.IntN(len(c.nodes))]
			switch rng.IntN(4) {
			case 0:
				c.join()
			case 1:
				if c.down[m.Node] = true; !c.hasQuorum() {
					c.down[m.Node] = false
				}
			case 2:
				c.down[m.Node] = false
			case 3:
				if c.leavingNodes[m.Node] = true; len(c.leavingNodes) == len(c.nodes) {
					delete(c.leavingNodes, m.Node)
				}
			}
			c.converge(t)
			if t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
		clear(c.down)
		c.converge(t)
		if got, want := len(c.voterIDs()), c.wantedVoters(len(c.voterIDs())); got != want {
			t.Fatalf("seed %d: %d nodes vote in the end, want %d", seed, got, want)
		}
	}
}
