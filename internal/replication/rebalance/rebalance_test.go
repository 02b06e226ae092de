package rebalance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A fakeCluster has one Rebalancer for each node. Every node answers at once.
type fakeCluster struct {
	*testing.T
	view         View
	now          time.Time
	nodes        []*Rebalancer
	obstacle     string               // the reason that a node reports while its copies are incomplete
	incomplete   map[ring.NodeID]bool // nodes whose copies do not become complete
	offline      map[ring.NodeID]bool // nodes without a connection to etcd
	numPublished int                  // number of tables published
	publishers   []ring.NodeID        // the node that published each table
}

func newFakeCluster(t *testing.T, nodes, partitions int) *fakeCluster {
	t.Helper()
	c := &fakeCluster{T: t, now: time.Unix(1e9, 0), incomplete: map[ring.NodeID]bool{}, offline: map[ring.NodeID]bool{}}
	for i := range nodes {
		c.view.Members = append(c.view.Members, Member{Member: ring.Member{ID: ring.NodeID(i + 1), Weight: 1000}, Up: true, SupportsMoves: true})
	}
	c.view.Replicas = 3
	empty, err := ring.New(partitions)
	if err == nil {
		c.view.Table, err = ring.Plan(empty, c.members(), 3)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.view.Members {
		c.nodes = append(c.nodes, New(Config{
			Node: m.ID, ReplaceAfter: 15 * time.Minute, Name: func(n ring.NodeID) string { return fmt.Sprint("node_", uint32(n)) },
			View: func() (View, bool) {
				v := c.view
				v.Members = slices.Clone(v.Members)
				return v, !c.offline[m.ID]
			},
			AskMoves: c.ask,
			Publish: func(_ context.Context, prev, next *ring.Table) error {
				if prev != c.view.Table {
					return errors.New("another table was published")
				}
				c.view.Table = next
				c.numPublished++
				c.publishers = append(c.publishers, m.ID)
				return nil
			},
		}))
	}
	return c
}

func (c *fakeCluster) members() (list []ring.Member) {
	for _, m := range c.view.Members {
		list = append(list, m.Member)
	}
	return list
}

func (c *fakeCluster) ask(_ context.Context, node ring.NodeID) (d inventory.Digests, _ error) {
	for part, s := range c.view.Table.Sets {
		if slices.Contains(s.Next, node) {
			d.Moves = append(d.Moves, inventory.Move{Partition: part, Epoch: s.Epoch, Complete: !c.incomplete[node]})
		}
	}
	if c.incomplete[node] {
		d.Obstacle = c.obstacle
	}
	return d, nil
}

// advance moves the clock forward second by second, and runs one step of each live node per second.
func (c *fakeCluster) advance(seconds int) {
	for range seconds {
		c.now = c.now.Add(time.Second)
		for i, n := range c.nodes {
			if c.view.Members[i].Up {
				n.step(c.Context(), c.now)
			}
		}
	}
}

// held counts the partitions of a node.
func (c *fakeCluster) held(node ring.NodeID) (n int) {
	for _, s := range c.view.Table.Sets {
		if s.Holds(node) {
			n++
		}
	}
	return n
}

func TestBalancedRingStaysAsItIs(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.advance(60)
	if c.numPublished != 0 {
		t.Errorf("%d tables were published although no change was requested; want 0", c.numPublished)
	}
}

func TestDrainedNodeGivesAllPartitionsAway(t *testing.T) {
	c := newFakeCluster(t, 4, 1024)
	c.view.Members[0].State = ring.Draining
	c.advance(1)
	if status := c.nodes[1].Status(); status.Left != 768 || status.Decider != 1 {
		t.Errorf("after a second: %d partitions are left, the publisher is %v; want 768 and n1", status.Left, status.Decider)
	}
	c.advance(1)
	status := c.nodes[1].Status()
	if len(status.Moves) == 0 || status.Moves[0].Reason != "node_1 is being drained" || status.Moves[0].WaitReason == "" {
		t.Errorf("moves are missing or wrongly explained: %+v", status.Moves)
	}
	c.advance(30)
	if c.held(1) != 0 {
		t.Errorf("the drained node holds %d partitions, want 0", c.held(1))
	}
	if status := c.nodes[1].Status(); status.Left != 0 || status.Completed != 768 || status.RolledBack != 0 || len(status.Moves) != 0 {
		t.Errorf("at the end: %+v; want 768 moves completed and none pending or rolled back", status)
	}
	c.view.Members[0].State = ring.Active
	c.advance(30)
	if c.held(1) != 768 {
		t.Errorf("the node holds %d partitions after its drain has ended, want 768", c.held(1))
	}
}

func TestHeldMovesDoNotBegin(t *testing.T) {
	c := newFakeCluster(t, 4, 1024)
	c.incomplete[4], c.incomplete[3], c.incomplete[2] = true, true, true
	c.view.Members[0].State = ring.Draining
	c.advance(2)
	moving := len(c.nodes[0].Status().Moves)
	c.view.Paused = true
	c.incomplete = map[ring.NodeID]bool{}
	c.advance(5)
	if status := c.nodes[0].Status(); moving == 0 || len(status.Moves) != 0 || status.Completed != uint64(moving) || !strings.Contains(status.WaitReason, "paused") {
		t.Errorf("%d moves were in progress; after the pause, status is %+v; want those moves completed and no new ones", moving, status)
	}
	c.view.Paused = false
	c.incomplete[4], c.incomplete[3], c.incomplete[2] = true, true, true
	c.advance(2)
	c.view.Canceled = true
	c.advance(3)
	if status := c.nodes[0].Status(); len(status.Moves) != 0 || status.RolledBack == 0 || status.Completed != uint64(moving) || !strings.Contains(status.WaitReason, "canceled") {
		t.Errorf("after the cancel, status is %+v; want the moves in progress rolled back", status)
	}
}

func TestNothingMovesBesideOldRelease(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.view.Members[2].SupportsMoves = false
	c.view.Members[0].State = ring.Draining
	c.advance(60)
	if status := c.nodes[0].Status(); c.numPublished != 0 || !strings.Contains(status.WaitReason, "node_3 runs a release that cannot move partitions") {
		t.Errorf("%d tables were published, and WaitReason is %q; want no tables, and node_3's old release as the reason", c.numPublished, status.WaitReason)
	}
}

func TestMovesToDeadNodeAreRolledBack(t *testing.T) {
	c := newFakeCluster(t, 5, 64)
	c.incomplete[2], c.obstacle = true, "the disk is full"
	c.view.Members[0].State = ring.Draining
	c.advance(2)
	if status := c.nodes[0].Status(); !slices.ContainsFunc(status.Moves, func(m Move) bool {
		return strings.Contains(m.WaitReason, "node_2 cannot finish copying yet: the disk is full")
	}) {
		t.Errorf("no move names node_2's full disk as its reason for waiting: %+v", status.Moves)
	}
	c.view.Members[1].Up = false
	c.advance(20)
	if status := c.nodes[0].Status(); status.RolledBack != 0 || !slices.ContainsFunc(status.Moves, func(m Move) bool { return strings.Contains(m.WaitReason, "node_2 is down") }) {
		t.Errorf("soon after the node went down: %+v; want the moves to wait for it", status)
	}
	c.advance(20)
	if status := c.nodes[0].Status(); status.RolledBack == 0 || len(status.Moves) != 0 || !strings.Contains(status.WaitReason, "node_2 should take partitions, but is down") {
		t.Errorf("long after the node went down: %+v; want the moves rolled back", status)
	}
}

func TestObstacleOnStayingNodeIsShown(t *testing.T) {
	for _, tc := range []struct {
		name  string
		nodes int
		want  string
	}{
		{"no node joins", 3, "the copies are being compared"},
		{"another node joins", 4, "is copying the missing keys"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newFakeCluster(t, tc.nodes, 64)
			c.incomplete[2], c.obstacle = true, "the disk is full"
			c.view.Members[0].State = ring.Draining
			c.advance(2)
			moves := c.nodes[0].Status().Moves
			i := slices.IndexFunc(moves, func(m Move) bool { return slices.Contains(m.Set.Current, 2) })
			if i < 0 {
				t.Fatalf("node_2 stays in none of the moves: %+v", moves)
			}
			want := tc.want + "; node_2 cannot finish copying yet: the disk is full"
			if got := moves[i].WaitReason; !strings.HasSuffix(got, want) {
				t.Errorf("WaitReason is %q, want it to end in %q", got, want)
			}
		})
	}
}

