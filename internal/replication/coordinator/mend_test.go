package coordinator_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// newDamagedCluster makes n nodes and writes the values to "k" in order; an empty value deletes the key. It then
// damages the first node's copy.
func newDamagedCluster(t *testing.T, n int, values ...string) *cluster {
	c := newCluster(t, n, nil)
	for _, v := range values {
		change, body := put, io.Reader(strings.NewReader(v))
		if v == "" {
			change, body = register.Change{Kind: register.Tombstone}, nil
		}
		if _, err := c.nodes[1].Coordinator.Write(t.Context(), "k", change, body, int64(len(v))); err != nil {
			t.Fatal(err)
		}
	}
	c.waitIdle()
	c.nodes[0].store.Damage("k")
	return c
}

// After Mend has repaired a copy, the copy has the same record and value as the other replicas.
func TestDamagedCopyIsMendedFromOtherReplicas(t *testing.T) {
	for name, values := range map[string][]string{
		"a value": {"first", "short"}, "a long value": {strings.Repeat("long", register.InlineMax)}, "a tombstone": {"first", ""}, "no record": nil,
	} {
		t.Run(name, func(t *testing.T) {
			c := newDamagedCluster(t, 3, values...)
			n := c.nodes[0]
			if err := n.Coordinator.Mend(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			repaired, err := n.store.Head(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			for _, other := range c.nodes[1:] {
				if otherRec, _ := other.store.Head(t.Context(), "k"); otherRec.Ballot != repaired.Ballot || otherRec.Version != repaired.Version {
					t.Errorf("%v holds %v, version %v, but the repaired copy holds %v, version %v", other.id, otherRec.Ballot, otherRec.Version, repaired.Ballot, repaired.Version)
				}
			}
			if len(values) == 0 || values[len(values)-1] == "" {
				return
			}
			_, body, err := n.Replica.Read(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			defer body.Close()
			if got, err := io.ReadAll(body); err != nil || string(got) != values[len(values)-1] {
				t.Errorf("the repaired copy has %d bytes (%v), want the last value written", len(got), err)
			}
		})
	}
}

// A repair needs a majority of the other replicas. A smaller group might miss a write that the damaged copy had
// acknowledged.
func TestMendNeedsMajorityOfOtherReplicas(t *testing.T) {
	c := newDamagedCluster(t, 3, "value")
	c.nodes[2].down.Store(true)
	c.nodes[2].knownDown.Store(true)
	quorumErr := (*register.QuorumError)(nil)
	if err := c.nodes[0].Coordinator.Mend(t.Context(), "k"); !errors.As(err, &quorumErr) {
		t.Errorf("Mend with one of the two other replicas down: got %v, want a QuorumError", err)
	}
	damage := (*register.DamageError)(nil)
	if _, err := c.nodes[0].store.Head(t.Context(), "k"); !errors.As(err, &damage) {
		t.Errorf("reading the copy returned %v, want a DamageError", err)
	}
}

// If a second damaged copy prevents the repair, the error names the node that holds it.
func TestDamagedCopiesDoNotMendEachOther(t *testing.T) {
	for n, want := range map[int]string{
		2: "0 of 1 replicas answered (node #2 has a damaged copy: ",
		3: "1 of 2 replicas answered (node #2 has a damaged copy: ",
	} {
		c := newDamagedCluster(t, n, "value")
		c.nodes[1].store.Damage("k")
		err := c.nodes[0].Coordinator.Mend(t.Context(), "k")
		quorumErr, ok := errors.AsType[*register.QuorumError](err)
		if !ok || quorumErr.Damaged != 1 || quorumErr.Replicas != n-1 || !strings.Contains(err.Error(), want) {
			t.Errorf("%d nodes: %v", n, err)
		}
	}
}

// A key's only copy cannot be repaired, because there is no other copy to restore it from.
func TestOnlyCopyIsNotMended(t *testing.T) {
	c := newDamagedCluster(t, 2, "value")
	c.table.Load().Sets[0], c.table.Load().Sets[1] = ring.Set{Epoch: 1, Current: []ring.NodeID{1}}, ring.Set{Epoch: 1, Current: []ring.NodeID{1}}
	if err := c.nodes[0].Coordinator.Mend(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "no other copy") {
		t.Errorf("Mend of the only copy: got %v, want a 'no other copy' error", err)
	}
	if err := c.nodes[1].Coordinator.Mend(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "no copy of the key") {
		t.Errorf("Mend on a node without a copy: got %v, want a 'no copy of the key' error", err)
	}
}
