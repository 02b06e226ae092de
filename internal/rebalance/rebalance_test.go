package rebalance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/ring"
)

// A rig is a fake cluster in which every node answers at once, with one Rebalancer for each node.
type rig struct {
	*testing.T
	view     View
	now      time.Time
	nodes    []*Rebalancer
	obstacle string               // the reason that a node reports while its copies are incomplete
	lacking  map[ring.NodeID]bool // nodes whose copies do not become complete
	unknown  map[ring.NodeID]bool // nodes without a connection to etcd
	tables   int                  // number of tables published
	by       []ring.NodeID        // the node that published each table
}

func newRig(t *testing.T, nodes, partitions int) *rig {
	t.Helper()
	r := &rig{T: t, now: time.Unix(1e9, 0), lacking: map[ring.NodeID]bool{}, unknown: map[ring.NodeID]bool{}}
	for i := range nodes {
		r.view.Members = append(r.view.Members, Member{Member: ring.Member{ID: ring.NodeID(i + 1), Weight: 1000}, Up: true, Moves: true})
	}
	r.view.Replicas = 3
	empty, err := ring.New(partitions)
	if err == nil {
		r.view.Table, err = ring.Plan(empty, r.members(), 3)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range r.view.Members {
		r.nodes = append(r.nodes, New(Config{
			Node: m.ID, ReplaceAfter: 15 * time.Minute, Name: func(n ring.NodeID) string { return fmt.Sprint("node_", uint32(n)) },
			View: func() (View, bool) {
				v := r.view
				v.Members = slices.Clone(v.Members)
				return v, !r.unknown[m.ID]
			},
			Ask: r.ask,
			Publish: func(_ context.Context, after, next *ring.Table) error {
				if after != r.view.Table {
					return errors.New("another table was published")
				}
				r.view.Table = next
				r.tables++
				r.by = append(r.by, m.ID)
				return nil
			},
		}))
	}
	return r
}

func (r *rig) members() (list []ring.Member) {
	for _, m := range r.view.Members {
		list = append(list, m.Member)
	}
	return list
}

func (r *rig) ask(_ context.Context, node ring.NodeID) (d inventory.Digests, _ error) {
	for part, s := range r.view.Table.Sets {
		if slices.Contains(s.Next, node) {
			d.Moves = append(d.Moves, inventory.Move{Partition: part, Epoch: s.Epoch, Complete: !r.lacking[node]})
		}
	}
	if r.lacking[node] {
		d.Obstacle = r.obstacle
	}
	return d, nil
}

// pass advances the clock second by second, and runs one step of each live node per second.
func (r *rig) pass(seconds int) {
	for range seconds {
		r.now = r.now.Add(time.Second)
		for i, n := range r.nodes {
			if r.view.Members[i].Up {
				n.step(r.Context(), r.now)
			}
		}
	}
}

// held counts the partitions of a node.
func (r *rig) held(node ring.NodeID) (n int) {
	for _, s := range r.view.Table.Sets {
		if s.Holds(node) {
			n++
		}
	}
	return n
}

func TestBalancedRingStaysAsItIs(t *testing.T) {
	r := newRig(t, 4, 64)
	r.pass(60)
	if r.tables != 0 {
		t.Errorf("%d tables were published although no change was requested; want 0", r.tables)
	}
}

func TestDrainedNodeGivesAllPartitionsAway(t *testing.T) {
	r := newRig(t, 4, 256)
	r.view.Members[0].State = ring.Draining
	r.pass(1)
	if at := r.nodes[1].Status(); at.Left != 192 || at.Decides != 1 {
		t.Errorf("after a second: %d partitions are left, the publisher is %v; want 192 and n1", at.Left, at.Decides)
	}
	r.pass(1)
	at := r.nodes[1].Status()
	if len(at.Moves) == 0 || at.Moves[0].Reason != "node_1 is being drained" || at.Moves[0].Waits == "" {
		t.Errorf("moves are missing or wrongly explained: %+v", at.Moves)
	}
	r.pass(30)
	if r.held(1) != 0 {
		t.Errorf("the drained node holds %d partitions, want 0", r.held(1))
	}
	if at := r.nodes[1].Status(); at.Left != 0 || at.Completed != 192 || at.TakenBack != 0 || len(at.Moves) != 0 {
		t.Errorf("at the end: %+v; want 192 moves completed and none pending or rolled back", at)
	}
	r.view.Members[0].State = ring.Active
	r.pass(30)
	if r.held(1) != 192 {
		t.Errorf("the node holds %d partitions after its drain has ended, want 192", r.held(1))
	}
}

func TestHeldMovesDoNotBegin(t *testing.T) {
	r := newRig(t, 4, 256)
	r.lacking[4], r.lacking[3], r.lacking[2] = true, true, true
	r.view.Members[0].State = ring.Draining
	r.pass(2)
	moving := len(r.nodes[0].Status().Moves)
	r.view.Paused = true
	r.lacking = map[ring.NodeID]bool{}
	r.pass(5)
	if at := r.nodes[0].Status(); moving == 0 || len(at.Moves) != 0 || at.Completed != uint64(moving) || !strings.Contains(at.Waits, "paused") {
		t.Errorf("%d moves were in progress; after the pause, status is %+v; want those moves completed and no new ones", moving, at)
	}
	r.view.Paused = false
	r.lacking[4], r.lacking[3], r.lacking[2] = true, true, true
	r.pass(2)
	r.view.Canceled = true
	r.pass(3)
	if at := r.nodes[0].Status(); len(at.Moves) != 0 || at.TakenBack == 0 || at.Completed != uint64(moving) || !strings.Contains(at.Waits, "canceled") {
		t.Errorf("after the cancel, status is %+v; want the moves in progress rolled back", at)
	}
}

func TestNothingMovesBesideOldRelease(t *testing.T) {
	r := newRig(t, 4, 64)
	r.view.Members[2].Moves = false
	r.view.Members[0].State = ring.Draining
	r.pass(60)
	if at := r.nodes[0].Status(); r.tables != 0 || !strings.Contains(at.Waits, "node_3 runs a release that cannot move partitions") {
		t.Errorf("%d tables were published, and Waits is %q; want no tables, and node_3's old release as the reason", r.tables, at.Waits)
	}
}

func TestMovesToDeadNodeAreTakenBack(t *testing.T) {
	r := newRig(t, 5, 64)
	r.lacking[2], r.obstacle = true, "the disk is full"
	r.view.Members[0].State = ring.Draining
	r.pass(2)
	if at := r.nodes[0].Status(); !slices.ContainsFunc(at.Moves, func(m Move) bool {
		return strings.Contains(m.Waits, "node_2 cannot finish copying yet: the disk is full")
	}) {
		t.Errorf("no move names node_2's full disk as its reason for waiting: %+v", at.Moves)
	}
	r.view.Members[1].Up = false
	r.pass(20)
	if at := r.nodes[0].Status(); at.TakenBack != 0 || !slices.ContainsFunc(at.Moves, func(m Move) bool { return strings.Contains(m.Waits, "node_2 is down") }) {
		t.Errorf("soon after the node went down: %+v; want the moves to wait for it", at)
	}
	r.pass(20)
	if at := r.nodes[0].Status(); at.TakenBack == 0 || len(at.Moves) != 0 || !strings.Contains(at.Waits, "node_2 should take partitions, but is down") {
		t.Errorf("long after the node went down: %+v; want the moves rolled back", at)
	}
}

// The node that publishes ring tables may lose its connection to etcd. The next node must then take over after a delay.
func TestNextNodeDecidesAfterSilence(t *testing.T) {
	r := newRig(t, 4, 64)
	r.unknown[1] = true
	r.view.Members[3].State = ring.Draining
	r.pass(25)
	if r.tables != 0 {
		t.Errorf("%v published tables too early; want them to wait for the first node", r.by)
	}
	r.pass(15)
	if r.tables == 0 || r.by[0] != 2 {
		t.Errorf("tables were published by %v, want the second node", r.by)
	}
}

func TestImpossibleDrainSaysWhy(t *testing.T) {
	r := newRig(t, 3, 64)
	for i := range r.view.Members {
		r.view.Members[i].State = ring.Draining
	}
	r.pass(5)
	if at := r.nodes[0].Status(); r.tables != 0 || !strings.Contains(at.Waits, "no member can hold data") {
		t.Errorf("%d tables were published, and Waits is %q; want no tables, because no member can hold data", r.tables, at.Waits)
	}
}

func TestOthersReplaceNodeThatStaysDown(t *testing.T) {
	r := newRig(t, 4, 64)
	r.view.Members[3].Up = false
	r.pass(14 * 60)
	if r.tables != 0 {
		t.Errorf("%d tables were published for a node that has been down for only 14 minutes; want 0", r.tables)
	}
	r.pass(5 * 60)
	if held := r.held(4); held != 0 {
		t.Errorf("a node that stays down still has %d partitions, want 0", held)
	}
	r.view.Members[3].Up = true
	r.pass(5 * 60)
	if held := r.held(4); held != 48 {
		t.Errorf("the node is back and has %d partitions, want 48", held)
	}
}

func TestMissingNodeStaysIfNobodyCanReplaceIt(t *testing.T) {
	r := newRig(t, 3, 64)
	r.view.Members[2].Up = false
	r.pass(30 * 60)
	if r.tables != 0 {
		t.Errorf("%d tables were published; want 0, because dropping the node would leave each key with fewer copies", r.tables)
	}
}

// A node that loses its data directory loses all its copies. Its successor gets a different node number.
func TestSuccessorTakesAllPartitionsOfLostNode(t *testing.T) {
	r := newRig(t, 3, 64)
	r.view.Members[2].ID = 7
	r.nodes = r.nodes[:2]
	r.pass(2)
	if at := r.nodes[0].Status(); len(at.Moves) == 0 || !strings.Contains(at.Moves[0].Reason, "node_3 is gone for good") {
		t.Errorf("moves are missing or wrongly explained: %+v", at.Moves)
	}
	r.pass(60)
	if lost, held := r.held(3), r.held(7); lost != 0 || held != 64 {
		t.Errorf("the lost node is named in %d partitions, its successor has %d; want 0 and 64", lost, held)
	}
}

// A large ring must publish tables less often: its tables are large, and etcd keeps all tables of the last hour.
func TestLargeRingsGetFewerTables(t *testing.T) {
	r := newRig(t, 4, 4*sizeShare)
	r.view.Members[0].State = ring.Draining
	r.pass(21)
	if r.tables < 3 || r.tables > 6 {
		t.Errorf("%d tables in 21 seconds, want about one every 4 seconds", r.tables)
	}
}

func TestStatusStaysCurrentWithoutEtcd(t *testing.T) {
	r := newRig(t, 4, 64)
	r.view.Members[3].State, r.lacking[2] = ring.Draining, true
	r.pass(2)
	r.unknown[4] = true
	r.pass(10)
	if at := r.nodes[3].Status(); len(at.Moves) == 0 || at.Offline != 10*time.Second || !strings.Contains(at.Waits, "etcd") {
		t.Errorf("after 10s without etcd: %d moves, offline for %v, %q; want some moves, 10s, and etcd as the reason", len(at.Moves), at.Offline, at.Waits)
	}
	r.lacking[2] = false
	r.pass(10)
	if at := r.nodes[3].Status(); len(at.Moves) != 0 || at.Left != 0 {
		t.Errorf("the other nodes have completed all moves, but %d are listed and %d are left", len(at.Moves), at.Left)
	}
	r.unknown[4] = false
	r.pass(1)
	if at := r.nodes[3].Status(); at.Offline != 0 || at.Completed != 48 {
		t.Errorf("etcd is back: %+v; want the node online and 48 moves completed", at)
	}
}