// The node that publishes ring tables may lose its connection to etcd. The next node must then take over after a delay.
func TestNextNodeDecidesAfterSilence(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.offline[1] = true
	c.view.Members[3].State = ring.Draining
	c.advance(25)
	if c.numPublished != 0 {
		t.Errorf("%v published tables too early; want them to wait for the first node", c.publishers)
	}
	c.advance(15)
	if c.numPublished == 0 || c.publishers[0] != 2 {
		t.Errorf("tables were published by %v, want the second node", c.publishers)
	}
}

func TestNodeThatTakesOverReportsItselfAsDecider(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.offline[1] = true
	c.view.Members[3].State, c.incomplete[3] = ring.Draining, true
	c.advance(33)
	if got := c.nodes[1].Status().Decider; got != 2 {
		t.Errorf("tables were published by %v, but n2 reports %v as the decider; want n2", c.publishers, got)
	}
	c.offline[2] = true
	c.advance(1)
	if got := c.nodes[1].Status().Decider; got != 1 {
		t.Errorf("without etcd, n2 reports %v as the decider; want n1, the first live node", got)
	}
}

func TestImpossibleDrainSaysWhy(t *testing.T) {
	c := newFakeCluster(t, 3, 64)
	for i := range c.view.Members {
		c.view.Members[i].State = ring.Draining
	}
	c.advance(5)
	if status := c.nodes[0].Status(); c.numPublished != 0 || !strings.Contains(status.WaitReason, "no member can hold data") {
		t.Errorf("%d tables were published, and WaitReason is %q; want no tables, because no member can hold data", c.numPublished, status.WaitReason)
	}
}

