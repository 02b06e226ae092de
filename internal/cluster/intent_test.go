package cluster_test

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestIntentReachesAllNodes(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	var wg sync.WaitGroup
	for _, n := range nodes { // all nodes change the intent concurrently
		wg.Go(func() {
			err := n.instance.UpdateIntent(t.Context(), func(intent *cluster.Intent, members []cluster.Member) error {
				if len(members) != 3 {
					t.Errorf("the members are %v, want 3 members", members)
				}
				intent.Nodes[n.name] = cluster.NodeIntent{Drain: true}
				return nil
			})
			if err != nil {
				t.Errorf("%s: %v", n.name, err)
			}
		})
	}
	wg.Wait()
	refused := errors.New("refused")
	if err := nodes[0].instance.UpdateIntent(t.Context(), func(intent *cluster.Intent, _ []cluster.Member) error { intent.Nodes = nil; return refused }); !errors.Is(err, refused) {
		t.Errorf("UpdateIntent returned %v, want the callback's error", err)
	}
	for _, n := range nodes {
		poll.UntilTrue(t, waitTimeout, n.name+" knows the whole intent", func() bool { return len(n.instance.Intent().Nodes) == 3 })
	}
}

// Two nodes may compute the next ring table at the same time. Only one of the two tables may be published.
func TestTableHasOneSuccessor(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	before, _ := nodes[0].lastView()
	next := &ring.Table{Epoch: before.Table.Epoch + 1, Sets: before.Table.Sets}
	if err := nodes[1].instance.PublishTable(t.Context(), before.TableRevision, next); err != nil {
		t.Fatal(err)
	}
	if err := nodes[2].instance.PublishTable(t.Context(), before.TableRevision, next); err == nil {
		t.Error("a second successor of the same table was published; want an error")
	}
	for _, n := range nodes {
		poll.UntilTrue(t, waitTimeout, n.name+" knows the table", func() bool { v, _ := n.lastView(); return v.Table.Epoch == next.Epoch })
	}
}

// A node's view can lag behind the intent. For a moment, a removed node then looks like a member that nobody wants
// removed. A plan made in that moment gives it partitions, which would never have a quorum again once it has stopped.
func TestRemovedNodeGetsNoPartitionsBack(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 1)
	c, before := nodes[0].instance, *nodes[0].storedView
	if _, err := etcdClient(t, nodes).Put(t.Context(), "/estorajed/agreed/expelled", "[9]"); err != nil {
		t.Fatal(err)
	}
	publishMoveTo := func(joiner ring.NodeID) error {
		next := &ring.Table{Epoch: before.Table.Epoch + 1, Sets: slices.Clone(before.Table.Sets)}
		self := next.Sets[0].Current[0]
		next.Sets[0] = ring.Set{Epoch: next.Epoch, Current: []ring.NodeID{self}, Next: []ring.NodeID{self, joiner}}
		return c.PublishTable(t.Context(), before.TableRevision, next)
	}
	if err := publishMoveTo(9); err == nil {
		t.Fatal("a table that gives a partition to the removed node was published")
	}
	if err := publishMoveTo(8); err != nil {
		t.Errorf("a table that gives a partition to another node was refused: %v", err)
	}
}

// A replaced node stays in the table until its partitions have moved, and each step of those moves is a new table.
func TestTableMayKeepRemovedNodeThatItHolds(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 1)
	c, view := nodes[0].instance, *nodes[0].storedView
	sets := slices.Clone(view.Table.Sets)
	sets[0] = ring.Set{Epoch: view.Table.Epoch + 1, Current: []ring.NodeID{sets[0].Current[0], 9}}
	if err := c.PublishTable(t.Context(), view.TableRevision, &ring.Table{Epoch: view.Table.Epoch + 1, Sets: sets}); err != nil {
		t.Fatal(err)
	}
	if _, err := etcdClient(t, nodes).Put(t.Context(), "/estorajed/agreed/expelled", "[9]"); err != nil {
		t.Fatal(err)
	}
	poll.UntilTrue(t, waitTimeout, "the node knows the table", func() bool {
		view, _ = nodes[0].lastView()
		return view.Table != nil && view.Table.HasNode(9)
	})
	if err := c.PublishTable(t.Context(), view.TableRevision, &ring.Table{Epoch: view.Table.Epoch + 1, Sets: sets}); err != nil {
		t.Errorf("a table that keeps the removed node was refused: %v", err)
	}
}

func TestIntentHoldsForItsTime(t *testing.T) {
	intent := cluster.Intent{Nodes: map[string]cluster.NodeIntent{
		"drained": {Drain: true}, "stopping": {Drain: true, Start: 3}, "heavy": {Weight: 5, FlagWeight: 1},
	}}
	for _, tc := range []struct {
		name   string
		m      cluster.Member
		drains bool
		weight float64
	}{
		{"no intent", cluster.Member{Name: "other", Weight: 2}, false, 2},
		{"drained", cluster.Member{Name: "drained", Start: 9, Weight: 1}, true, 1},
		{"drained for the current run only", cluster.Member{Name: "stopping", Start: 3, Weight: 1}, true, 1},
		{"a restart ends a drain for one run", cluster.Member{Name: "stopping", Start: 4, Weight: 1}, false, 1},
		{"weight overridden", cluster.Member{Name: "heavy", Weight: 1}, false, 5},
		{"a restart with a new weight ends the override", cluster.Member{Name: "heavy", Weight: 2}, false, 2},
	} {
		if intent.IsDraining(tc.m) != tc.drains || intent.Weight(tc.m) != tc.weight {
			t.Errorf("%s: drains %v, weight %v; want %v, %v", tc.name, intent.IsDraining(tc.m), intent.Weight(tc.m), tc.drains, tc.weight)
		}
	}
	planned := intent.RingMembers([]cluster.Member{{Node: 1, Name: "drained", Weight: 1}, {Node: 2, Name: "heavy", Weight: 1}})
	if planned[0].State != ring.Draining || planned[1].State != ring.Active || planned[1].Weight != 5*planned[0].Weight {
		t.Errorf("RingMembers = %+v; want node 1 draining, and node 2 active with five times the weight", planned)
	}
}
