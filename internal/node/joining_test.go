package node

import (
	"fmt"
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// useTable installs a new ring table on this node only, and returns its epoch. The table assigns the given replica set
// to every partition.
func (s *testNode) useTable(set ring.Set) uint64 {
	s.t.Helper()
	v := *s.view.Load()
	set.Epoch = v.Table.Epoch + 1
	v.Table = &ring.Table{Epoch: set.Epoch, Sets: slices.Repeat([]ring.Set{set}, len(v.Table.Sets))}
	s.onViewChange(v)
	if got := s.table().Epoch; got != set.Epoch {
		s.t.Fatalf("the node uses epoch %d, not %d", got, set.Epoch)
	}
	return set.Epoch
}

// A node may join a partition while it still has old copies of that partition's keys. The keys may have been deleted
// since, so the node must discard the copies, both on disk and in the replica's memory. They must not reappear after a
// restart.
func TestJoiningNodeDiscardsEarlierCopies(t *testing.T) {
	c := config(t, t.TempDir())
	path := c.Directory.Path
	n := startNode(t, c).waitReady()
	const keys = 20
	for i := range keys {
		n.expect("PUT", fmt.Sprint("/k", i), "value", 201, "")
	}
	self, other := n.identity.Node, n.identity.Node+1
	epoch := n.useTable(ring.Set{Current: []ring.NodeID{other}, Next: []ring.NodeID{other, self}})
	check := func(n *testNode, when string) {
		t.Helper()
		for i := range keys {
			k := key.Key(fmt.Sprint("k", i))
			if got := n.epoch(k); got != epoch {
				t.Errorf("%s: the node answers for %s in epoch %d, want %d", when, k, got, epoch)
			}
			a, err := n.parts.Load().replica.Ask(t.Context(), k, register.Message{Phase: register.Look, Epoch: epoch})
			if err != nil || a.Reply != register.Shown || !a.Record.Ballot.IsZero() {
				t.Errorf("%s: the replica returned %+v for %s, error %v; want an empty record", when, a, k, err)
			}
		}
	}
	check(n, "after joining")
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	restartConfig := config(t, path)
	restartConfig.EtcdPeerPort, restartConfig.EtcdClientPort = c.EtcdPeerPort, c.EtcdClientPort
	check(startNode(t, restartConfig), "after a restart")
}

func TestNodeDiscardsPartitionsThatItHasLeft(t *testing.T) {
	n := startNode(t, config(t, t.TempDir())).waitReady()
	n.expect("PUT", "/k", "value", 201, "")
	_, part := n.locate("k")
	store := n.parts.Load().store
	if n.discardMoved(t.Context(), n.table()) != nil || store.Empty(part) {
		t.Error("discardMoved failed, or discarded a partition that the node still holds")
	}
	n.useTable(ring.Set{Current: []ring.NodeID{n.identity.Node + 1}})
	if err := n.discardMoved(t.Context(), n.table()); err != nil || !store.Empty(part) {
		t.Errorf("the node kept a partition that it has left: %v", err)
	}
}