func TestOthersReplaceNodeThatStaysDown(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.view.Members[3].Up = false
	c.advance(14 * 60)
	if c.numPublished != 0 {
		t.Errorf("%d tables were published for a node that has been down for only 14 minutes; want 0", c.numPublished)
	}
	c.advance(5 * 60)
	if held := c.held(4); held != 0 {
		t.Errorf("a node that stays down still has %d partitions, want 0", held)
	}
	c.view.Members[3].Up = true
	c.advance(5 * 60)
	if held := c.held(4); held != 48 {
		t.Errorf("the node is back and has %d partitions, want 48", held)
	}
}

func TestMissingNodeStaysIfNobodyCanReplaceIt(t *testing.T) {
	for _, replaceAfter := range []time.Duration{15 * time.Minute, goneAfter / 10} {
		c := newFakeCluster(t, 3, 64)
		for _, r := range c.nodes {
			r.config.ReplaceAfter = replaceAfter
		}
		c.view.Members[2].Up = false
		c.advance(30 * 60)
		if c.numPublished != 0 {
			t.Errorf("with ReplaceAfter %v, %d tables were published; want 0, because dropping the node would leave each key with fewer copies", replaceAfter, c.numPublished)
		}
	}
}

// A node that loses its data directory loses all its copies. Its successor gets a different node number.
func TestSuccessorTakesAllPartitionsOfLostNode(t *testing.T) {
	c := newFakeCluster(t, 3, 64)
	c.view.Members[2].ID = 7
	c.nodes = c.nodes[:2]
	c.advance(2)
	if status := c.nodes[0].Status(); len(status.Moves) == 0 || !strings.Contains(status.Moves[0].Reason, "node_3 is gone for good") {
		t.Errorf("moves are missing or wrongly explained: %+v", status.Moves)
	}
	c.advance(60)
	if lost, held := c.held(3), c.held(7); lost != 0 || held != 64 {
		t.Errorf("the lost node is named in %d partitions, its successor has %d; want 0 and 64", lost, held)
	}
}

// A large ring must publish tables less often: its tables are large, and etcd keeps all tables of the last hour.
func TestLargeRingsGetFewerTables(t *testing.T) {
	c := newFakeCluster(t, 4, 4*largeRingSize)
	c.view.Members[0].State = ring.Draining
	c.advance(21)
	if c.numPublished < 3 || c.numPublished > 6 {
		t.Errorf("%d tables in 21 seconds, want about one every 4 seconds", c.numPublished)
	}
}

func TestStatusStaysCurrentWithoutEtcd(t *testing.T) {
	c := newFakeCluster(t, 4, 64)
	c.view.Members[3].State, c.incomplete[2] = ring.Draining, true
	c.advance(2)
	c.offline[4] = true
	c.advance(10)
	if status := c.nodes[3].Status(); len(status.Moves) == 0 || status.Offline != 10*time.Second || !strings.Contains(status.WaitReason, "etcd") {
		t.Errorf("after 10s without etcd: %d moves, offline for %v, %q; want some moves, 10s, and etcd as the reason", len(status.Moves), status.Offline, status.WaitReason)
	}
	c.incomplete[2] = false
	c.advance(10)
	if status := c.nodes[3].Status(); len(status.Moves) != 0 || status.Left != 0 {
		t.Errorf("the other nodes have completed all moves, but %d are listed and %d are left", len(status.Moves), status.Left)
	}
	c.offline[4] = false
	c.advance(1)
	if status := c.nodes[3].Status(); status.Offline != 0 || status.Completed != 48 {
		t.Errorf("etcd is back: %+v; want the node online and 48 moves completed", status)
	}
}
